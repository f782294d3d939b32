//! Snapshots that this member receives from peers: open streams, the part kept from a broken
//! stream, and a complete snapshot that waits to be installed.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Backoff, Instant, LogPosition, MemberId, SnapshotPart};

use crate::core::outputs::OfferReply;
use crate::wire::{ViewName, ViewPart};

/// All snapshots from peers.
#[derive(Default)]
pub(crate) struct SnapshotParts {
    /// The accepted streams, by sender.
    collecting: BTreeMap<MemberId, SnapshotOrigin>,
    /// The newest part that may still be completed. One is enough, as only the leader sends
    /// snapshots.
    kept: Option<KeptPart>,
    /// A complete snapshot that the `raft` crate has accepted and that is not installed yet.
    staged: Option<(u64, LogPosition)>,
    pub(super) backoff: SnapshotBackoff,
}

/// The pause after snapshots that this member could not store. It doubles with each of them, and
/// ends early when the disk has more room.
#[derive(Default)]
pub(super) struct SnapshotBackoff {
    /// When the last stream began, and the room of the disk then.
    attempt: (Instant, u64),
    /// The failures since a snapshot was last received.
    failures: u32,
    until: Instant,
}

impl SnapshotBackoff {
    pub(super) fn begin_attempt(&mut self, now: Instant, room: u64) {
        self.attempt = (now, room);
    }

    /// Begins a pause that fits the cost of the attempt. The first failure may have made room, and
    /// gets none.
    pub(super) fn fail(&mut self, now: Instant, pause_min: Duration) {
        let cost = (now - self.attempt.0).max(pause_min);
        // The attempt and its pause together double.
        let period = Backoff::new(cost, cost * PERIOD_FACTOR_MAX).pause_at(self.failures);
        self.until = now + (period - cost).min(PAUSE_MAX);
        self.failures += 1;
    }

    pub(super) fn is_paused(&self, now: Instant, room: u64) -> bool {
        let before = self.attempt.1;
        now < self.until && room <= before.saturating_add(GROWTH_MIN.max(before / 8))
    }
}

/// The source of a snapshot.
#[derive(Clone, Copy)]
struct SnapshotOrigin {
    /// The term in which the sender leads. It drops the snapshot when it stops leading.
    term: u64,
    /// Missing if the sender cannot resume a broken stream.
    name: Option<ViewName>,
}

struct KeptPart {
    /// The driver's id for this part.
    id: u64,
    from: MemberId,
    term: u64,
    name: ViewName,
    part: SnapshotPart,
    since: Instant,
}

impl KeptPart {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M119))]
    fn is_of(&self, from: MemberId, name: &ViewName) -> bool {
        self.from == from && self.name == *name
    }
}

impl SnapshotParts {
    /// Handles an offer by the leader of `term` to send a snapshot without the part `after`, which
    /// this member should have. Returns the reply, and the id of an older part that the new
    /// snapshot replaces.
    pub(crate) fn accept(
        &mut self,
        from: MemberId,
        term: u64,
        after: Option<&ViewPart>,
    ) -> (OfferReply, Option<u64>) {
        let name = after.and_then(|after| after.name);
        let held = after.map(ViewPart::part).unwrap_or_default();
        let (reply, replaced) = if held.blocks == 0 {
            (OfferReply::Begin, self.kept.take().map(|kept| kept.id))
        } else {
            let fits = |kept: &mut KeptPart| {
                name.is_some_and(|name| kept.is_of(from, &name)) && kept.part == held
            };
            match self.kept.take_if(fits) {
                Some(kept) => (OfferReply::GoOn { id: kept.id }, None),
                None => return (OfferReply::Refuse, None),
            }
        };
        self.collecting.insert(from, SnapshotOrigin { term, name });
        (reply, replaced)
    }

    /// Keeps `part` of a broken stream, which the driver calls `id`. Returns the id of the part to
    /// discard.
    pub(crate) fn keep(
        &mut self,
        id: u64,
        from: MemberId,
        part: SnapshotPart,
        term: u64,
        now: Instant,
    ) -> Option<u64> {
        let origin = self.collecting.remove(&from).filter(|origin| origin.term == term);
        let name = origin.and_then(|origin| origin.name).filter(|_| part.blocks > 0);
        let Some(name) = name else { return Some(id) };
        let kept = KeptPart { id, from, term, name, part, since: now };
        self.kept.replace(kept).map(|older| older.id)
    }

    /// Returns how much of a snapshot this member has. `None` while that is unknown, because the
    /// member has not noticed yet that the stream broke, or has received everything.
    pub(crate) fn held(&self, from: MemberId, name: &ViewName) -> Option<SnapshotPart> {
        let collects = self.collecting.get(&from).is_some_and(|stream| stream.name == Some(*name));
        if collects || self.staged.is_some() {
            return None;
        }
        let kept = self.kept.as_ref().filter(|kept| kept.is_of(from, name));
        Some(kept.map(|kept| kept.part).unwrap_or_default())
    }

    /// Drops the kept part if its rest will never arrive: the sender no longer leads, this member
    /// has committed the snapshot's entries, or the stream has paused for too long. Returns the
    /// part's id.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M121))]
    pub(crate) fn give_up(
        &mut self,
        term: u64,
        committed: u64,
        now: Instant,
        pause_max: Duration,
    ) -> Option<u64> {
        let is_over = |kept: &mut KeptPart| {
            let is_late = now - kept.since > pause_max;
            kept.term != term || kept.name.index <= committed || is_late
        };
        self.kept.take_if(is_over).map(|kept| kept.id)
    }

    /// Notes that a snapshot from `from` was received completely.
    pub(crate) fn collected(&mut self, from: MemberId) {
        self.collecting.remove(&from);
    }

    /// Returns a peer whose stream is being received.
    pub(crate) fn sender(&self) -> Option<MemberId> {
        self.collecting.keys().next().copied()
    }

    /// Whether a snapshot waits to be installed.
    pub(crate) fn has_staged(&self) -> bool {
        self.staged.is_some()
    }

    pub(crate) fn stage(&mut self, id: u64, position: LogPosition) {
        assert!(self.staged.is_none(), "one snapshot at a time");
        self.staged = Some((id, position));
        self.backoff = SnapshotBackoff::default();
    }

    /// Returns the id of the staged snapshot, which must be the one at `position`.
    pub(crate) fn take_staged(&mut self, position: LogPosition) -> u64 {
        let (id, staged) = self.staged.take().expect("only staged snapshots reach the raft crate");
        assert_eq!(staged, position, "the raft crate expects another snapshot than the staged one");
        id
    }
}

/// A member tries at least this often, because the state of the others may have shrunk.
const PAUSE_MAX: Duration = Duration::from_mins(10);

/// A pause takes at most 31 times as long as the attempt before it.
const PERIOD_FACTOR_MAX: u32 = 32;

/// The room varies by less without any cause.
const GROWTH_MIN: u64 = 1 << 20;
