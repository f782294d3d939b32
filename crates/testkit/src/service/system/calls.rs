//! The calls that the layer passes on, by their names.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::descriptors::{self, Description};
use super::refusal::{self, refuse, source_line};
use super::{addresses, endings, guests, is_guest, on_run_thread, polling, sockets, variables};
use crate::service::{executor, machines, repetition, run};

/// As `struct call` in `layer.h`.
#[repr(C)]
pub(super) struct SystemCall {
    name: [u8; 16],
    pub(super) arguments: [i64; 3],
    /// That of the input or of the room for output, and afterwards that of the output.
    pub(super) size: usize,
    data: [u8; DATA_SIZE],
}

pub(super) type CallResult<T = i64> = Result<T, CallError>;

pub(super) enum CallError {
    Failed(Errno),
    /// The run fails. The text says what the process does, and the remedy.
    Refused(String),
}

/// The numbers of Linux.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Errno {
    NotPermitted = 1,
    NotFound = 2,
    Io = 5,
    WouldBlock = 11,
    Invalid = 22,
    BrokenPipe = 32,
    NotSocket = 88,
    AddressInUse = 98,
    AddressNotAvailable = 99,
    Reset = 104,
    Connected = 106,
    NotConnected = 107,
    TimedOut = 110,
    Refused = 111,
    InProgress = 115,
}

impl From<Errno> for CallError {
    fn from(number: Errno) -> Self {
        Self::Failed(number)
    }
}

impl From<&str> for CallError {
    fn from(action: &str) -> Self {
        Self::Refused(action.to_owned())
    }
}

impl SystemCall {
    pub(super) fn bytes(&mut self) -> &mut [u8] {
        &mut self.data[..self.size]
    }

    pub(super) fn set_output(&mut self, bytes: &[u8]) {
        self.size = bytes.len().min(DATA_SIZE);
        self.data[..self.size].copy_from_slice(&bytes[..self.size]);
    }
}

/// Returns the result of a call, or its negated error. It runs on the calling thread.
pub(super) extern "C-unwind" fn serve(call: &mut SystemCall) -> i64 {
    let name = call.name;
    let name = until_zero(&name);
    if matches!(name, b"exit" | b"abort" | b"pause") {
        endings::end_process(name, call);
        return 0;
    }
    let work = || {
        if is_guest() && matches!(name, b"futex_wait" | b"epoll_wait") {
            repetition::look_for_own_runtime();
        }
        match name {
            b"enter" => guests::enter(),
            b"stuck" => run::note_stuck(source_line),
            _ => match on_run_thread(|| dispatch(name, call)) {
                Ok(result) => return result,
                Err(CallError::Failed(number)) => return -(number as i64),
                Err(CallError::Refused(action)) => {
                    refuse(&action);
                    return -(Errno::NotPermitted as i64);
                }
            },
        }
        0
    };
    // The panic hook reports a panic.
    catch_unwind(AssertUnwindSafe(work)).unwrap_or(-(Errno::Io as i64))
}

fn dispatch(name: &[u8], call: &mut SystemCall) -> CallResult {
    let [first, second, third] = call.arguments;
    let nanos = |count: i64| u64::try_from(count).ok().map(Duration::from_nanos);
    let millis = |count: i64| nanos(count * 1_000_000);
    match name {
        b"epoll_wait" => return polling::wait(first, millis(second), call),
        b"read" | b"write" if descriptors::is_counter(first) => {
            return polling::use_counter(first, name == b"write", call);
        }
        b"epoll_create" => return Ok(polling::create()),
        b"epoll_add" => polling::add(first, second, third as u32, call.bytes())?,
        b"epoll_remove" => polling::remove(first, second)?,
        b"eventfd" => return Ok(polling::create_counter(first as u64, second)),
        b"poll" => return polling::poll(call.bytes(), millis(first)),
        b"close" => descriptors::close(first),
        b"dup" => return Description::of(first).map(descriptors::insert),
        b"flags" => return Ok(Description::of(first)?.flags.get()),
        b"set_flags" => Description::of(first)?.flags.set(second),
        b"socket" => return sockets::create(first, second),
        b"socketpair" => call.set_output(sockets::create_pair(first).as_flattened()),
        b"getaddrinfo" => return addresses::look_up(first as u16, call),
        b"pthread_create" => guests::start(first, second as u64),
        b"pthread_join" => guests::join(first)?,
        b"futex_wait" => return guests::wait_for_futex(first, nanos(second)),
        b"futex_wake" => return guests::wake_futex(first, second as usize),
        b"sleep" => guests::sleep(nanos(first))?,
        b"getenv" => return variables::address_of(call.bytes()),
        b"setenv" => variables::assign(call.bytes())?,
        b"unsetenv" => variables::set(executor::current(), call.bytes(), None),
        b"gethostname" => {
            call.set_output((machines::current_name().unwrap_or_default() + "\0").as_bytes());
        }
        b"gethostbyname" => return Err("calls `gethostbyname`. Use `getaddrinfo`".into()),
        b"sigaction" => return Err(refusal::of_signal().into()),
        b"fork" => return Err(STARTS_PROGRAM.into()),
        b"clock_gettime" => return Err(SPINS.into()),
        _ => return sockets::serve(name, &*Description::of(first)?, call),
    }
    Ok(0)
}

pub(super) fn until_zero(bytes: &[u8]) -> &[u8] {
    bytes.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// One call reads or writes at most so many bytes.
pub(super) const DATA_SIZE: usize = 16 << 10;

const STARTS_PROGRAM: &str = "starts a program. Replace it with a `server` of the simulation";
const SPINS: &str =
    "reads the clock in a loop, but time passes only while tasks wait. Use `tokio::time::sleep`";
