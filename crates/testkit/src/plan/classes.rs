//! Classes of faults, and their levels in a run.

use std::collections::BTreeMap;

use super::profile::Profile;
use crate::rng::{MILLION, Purpose, Stream};

/// A class of faults that is turned on and off as a whole.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum FaultClass {
    /// Messages are delayed, some of them for a long time.
    Delay,
    /// Messages are lost.
    Loss,
    /// Messages arrive twice, the second time possibly very late.
    Duplicates,
    /// Messages overtake each other.
    Reorder,
    /// Links have a limited bandwidth and drop messages when their queue is full.
    Bandwidth,
    /// Frames are damaged in transit, and rejected.
    Damage,
    /// Senders are notified that messages were lost although they arrive.
    Misreports,
    /// Messages from before a restart of the sender or the receiver arrive.
    StaleMessages,
    /// Snapshot streams break.
    BrokenStreams,
    /// Links are cut in one direction.
    Cuts,
    /// Members are cut off, or split into two groups.
    Partitions,
    /// Members reach only some of the others: rings, bridges, leaders with one follower.
    PartialPartitions,
    /// Links are cut one by one and restored in another order.
    Swizzles,
    /// Members receive messages late.
    SlowReceivers,
    /// Members lose power.
    Crashes,
    /// Members lose power before, during or after certain steps of their work.
    CrashesAtSteps,
    /// All members lose power.
    CrashesOfAll,
    /// Members lose power repeatedly.
    CrashLoops,
    /// Members are closed and opened again.
    Reopens,
    /// Members are paused, with or without their clock.
    Pauses,
    /// Members run slowly.
    SlowMembers,
    /// Threads wake up late.
    SlowThreads,
    /// Writes and syncs fail.
    DiskFailures,
    /// Reads fail or find corruption.
    ReadFailures,
    /// Crashes leave partial writes.
    TornWrites,
    /// Disks complete nothing for a time.
    Stalls,
    /// Disks are slow.
    SlowDisks,
    /// Clocks run at different rates.
    ClockRates,
    /// Clocks have different offsets, so that their ticks do not coincide.
    ClockPhases,
    /// Leadership transfers are requested.
    Transfers,
    /// Limits are so low that they are always reached.
    TinyLimits,
    /// Recent messages to a member arrive once more.
    Replays,
    /// A member restarts beside members that want to become leader, while its leader relies on it.
    Usurpations,
    /// Members are added, removed, promoted and demoted.
    Memberships,
    /// Members restart without their data, or with old data, and are replaced.
    LostDisks,
    /// Actors that hold a lock stand still until they have lost it; see
    /// [`Fault::BEYOND_LEASES`](super::Fault::BEYOND_LEASES).
    ActorStalls,
    /// Only for services: rolling updates and rollbacks.
    Rollouts,
    /// Only for services: all history is compacted.
    Compactions,
    /// Only for services: the time of day of a process jumps.
    ClockOffsets,
    /// Only for services: mocks are down, get requests late, or hang.
    ServerFailures,
    /// Only for services: a call has its effect, and its caller gets an error.
    LostResponses,
    /// Only for services: updates onto empty volumes, and updates that are rolled back half-way.
    Deployments,
    /// Only for services: one machine stays dead or cut off for minutes, and resets no connection.
    Outages,
}

/// Intensity of a class of faults in one run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// It never happens.
    Off,
    /// It happens occasionally.
    Low,
    /// It happens all the time.
    High,
}

/// The faults of a run: the levels of all classes, or how they are chosen.
///
/// ```
/// use quorate_testkit::plan::{FaultClass, Faults, Level};
/// // Drawn separately for each seed, but never a crash of all members.
/// let faults = Faults::swarm().without(FaultClass::CrashesOfAll);
/// // Nothing but partitions.
/// let partitions = Faults::none().with(FaultClass::Partitions, Level::High);
/// assert_eq!(partitions.level(7, FaultClass::Partitions), Level::High);
/// assert_eq!(partitions.level(7, FaultClass::Loss), Level::Off);
/// # let _ = faults;
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Faults {
    /// Whether classes without a fixed level have one drawn; otherwise they are off.
    drawn: bool,
    fixed: BTreeMap<FaultClass, Level>,
}

impl FaultClass {
    /// All classes with their names, in the order of their declaration.
    const NAMES: [(Self, &'static str); 43] = [
        (Self::Delay, "delay"),
        (Self::Loss, "loss"),
        (Self::Duplicates, "duplicates"),
        (Self::Reorder, "reorder"),
        (Self::Bandwidth, "bandwidth"),
        (Self::Damage, "damage"),
        (Self::Misreports, "misreports"),
        (Self::StaleMessages, "stale-messages"),
        (Self::BrokenStreams, "broken-streams"),
        (Self::Cuts, "cuts"),
        (Self::Partitions, "partitions"),
        (Self::PartialPartitions, "partial-partitions"),
        (Self::Swizzles, "swizzles"),
        (Self::SlowReceivers, "slow-receivers"),
        (Self::Crashes, "crashes"),
        (Self::CrashesAtSteps, "crashes-at-steps"),
        (Self::CrashesOfAll, "crashes-of-all"),
        (Self::CrashLoops, "crash-loops"),
        (Self::Reopens, "reopens"),
        (Self::Pauses, "pauses"),
        (Self::SlowMembers, "slow-members"),
        (Self::SlowThreads, "slow-threads"),
        (Self::DiskFailures, "disk-failures"),
        (Self::ReadFailures, "read-failures"),
        (Self::TornWrites, "torn-writes"),
        (Self::Stalls, "stalls"),
        (Self::SlowDisks, "slow-disks"),
        (Self::ClockRates, "clock-rates"),
        (Self::ClockPhases, "clock-phases"),
        (Self::Transfers, "transfers"),
        (Self::TinyLimits, "tiny-limits"),
        (Self::Replays, "replays"),
        (Self::Usurpations, "usurpations"),
        (Self::Memberships, "memberships"),
        (Self::LostDisks, "lost-disks"),
        (Self::ActorStalls, "actor-stalls"),
        (Self::Rollouts, "rollouts"),
        (Self::Compactions, "compactions"),
        (Self::ClockOffsets, "clock-offsets"),
        (Self::ServerFailures, "server-failures"),
        (Self::LostResponses, "lost-responses"),
        (Self::Deployments, "deployments"),
        (Self::Outages, "outages"),
    ];

    /// Returns all classes.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::NAMES.into_iter().map(|(class, _)| class)
    }

    /// Returns the name of the class, in lower case with dashes.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize].1
    }

    /// Returns the class with a name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|class| class.name() == name)
    }

    /// Returns whether the class changes the members of the cluster.
    pub(crate) fn changes_members(self) -> bool {
        matches!(self, Self::Memberships | Self::LostDisks)
    }

    /// Returns the random stream for faults of this class.
    pub(super) fn stream(self, seed: u64) -> Stream {
        Stream::new(seed, Purpose::Faults, self as u64, 0)
    }
}

impl Level {
    /// Returns the value for this level.
    pub(super) fn pick<T>(self, off: T, low: T, high: T) -> T {
        match self {
            Self::Off => off,
            Self::Low => low,
            Self::High => high,
        }
    }

    /// Returns the level with a name: `off`, `low` or `high`.
    fn from_name(name: &str) -> Option<Self> {
        match name {
            "off" => Some(Self::Off),
            "low" => Some(Self::Low),
            "high" => Some(Self::High),
            _ => None,
        }
    }
}

impl Faults {
    /// Draws the level of each class from the seed. A fixed mix of everything hides bugs that need
    /// one fault without another. One seed in four has few classes instead, all at a high level:
    /// half of them a mix that is known to reach rare situations, half two or three classes drawn
    /// at random. Membership changes are rare.
    pub fn swarm() -> Self {
        Self { drawn: true, fixed: BTreeMap::new() }
    }

    /// Returns no faults at all.
    pub fn none() -> Self {
        Self { drawn: false, fixed: BTreeMap::new() }
    }

    /// Returns these faults with a class at a level. The faults of the other classes do not change.
    #[must_use]
    pub fn with(mut self, class: FaultClass, level: Level) -> Self {
        self.fixed.insert(class, level);
        self
    }

    /// Returns these faults without a class. The faults of the other classes do not change.
    #[must_use]
    pub fn without(self, class: FaultClass) -> Self {
        self.with(class, Level::Off)
    }

    /// Returns these faults without membership changes.
    #[must_use]
    pub(crate) fn with_fixed_members(self) -> Self {
        FaultClass::all().filter(|class| class.changes_members()).fold(self, Self::without)
    }

    /// Parses words separated by commas: optionally `swarm` or `none` first, then classes with
    /// their levels; without a level it is `high`. Examples are `swarm,crashes=off` and
    /// `partitions,loss=low`; without a first word the other classes are off.
    ///
    /// # Errors
    ///
    /// Returns the first word that is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut faults = Self::none();
        for (position, word) in text.split(',').enumerate() {
            match (position, word) {
                (0, "swarm") => faults = Self::swarm(),
                (0, "none") => {}
                _ => {
                    let (name, level) = word.split_once('=').unwrap_or((word, "high"));
                    let class = FaultClass::from_name(name).ok_or_else(|| word.to_owned())?;
                    let level = Level::from_name(level).ok_or_else(|| word.to_owned())?;
                    faults = faults.with(class, level);
                }
            }
        }
        Ok(faults)
    }

    /// Returns the level of a class in the run of a seed.
    pub fn level(&self, seed: u64, class: FaultClass) -> Level {
        if let Some(level) = self.fixed_level(class) {
            return level;
        }
        let mut stream = Stream::new(seed, Purpose::Levels, class as u64, 0);
        if class == FaultClass::ActorStalls {
            // Profiles aim at the cluster, so they leave this class alone.
            return [Level::Off, Level::Low, Level::High][stream.index(3)];
        }
        if let Some(profile) = Profile::of(seed) {
            return profile.level(class);
        }
        if class == FaultClass::TinyLimits {
            return if stream.chance(MILLION / 2) { Level::High } else { Level::Off };
        }
        if class.changes_members() {
            // Rare, because most bugs need the same members for a while.
            return match stream.below(12) {
                0 => Level::Low,
                1 => Level::High,
                _ => Level::Off,
            };
        }
        match stream.below(10) {
            0..5 => Level::Off,
            5..8 => Level::Low,
            _ => Level::High,
        }
    }

    /// Returns the level of a class unless each seed draws it.
    pub(crate) fn fixed_level(&self, class: FaultClass) -> Option<Level> {
        self.fixed.get(&class).copied().or((!self.drawn).then_some(Level::Off))
    }
}

impl Default for Faults {
    /// Returns [`Faults::swarm`].
    fn default() -> Self {
        Self::swarm()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_class_has_its_own_name() {
        for (position, class) in FaultClass::all().enumerate() {
            assert_eq!(class as usize, position);
            assert_eq!(FaultClass::from_name(class.name()), Some(class));
        }
        assert_eq!(FaultClass::from_name("Loss"), None);
    }

    #[test]
    fn a_swarm_draws_all_levels_of_every_class() {
        for class in FaultClass::all().filter(|class| *class != FaultClass::TinyLimits) {
            for level in [Level::Off, Level::Low, Level::High] {
                let drawn = (0..100).any(|seed| Faults::swarm().level(seed, class) == level);
                assert!(drawn, "{class:?} is never {level:?}");
            }
        }
    }

    #[test]
    fn words_select_levels() {
        let check = |text: &str, expected: Faults| assert_eq!(Faults::parse(text), Ok(expected));
        check("swarm", Faults::swarm());
        check("none", Faults::none());
        check("loss", Faults::none().with(FaultClass::Loss, Level::High));
        let expected = Faults::swarm().without(FaultClass::Crashes);
        check("swarm,crashes=off,cuts=low", expected.with(FaultClass::Cuts, Level::Low));
    }

    #[test]
    fn unknown_words_are_reported() {
        for (text, word) in [("storms", "storms"), ("loss,", ""), ("loss=most", "loss=most")] {
            assert_eq!(Faults::parse(text), Err(word.to_owned()));
        }
    }
}
