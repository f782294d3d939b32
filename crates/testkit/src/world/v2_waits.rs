//! Calls that wait for events of the v2 store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};

use quorate_kv_api::V2Wait;
use quorate_mvcc::V2Subscription;

use super::World;
use crate::member::Ticket;
use crate::response::ReadData;
use crate::timeline::describe_record;
use crate::violation::Violation;

/// Progress of a call that waits for an event.
#[derive(Default)]
pub(super) struct V2Position {
    /// The next index to check; 0 for the requested one.
    next: u64,
    /// Its registration at its store, and whether that has woken it.
    registered: Option<(V2Subscription, Arc<AtomicBool>)>,
}

impl World<'_> {
    /// Checks whether there is an event for a call, and waits if its deadline has not passed.
    pub(super) fn try_v2_wait(
        &mut self,
        slot: usize,
        ticket: Ticket,
        mut wait: V2Wait,
        is_over: bool,
    ) -> Result<(), Violation> {
        let woken = self.parked.woken.clone();
        let Some(parked) = self.parked.calls.get_mut(&ticket) else { return Ok(()) };
        let v2 = &mut parked.v2;
        let mut is_due = true;
        if let Some((registered, is_woken)) = v2.registered.take() {
            // While it waited it has advanced with the store.
            v2.next = v2.next.max(registered.next());
            is_due = is_woken.load(Ordering::Relaxed);
        }
        wait.index = wait.index.max(v2.next);
        let Some(running) = self.members[slot].running.as_ref() else { return Ok(()) };
        let reader = running.machine.kv.store().reader();
        let news = match reader.v2_update(&wait, self.plan.limits.watch_records_max) {
            Ok(news) if news.event.is_none() && !is_over => news,
            found => {
                self.parked.calls.remove(&ticket);
                let is_notified = found.as_ref().is_ok_and(|news| news.event.is_some());
                Violation::unless(is_due || !is_notified, "tree-wait-late", || {
                    let asked = describe_record(&self.history[ticket]);
                    format!("there was an event, but the call was not woken: {asked}")
                })?;
                return self.found(slot, ticket, found.map(ReadData::V2Update));
            }
        };
        v2.next = news.next;
        let wake = move || woken.lock().unwrap_or_else(PoisonError::into_inner).push(ticket);
        if !news.is_whole() {
            wake();
            return Ok(());
        }
        let is_woken = Arc::new(AtomicBool::new(false));
        let noted = is_woken.clone();
        let wake = Arc::new(move || {
            noted.store(true, Ordering::Relaxed);
            wake();
        });
        let rest = V2Wait { index: news.next, ..wait };
        match reader.wait_for_v2(&rest, wake) {
            Ok(registered) => {
                let registered = registered.expect("nothing is written in between");
                v2.registered = Some((registered, is_woken));
                self.look_at_deadline(ticket);
                Ok(())
            }
            Err(error) => {
                self.parked.calls.remove(&ticket);
                self.found(slot, ticket, Err(error.into()))
            }
        }
    }
}
