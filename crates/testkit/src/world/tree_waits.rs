//! Calls that wait for events of the v2 store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};

use quorate_kv_api::TreeWait;
use quorate_mvcc::TreeSubscription;

use super::World;
use crate::member::Ticket;
use crate::response::Found;
use crate::timeline::describe_record;
use crate::violation::Violation;

/// Progress of a call that waits for an event.
#[derive(Default)]
pub(super) struct TreePlace {
    /// The next index to check; 0 for the requested one.
    next: u64,
    /// Its registration at its store, and whether that has woken it.
    registered: Option<(TreeSubscription, Arc<AtomicBool>)>,
}

impl World<'_> {
    /// Checks whether there is an event for a call, and waits if its deadline has not passed.
    pub(super) fn try_tree_wait(
        &mut self,
        place: usize,
        ticket: Ticket,
        mut wait: TreeWait,
        is_over: bool,
    ) -> Result<(), Violation> {
        let woken = self.parked.woken.clone();
        let Some(parked) = self.parked.calls.get_mut(&ticket) else { return Ok(()) };
        let tree = &mut parked.tree;
        let mut is_due = true;
        if let Some((registered, is_woken)) = tree.registered.take() {
            // While it waited it has advanced with the store.
            tree.next = tree.next.max(registered.next());
            is_due = is_woken.load(Ordering::Relaxed);
        }
        wait.index = wait.index.max(tree.next);
        let Some(running) = self.members[place].running.as_ref() else { return Ok(()) };
        let reader = running.machine.kv.store().reader();
        let news = match reader.tree_news(&wait, self.plan.limits.watch_records_max) {
            Ok(news) if news.event.is_none() && !is_over => news,
            found => {
                self.parked.calls.remove(&ticket);
                let is_told = found.as_ref().is_ok_and(|news| news.event.is_some());
                Violation::unless(is_due || !is_told, "tree-wait-late", || {
                    let asked = describe_record(&self.history[ticket]);
                    format!("there was an event, but the call was not woken: {asked}")
                })?;
                return self.found(place, ticket, found.map(Found::TreeNews));
            }
        };
        tree.next = news.next;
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
        let rest = TreeWait { index: news.next, ..wait };
        match reader.wait_for_tree(&rest, wake) {
            Ok(registered) => {
                let registered = registered.expect("nothing is written in between");
                tree.registered = Some((registered, is_woken));
                self.look_at_deadline(ticket);
                Ok(())
            }
            Err(error) => {
                self.parked.calls.remove(&ticket);
                self.found(place, ticket, Err(error.into()))
            }
        }
    }
}
