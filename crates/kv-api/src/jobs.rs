//! The keys of jobs, and the command that moves a job from one state to another.
//!
//! A job has two ordinary keys below its folder. One has the payload. The name of the other is the
//! state, and its value the number of attempts and the last error. A job with a group or a unique
//! key also has a [label](labels), and so has one with stored [steps].
//!
//! For the crates of this workspace; applications must not use this module.

pub mod labels;
pub mod parts;
pub mod steps;

use bytes::Bytes;
use quorate_types::{CommandId, since};

use crate::expiry::check_ttl;
use crate::extended::{SEQUENCE_SIZE, fill_digits, parse_number, sequence};
use crate::validate::check_key;
use crate::{CommandRequest, KeyVisitor, KvError, Limits};

/// The payloads.
pub const PAYLOAD: &str = "job/";
/// Jobs that wait for a worker.
pub const READY: &str = "ready/";
/// Claimed jobs. The create revision of the key is the fencing token.
pub const TAKEN: &str = "taken/";
/// Jobs that wait for their time.
pub const LATER: &str = "later/";
/// Jobs without further attempts. The value continues with the reason.
pub const DEAD: &str = "dead/";

/// Ends the key of the pair in the response to a claim that names the series of the job's id.
pub const SERIES: &str = "series";

/// The time for which a claim without a claimant postpones a job with steps.
pub const PASSED_OVER_MS: u64 = 1_000;

/// The highest number of attempts that is counted.
pub const ATTEMPTS_MAX: u32 = 999_999;

/// The most jobs that one claim examines.
pub const EXAMINED_MAX: usize = 100;

/// A step of a job. The response succeeds if the step was taken. That of a claim has one range,
/// with the state and the payload, or without keys and with whether there are `more` to examine.
/// Its `count` is the number of jobs that it has found without attempts, and buried. A
/// claimant also gets the [`SERIES`] and the label of its job, if that has them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct JobRequest {
    /// The prefix of all keys of the queue.
    #[prost(bytes = "bytes", tag = "1")]
    pub folder: Bytes,
    /// The job, except in a claim.
    #[prost(bytes = "bytes", tag = "2")]
    pub id: Bytes,
    /// The token of its claim.
    #[prost(int64, tag = "3")]
    pub token: i64,
    /// What happens.
    #[prost(oneof = "JobStep", tags = "4, 5, 6, 7, 8, 10, 16, 17, 18")]
    pub step: Option<JobStep>,
    /// For a claim: the number of attempts after which a job is dead.
    #[prost(uint32, tag = "9")]
    pub attempts_max: u32,
    /// For a retry or a postponement: the error.
    #[prost(string, tag = "11")]
    pub reason: String,
    /// The time after which a job is removed that dies in this step.
    #[prost(uint64, optional, tag = "12")]
    pub dead_ttl_ms: Option<u64>,
    /// For a claim: whether [postponed](postponed_key) jobs go first this time.
    #[prost(bool, tag = "13")]
    pub prefers_postponed: bool,
    /// For a claim: the id after which it seeks among those.
    #[prost(string, tag = "14")]
    pub resumes_after: String,
    /// For a claim and its withdrawal: a random number. Workers that know no steps send 0. It is
    /// ignored before [`since::JOB_STEPS`], so a worker need not know the version.
    #[prost(fixed32, tag = "15")]
    pub claimant: u32,
}

/// The kinds of [`JobRequest`]. Times are milliseconds until the job is ready again.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum JobStep {
    /// Takes the oldest ready job, and counts an attempt.
    #[prost(uint64, tag = "4")]
    Claim(u64),
    /// Starts the time of a claim again.
    #[prost(uint64, tag = "5")]
    Extend(u64),
    /// Makes the job ready, and does not count the attempt.
    #[prost(message, tag = "6")]
    Release(()),
    /// Lets the job wait.
    #[prost(uint64, tag = "7")]
    Retry(u64),
    /// Makes the job a dead one, for this reason.
    #[prost(string, tag = "8")]
    Bury(String),
    /// Lets the job wait, and does not count the attempt.
    #[prost(uint64, tag = "10")]
    Postpone(u64),
    /// Releases the job that the claimant has got, unless that claim was renewed. It needs no id.
    #[prost(message, tag = "16")]
    Withdraw(()),
    /// Lets a job wait whose handler has not begun. Its state stays what it was before the claim.
    #[prost(uint64, tag = "17")]
    Defer(u64),
    /// Lets the job wait as after a failure, but does not count the attempt.
    #[prost(uint64, tag = "18")]
    Sleep(u64),
}

/// What has happened to a job last, at the end of its state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateMark {
    /// Nothing special.
    None,
    /// Its claim has expired, so its process may have crashed.
    Expired,
    /// That has happened twice or more in a row.
    ExpiredAgain,
    /// Its handler has asked for a sleep.
    Asleep,
}

impl StateMark {
    /// Returns the state without its mark, and the mark.
    pub fn split(state: &[u8]) -> (&[u8], Self) {
        for mark in [Self::Expired, Self::ExpiredAgain, Self::Asleep] {
            if let Some(rest) = state.strip_suffix(mark.suffix()) {
                return (rest, mark);
            }
        }
        (state, Self::None)
    }

    /// Returns the mark of a state.
    pub fn of(state: &[u8]) -> Self {
        Self::split(state).1
    }

    /// Returns a state with this mark in place of its own.
    pub fn put_on(self, state: &[u8]) -> Bytes {
        [Self::split(state).0, self.suffix()].concat().into()
    }

    /// Returns the mark after the claim of a job with this one has expired.
    #[must_use]
    pub fn after_expiry(self) -> Self {
        if self.is_expired() { Self::ExpiredAgain } else { Self::Expired }
    }

    /// Returns whether the last claim has expired.
    pub fn is_expired(self) -> bool {
        matches!(self, Self::Expired | Self::ExpiredAgain)
    }

    /// The first byte occurs in no reason, because those are UTF-8.
    fn suffix(self) -> &'static [u8] {
        match self {
            Self::None => b"",
            Self::Expired => b"\xff1",
            Self::ExpiredAgain => b"\xff2",
            Self::Asleep => b"\xffs",
        }
    }
}

impl CommandRequest for JobRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        check_key(&self.folder)?;
        if let Some(ttl_ms) = self.dead_ttl_ms {
            check_ttl(ttl_ms)?;
        }
        match self.step.as_ref().ok_or(KvError::MalformedCommand)? {
            JobStep::Claim(ttl_ms) => check_ttl(*ttl_ms),
            JobStep::Withdraw(()) if self.claimant == 0 => Err(KvError::MalformedCommand),
            JobStep::Withdraw(()) => Ok(()),
            _ if self.id.len() != SEQUENCE_SIZE => Err(KvError::MalformedCommand),
            JobStep::Extend(ttl_ms)
            | JobStep::Retry(ttl_ms)
            | JobStep::Postpone(ttl_ms)
            | JobStep::Defer(ttl_ms)
            | JobStep::Sleep(ttl_ms) => check_ttl(*ttl_ms),
            JobStep::Release(()) | JobStep::Bury(_) => Ok(()),
        }
    }

    /// Workers must be able to empty a queue that has filled the store.
    fn space_cost(&self) -> u64 {
        if let Some(JobStep::Bury(reason)) = &self.step {
            reason.len() as u64
        } else {
            self.reason.len() as u64
        }
    }

    fn since(&self) -> u32 {
        if matches!(self.step, Some(JobStep::Withdraw(()) | JobStep::Defer(_) | JobStep::Sleep(_)))
        {
            return since::JOB_STEPS;
        }
        let is_in_order = !self.prefers_postponed && self.resumes_after.is_empty();
        if is_in_order && self.reason.is_empty() && self.dead_ttl_ms.is_none() {
            0
        } else {
            since::JOB_CLAIMS
        }
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        visit(&mut self.folder, None);
    }
}

/// Returns a key of a job.
pub fn key(folder: &[u8], kind: &str, id: &[u8]) -> Bytes {
    [folder, kind.as_bytes(), id].concat().into()
}

/// Returns the start and the end of the keys of one kind. Ids begin with a digit, so the keys of a
/// queue whose name ends with that kind are not among them.
pub fn range(folder: &[u8], kind: &str) -> (Bytes, Bytes) {
    (key(folder, kind, b"0"), key(folder, kind, b":"))
}

/// Returns the folder and the id, if a key has the form of this kind.
pub fn split<'a>(key: &'a [u8], kind: &str) -> Option<(&'a [u8], &'a [u8])> {
    let (start, id) = key.split_last_chunk::<SEQUENCE_SIZE>()?;
    Some((start.strip_suffix(kind.as_bytes())?, id))
}

/// Returns the key of a ready job that sorts behind all that were enqueued up to revision `turn`.
pub fn turn_key(folder: &[u8], turn: i64, id: &[u8]) -> Bytes {
    key(folder, READY, &[sequence(turn, 0).as_bytes(), id].concat())
}

/// Returns the key of a job that is ready after a postponement. It may be postponed without end, so
/// it sorts behind all others.
pub fn postponed_key(folder: &[u8], id: &[u8]) -> Bytes {
    turn_key(folder, i64::MAX, id)
}

/// Returns the name of a series of ids, from the random numbers in the id of its first command.
pub fn series_name(command: CommandId) -> u64 {
    let numbers = [command.origin.get(), command.incarnation, command.sequence];
    let mix = |name: u64, number: u64| (name.rotate_left(32) ^ number).wrapping_mul(ODD_FACTOR);
    numbers.into_iter().fold(0, mix)
}

/// Returns the revision in the id of a job.
pub fn revision_of(id: &[u8]) -> Option<i64> {
    let digits = id.split(|byte| *byte == b'-').next()?;
    parse_number(digits)
}

/// Returns the value of a state. Its size does not depend on the attempts.
pub fn encode_state(attempts: u32, reason: &str) -> Bytes {
    let mut digits = [0; ATTEMPTS_DIGITS];
    fill_digits(&mut digits, attempts.min(ATTEMPTS_MAX).into());
    [&digits, reason.as_bytes()].concat().into()
}

/// Returns the attempts and the reason in a state; no attempts for a malformed one.
pub fn decode_state(value: &[u8]) -> (u32, &[u8]) {
    let (value, _) = StateMark::split(value);
    let (digits, reason) = value.split_at(ATTEMPTS_DIGITS.min(value.len()));
    (parse_number(digits).and_then(|number| u32::try_from(number).ok()).unwrap_or(0), reason)
}

const ATTEMPTS_DIGITS: usize = 6;

/// A product with it keeps all bits of a number, and spreads them.
const ODD_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

// No step may need more bytes under the limits of a prefix.
const _: () = assert!(READY.len() == TAKEN.len() && READY.len() == LATER.len());
