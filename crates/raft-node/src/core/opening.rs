//! The values with which a core starts.

use quorate_storage::{HardState, LogState};
use quorate_types::{CommandId, LogPosition, MemberId, SplitMix64};
use raft::ReadOnlyOption;

use crate::wire::NUMBER_MAX;

use super::{CoreError, Recovered, Tuning, config};
use crate::core::membership::reconfiguration::surely_committed;

/// Returns the number of the first command of a member that was opened with `seed`. Its read
/// requests and snapshots are numbered from there, too. An earlier incarnation that the disk has
/// lost may have had the same incarnation number, so the first number must differ.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M74, M161))]
pub(super) fn first_number(seed: u64) -> u64 {
    1 + SplitMix64::new(!seed).below(CommandId::FIRST_SEQUENCE_MAX)
}

/// Returns the hard state to start from, with the commit index that the log proves.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M127))]
pub(super) fn first_hard_state(found: &Recovered) -> Result<raft::eraftpb::HardState, CoreError> {
    let mut hard_state = checked_hard_state(&found.log, found.applied)?;
    let proven = surely_committed(found.tail.after(found.applied.index));
    hard_state.commit = hard_state.commit.max(proven);
    Ok(hard_state)
}

/// Returns the stored hard state, or an error if the log contradicts itself or the state.
/// The stored commit index is only a hint and may be lower than the applied index.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M34, M18))]
fn checked_hard_state(
    log: &LogState,
    applied: LogPosition,
) -> Result<raft::eraftpb::HardState, CoreError> {
    let HardState { term, vote, commit } = log.hard_state;
    if term.get() > NUMBER_MAX || log.last.get() > NUMBER_MAX {
        let detail = format!("term {term} or last index {} is out of range", log.last);
        return Err(CoreError::CorruptLog { detail });
    }
    if applied.index < log.start.index || applied.index > log.last {
        let detail = format!(
            "the state ends at {applied}, but the log has the entries after {} up to {}",
            log.start, log.last
        );
        return Err(CoreError::CorruptLog { detail });
    }
    if commit > log.last || applied.term > term {
        let detail = format!(
            "commit index {commit} and term {term} contradict a log that ends at {} or a state \
             that ends at {applied}",
            log.last
        );
        return Err(CoreError::CorruptLog { detail });
    }
    Ok(raft::eraftpb::HardState {
        term: term.get(),
        vote,
        commit: commit.max(applied.index).get(),
        ..Default::default()
    })
}

/// Returns the configuration of the `raft` crate.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M24))]
pub(super) fn raft_config(member: MemberId, tuning: &Tuning, applied: LogPosition) -> raft::Config {
    raft::Config {
        id: member.get(),
        election_tick: tuning.election_ticks(),
        heartbeat_tick: config::TICKS_PER_HEARTBEAT as usize,
        applied: applied.index.get(),
        max_size_per_msg: tuning.message_size_max.bytes(),
        max_inflight_msgs: tuning.messages_in_flight_max,
        check_quorum: true,
        read_only_option: ReadOnlyOption::Safe,
        pre_vote: true,
        // The crate draws timeouts from its own generator. With this bound nearly every draw is out
        // of our range, by which we detect it and draw again from our seed.
        max_election_tick: 1 << 40,
        max_committed_size_per_ready: (tuning.unapplied_size_max.bytes() / 8)
            .clamp(APPLY_SIZE_MAX / 16, APPLY_SIZE_MAX),
        ..raft::Config::default()
    }
}

/// The payload bytes handed out to be applied at once; bounds memory and the time until other work
/// gets its turn.
const APPLY_SIZE_MAX: u64 = 16 << 20;
