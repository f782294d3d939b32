//! Finds the line of a service that has called what a simulation lacks.

use std::backtrace::Backtrace;
use std::sync::atomic::{AtomicBool, Ordering};

use super::guests;
use crate::service::{executor, journal, machines};
use crate::violation::Violation;

/// tokio registers a signal once in a program, and then repeats the error.
static HAS_REFUSED_SIGNAL: AtomicBool = AtomicBool::new(false);

pub(super) fn of_signal() -> &'static str {
    HAS_REFUSED_SIGNAL.store(true, Ordering::Relaxed);
    "waits for a real signal, which would reach all processes. Import `service::signal` of the \
     test kit instead of `tokio::signal`"
}

/// Returns a cause that a violation may have in an earlier run.
pub(in crate::service) fn hint(violation: &Violation) -> Option<&'static str> {
    if HAS_REFUSED_SIGNAL.load(Ordering::Relaxed) && violation.detail.contains("not permitted") {
        return Some("For SIGTERM, import `service::signal` instead of `tokio::signal`.");
    }
    guests::hint().filter(|_| ["service-progress", "not-repeatable"].contains(&violation.checker))
}

/// Fails the run, because the calling code does what a simulation cannot repeat.
pub(in crate::service) fn refuse(action: &str) {
    if machines::is_running(executor::current()) && !journal::has_failed() {
        let name = machines::name(executor::current().machine);
        journal::fail(Violation::new(
            journal::ESCAPE,
            format!("{name} {action}.{}", source_line()),
        ));
    }
}

/// Returns a further line for a message, or nothing if only libraries are on the stack.
pub(in crate::service) fn source_line() -> String {
    first_own_frame(&Backtrace::force_capture().to_string()).unwrap_or_default()
}

pub(super) fn first_own_frame(backtrace: &str) -> Option<String> {
    let mut lines = backtrace.lines().map(str::trim).peekable();
    loop {
        let function = lines.next()?.split_once(": ").unwrap_or_default().1;
        let location = lines.next_if(|line| line.starts_with("at "));
        let path = function.rsplit(" as ").find(|it| it.starts_with('<') && it.contains("::"));
        let path = path.or(function.rsplit(" as ").next())?.trim_start_matches(['<', '&']);
        let is_own = match (path.split_once("::"), location) {
            (_, Some(file)) if FOLDERS.iter().any(|it| file.contains(it)) => false,
            (Some((name, _)), _) => !name.starts_with("quorate") && !LIBRARIES.contains(&name),
            // With line tables alone, functions lack their paths.
            (None, file) => file.is_some_and(|it| it.contains(".rs:")),
        };
        if is_own {
            let function = function.replace("::{{closure}}", "");
            let named = format!("in `{function}`; a build with debug information shows the line");
            return Some(format!("\n{}", location.unwrap_or(&named)));
        }
    }
}

const FOLDERS: [&str; 6] =
    ["/rustc/", "/rustlib/", "/registry/src/", "/git/checkouts/", "/vendor/", "testkit/src/"];

/// What tokio, Quorate and the simulation call, for builds without debug information. A sample of a
/// running thread may find it in any of them.
const LIBRARIES: &[&str] = &[
    "__rustc",
    "alloc",
    "bytes",
    "compiler_builtins",
    "core",
    "crossbeam_channel",
    "crossbeam_utils",
    "futures_core",
    "futures_util",
    "generator",
    "hashbrown",
    "libc",
    "libmimalloc_sys",
    "lock_api",
    "mimalloc",
    "mio",
    "once_cell",
    "parking_lot",
    "parking_lot_core",
    "pin_project_lite",
    "prost",
    "raft",
    "rustix",
    "sharded_slab",
    "signal_hook_registry",
    "smallvec",
    "socket2",
    "std",
    "std_detect",
    "thread_local",
    "tokio",
    "tracing",
    "tracing_core",
    "tracing_subscriber",
];

#[cfg(test)]
mod tests {
    #[test]
    fn the_first_frame_outside_the_libraries_is_named() {
        let backtrace = "0: quorate_testkit::serve\n1: socket\n at ./sockets.c:3\n\
            2: <&F as core::ops::Fn>::call\n3: dns::query\n at /c/registry/src/i/dns/lib.rs:1:1\n\
            4: <shop::A as core::ops::Drop>::drop\n at ./src/main.rs:7:5\n5: shop::main";
        assert_eq!(super::first_own_frame(backtrace).unwrap(), "\nat ./src/main.rs:7:5");
        assert_eq!(super::first_own_frame("0: std::rt::start"), None);
        let of_the_kit = "0: rustix::weak::Weak<F>::get\n1: quorate_testkit::service::system::call";
        assert_eq!(super::first_own_frame(of_the_kit), None);
    }
}
