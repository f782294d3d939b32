//! The faults that a plan can contain.

use std::time::Duration;

use quorate_types::Instant;
use serde::{Deserialize, Serialize};

use super::json;

/// A fault and its start time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TimedFault {
    /// Start time.
    #[serde(with = "json::moment")]
    pub at: Instant,
    /// The fault.
    pub fault: Fault,
}

/// The affected member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Target {
    /// The member at this position.
    Member(usize),
    /// The leader at that time; no member if there is none.
    Leader,
}

/// What happens to messages on a link that is cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CutMode {
    /// They are lost.
    Drop,
    /// They are held back until the cut ends.
    Hold,
    /// They are held back until the cut ends, and then sent in another order, as over new
    /// connections.
    Shuffle,
}

/// A fault.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Fault {
    /// A member loses power: unsynced bytes may be lost.
    Crash {
        /// Affected member.
        target: Target,
        /// How long it stays down.
        #[serde(with = "json::span")]
        down: Duration,
    },
    /// A member loses power when it next reaches a certain step.
    CrashAt {
        /// Affected member.
        target: Target,
        /// The step.
        step: Step,
        /// How long it stays down.
        #[serde(with = "json::span")]
        down: Duration,
    },
    /// All members lose power.
    CrashAll {
        /// How long each member stays down.
        #[serde(with = "json::spans")]
        down: Vec<Duration>,
    },
    /// A member loses power repeatedly, each time soon after it was opened.
    CrashLoop {
        /// Affected member.
        target: Target,
        /// How long it runs before each crash; the first crash is immediate.
        #[serde(with = "json::spans")]
        up: Vec<Duration>,
        /// How long it stays down each time.
        #[serde(with = "json::span")]
        down: Duration,
    },
    /// A member is closed and opened again: its writes are finished and flushed, its callers get no
    /// response.
    Reopen {
        /// Affected member.
        target: Target,
        /// How long it stays closed.
        #[serde(with = "json::span")]
        down: Duration,
    },
    /// A member is paused and continues later, as with SIGSTOP.
    Pause {
        /// Affected member.
        target: Target,
        /// Duration, or [`Fault::BEYOND_LEASES`].
        #[serde(with = "json::span")]
        lasting: Duration,
        /// Whether its clock stands still, too, as on a machine that is suspended.
        #[serde(default)]
        frozen: bool,
    },
    /// A link is cut in one direction.
    Cut {
        /// The sender.
        from: usize,
        /// The receiver.
        to: usize,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
        /// What happens to messages.
        mode: CutMode,
    },
    /// A member is isolated from all others.
    Isolate {
        /// Affected member.
        target: Target,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
        /// What happens to messages.
        mode: CutMode,
    },
    /// Members are split into two groups.
    Split {
        /// One group, as a set of bits by position.
        group: u64,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
        /// What happens to messages.
        mode: CutMode,
    },
    /// Each member reaches two neighbours only.
    Ring {
        /// The members around the ring: each position once.
        order: Vec<usize>,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
        /// What happens to messages.
        mode: CutMode,
    },
    /// Members are split into two groups, and one member reaches both.
    Bridge {
        /// The member that reaches both.
        middle: usize,
        /// One group, as a set of bits by position.
        group: u64,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
        /// What happens to messages.
        mode: CutMode,
    },
    /// The leader reaches one follower only; the followers reach each other.
    OneFollower {
        /// The follower; the fault has no effect if it leads itself.
        follower: usize,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
        /// What happens to messages.
        mode: CutMode,
    },
    /// The leader keeps a bare quorum. The other members want to become leader, and their logs are
    /// up to date, because clients write nothing in the meantime. Then one follower that the leader
    /// relies on restarts, and can only reach the other members.
    Usurpation {
        /// The follower that restarts; the fault has no effect if it leads itself.
        witness: usize,
        /// How long the others wait for it.
        #[serde(with = "json::span")]
        wait: Duration,
        /// How long it stays with them.
        #[serde(with = "json::span")]
        lasting: Duration,
    },
    /// The leader orders a member to lead. The order takes longer than the leader waits for its
    /// effect, and when it arrives, the leader is cut off from all others. Clients write nothing
    /// before that, so that the member misses nothing.
    LateOrder {
        /// The member; nothing happens if it leads already.
        to: usize,
        /// How long the leader is cut off.
        #[serde(with = "json::span")]
        lasting: Duration,
    },
    /// The leader receives everything late, by more than an election timeout. Then it is cut off
    /// from all others, while their responses are still on their way to it.
    #[serde(rename = "late_answers")]
    LateResponses {
        /// How long the leader is cut off.
        #[serde(with = "json::span")]
        lasting: Duration,
    },
    /// Links are cut one by one, and mended one by one in another order.
    Swizzle {
        /// The links, each as sender and receiver, in the order of their cuts.
        cuts: Vec<(usize, usize)>,
        /// Positions in `cuts`, in the order in which the links are restored: each once.
        mends: Vec<usize>,
        /// Time between two steps.
        #[serde(with = "json::span")]
        gap: Duration,
        /// What happens to messages.
        mode: CutMode,
    },
    /// A member receives all messages late.
    SlowReceiver {
        /// Affected member.
        target: Target,
        /// Additional delay.
        #[serde(with = "json::span")]
        delay: Duration,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
    },
    /// The network delivers recent messages to a member once more, in order.
    Replay {
        /// Affected member.
        target: Target,
        /// Greatest age of the messages.
        #[serde(with = "json::span")]
        within: Duration,
    },
    /// A disk operation of a member fails; the member must stop itself. Unsynced data may survive
    /// or not.
    DiskFailure {
        /// Affected member.
        target: Target,
        /// The operation that fails.
        operation: DiskOperation,
        /// How long the member stays down after it has stopped.
        #[serde(with = "json::span")]
        down: Duration,
    },
    /// A member's disk completes nothing for a time.
    Stall {
        /// Affected member.
        target: Target,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
    },
    /// A member's threads run more slowly.
    Slow {
        /// Affected member.
        target: Target,
        /// Factor by which all durations grow.
        factor: u32,
        /// Duration.
        #[serde(with = "json::span")]
        lasting: Duration,
    },
    /// A leadership transfer is requested from a member.
    TransferLeader {
        /// The member that gets the request.
        asked: usize,
        /// The requested new leader.
        to: usize,
    },
    /// Administrators change the members of the cluster, each as a client of a member.
    ChangeMembers {
        /// The member that each administrator calls.
        asked: Vec<usize>,
        /// The changes. Several administrators share them, check at the same time which changes are
        /// safe, and do not know about each other.
        steps: Vec<MemberStep>,
    },
    /// A member loses power and its disk, and restarts under its old name. This only happens if its
    /// cluster can detect it, and can continue without the member. The member is replaced later.
    LoseDisk {
        /// Affected member.
        target: Target,
        /// Whether it restarts with an old copy of its disk instead of an empty one.
        copy: bool,
        /// How long it stays down.
        #[serde(with = "json::span")]
        down: Duration,
    },
}

/// A step of a membership change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum MemberStep {
    /// Adds a member, which votes once it has caught up.
    Add,
    /// Adds a learner.
    AddListener,
    /// Removes a member.
    Remove(Target),
    /// Adds a member that replaces a voter.
    Replace(Target),
    /// Promotes a learner, given by its position among the learners.
    Promote(usize),
    /// Demotes a voter to a learner.
    Demote(Target),
    /// Changes the address of a member.
    Move(Target),
}

/// Steps of a member's work around which a crash is most likely to find bugs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// Messages were sent, but no work was passed to the threads.
    Sent,
    /// One of several writes to the log was made, the next one was not.
    LogWriting,
    /// The log was written but not synced.
    LogWritten,
    /// The log was synced, but the result was not reported.
    LogSynced,
    /// Entries were applied, but the result was not reported.
    Applied,
    /// The state was flushed, but the result was not reported.
    Flushed,
    /// The log was purged.
    Purged,
    /// A part of a snapshot was received.
    Staging,
    /// A whole snapshot was received.
    Staged,
    /// A snapshot is about to be installed.
    Installing,
    /// A snapshot was installed, but the log is still the old one.
    Installed,
    /// The member was just opened.
    Opened,
}

impl Step {
    /// All steps.
    pub const ALL: [Self; 12] = [
        Self::Sent,
        Self::LogWriting,
        Self::LogWritten,
        Self::LogSynced,
        Self::Applied,
        Self::Flushed,
        Self::Purged,
        Self::Staging,
        Self::Staged,
        Self::Installing,
        Self::Installed,
        Self::Opened,
    ];
}

/// Disk operations that can fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum DiskOperation {
    /// A write to the log fails because the disk is full.
    LogWrite,
    /// A sync of the log fails.
    LogSync,
    /// A read of log entries fails.
    LogRead,
    /// A read of log entries finds corruption.
    LogDamage,
    /// A write to the state fails because the disk is full.
    StateWrite,
    /// A flush of the state fails.
    StateFlush,
    /// A read of the state finds corruption.
    StateDamage,
}

impl Target {
    /// Returns the position of the affected member, given the leader.
    pub(crate) fn slot(self, leader: Option<usize>) -> Option<usize> {
        match self {
            Self::Member(slot) => Some(slot),
            Self::Leader => leader,
        }
    }
}

/// Links that a fault cuts all at once.
pub(crate) struct CutLinks {
    /// Each as sender and receiver.
    pub(crate) links: Vec<(usize, usize)>,
    pub(crate) lasting: Duration,
    pub(crate) mode: CutMode,
}

impl Fault {
    /// The duration of a [`Fault::Pause`] that is aimed at the application instead of its member.
    ///
    /// The fault waits for an actor of that member that holds a lock, or any other key of a lease
    /// of up to ten minutes. Right after the actor took the lock or made a read, or right before it
    /// writes, it stands still with its background work until the lease has expired, and a little
    /// longer. Meanwhile no fault stops its member, and the time of the faults may end.
    pub const BEYOND_LEASES: Duration = Duration::from_nanos(u64::MAX);

    /// Returns the links that this fault cuts, given the leader; `None` if it cuts none.
    pub(crate) fn cut_links(&self, leader: Option<usize>, members: usize) -> Option<CutLinks> {
        let (lasting, mode) = match self {
            Self::Cut { lasting, mode, .. }
            | Self::Isolate { lasting, mode, .. }
            | Self::Split { lasting, mode, .. }
            | Self::Ring { lasting, mode, .. }
            | Self::Bridge { lasting, mode, .. }
            | Self::OneFollower { lasting, mode, .. } => (*lasting, *mode),
            _ => return None,
        };
        let pairs = (0..members * members).map(|pair| (pair / members, pair % members));
        let links: Vec<_> =
            pairs.filter(|(from, to)| from != to && self.parts(leader, *from, *to)).collect();
        (!links.is_empty()).then_some(CutLinks { links, lasting, mode })
    }

    /// Returns whether this fault cuts the link from `a` to `b`.
    fn parts(&self, leader: Option<usize>, a: usize, b: usize) -> bool {
        let bit = |group: u64, slot: usize| group >> slot & 1;
        match self {
            Self::Cut { from, to, .. } => (a, b) == (*from, *to),
            Self::Isolate { target, .. } => {
                target.slot(leader).is_some_and(|alone| (alone == a) != (alone == b))
            }
            Self::Split { group, .. } => bit(*group, a) != bit(*group, b),
            Self::Ring { order, .. } => !neighbours(order, a, b),
            Self::Bridge { middle, group, .. } => {
                a != *middle && b != *middle && bit(*group, a) != bit(*group, b)
            }
            Self::OneFollower { follower, .. } => leader.is_some_and(|leader| {
                let far = |slot: usize| slot != leader && slot != *follower;
                leader != *follower && ((a == leader && far(b)) || (b == leader && far(a)))
            }),
            _ => false,
        }
    }
}

/// Returns whether two members are neighbours in a ring.
fn neighbours(order: &[usize], a: usize, b: usize) -> bool {
    let slot = |member: usize| order.iter().position(|slot| *slot == member);
    let (Some(a), Some(b)) = (slot(a), slot(b)) else { return false };
    (a + 1) % order.len() == b || (b + 1) % order.len() == a
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_adjacent_or_at_both_ends() {
        let order = [3, 1, 0, 2];
        for (a, b) in [(3, 1), (1, 0), (0, 2), (2, 3)] {
            assert!(neighbours(&order, a, b) && neighbours(&order, b, a));
        }
        assert!(!neighbours(&order, 3, 0) && !neighbours(&order, 1, 2));
    }
}
