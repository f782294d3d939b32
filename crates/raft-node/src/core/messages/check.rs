//! Checks peers' messages before the `raft` crate gets them.
//!
//! The crate trusts its peers: it panics when fields contradict its log, and adopts any term. A
//! contradiction has one of two causes. Either the peer is faulty, and its message is rejected; or
//! this member has lost part of its log, or the others theirs, and this member must stop.

use quorate_types::{CommandId, LogIndex, MemberId};
use raft::RawNode;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use crate::core::CoreError;
use crate::core::log::tail::Tail;
use crate::membership::MembershipChange;
use crate::wire::{NUMBER_MAX, visit_commands};

/// The result of a check.
pub(crate) enum Verdict {
    /// The message is valid and goes to the `raft` crate.
    Accept,
    /// The message is dropped for this reason.
    Refuse(&'static str),
    /// The message is dropped, too, and its sender is notified. The sender has committed entries
    /// that this leader does not have: a majority of members lost its data.
    RefuseCommitted(&'static str),
}

use Verdict::{Accept, Refuse, RefuseCommitted};

/// Compares the fields of `message`, which a member sent, with each other and with this member's
/// log. Terms above `horizon` are rejected. Calls `note` with the id of each command that is in the
/// leader's log.
pub(crate) fn check(
    message: &Message,
    from: MemberId,
    horizon: u64,
    raw: &RawNode<Tail>,
    note: impl FnMut(CommandId),
) -> Result<Verdict, CoreError> {
    if message.from != from.get() || message.to != raw.raft.id {
        return Ok(Refuse("sender or receiver differs from that of the connection"));
    }
    if message.term > horizon {
        return Ok(Refuse("term is implausibly far ahead"));
    }
    if message.term < raw.raft.term {
        // The message is outdated; the crate reads only its term.
        return Ok(Accept);
    }
    if let Some(reason) = contradiction(message) {
        return Ok(Refuse(reason));
    }
    let kind = message.get_msg_type();
    if leads(kind) && contradicts_leader(message, raw) {
        return Ok(Refuse("second leader in one term"));
    }
    match kind {
        MessageType::MsgAppend => check_append(message, raw, note),
        MessageType::MsgHeartbeat => check_heartbeat(message, raw),
        MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse => {
            Ok(check_response(message, raw))
        }
        MessageType::MsgTimeoutNow => Ok(check_timeout_now(message, raw)),
        MessageType::MsgSnapshot => check_snapshot(message, raw),
        _ => Ok(Accept),
    }
}

/// Returns what is wrong with the positions in a message, regardless of this member's log.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M61))]
fn contradiction(message: &Message) -> Option<&'static str> {
    let positions = [(message.index, message.log_term), (message.commit, message.commit_term)];
    for (index, term) in positions {
        if index > NUMBER_MAX {
            return Some("log index is out of range");
        }
        if term > message.term {
            return Some("log position has a later term than the message");
        }
    }
    let has_position =
        [MessageType::MsgAppend, MessageType::MsgRequestVote, MessageType::MsgRequestPreVote];
    // The crate uses term 0 for every index that it does not have.
    let zeros = (message.index == 0, message.log_term == 0);
    if has_position.contains(&message.get_msg_type()) && zeros.0 != zeros.1 {
        return Some("log position has an index or a term, but not both");
    }
    if message.context.len() > CONTEXT_SIZE_MAX {
        return Some("message context is too long");
    }
    None
}

/// Whether only a leader sends messages of this kind.
fn leads(kind: MessageType) -> bool {
    [MessageType::MsgAppend, MessageType::MsgHeartbeat, MessageType::MsgSnapshot].contains(&kind)
}

fn contradicts_leader(message: &Message, raw: &RawNode<Tail>) -> bool {
    let leader = raw.raft.leader_id;
    message.term == raw.raft.term && leader != raft::INVALID_ID && leader != message.from
}

fn check_append(
    message: &Message,
    raw: &RawNode<Tail>,
    mut note: impl FnMut(CommandId),
) -> Result<Verdict, CoreError> {
    let mut term = message.log_term;
    for (expected, entry) in (message.index + 1..).zip(message.get_entries()) {
        if entry.index != expected {
            return Ok(Refuse("entries are not consecutive"));
        }
        if entry.term < term.max(1) || entry.term > message.term {
            return Ok(Refuse("terms of entries do not ascend"));
        }
        if let Some(reason) = unreadable(entry, &mut note) {
            return Ok(Refuse(reason));
        }
        term = entry.term;
    }
    agree_on(message.index, message.log_term, raw)?;
    for entry in message.get_entries() {
        agree_on(entry.index, entry.term, raw)?;
    }
    Ok(Accept)
}

/// Compares an entry of the leader's log with this member's committed entries, all of which every
/// leader has.
fn agree_on(index: u64, term: u64, raw: &RawNode<Tail>) -> Result<(), CoreError> {
    let log = &raw.raft.raft_log;
    if index > log.committed {
        return Ok(());
    }
    // Of purged entries only the last term is known; those before it have the same or lower terms.
    let purged = log.first_index() - 1;
    let known = log.term(index.max(purged)).unwrap_or(0);
    let agrees = if index < purged { term <= known } else { known == 0 || term == known };
    if agrees {
        return Ok(());
    }
    Err(CoreError::HistoryContradicted { index: LogIndex::new(index) })
}

/// Returns why an entry cannot be applied. Once committed, such an entry would stop every member,
/// and again after each restart.
fn unreadable(entry: &Entry, note: &mut impl FnMut(CommandId)) -> Option<&'static str> {
    if entry.get_entry_type() != EntryType::EntryNormal {
        let read = MembershipChange::decode(&entry.data);
        return read.is_err().then_some("invalid membership change in a log entry");
    }
    let read = visit_commands(&entry.data, |command| note(command.id));
    read.is_err().then_some("log entry with commands that cannot be decoded")
}

fn check_heartbeat(message: &Message, raw: &RawNode<Tail>) -> Result<Verdict, CoreError> {
    let log = &raw.raft.raft_log;
    // A leader sends a follower no commit index above what that follower has acknowledged as
    // durable. An older copy of the log may have another entry there, which was never committed.
    let is_other = || {
        let term = log.term(message.commit).unwrap_or(0);
        message.commit_term > 0 && term > 0 && term != message.commit_term
    };
    let last = match message.commit {
        commit if commit > log.last_index() => log.last_index(),
        // This member responds to an earlier probe with its commit index, whatever the leader has.
        commit if commit <= log.committed && is_other() => {
            return Err(CoreError::HistoryContradicted { index: LogIndex::new(commit) });
        }
        commit if is_other() => commit - 1,
        _ => return Ok(Accept),
    };
    Err(CoreError::LogLost {
        acknowledged: LogIndex::new(message.commit),
        last: LogIndex::new(last),
    })
}

/// Returns up to where a heartbeat proves that this member's own entries are committed. If the
/// leader has purged the entry and so does not send its term, the next append or snapshot tells.
pub(crate) fn proven_commit(message: &Message, raw: &RawNode<Tail>) -> u64 {
    let log = &raw.raft.raft_log;
    let term = log.term(message.commit).unwrap_or(0);
    // This member has entries of the present term from this leader only.
    let is_proven = term == message.commit_term || term == message.term;
    if is_proven { message.commit } else { message.commit.min(log.committed) }
}

/// Checks a response. It must not refer to entries that this leader does not have.
fn check_response(message: &Message, raw: &RawNode<Tail>) -> Verdict {
    let last = raw.raft.raft_log.last_index();
    if message.reject && message.reject_hint > last {
        return Refuse("response refers to entries that were never sent");
    }
    if message.term != raw.raft.term {
        return Accept;
    }
    if message.commit > last {
        return RefuseCommitted("response has a commit index beyond the log of this leader");
    }
    if message.index > last && !message.reject {
        return Refuse("response acknowledges entries that were never sent");
    }
    Accept
}

/// Checks the message that starts an election at once. As such an election overrides the guarantee
/// of lease reads, only the leader that this member follows may send it.
fn check_timeout_now(message: &Message, raw: &RawNode<Tail>) -> Verdict {
    if message.term == raw.raft.term && message.from == raw.raft.leader_id {
        Accept
    } else {
        Refuse("leadership transfer from a member that is not the leader")
    }
}

/// Checks that a snapshot ends with an entry that could be in this member's log.
fn check_snapshot(message: &Message, raw: &RawNode<Tail>) -> Result<Verdict, CoreError> {
    let metadata = message.get_snapshot().get_metadata();
    let plausible =
        (1..=NUMBER_MAX).contains(&metadata.index) && (1..=message.term).contains(&metadata.term);
    if !plausible {
        return Ok(Refuse("snapshot has an invalid log position"));
    }
    agree_on(metadata.index, metadata.term, raw)?;
    Ok(Accept)
}

/// The longest valid context: a leader's read round, the time of a heartbeat, or the crate's mark
/// of a leadership transfer.
const CONTEXT_SIZE_MAX: usize = 16;
const _: () = assert!(raft::CAMPAIGN_TRANSFER.len() <= CONTEXT_SIZE_MAX);
