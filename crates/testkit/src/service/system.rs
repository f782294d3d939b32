//! Controls the layer in `system.c`, which gives the thread of a run its time and random bytes.

use std::time::Duration;

/// What the layer supplies during one step.
#[derive(Default)]
pub(super) struct SystemInput {
    /// Zero turns the layer off.
    pub(super) monotonic: Duration,
    pub(super) time_of_day: Duration,
    pub(super) random_key: u64,
}

/// What the layer has seen since the last exchange.
pub(super) struct SystemOutput {
    /// How the code has tried to leave the simulation, and the remedy.
    pub(super) escape: Option<&'static str>,
    /// For how long a runtime last wanted to sleep.
    pub(super) idle: Duration,
}

/// Returns `None` if the program does not have the layer.
pub(super) fn exchange(input: &SystemInput) -> Option<SystemOutput> {
    let nanos = crate::rng::nanos;
    let fields = [nanos(input.monotonic), nanos(input.time_of_day), input.random_key, 0, 0];
    let mut control = fields.map(u64::to_ne_bytes);
    call(control.as_flattened_mut())?;
    let [.., escape, idle_ms] = control.map(u64::from_ne_bytes);
    let escape = escape.checked_sub(1).map(|number| ESCAPES[number as usize]);
    Some(SystemOutput { escape, idle: Duration::from_millis(idle_ms) })
}

#[cfg(target_os = "linux")]
fn call(control: &mut [u8]) -> Option<usize> {
    const CONTROL_FLAG: u32 = 0x5100_0000;
    let flags = rustix::rand::GetRandomFlags::from_bits_retain(CONTROL_FLAG);
    rustix::rand::getrandom(control, flags).ok()
}

#[cfg(not(target_os = "linux"))]
fn call(_: &mut [u8]) -> Option<usize> {
    None
}

/// Panics unless this build can repeat a run.
pub(super) fn assert_supported(needs_tokio_seeds: bool) {
    let problem = if exchange(&SystemInput::default()).is_none() {
        "simulations of services need Linux with a dynamically linked glibc"
    } else if cfg!(tokio_unstable) || !needs_tokio_seeds {
        return;
    } else {
        "a simulation can seed `tokio::select!` only with `--cfg tokio_unstable`. Add that to \
         RUSTFLAGS if the variable is set, and else add this to .cargo/config.toml:\n\n\
         [build]\nrustflags = [\"--cfg\", \"tokio_unstable\"]\n"
    };
    panic!("{problem}");
}

/// In the order of `enum escape`.
const ESCAPES: [&str; 6] = [
    "starts a thread, as `thread::spawn`, `spawn_blocking`, `tokio::fs` and tokio's lookup of \
     names do. Use `tokio::spawn`, call the code directly, or connect with `env.dial`",
    "opens a real socket or looks up a real name. Use `env.listener`, `env.dial`, \
     `env.connector` or `env.request`",
    "blocks its thread for some time, as `thread::sleep` does. Use `tokio::time` and `tokio::sync`",
    "reads the clock in a loop, but time passes only while tasks wait. Use `tokio::time::sleep`",
    "starts a program. Replace it with a `server` of the simulation",
    "waits for a real signal. Use `env.shutdown()`",
];
