//! Snapshots of this member's state for slow peers. They are opened, sent, and kept open for a
//! while when their stream breaks.
//!
//! A receiver that can resume a snapshot says so when a stream begins. After a break it is asked
//! how much it has received, and the same snapshot continues from there. Other receivers get a new
//! snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{Instant, LogIndex, LogPosition, MemberId, SnapshotPart};
use raft::eraftpb::Snapshot;

use crate::core::Tuning;
use crate::wire::{ViewName, ViewPart};

/// The snapshots for all peers, at most one for each.
pub(crate) struct OpenSnapshots {
    stages: BTreeMap<MemberId, SnapshotStage>,
    /// Peers that keep the received part of a broken stream.
    keepers: BTreeSet<MemberId>,
    /// Distinguishes the snapshots of this incarnation from those of earlier ones.
    incarnation: u64,
    /// The number of the last snapshot.
    last: u64,
}

enum SnapshotStage {
    /// The snapshot is being opened. That cannot be cancelled, so no second one is ordered until
    /// then, even if this one is no longer needed.
    Opening {
        is_wanted: bool,
    },
    Open(OpenSnapshot),
}

struct OpenSnapshot {
    name: ViewName,
    /// The header that the `raft` crate gets.
    head: Snapshot,
    /// The part that the receiver has reported, and the time at which that part last grew.
    held: SnapshotPart,
    held_since: Instant,
    course: SendState,
    /// When the snapshot was last opened or its stream last broke.
    since: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SendState {
    /// The `raft` crate has the header, and sends it after the next message from the peer.
    Ready,
    /// The snapshot is being sent. That cannot be cancelled at once, either: the stream is asked to
    /// end, and ends later.
    Sending { is_wanted: bool },
    /// The stream broke. After each message from the peer it is asked what it has received.
    Paused { questions: u32 },
}

/// Actions for peers that need a snapshot.
#[derive(Default)]
pub(crate) struct SnapshotActions {
    /// Peers for which a snapshot must be opened.
    pub(crate) open: Vec<MemberId>,
    /// Peers that must be asked how much of a snapshot they have.
    pub(crate) ask: Vec<(MemberId, ViewName)>,
}

/// The consequence of a peer's report about what it has received.
pub(crate) enum PartOutcome {
    /// None: the peer only announced that it can resume, or the report is outdated.
    Nothing,
    /// The stream can resume; the `raft` crate must get the header again.
    GoOn(Snapshot),
    /// The snapshot is no longer useful and has been removed here.
    GivenUp,
}

impl OpenSnapshots {
    pub(crate) fn new(incarnation: u64) -> Self {
        Self { stages: BTreeMap::new(), keepers: BTreeSet::new(), incarnation, last: 0 }
    }

    /// Returns what to do now that `peers` need a snapshot.
    pub(crate) fn want(&mut self, peers: &[MemberId]) -> SnapshotActions {
        let mut wanted = SnapshotActions::default();
        for peer in peers {
            let stage = self.stages.entry(*peer).or_insert_with(|| {
                wanted.open.push(*peer);
                SnapshotStage::Opening { is_wanted: true }
            });
            match stage {
                SnapshotStage::Opening { is_wanted } => *is_wanted = true,
                SnapshotStage::Open(OpenSnapshot {
                    name,
                    course: SendState::Paused { questions },
                    ..
                }) => {
                    *questions += 1;
                    wanted.ask.push((*peer, *name));
                }
                SnapshotStage::Open(_) => {}
            }
        }
        wanted
    }

    /// Notes that the snapshot for `peer` is open. Returns whether it is still needed.
    pub(crate) fn opened(&mut self, peer: MemberId) -> bool {
        let Some(SnapshotStage::Opening { is_wanted }) = self.stages.remove(&peer) else {
            panic!("a snapshot was opened for {peer} without an order");
        };
        is_wanted
    }

    /// Keeps the snapshot at `position` until the next message from `peer`.
    pub(crate) fn keep_ready(
        &mut self,
        peer: MemberId,
        position: LogPosition,
        head: Snapshot,
        now: Instant,
    ) {
        self.last += 1;
        let name = ViewName {
            incarnation: self.incarnation,
            number: self.last,
            term: position.term.get(),
            index: position.index.get(),
        };
        let snapshot = OpenSnapshot {
            name,
            head,
            held: SnapshotPart::default(),
            held_since: now,
            course: SendState::Ready,
            since: now,
        };
        self.stages.insert(peer, SnapshotStage::Open(snapshot));
    }

    fn open_for(&mut self, peer: MemberId) -> Option<&mut OpenSnapshot> {
        match self.stages.get_mut(&peer) {
            Some(SnapshotStage::Open(snapshot)) => Some(snapshot),
            Some(SnapshotStage::Opening { .. }) | None => None,
        }
    }

    /// Notes that the stream to `peer` starts. Returns the part that the peer already has; `None`
    /// if the snapshot was closed after the `raft` crate got its header.
    pub(crate) fn send(&mut self, peer: MemberId) -> Option<ViewPart> {
        let snapshot =
            self.open_for(peer).filter(|snapshot| snapshot.course == SendState::Ready)?;
        snapshot.course = SendState::Sending { is_wanted: true };
        Some(ViewPart::new(snapshot.name, snapshot.held))
    }

    /// Notes that the stream to `peer` broke. Returns whether its snapshot stays open to be
    /// resumed.
    pub(crate) fn pause(&mut self, peer: MemberId, now: Instant) -> bool {
        let keeps = self.keepers.contains(&peer);
        let sent = SendState::Sending { is_wanted: true };
        let Some(snapshot) = self.open_for(peer).filter(|it| keeps && it.course == sent) else {
            return false;
        };
        (snapshot.course, snapshot.since) = (SendState::Paused { questions: 0 }, now);
        true
    }

    /// Handles a peer's report of what it has received.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M119))]
    pub(crate) fn hear(
        &mut self,
        peer: MemberId,
        part: &ViewPart,
        now: Instant,
        pause_max: Duration,
    ) -> PartOutcome {
        self.keepers.insert(peer);
        let is_paused = |it: &&mut OpenSnapshot| matches!(it.course, SendState::Paused { .. });
        let Some(snapshot) = self.open_for(peer).filter(is_paused) else {
            return PartOutcome::Nothing;
        };
        if part.name != Some(snapshot.name) {
            return PartOutcome::Nothing;
        }
        if part.blocks > snapshot.held.blocks {
            snapshot.held_since = now;
        }
        snapshot.held = part.part();
        let is_stuck = now - snapshot.held_since > pause_max;
        if part.blocks == 0 || is_stuck {
            self.stages.remove(&peer);
            return PartOutcome::GivenUp;
        }
        snapshot.course = SendState::Ready;
        PartOutcome::GoOn(snapshot.head.clone())
    }

    /// Whether a snapshot for `peer` is being opened, open or being sent.
    pub(crate) fn is_under_way(&self, peer: MemberId) -> bool {
        self.stages.contains_key(&peer)
    }

    /// Removes the snapshot for `peer`.
    pub(crate) fn end(&mut self, peer: MemberId) {
        self.stages.remove(&peer);
    }

    /// Forgets the snapshots that were ordered and will not be opened.
    pub(crate) fn forget_opening(&mut self) {
        self.stages.retain(|_, stage| matches!(stage, SnapshotStage::Open(_)));
    }

    /// Gives up the snapshots of all peers but those that `keeps` selects. Returns the peers with
    /// an open snapshot that must be closed, including those being sent.
    pub(crate) fn give_up_all(&mut self, keeps: impl Fn(MemberId) -> bool) -> Vec<MemberId> {
        let open = self.stages.iter().filter(|(_, stage)| matches!(stage, SnapshotStage::Open(_)));
        let closed = open.map(|(peer, _)| *peer).filter(|peer| !keeps(*peer)).collect();
        self.stages.retain(|peer, stage| match stage {
            _ if keeps(*peer) => true,
            SnapshotStage::Opening { is_wanted }
            | SnapshotStage::Open(OpenSnapshot {
                course: SendState::Sending { is_wanted }, ..
            }) => {
                *is_wanted = false;
                true
            }
            SnapshotStage::Open(_) => false,
        });
        closed
    }

    /// Gives up snapshots that were not needed in time, those older than `start`, where the log now
    /// begins, and those of peers that already have all of the snapshot's entries. Returns these
    /// peers.
    pub(crate) fn give_up_stale(
        &mut self,
        now: Instant,
        start: LogIndex,
        tuning: &Tuning,
        is_needed: impl Fn(MemberId, LogIndex) -> bool,
    ) -> Vec<MemberId> {
        let mut closed = Vec::new();
        self.stages.retain(|peer, stage| {
            let SnapshotStage::Open(snapshot) = stage else { return true };
            let index = LogIndex::new(snapshot.name.index);
            let keeps = match snapshot.course {
                SendState::Sending { .. } => true,
                _ => !snapshot.is_late(now, tuning) && index >= start && is_needed(*peer, index),
            };
            closed.extend((!keeps).then_some(*peer));
            keeps
        });
        closed
    }
}

impl OpenSnapshot {
    /// Whether the snapshot has been idle for too long.
    fn is_late(&self, now: Instant, tuning: &Tuning) -> bool {
        let (time_max, is_silent) = match self.course {
            SendState::Ready if self.held.blocks == 0 => (tuning.election_timeout * 2, false),
            SendState::Ready | SendState::Sending { .. } => (tuning.snapshot_pause_max, false),
            SendState::Paused { questions } => {
                (tuning.snapshot_pause_max, tuning.heartbeat_interval * questions > SILENCE_MAX)
            }
        };
        is_silent || now - self.since > time_max
    }
}

/// How long a peer may send messages without reporting what it has received, until it gets a new
/// snapshot. Longer than a receiver takes to notice that a stream broke; before that it cannot
/// report.
const SILENCE_MAX: Duration = Duration::from_secs(30);
