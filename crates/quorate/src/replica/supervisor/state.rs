//! The states of a replica's folder, and the only ways from one to another.

use std::time::Duration;

use quorate_types::Instant;
use quorate_types::lineage::Relation;

use super::history::Histories;
use super::leading::Leadership;
use super::{Step, Supervisor};
use crate::replica::report::{DataState, ReplicaNote};

/// What a replica's folder holds.
pub(super) enum FolderState {
    /// It has yet to be read, or its member to be opened.
    Closed,
    Empty,
    Running(Box<RunningMember>),
    /// Its data are damaged or refused. They stay until a quorum works without them.
    Rejected {
        since: Instant,
        is_removed: bool,
    },
    /// Its data are a side of a fork. They stay until the operator has chosen.
    Diverged,
}

/// What a replica knows of its member from one opening to the close.
pub(super) struct RunningMember {
    /// When it last heard a leader, or else was opened.
    pub(super) led: Instant,
    pub(super) progress: CatchUp,
    /// The membership during which requests avoid it. The leader removes a detached member only if
    /// the membership is still the same, so no removal meets a request.
    pub(super) detached_at: Option<u64>,
    /// How long recent writes to the log had taken, and when; from the longest to the latest.
    pub(super) slow_writes: Vec<(Duration, Instant)>,
    pub(super) leadership: Option<Leadership>,
}

/// Whether a member can serve.
#[derive(Clone, Copy)]
pub(super) enum CatchUp {
    /// Not before it has applied the leader's log up to this index.
    Behind(u64),
    /// It was close behind a leader at this time, and an election may have begun since.
    Current(Instant),
}

/// Why data leave the folder. Only those to keep are never deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Disposal {
    /// Their log is empty.
    Blank,
    /// A leader has all their committed entries.
    Prefix,
    /// They have no tip that could be compared, and a quorum works without them.
    Damaged,
    /// A final backup has all that they have, or a cluster that has continued from one.
    Archived,
    Keep,
}

impl FolderState {
    pub(super) fn opened(now: Instant) -> Self {
        Self::Running(Box::new(RunningMember {
            led: now,
            progress: CatchUp::Behind(u64::MAX),
            detached_at: None,
            slow_writes: Vec::new(),
            leadership: None,
        }))
    }

    pub(super) fn running(&self) -> Option<&RunningMember> {
        if let Self::Running(member) = self { Some(member) } else { None }
    }

    pub(super) fn running_mut(&mut self) -> Option<&mut RunningMember> {
        if let Self::Running(member) = self { Some(member) } else { None }
    }

    fn reported(&self) -> DataState {
        match self {
            Self::Closed => DataState::Closed,
            Self::Empty => DataState::Empty,
            Self::Running(_) => DataState::Running,
            Self::Rejected { .. } => DataState::Rejected,
            Self::Diverged => DataState::Diverged,
        }
    }
}

impl Supervisor {
    /// Changes the state, and closes a running member.
    pub(super) fn turn(&mut self, state: FolderState, step: &mut Step<'_>) {
        use DataState::{Closed, Diverged, Empty, Rejected, Running};
        let from = self.state.reported();
        let to = state.reported();
        assert!(to != Running || matches!(from, Closed | Empty), "{from:?} data are opened");
        assert!(to != Running || !self.note.is_diverged, "a side of a fork is opened");
        assert!(to != Empty || from != Running, "the data of a running member are gone");
        assert!(to != Rejected || from != Diverged, "a side of a fork is rejected");
        self.state = state;
        self.own.set_state(to);
        self.own.leader.clear();
        if from == Running {
            self.read_history(step);
            self.exchange.publish(self.own.clone(), Default::default());
            step.host.close();
        }
    }

    /// Takes the history of the open member.
    pub(super) fn read_history(&mut self, step: &Step<'_>) {
        self.histories.own = step.host.lineage();
        self.own.tip = self.histories.own.tip();
    }

    /// Moves the data into a subfolder. Returns whether the replica is empty afterwards.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M417))]
    pub(super) fn put_aside(&mut self, disposal: Disposal, step: &mut Step<'_>) -> bool {
        let is_rejected = matches!(self.state, FolderState::Rejected { .. });
        let is_sound = match disposal {
            Disposal::Blank => self.own.index == 0,
            Disposal::Prefix => {
                is_rejected && self.relation_to_leader(step.now) == Some(Relation::Prefix)
            }
            Disposal::Damaged => is_rejected && self.own.tip.is_none(),
            Disposal::Archived => self.archived_disposal(step.now) == Some(disposal),
            Disposal::Keep => true,
        };
        assert!(is_sound, "data are put aside as {disposal:?}: {:?}", self.own);
        if self.state.running().is_some() {
            self.turn(FolderState::Closed, step);
        }
        if let Err(cause) = step.host.put_aside(disposal == Disposal::Keep) {
            self.fail(cause, step);
            return false;
        }
        self.own = std::mem::take(&mut self.own).without_data();
        self.turn(FolderState::Empty, step);
        self.stored = None;
        self.histories = Histories::default();
        self.opened_with.members.clear();
        self.draw_nonce(step);
        let ReplicaNote { cluster, predecessors, generation, .. } = self.note.clone();
        self.record(
            ReplicaNote { cluster, predecessors, generation, ..ReplicaNote::default() },
            step,
        );
        self.describe(None, step.now);
        true
    }
}
