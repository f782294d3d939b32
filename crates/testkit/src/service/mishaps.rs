//! Faults of single calls, and of the servers that a service calls.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::executor::{self, SIMULATION, now};
use super::local::run_local;
use super::machines::{self, MachineKind};
use super::summary::Occurrence;
use crate::sim::secs;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MishapKind {
    /// A server refuses and resets connections.
    Down,
    /// A server gets a request late, also if its caller has given up.
    Slow,
    /// A server handles a request, and does not respond.
    Hung,
    /// A connection breaks instead of delivering a response.
    LostResponse,
    /// A caller sees an error at once, and its request arrives together with its repetition.
    Duplicate,
    /// A call of the store fails, a write with an unknown outcome.
    LostResult,
    /// A task gets the result of such a call late.
    LateResult,
}

struct ActiveMishap {
    kind: MishapKind,
    percent: u8,
    server: Option<usize>,
    until: Duration,
}

run_local! {
    static ACTIVE: RefCell<Vec<ActiveMishap>>;
    /// The requests that wait for their repetition, by their text.
    static HELD: RefCell<BTreeMap<String, Vec<oneshot::Sender<()>>>>;
}

/// Returns the text for the timeline; `None` if the fault needs a server and there is none.
pub(super) fn begin(kind: MishapKind, percent: u8, nth: u8, lasting: Duration) -> Option<String> {
    let servers = machines::of_kind(MachineKind::Server);
    let server = match kind.is_of_server() {
        true => Some(*servers.iter().cycle().nth(nth.into())?),
        false => None,
    };
    ACTIVE.with_borrow_mut(|all| {
        all.retain(|it| now() < it.until);
        all.push(ActiveMishap { kind, percent, server, until: now() + lasting });
    });
    let name = server.map(machines::name).unwrap_or_default();
    Some(match kind {
        MishapKind::Down => format!("{name} is down"),
        MishapKind::Slow => format!("{name} gets {percent} % of its requests late"),
        MishapKind::Hung => format!("{name} hangs after {percent} % of its requests"),
        MishapKind::LostResponse => format!("{percent} % of the responses are lost"),
        MishapKind::Duplicate => format!("{percent} % of the requests arrive with their retry"),
        MishapKind::LostResult => {
            format!("{percent} % of the calls of the store lose their result")
        }
        MishapKind::LateResult => format!("{percent} % of the results of the store are late"),
    })
}

impl MishapKind {
    fn is_of_server(self) -> bool {
        matches!(self, Self::Down | Self::Slow | Self::Hung)
    }
}

/// Returns for how long the fault still lasts, if it hits this call.
pub(super) fn strikes(kind: MishapKind, caller: usize, callee: usize) -> Option<Duration> {
    ACTIVE.with_borrow(|all| {
        let is_meant = |server| server == callee && machines::is_victim(caller);
        let mut active = all.iter().filter(|it| it.kind == kind && now() < it.until);
        let mishap = active.find(|it| it.server.is_none_or(is_meant))?;
        let ppm = u64::from(mishap.percent) * 10_000;
        executor::with_process(SIMULATION, |it| it.random.chance(ppm)).then_some(())?;
        if kind.is_of_server() {
            Occurrence::FailedServer.note();
        }
        Some(mishap.until - now())
    })
}

/// Returns a time up to `longest`, of any order of magnitude.
pub(super) fn draw_delay(longest: Duration) -> Duration {
    executor::with_process(SIMULATION, |it| {
        let longest = longest / [1, 4, 16][it.random.index(3)];
        it.random.duration(longest / 4, longest)
    })
}

/// Waits until the caller sends the same request again. Only it knows which it may repeat.
pub(super) async fn await_repetition(request: String, longest: Duration) {
    let (sender, repeated) = oneshot::channel();
    HELD.with_borrow_mut(|held| held.entry(request).or_default().push(sender));
    if executor::timeout(longest.min(HOLD_TIME_MAX), repeated).await.is_some() {
        Occurrence::DuplicateRequest.note();
    }
}

/// Lets the earlier copies of a request go on. Returns whether there were any.
pub(super) fn release(request: &str) -> bool {
    HELD.with_borrow_mut(|held| held.remove(request)).is_some()
}

/// Longer than the first pause of most retries.
const HOLD_TIME_MAX: Duration = secs(3);
