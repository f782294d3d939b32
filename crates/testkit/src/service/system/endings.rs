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
use crate::service::{journal, run, threads};

/// Ends the present process. It returns only to a thread that must stop for good.
pub(super) fn end_process(is_abort: bool, call: &mut SystemCall) {
    let status = if is_abort { ABORT_STATUS } else { call.arguments[0] as i32 };
    let of_std = if is_abort { process::abort as *const () } else { process::exit as *const () };
    let mut callers = call.bytes().chunks_exact(size_of::<usize>());
    // The compiler prepares no call of the C library for unwinding, and a second panic aborts.
    let may_unwind =
        callers.any(|caller| caller == of_std.addr().to_ne_bytes()) && !thread::panicking();
    // The coroutine of a guest can wait for ever, but the thread of the run cannot.
    if !may_unwind && !is_guest() {
        journal::escape(&format!("{CANNOT_UNWIND}.{}", source_line()));
        return run::give_up();
    }
    let line = if exits::is_allowed(status) { String::new() } else { source_line() };
    on_run_thread(|| exits::on_exit(status, &line));
    if may_unwind {
        resume_unwind(Box::new("the process has ended"));
    }
    threads::block_on(pending::<()>());
}

const CANNOT_UNWIND: &str = "ends in a way that a simulation cannot follow: during a panic, or by \
    calling the C library. Call `std::process::exit` outside of destructors and panic hooks, and \
    build the test without `lto`";
