//! Members on the port of their service. Others reach one only while the service has its route.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::executor::{self, ProcessId, SIMULATION, sleep, timeout};
use super::listener::{self, Listener};
use super::local::run_local;
use super::{machines, platform};
use crate::sim::{millis, secs};

struct SharedPort {
    port: u16,
    is_served: bool,
    /// The peers that have a connection, which outlasts the listener.
    peers: BTreeSet<ProcessId>,
}

run_local! {
    static SHARED_PORTS: RefCell<BTreeMap<ProcessId, SharedPort>>;
}

pub(super) fn declare(process: ProcessId, port: u16, route: Option<String>) {
    let note = move |port, is_served| {
        let shared = SharedPort { port, is_served, peers: BTreeSet::new() };
        SHARED_PORTS.with_borrow_mut(|all| all.insert(process, shared));
    };
    note(port, false);
    executor::spawn(SIMULATION, async move {
        while machines::is_running(process) {
            for port in listener::ports_for(process, port) {
                let Some(route) = route.clone() else { return note(port, true) };
                let status = timeout(secs(1), platform::ask(process, &(port, route))).await;
                if status.flatten().as_deref() == Some(UPGRADE_REQUIRED) {
                    return note(port, true);
                }
            }
            sleep(LOOK_INTERVAL).await;
        }
    });
}

/// Returns the port of a member that takes no new connections.
pub(super) fn unserved(process: ProcessId) -> Option<u16> {
    SHARED_PORTS.with_borrow(|all| {
        let shared = all.get(&process)?;
        (!shared.is_served || !Listener::is_bound(process, shared.port)).then_some(shared.port)
    })
}

/// Returns whether one member has a connection to another, or can open one.
pub(super) fn is_connected(from: ProcessId, to: ProcessId) -> bool {
    let is_served = unserved(to).is_none();
    SHARED_PORTS.with_borrow_mut(|all| {
        let Some(SharedPort { peers, .. }) = all.get_mut(&to) else { return true };
        peers.extend(is_served.then_some(from));
        peers.contains(&from)
    })
}

/// Returns a clause for a report if a member has never been reachable.
pub(super) fn explain(process: ProcessId) -> Option<String> {
    let port = SHARED_PORTS
        .with_borrow(|all| all.get(&process).filter(|it| !it.is_served).map(|it| it.port))?;
    Some(format!("; its member is reachable only while it serves its route on 0.0.0.0:{port}"))
}

/// The route responds so to a plain request.
const UPGRADE_REQUIRED: &str = "426";

const LOOK_INTERVAL: Duration = millis(50);
