//! The thread of a member that serves renewals while its state machine is late.

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use quorate::simulation::{RENEWAL_CODEC, StoreMachine};
use quorate_kv_api::CommandResponse;
use quorate_raft_node::core::Core;
use quorate_raft_node::{EarlyCodec, StateMachine, committed_entry};
use quorate_types::{CommittedEntry, LogIndex};

use super::World;
use crate::member::Ticket;
use crate::response::LogReply;
use crate::rng::Stream;
use crate::violation::Violation;

/// The codec of real members, with the index of the entry in front for the checkers.
const CODEC: EarlyCodec<LogReply> = EarlyCodec {
    is_eligible: RENEWAL_CODEC.is_eligible,
    encode: |reply| Some(with_index(reply.index, &(RENEWAL_CODEC.encode)(&reply.result)?)),
    decode: |id, mut bytes| {
        let index = LogIndex::new(bytes.try_get_u64().ok()?);
        Some(LogReply { id, index, result: (RENEWAL_CODEC.decode)(id, bytes)?, is_early: true })
    },
};

/// Sets up a new core for the commands of its state machine.
pub(super) fn connect(core: &mut Core<Ticket, LogReply>, machine: &StoreMachine) {
    machine.bootstrap().into_iter().for_each(|command| core.set_bootstrap(command));
    machine.lineage().into_iter().for_each(|lineage| core.learn_lineage(lineage));
    core.set_urgent(machine.is_urgent());
    core.set_early_codec(CODEC);
}

impl World<'_> {
    /// Passes the entries that a member is late with to its lookahead, and the results to its core.
    pub(super) fn look_ahead(&mut self, slot: usize) -> Result<(), Violation> {
        let member = &mut self.members[slot];
        let now = member.local_time(self.now);
        let Some(running) = &mut member.running else { return Ok(()) };
        let entries = running.core.take_late_entries(now).into_iter().map(committed_entry);
        let entries: Result<Vec<CommittedEntry>, _> = entries.collect();
        let entries = entries.map_err(|detail| Violation::new("entry-readable", detail))?;
        let Some(lookahead) = running.lookahead.as_mut().filter(|_| !entries.is_empty()) else {
            return Ok(());
        };
        let mut responses = lookahead.responses(&entries, now);
        for (id, response) in &mut responses {
            if let Some(Ok(CommandResponse::LeaseKeepAlive(renewed))) =
                (RENEWAL_CODEC.decode)(*id, response.clone())
            {
                running.chores.looks.postpone(renewed.id, now);
            }
            let has_it = |entry: &&CommittedEntry| entry.commands.iter().any(|it| it.id == *id);
            let index = entries.iter().find(has_it).map(|entry| entry.position.index);
            *response = with_index(index.unwrap_or_default(), response);
        }
        if !responses.is_empty() {
            running.core.respond_early(responses, now);
            self.wake_soon(slot);
        }
        Ok(())
    }

    /// Returns the additional time that a member takes for a run with these responses.
    pub(super) fn time_of_deletions<'a>(
        &self,
        responses: impl Iterator<Item = &'a LogReply>,
        noise: &mut Stream,
    ) -> Duration {
        let Some(each) = self.players.as_ref().and_then(|it| it.cast.deletion_time_max) else {
            return Duration::ZERO;
        };
        let deleted = responses.map(|reply| match &reply.result {
            Ok(CommandResponse::DeleteRange(response)) => response.deleted,
            _ => 0,
        });
        noise.duration(Duration::ZERO, each) * u32::try_from(deleted.sum::<i64>()).unwrap_or(0)
    }
}

fn with_index(index: LogIndex, response: &[u8]) -> Bytes {
    [&index.get().to_be_bytes(), response].concat().into()
}
