//! Shutdowns of replicas whose handlers need much of the grace period, or more.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate::Client;

use super::pods::{self, pick, wanted};
use super::roles::{self, reaches};
use crate::service::executor::{self, current, sleep};
use crate::service::journal::ensure;
use crate::service::machines;
use crate::service::platform::leader;
use crate::sim::secs;
use quorate_workloads::caller::SLACK;
use quorate_workloads::rounds::runners::{FOR_LONG, WorkRelay, beside};

thread_local! {
    static CLIENTS: RefCell<BTreeMap<usize, Weak<Client>>> = RefCell::default();
}

/// Lets episodes use the client of the present replica while the result is kept.
pub(super) fn lend(db: Client) -> Arc<Client> {
    let db = Arc::new(db);
    CLIENTS.with_borrow_mut(|all| all.insert(current().machine, Arc::downgrade(&db)));
    db
}

pub(super) fn client_of(pod: usize) -> Option<Arc<Client>> {
    CLIENTS.with_borrow(|all| all.get(&pod)?.upgrade())
}

pub(super) async fn stop_one(pod: usize) {
    let relays = [secs(21), FOR_LONG]
        .map(|need| WorkRelay::KINDS.map(|kind| Rc::new(WorkRelay::new(kind, need))))
        .concat();
    offer(pod, &relays, true);
    await_calls(&relays, 1).await;
    offer((pod + 1) % wanted().len(), &relays, false);
    sleep(secs(2)).await;
    relays.iter().for_each(|it| it.note_signal());
    pods::signal(pod);
    roles::await_end(pod).await;
    await_calls(&relays, 2).await;
    for relay in relays {
        ensure(relay.is_passed(secs(25), SLACK * 2), PASSES_ON, relay);
    }
}

/// Lets a handler in a pod `need` some time after `restart` has begun to stop all pods.
pub(super) async fn stop_all(pod: usize, need: Duration, restart: impl Future<Output = ()>) {
    // A shard is not saved without a successor.
    let relays = [Rc::new(WorkRelay::new(pick(&WorkRelay::KINDS[..3]), need))];
    offer(pod, &relays, true);
    await_calls(&relays, 1).await;
    sleep(secs(2)).await;
    relays[0].note_signal();
    restart.await;
    offer(leader().unwrap_or_default(), &relays, false);
    await_calls(&relays, 2).await;
    ensure(relays[0].is_resumed(secs(25)), "enough replicas stay for the last handler", relays);
}

/// Lets the replica of a pod take part in each relay until that is dropped.
fn offer(pod: usize, relays: &[Rc<WorkRelay>], is_first: bool) {
    let Some((process, db)) = machines::process(pod).zip(client_of(pod)) else {
        return;
    };
    for relay in relays {
        let db = db.clone();
        let own = WorkRelay::clone(relay);
        let kept = Rc::downgrade(relay);
        executor::spawn(process, async move {
            let waiting = async {
                reaches(FOR_LONG, || kept.strong_count() == 0).await;
                Ok(())
            };
            let _stopped = beside(own.offer(&db, is_first), waiting).await;
            if !is_first {
                let _stopped = own.clean_up(&db).await;
            }
        });
    }
}

async fn await_calls(relays: &[Rc<WorkRelay>], count: usize) {
    let late = || relays.iter().find(|it| it.call_count() < count);
    ensure(reaches(secs(20), || late().is_none()).await, PASSES_ON, late());
}

const PASSES_ON: &str = "a shutdown lets work finish, or passes it on";
