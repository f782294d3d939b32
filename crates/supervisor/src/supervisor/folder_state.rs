//! The states of a replica's folder, and the only ways from one to another.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;
use quorate_types::lineage::Relation;
use tracing::warn;

use super::forks::Lineages;
use super::leading::Leadership;
use super::{Step, Supervisor};
use crate::host::AsideKind;
use crate::mailbox::Publication;
use crate::note::ReplicaNote;
use crate::report::{DataState, MemberActivity};

/// What a replica's folder holds.
pub(super) enum FolderState {
    /// The folder has yet to be read, or its member to be opened.
    Closed,
    Empty,
    Running(Box<RunningMember>),
    /// The data are damaged or refused. They stay until a quorum works without them.
    Rejected {
        since: Instant,
        is_removed: bool,
    },
    /// The data are a side of a fork. They stay until the operator has chosen.
    Diverged,
}

/// Why the folder is of no use at present.
pub(super) struct FolderFault {
    pub(super) cause: String,
    pub(super) next_attempt: Instant,
}

/// What a replica knows of its member from one opening to the close.
pub(super) struct RunningMember {
    /// When the member last heard a leader, or else was opened.
    pub(super) led: Instant,
    pub(super) progress: CatchUp,
    /// The membership during which requests avoid the member. The leader removes a detached member
    /// only if the membership is still the same, so no removal meets a request.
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

/// Why data leave the folder. Only those to keep and spare ones are never deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Disposal {
    /// Their log is empty.
    Blank,
    /// A leader has all their committed entries.
    Prefix,
    /// They have no tip that could be compared, and a quorum works without them.
    Damaged,
    /// The archive has all their writes, or a cluster that has continued from it.
    Archived,
    /// Their cluster has ended, and no write is known that only they have.
    Spare,
    /// They may have acknowledged writes that exist nowhere else.
    Keep,
}

impl Disposal {
    fn kind(self) -> AsideKind {
        match self {
            Self::Spare => AsideKind::Kept,
            Self::Keep => AsideKind::Unique,
            _ => AsideKind::Replaceable,
        }
    }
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

    pub(super) fn is_running(&self) -> bool {
        self.running().is_some()
    }

    pub(super) fn leadership(&self) -> Option<&Leadership> {
        self.running()?.leadership.as_ref()
    }

    pub(super) fn leadership_mut(&mut self) -> Option<&mut Leadership> {
        self.running_mut()?.leadership.as_mut()
    }

    fn reported(&self) -> DataState {
        match self {
            Self::Closed => DataState::Closed,
            Self::Empty => DataState::Empty,
            Self::Running(_) => DataState::Running(MemberActivity::default()),
            Self::Rejected { .. } => DataState::Rejected { newer: None },
            Self::Diverged => DataState::Diverged,
        }
    }
}

impl Supervisor {
    /// Changes the state of the folder, and closes a running member.
    pub(super) fn change_state(&mut self, state: FolderState, step: &mut Step<'_>) {
        use FolderState::{Closed, Diverged, Empty, Rejected, Running};
        match (&self.state, &state) {
            (from, Running(_)) => {
                assert!(matches!(from, Closed | Empty), "{:?} data are opened", self.own.state);
                assert!(!self.note.is_diverged, "a side of a fork is opened");
            }
            (Running(_), Empty) => panic!("the data of a running member are gone"),
            (Diverged, Rejected { .. }) => panic!("a side of a fork is rejected"),
            _ => {}
        }
        let was_running = self.state.is_running();
        self.own.state = state.reported();
        self.state = state;
        if was_running {
            self.read_lineage(step);
            // Closing takes a while, and the others must not count on the member meanwhile.
            let own = self.own.clone();
            step.host.publish(Publication { own, verdicts: BTreeMap::new(), renewal: None });
            step.host.close();
        }
    }

    /// Takes the lineage of the open member.
    pub(super) fn read_lineage(&mut self, step: &Step<'_>) {
        self.lineages.own = step.host.lineage();
        self.own.tip = self.lineages.own.tip();
    }

    /// Moves the data into a subfolder. Returns whether the replica is empty afterwards.
    ///
    /// No other function takes data out of the folder, and this one asserts the reason.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M417))]
    pub(super) fn put_aside(&mut self, disposal: Disposal, step: &mut Step<'_>) -> bool {
        let is_rejected = matches!(self.state, FolderState::Rejected { .. });
        let is_sound = match disposal {
            Disposal::Blank => self.own.index == 0,
            Disposal::Prefix => {
                is_rejected && self.relation_to_leader(step.now) == Some(Relation::Prefix)
            }
            Disposal::Damaged => is_rejected && self.own.tip.is_none(),
            Disposal::Archived => self.disposal_after_end(step.now) == Some(disposal),
            Disposal::Spare | Disposal::Keep => true,
        };
        assert!(is_sound, "data are put aside as {disposal:?}: {:?}", self.own);
        if self.state.is_running() {
            self.change_state(FolderState::Closed, step);
        }
        if let Err(cause) = step.host.put_aside(disposal.kind()) {
            self.note_folder_fault(cause, step.now);
            return false;
        }
        self.own = std::mem::take(&mut self.own).without_data();
        self.change_state(FolderState::Empty, step);
        self.stored = None;
        self.lineages = Lineages::default();
        self.moved.clear();
        self.draw_nonce(step);
        // The replica still knows that its cluster exists, and so creates no second one.
        let note = ReplicaNote {
            cluster: self.note.cluster,
            predecessors: self.note.predecessors.clone(),
            continued_index: self.note.continued_index,
            generation: self.note.generation,
            ..ReplicaNote::default()
        };
        self.record(note, step);
        self.update_own_report(None, step.now);
        true
    }

    /// Gives the replica a new identity, which no pact and no membership names.
    pub(super) fn draw_nonce(&mut self, step: &mut Step<'_>) {
        self.own.nonce = step.host.draw() | 1;
        self.directory.forget_verdict();
        self.pact_since = step.now;
    }

    /// Stores a note that differs from the present one. Returns whether the folder has it.
    pub(super) fn record(&mut self, note: ReplicaNote, step: &mut Step<'_>) -> bool {
        if note == self.note {
            return true;
        }
        if let Err(cause) = step.host.store_note(&note) {
            self.note_folder_fault(cause, step.now);
            return false;
        }
        self.pact_since = step.now;
        self.note = note;
        true
    }

    /// Leaves the folder alone for a moment, and logs a new cause.
    pub(super) fn note_folder_fault(&mut self, cause: String, now: Instant) {
        if self.fault.as_ref().is_none_or(|known| known.cause != cause) {
            warn!(cause, "cannot use the data folder");
        }
        self.fault = Some(FolderFault { cause, next_attempt: now + RETRY_INTERVAL });
    }
}

/// The time between two attempts to open or to write the folder.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
