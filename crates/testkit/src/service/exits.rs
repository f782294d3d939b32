//! The exits and panics that a test allows, and what follows from the others.

use std::cell::RefCell;

use super::local::run_local;
use super::store_calls::is_service_running;
use super::{executor, journal, machines};
use crate::timeline::MarkKind;
use crate::violation::Violation;

/// The ways in which replicas and workers may end.
#[derive(Clone, Default)]
pub(super) struct AllowedEnds {
    pub(super) statuses: Vec<u8>,
    /// Parts of the messages of panics.
    pub(super) panics: Vec<String>,
}

run_local! {
    pub(super) static ALLOWED: RefCell<AllowedEnds>;
}

/// Returns whether the present process may exit with this status.
pub(super) fn is_allowed(status: u8) -> bool {
    is_present_victim() && ALLOWED.with_borrow(|allowed| allowed.statuses.contains(&status))
}

/// Ends the present process, unless it has ended. `line` says where it exits.
pub(super) fn on_exit(status: u8, line: &str) {
    let process = executor::current();
    if !machines::is_running(process) {
        return;
    }
    let text = match status {
        ABORT_STATUS => "aborts".to_owned(),
        _ => format!("exits with status {status}"),
    };
    if !is_allowed(status) {
        let remedy = match is_present_victim() {
            true => format!("If its platform should start it again, add `.allow_exit({status})`."),
            false => "Only replicas and workers may do that; return from the others.".to_owned(),
        };
        let name = machines::name(process.machine);
        journal::fail(Violation::new(EXIT, format!("{name} {text}. {remedy}{line}")));
    }
    machines::finish(process, text.clone(), (status != 0).then_some(text));
}

#[cfg(tokio_unstable)]
pub(super) fn allows_any_panic() -> bool {
    ALLOWED.with_borrow(|allowed| !allowed.panics.is_empty())
}

/// Returns whether the code that runs may panic with this message.
pub(super) fn allows_panic(message: &str) -> bool {
    ALLOWED.with_borrow(|allowed| allowed.panics.iter().any(|part| message.contains(part)))
        && is_present_victim()
        && is_service_running()
}

/// Fails the run, unless the panic is allowed, or is of a process that has ended. The last line of
/// `text` is its location.
pub(super) fn on_panic(text: String) {
    if text.contains("SetGlobalDefaultError") {
        journal::escape("installs a subscriber of `tracing`, but runs many times. Use `try_init`");
    }
    let message = text.rsplit_once('\n').map_or(&*text, |(message, _)| message);
    if allows_panic(message.strip_prefix("panics: ").unwrap_or(message)) {
        journal::mark(executor::current().machine, MarkKind::Stopped, format!("a task {text}"));
    } else if let Some(name) = machines::current_name() {
        journal::fail(Violation::new(journal::PANIC, format!("{name} {text}")));
    }
}

fn is_present_victim() -> bool {
    let process = executor::current();
    machines::is_running(process) && machines::is_victim(process.machine)
}

pub(super) const EXIT: &str = "service-exit";

/// What a shell and Kubernetes show for a process that `SIGABRT` has ended.
pub(super) const ABORT_STATUS: u8 = 134;
