//! A textual record of what the cores of a cluster do.

use std::fmt::Write as _;

use bytes::Bytes;
use prost::Message as _;
use quorate_raft_node::Membership;
use quorate_raft_node::core::{Append, Outbound, Outputs, Role, SnapshotOrder};
use quorate_storage::{EntryKind, LogEntry};
use quorate_types::{LogPosition, MemberId};

use super::{Cluster, STEP};
use crate::peer_message::{CommandBatch, PeerBody, RaftMessage};

/// Whether to report every step, or only results that users would notice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    Steps,
    Results,
}

/// One line of a transcript, and the lowest detail that includes it.
type Line = (Detail, String);

impl Cluster {
    /// Creates a cluster that records what its members do.
    pub(crate) fn recorded(count: u64) -> Self {
        Self { transcript: Some(Vec::new()), ..Self::new(count) }
    }

    /// Returns what happened since the last call.
    pub(crate) fn take_transcript(&mut self, detail: Detail) -> Vec<String> {
        let lines = self.transcript.as_mut().map(std::mem::take).unwrap_or_default();
        let is_shown = |least: Detail| least == Detail::Results || detail == Detail::Steps;
        lines.into_iter().filter(|(least, _)| is_shown(*least)).map(|(_, line)| line).collect()
    }

    pub(super) fn write_down(&mut self, member: usize, outputs: &Outputs<String, String>) {
        let name = self.members[member].id.get();
        if let Some(transcript) = &mut self.transcript {
            let line = |(detail, text): Line| (detail, format!("{name} {text}"));
            transcript.extend(describe(outputs).into_iter().map(line));
        }
    }

    /// Advances the clocks until a member does something. No message is delivered meanwhile.
    pub(crate) fn wait(&mut self) {
        while self.transcript.as_ref().is_some_and(Vec::is_empty) {
            self.now += STEP;
            for member in 0..self.members.len() {
                self.poll(member).expect("no member stops");
            }
        }
    }

    /// Delivers the messages in flight now, and leaves the responses in flight.
    pub(crate) fn deliver_present(&mut self) {
        let links = std::mem::take(&mut self.messages);
        for ((from, to), messages) in links {
            if !self.away.contains(&from) && !self.away.contains(&to) {
                messages.iter().for_each(|message| self.deliver(from, to, message));
            }
        }
    }

    /// Returns one line about the status of each member.
    pub(crate) fn standings(&self) -> Vec<String> {
        let members = self.members.iter().map(|member| {
            let probe = member.core.probe();
            let role = part(probe.role, probe.leader);
            let term = probe.term;
            let start = probe.log_start.index;
            let last = probe.log_last;
            let log = match start < last {
                true => format!("log {} to {last}", start.next()),
                false => format!("nothing in the log after {start}"),
            };
            let commit = probe.commit;
            let applied = probe.applied.index;
            format!(
                "{} {role} in term {term}; {log}, committed {commit}, applied {applied}",
                member.id.get()
            )
        });
        members.collect()
    }
}

/// Describes the outputs in the order in which a driver must carry them out. Role changes come
/// first, as they explain the rest.
fn describe(outputs: &Outputs<String, String>) -> Vec<Line> {
    let mut lines = Vec::new();
    let mut result = |text: String| lines.push((Detail::Results, text));
    for change in &outputs.role_changes {
        let part = part(change.role, change.leader);
        result(format!("{part} in term {}: {}", change.term, change.cause));
    }
    let applied = outputs.apply.iter().map(|entry| format!("applies {}", self::entry(entry)));
    // Health reports are frequent and change nothing.
    let reported = outputs
        .messages
        .iter()
        .filter(|sent| !matches!(PeerBody::from_member(&sent.message), PeerBody::HealthReport(_)));
    let steps = reported.map(message);
    let steps = steps.chain(outputs.appends.iter().flat_map(append)).chain(applied);
    lines.extend(steps.map(|text| (Detail::Steps, text)));
    let mut result = |text: String| lines.push((Detail::Results, text));
    for (_, membership) in &outputs.memberships {
        result(format!("counts from now on: {}", shown(membership)));
    }
    if let Some(install) = &outputs.install {
        result(format!(
            "replaces its state by the snapshot at {}",
            position_text(install.position)
        ));
    }
    for order in &outputs.snapshots {
        if let SnapshotOrder::Send { to, after, .. } = order {
            let what = if after.blocks == 0 { "a snapshot" } else { "the rest of a snapshot" };
            result(format!("sends {what} to {}", to.get()));
        }
    }
    for fetch in &outputs.fetches {
        result(format!("reads entries from {} on from its disk", fetch.first));
    }
    if let Some(position) = &outputs.flush {
        result(format!("makes its state up to {} durable", position_text(*position)));
    }
    if let Some(position) = &outputs.purge {
        result(format!("forgets its log up to {}", position_text(*position)));
    }
    for (ticket, response) in &outputs.responses {
        match response {
            Ok(_) => result(format!("answers {ticket}: done")),
            Err(error) => result(format!("answers {ticket}: {error}")),
        }
    }
    for ticket in &outputs.readable {
        result(format!("serves the read {ticket}"));
    }
    lines
}

/// Returns the voters and learners as text.
pub(crate) fn shown(membership: &Membership) -> String {
    let ids = |ids: Vec<MemberId>| {
        ids.iter().map(|id| id.get().to_string()).collect::<Vec<_>>().join(" ")
    };
    let mut text = ids(membership.voters().collect());
    if membership.is_joint() {
        text += &format!(" and {}", ids(membership.leaving().collect()));
    }
    let learners: Vec<MemberId> = membership.learners().collect();
    if learners.is_empty() { text } else { format!("{text}, {} listens", ids(learners)) }
}

fn append(append: &Append) -> Vec<String> {
    let mut what = Vec::new();
    if let Some(state) = &append.batch.hard_state {
        what.push(format!("term {} and vote {}", state.term, state.vote));
        if state.commit.get() > 0 {
            what.push(format!("committed {}", state.commit));
        }
    }
    if let Some(position) = append.batch.reset {
        what.push(format!("a new beginning after {}", position_text(position)));
    }
    what.extend(append.batch.entries.iter().map(entry));
    let sync = if append.sync { ", durably" } else { "" };
    let written = format!("writes {}{sync}", what.join(", "));
    let sent = append.then_send.iter().map(|outbound| format!("then {}", message(outbound)));
    [written].into_iter().filter(|_| !what.is_empty()).chain(sent).collect()
}

fn entry(entry: &LogEntry) -> String {
    if entry.kind == EntryKind::Membership {
        return format!("{} {CHANGE_OF_MEMBERS}", position_text(entry.position));
    }
    format!("{} {}", position_text(entry.position), commands(&entry.data))
}

const CHANGE_OF_MEMBERS: &str = "(a change of the members)";

/// Formats a position as Raft's own texts do: term, then index.
fn position_text(position: LogPosition) -> String {
    format!("{}/{}", position.term, position.index)
}

fn part(role: Role, leader: Option<MemberId>) -> String {
    match (role, leader) {
        (Role::Leader, _) => "leads".to_owned(),
        (Role::Candidate, _) => "asks for votes".to_owned(),
        (Role::Follower, Some(leader)) => format!("follows {}", leader.get()),
        (Role::Follower, None) => "waits for a leader".to_owned(),
    }
}

fn commands(data: &Bytes) -> String {
    let batch = CommandBatch::decode(data.clone()).expect("entries hold commands");
    let texts = batch.commands.iter().map(|command| String::from_utf8_lossy(&command.payload));
    let texts: Vec<_> = texts.collect();
    if texts.is_empty() { "(nothing)".to_owned() } else { texts.join("+") }
}

fn message(outbound: &Outbound) -> String {
    let text = match PeerBody::from_member(&outbound.message) {
        PeerBody::Raft(message) => raft_message(&message),
        PeerBody::Commands(batch) => {
            format!("please propose {}", commands(&batch.encode_to_vec().into()))
        }
        PeerBody::ReadIndexRequest(request) => format!("how far must read {} see?", request.id),
        PeerBody::ReadIndexResponse(response) => {
            format!("read {} must see {}", response.id, response.index)
        }
        PeerBody::TransferLeader(transfer) => format!("please make {} leader", transfer.to),
        PeerBody::ViewPart(part) => format!("I have {} blocks of your snapshot", part.blocks),
        PeerBody::ViewQuestion(_) => "what do you have of my snapshot?".to_owned(),
        PeerBody::Contacts(contacts) => format!("there are {} members", contacts.members.len()),
        PeerBody::RemovalNotice(_) => "you take no part any more".to_owned(),
        PeerBody::HealthReport(_) => "this is how we are".to_owned(),
        PeerBody::HealthReportRequest(_) => "how are we?".to_owned(),
        PeerBody::Resources(_) => "resources".to_owned(),
        PeerBody::Lineage(_) => "lineage".to_owned(),
        PeerBody::Clock(_) => "time of day".to_owned(),
        PeerBody::EarlyResponses(batch) => format!("{} early responses", batch.commands.len()),
        PeerBody::SnapshotRequest(request) => format!("snapshot with {}, please", request.index),
    };
    format!("to {}: {text}", outbound.to.get())
}

/// Describes a Raft message; the kinds are those of `docs/wire_format.md`.
fn raft_message(message: &RaftMessage) -> String {
    let RaftMessage { term, log_term, index, commit, .. } = message;
    let refuses = message.reject != 0;
    match message.kind {
        3 => {
            let mut text = format!("append after {log_term}/{index}");
            for entry in &message.entries {
                let what = match entry.kind {
                    0 => commands(&entry.data),
                    _ => CHANGE_OF_MEMBERS.to_owned(),
                };
                let _ = write!(text, ", {}/{} {what}", entry.term, entry.index);
            }
            format!("{text}, committed {commit}")
        }
        4 if refuses => format!("does not fit, I have up to {}", message.reject_hint),
        4 => format!("I have up to {index}"),
        5 => format!("vote for me in term {term}, my log ends at {log_term}/{index}"),
        6 if refuses => format!("no vote in term {term}"),
        6 => format!("my vote in term {term}"),
        8 => format!("I lead in term {term}, committed {commit}"),
        9 => format!("I follow in term {term}"),
        14 => "lead now".to_owned(),
        17 => format!("would you vote for me in term {term}? My log ends at {log_term}/{index}"),
        18 if refuses => format!("I would not, and am in term {term}"),
        18 => format!("I would vote for you in term {term}"),
        other => panic!("no member sends kind {other}"),
    }
}
