//! Checks that members apply the same commands and reach the same state.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::lineage::Era;
use quorate_types::{CommandId, CommittedEntry, LogIndex};

use super::model::{CommandEffect, Model};
use crate::oracle::history::Call;
use crate::response::LogReply;
use crate::timeline::{describe_call, describe_result, difference};
use crate::violation::Violation;

/// The applied log, as recorded from the first member that applied each entry.
#[derive(Debug)]
pub(crate) struct AppliedLog {
    /// Entries from index 1.
    entries: Vec<AppliedEntry>,
    commands: Vec<AppliedCommand>,
    by_id: BTreeMap<CommandId, usize>,
    model: Model,
    /// Hashes of whole states, by applied index.
    states: BTreeMap<u64, u64>,
}

#[derive(Debug)]
struct AppliedEntry {
    term: u64,
    hash: u64,
    /// End of the commands of this entry in `commands`.
    commands_end: usize,
}

/// A command as written in the log.
#[derive(Debug)]
pub(crate) struct AppliedCommand {
    pub(crate) id: CommandId,
    pub(crate) payload: Bytes,
    /// Its effect; `None` if it was skipped, because it was a duplicate or its session had moved
    /// past it.
    pub(crate) outcome: Option<CommandEffect>,
}

impl AppliedLog {
    pub(crate) fn new() -> Self {
        Self {
            entries: Vec::new(),
            commands: Vec::new(),
            by_id: BTreeMap::new(),
            model: Model::new(),
            states: BTreeMap::new(),
        }
    }

    pub(crate) fn model(&self) -> &Model {
        &self.model
    }

    pub(crate) fn commands(&self) -> &[AppliedCommand] {
        &self.commands
    }

    /// Returns the command with this id that took effect, and its position among all commands.
    pub(crate) fn command(&self, id: CommandId) -> Option<(usize, &AppliedCommand)> {
        self.by_id.get(&id).map(|position| (*position, &self.commands[*position]))
    }

    /// Returns whether a command with these bytes took effect up to an index.
    pub(crate) fn has_applied(&self, payload: &Bytes, through: LogIndex) -> bool {
        let end = self.moment(through);
        let is_meant =
            |command: &AppliedCommand| command.outcome.is_some() && command.payload == *payload;
        self.commands[..end].iter().any(is_meant)
    }

    /// Returns the number of commands up to an index, which is a moment of the model.
    pub(crate) fn moment(&self, through: LogIndex) -> usize {
        let entries = usize::try_from(through.get()).unwrap_or(usize::MAX).min(self.entries.len());
        entries.checked_sub(1).map_or(0, |last| self.entries[last].commands_end)
    }

    /// Returns the highest index that any member has applied.
    pub(crate) fn last(&self) -> u64 {
        self.entries.len() as u64
    }

    /// Records a run of applied entries, given with the hashes of their content, and checks the
    /// responses.
    pub(crate) fn applied(
        &mut self,
        member: u64,
        run: &[(CommittedEntry, u64)],
        responses: &[LogReply],
    ) -> Result<(), Violation> {
        let mut responses = responses.iter();
        for (entry, hash) in run {
            let index = entry.position.index.get();
            let term = entry.position.term.get();
            if index == self.last() + 1 {
                self.extend(term, *hash, entry);
            }
            let position = usize::try_from(index - 1).unwrap_or(usize::MAX);
            let Some(known) = self.entries.get(position) else {
                let detail = format!("member {member} applies {index} after {}", self.last());
                return Err(Violation::new("apply-gap", detail));
            };
            Violation::unless(
                (known.term, known.hash) == (term, *hash),
                "apply-agreement",
                || {
                    format!(
                        "member {member} applies a different entry at {} than others",
                        entry.position
                    )
                },
            )?;
            let first =
                position.checked_sub(1).map_or(0, |before| self.entries[before].commands_end);
            for command in &self.commands[first..known.commands_end] {
                let Some(CommandEffect { result, .. }) = &command.outcome else { continue };
                let reply = responses.next();
                let same = reply.is_some_and(|a| a.id == command.id && a.result == *result);
                Violation::unless(same, "apply-model", || {
                    let what = describe_call(&Call::Write(command.payload.clone()));
                    let reported = match reply.filter(|reply| reply.id == command.id) {
                        Some(reply) => difference(&reply.result, result),
                        None => format!("found no response, expected {}", describe_result(result)),
                    };
                    format!("{reported}: member {member} applies {what} at index {index}")
                })?;
            }
        }
        let rest = responses.next();
        Violation::unless(rest.is_none(), "apply-model", || {
            let reported = rest.map(|reply| describe_result(&reply.result)).unwrap_or_default();
            format!(
                "found a response, {reported}, expected none: member {member} applies once more"
            )
        })?;
        // Corruption is always detected here, so members can only differ because of a bug.
        let suspects = self.model.suspects();
        Violation::unless(suspects.is_empty(), "hash-comparison", || {
            format!(
                "according to their own comparison these members differ from most others: \
                 {suspects:?}"
            )
        })
    }

    fn extend(&mut self, term: u64, hash: u64, entry: &CommittedEntry) {
        let index = entry.position.index.get();
        for command in entry
            .commands
            .iter()
            .filter(|it| Era::begun_by(entry.position, it.id, &it.payload).is_none())
        {
            let outcome = self.model.apply(index, command.id, command.floor, &command.payload);
            if outcome.is_some() {
                self.by_id.insert(command.id, self.commands.len());
            }
            let payload = command.payload.clone();
            self.commands.push(AppliedCommand { id: command.id, payload, outcome });
        }
        self.entries.push(AppliedEntry { term, hash, commands_end: self.commands.len() });
    }

    /// Records the hash of the whole state of a member at `index`.
    pub(crate) fn state(&mut self, member: u64, index: u64, hash: u64) -> Result<(), Violation> {
        let known = *self.states.entry(index).or_insert(hash);
        Violation::unless(known == hash, "state-agreement", || {
            format!("member {member} has a different state than others at index {index}")
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv_api::{Command, CommandResponse};
    use quorate_kv_api::{
        HashMarkRequest, HashReportRequest, PutRequest, PutResponse, ResponseHeader,
    };
    use quorate_types::{LogIndex, LogPosition, LoggedCommand, MemberId, Term};

    use super::*;

    fn entry(index: u64, key: &'static str) -> (CommittedEntry, u64) {
        let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: index };
        let payload = Command::from(PutRequest::new(key, "v")).to_payload();
        let position = LogPosition::new(Term::new(1), LogIndex::new(index));
        let commands = vec![LoggedCommand { id, floor: 1, payload }];
        (CommittedEntry { position, commands, membership: None }, key.len() as u64)
    }

    fn reply(index: u64, revision: i64) -> LogReply {
        let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: index };
        let header = ResponseHeader::at(revision);
        let result = Ok(CommandResponse::Put(PutResponse { header, prev_kv: None }));
        LogReply { id, index: LogIndex::new(index), result, is_early: false }
    }

    fn check(run: &[(CommittedEntry, u64)], responses: &[LogReply], expected: Option<&str>) {
        let mut log = AppliedLog::new();
        let first = log.applied(1, &[entry(1, "a"), entry(2, "b")], &[reply(1, 2), reply(2, 3)]);
        assert_eq!(first, Ok(()));
        let second = log.applied(2, run, responses);
        assert_eq!(second.err().map(|violation| violation.checker), expected);
    }

    #[test]
    fn same_entries_and_responses_in_different_batches_are_accepted() {
        check(&[entry(1, "a")], &[reply(1, 2)], None);
        check(&[entry(2, "b"), entry(3, "c")], &[reply(2, 3), reply(3, 4)], None);
    }

    #[test]
    fn different_entries_gaps_and_different_responses_are_found() {
        check(&[entry(2, "other")], &[reply(2, 3)], Some("apply-agreement"));
        check(&[entry(4, "d")], &[reply(4, 5)], Some("apply-gap"));
        check(&[entry(1, "a")], &[reply(1, 3)], Some("apply-model"));
        check(&[entry(1, "a")], &[], Some("apply-model"));
        check(&[entry(1, "a")], &[reply(1, 2), reply(1, 2)], Some("apply-model"));
    }

    #[test]
    fn a_different_response_is_reported_by_its_difference() {
        let detail = |responses: &[LogReply]| {
            let violation = AppliedLog::new().applied(1, &[entry(1, "a")], responses);
            violation.expect_err("the response is different").detail
        };
        let location = "member 1 applies put a=v at index 1";
        let other = format!("header.revision: found 3, expected 2: {location}");
        assert_eq!(detail(&[reply(1, 3)]), other);
        assert_eq!(detail(&[]), format!("found no response, expected revision 2: {location}"));
    }

    #[test]
    fn members_with_different_hashes_are_found() {
        let check = |hashes: &[(i64, u32)]| {
            let mark = Command::from(HashMarkRequest {});
            let report = |(member_id, (compact_revision, hash)): (u64, &(i64, u32))| {
                let compact_revision = *compact_revision;
                let hash = *hash;
                HashReportRequest { mark: 1, member_id, compact_revision, hash }.into()
            };
            let reports = (1..).zip(hashes).map(report);
            let mut log = AppliedLog::new();
            (1..).zip([mark].into_iter().chain(reports)).try_for_each(|(index, command)| {
                let (mut entry, hash) = entry(index, "");
                entry.commands[0].payload = command.to_payload();
                let result = Ok(CommandResponse::Header(ResponseHeader::at(1)));
                let reply = LogReply { result, ..reply(index, 1) };
                log.applied(1, &[(entry, hash)], &[reply]).map_err(|violation| violation.checker)
            })
        };
        assert_eq!(check(&[(-1, 7), (-1, 7), (-1, 7)]), Ok(()));
        assert_eq!(check(&[(-1, 7), (5, 8), (-1, 7)]), Ok(()));
        assert_eq!(check(&[(-1, 7), (-1, 8)]), Err("hash-comparison"));
        assert_eq!(check(&[(-1, 7), (5, 8), (-1, 7), (5, 9)]), Err("hash-comparison"));
    }

    #[test]
    fn states_at_one_index_must_be_equal() {
        let mut log = AppliedLog::new();
        assert!(log.state(1, 5, 7).is_ok());
        assert!(log.state(2, 6, 8).is_ok());
        assert!(log.state(2, 5, 7).is_ok());
        assert!(log.state(3, 5, 8).is_err());
    }
}
