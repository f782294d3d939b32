//! The only member of a cluster in a child process, and the data that it acknowledged.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::api::{PutRequest, RequestOp};
use quorate::settings::Engine;
use quorate::{ByteSize, Config, Error, KeyValue, Node, Pending, Range};

use super::disk::{Change, Recording};
use super::process::{end_after, planned, say};
use super::stores::is_for_checkpoints;

/// What is known about a member from the outside.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct KnownState {
    /// Whether it was opened.
    pub(crate) is_created: bool,
    /// The last number that it was requested to write.
    pub(crate) asked: u64,
    /// The last number that it acknowledged.
    pub(crate) acknowledged: u64,
}

impl KnownState {
    /// Updates the knowledge from the child's output.
    pub(crate) fn note<'a>(mut self, notes: impl IntoIterator<Item = &'a str>) -> Self {
        for note in notes {
            let number = |prefix| note.strip_prefix(prefix)?.parse().ok();
            self.is_created |= note == "opened";
            self.asked = number("asked ").unwrap_or(self.asked);
            self.acknowledged = number("told ").unwrap_or(self.acknowledged);
        }
        self
    }

    /// Opens the member and checks its content; returns what is known afterwards, or what is wrong.
    pub(crate) fn judge(&self, folder: &Path) -> Result<Self, String> {
        let member = folder.join(MEMBER);
        if self.is_created && !member.join("IDENTITY").exists() {
            return Err(format!("{self:?}: the member is gone"));
        }
        let node = Node::open(config(folder)).map_err(|error| format!("{self:?}: {error:?}"))?;
        let failed = |error: Error| format!("{self:?}: {error:?}");
        let found = node.range(Range::prefix(NUMBERS)).wait().map_err(failed)?;
        let last = node.get(LAST).wait().map_err(failed)?;
        node.kill();
        let last = last.map_or(0, |kv| number_in(&kv.value));
        let is_whole = |(index, kv): (usize, &KeyValue)| {
            kv.key == key(index as u64 + 1) && kv.value == value(index as u64 + 1)
        };
        let holds_all =
            found.kvs.len() as u64 == last && found.kvs.iter().enumerate().all(is_whole);
        if !(self.acknowledged..=self.asked).contains(&last) || !holds_all {
            return Err(format!("{self:?}: the last is {last}, numbers are {}", found.kvs.len()));
        }
        Ok(Self { is_created: true, asked: last, acknowledged: last })
    }
}

/// Runs the child: opens the member, which may be new, and writes numbers one after the other, each
/// with the note that it is the last one. It reports a failure and ends.
pub(crate) fn live() {
    live_with(|| {});
}

/// Does the same, and calls `after_failure` before it tries one more write.
pub(crate) fn live_with(after_failure: impl FnOnce()) {
    end_after(RUN_TIME_MAX);
    say("");
    let node = match Node::open(config(&PathBuf::from(planned("FOLDER")))) {
        Ok(node) => node,
        Err(error) => return say(&format!("not opened {error:?}\nend")),
    };
    say("opened");
    let first = 1 + planned("WRITTEN").parse::<u64>().expect("a number");
    let count = planned("COUNT").parse::<u64>().expect("a number");
    if let Err(error) = write(&node, first..first + count) {
        say(&format!("failed {error:?}"));
        after_failure();
        match node.put("after", "a failure").wait() {
            Err(Error::Stopped(_)) => {}
            // A refusal stops nothing, and this shorter write may fit.
            Ok(_) | Err(Error::Refused(_)) if matches!(error, Error::Refused(_)) => {}
            other => say(&format!("accepted {other:?}")),
        }
    }
    say("closing");
    let _closed = node.close().wait();
    say("end");
}

/// Returns the plan for a child with this history of the member, for the usual number of writes.
pub(crate) fn plan(known: KnownState) -> [(&'static str, String); 2] {
    plan_until(known, NUMBERS_PER_RUN)
}

/// Returns the same with another number of writes.
pub(crate) fn plan_until(known: KnownState, count: u64) -> [(&'static str, String); 2] {
    [("WRITTEN", known.acknowledged.to_string()), ("COUNT", count.to_string())]
}

/// Returns what the member was doing at each change.
pub(crate) fn phases(recording: &Recording, before: KnownState) -> Vec<&'static str> {
    let mut phase = if before.is_created { "opening" } else { "foundation" };
    let phase_at = |change: &Change| {
        match change {
            Change::Note(note) if note == "opened" => phase = "writing",
            Change::Note(note) if note == "closing" => phase = "closing",
            _ => {}
        }
        phase
    };
    recording.changes.iter().map(phase_at).collect()
}

/// Writes numbers with several puts in flight.
fn write(node: &Node, numbers: std::ops::Range<u64>) -> Result<(), Error> {
    let mut waiting = VecDeque::new();
    for number in numbers {
        say(&format!("asked {number}"));
        let number_put = PutRequest::new(key(number), value(number));
        let last_put = PutRequest::new(LAST, number.to_string());
        let txn = node.txn().then(RequestOp::from(number_put)).then(RequestOp::from(last_put));
        let mut txn = txn.commit();
        let result = txn.wait_timeout(Duration::ZERO);
        let has_failed = matches!(result, Some(Err(_)));
        waiting.push_back((number, result.map_or(txn, Pending::ready)));
        // Writes in flight count against the room. The next one may fit, and would leave a gap.
        if has_failed {
            break;
        }
        if waiting.len() == WAITING_MAX {
            let (number, txn) = waiting.pop_front().expect("some wait");
            let revision = txn.wait()?.header.revision;
            say(&format!("told {number}"));
            if number.is_multiple_of(NUMBERS_BETWEEN_COMPACTIONS) {
                node.compact(revision).wait()?;
            }
        }
    }
    for (number, txn) in waiting {
        txn.wait()?;
        say(&format!("told {number}"));
    }
    Ok(())
}

/// Returns a configuration with little memory and a short log, so that flushes and purges are
/// frequent. Its requests outlast the wait for file descriptors.
fn config(folder: &Path) -> Config {
    Config::new(folder.join(MEMBER))
        .heartbeat_interval(Duration::from_millis(20))
        .election_timeout(Duration::from_millis(200))
        .request_timeout(RUN_TIME_MAX)
        .cache_size(ByteSize::mib(1))
        .write_buffer_size(ByteSize::mib(1))
        .flush_after_size(ByteSize::kib(64))
        .log_keep_entries(10)
        .engine(is_for_checkpoints().then_some(Engine::Checkpoint))
}

fn key(number: u64) -> String {
    format!("{NUMBERS}{number:08}")
}

fn value(number: u64) -> String {
    format!("{number:08}").repeat(VALUE_SIZE / 8)
}

fn number_in(value: &[u8]) -> u64 {
    String::from_utf8_lossy(value).parse().expect("numbers are written")
}

/// Name of the member's folder.
pub(crate) const MEMBER: &str = "member";
const NUMBERS: &str = "number/";
const LAST: &str = "last";
const VALUE_SIZE: usize = 2_000;
const WAITING_MAX: usize = 4;
/// Enough for several flushes and purges.
const NUMBERS_PER_RUN: u64 = 200;
const NUMBERS_BETWEEN_COMPACTIONS: u64 = 32;
pub(crate) const RUN_TIME_MAX: Duration = Duration::from_secs(60);
