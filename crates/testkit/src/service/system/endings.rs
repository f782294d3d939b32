//! Lets `exit` and `abort` end only the calling process.
//!
//! They cannot return, so the stack is unwound as in a panic. The process has ended by then, so its
//! destructors have no effect, as after a crash.

use std::future::pending;
use std::panic::resume_unwind;
use std::{process, thread};

use super::calls::SystemCall;
use super::refusal::source_line;
use super::{is_guest, on_run_thread};
use crate::service::exits::{self, ABORT_STATUS};
use crate::service::journal::{self, ESCAPE, JOURNAL};
use crate::service::{executor, run, threads};
use crate::violation::Violation;

/// Carries out `exit`, `abort` or `pause`. It returns only to a thread that must stop for good.
pub(super) fn end_process(name: &[u8], call: &mut SystemCall) {
    let is_abort = name == b"abort";
    let status = if is_abort { ABORT_STATUS } else { call.arguments[0] as u8 };
    let of_std = if is_abort { process::abort as *const () } else { process::exit as *const () };
    let (callers, _) = call.bytes().as_chunks();
    let is_of_std = callers.contains(&of_std.addr().to_ne_bytes());
    match name {
        // The status of this exit is lost, so the run begins again.
        b"pause" if is_of_std => JOURNAL.with_borrow_mut(|journal| journal.is_disturbed = true),
        b"pause" if is_guest() => return threads::block_on(pending()),
        _ => {}
    }
    // The compiler prepares no call of the C library for unwinding, and a second panic aborts.
    let may_unwind = is_of_std && !thread::panicking();
    // The coroutine of a guest can wait for ever, but the thread of the run cannot.
    if !may_unwind && !is_guest() {
        let machine = executor::current().machine;
        let name = JOURNAL.with_borrow(|journal| journal.timeline.names.get(machine).cloned());
        let name = name.unwrap_or("the simulation".to_owned());
        journal::fail(Violation::new(ESCAPE, format!("{name} {CANNOT_UNWIND}.{}", source_line())));
        return run::give_up();
    }
    let line = if exits::is_allowed(status) { String::new() } else { source_line() };
    on_run_thread(|| exits::on_exit(status, &line));
    if may_unwind {
        resume_unwind(Box::new("the process has ended"));
    }
    threads::block_on(pending::<()>());
}

const CANNOT_UNWIND: &str = "ends in a way that a simulation cannot follow: by calling the C \
    library, or while its stack unwinds after a panic or an exit. Call `std::process::exit` \
    outside of destructors and panic hooks, let no destructor panic on a poisoned lock, and build \
    the test without `lto`";
