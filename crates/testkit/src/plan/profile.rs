//! Runs with few classes of faults, all at a high level. In a mix of everything the two or three
//! faults that a rare bug needs seldom coincide, and other faults interrupt their effect.

use super::classes::{FaultClass, Level};
use crate::rng::{MILLION, Purpose, Stream};

/// The purpose of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Profile {
    /// A mix that is known to reach rare situations.
    Known(&'static FaultMix),
    /// Some classes of faults, drawn from the seed, to find unknown combinations.
    Drawn(Vec<FaultClass>),
}

/// Faults that work together, and clients that make their effect visible.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct FaultMix {
    high: &'static [FaultClass],
    low: &'static [FaultClass],
    clients: ClientMix,
}

/// The clients of a run with a [`Profile`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ClientMix {
    /// The same clients as in every other run.
    Any,
    /// Many reads and writes of few keys.
    OfFewKeys,
    /// The same, and all reads permit lease reads where possible.
    ByClock,
}

impl Profile {
    /// Returns the profile of a seed. One seed in eight has a known mix, and one in eight a drawn
    /// one.
    pub(super) fn of(seed: u64) -> Option<Self> {
        let mut stream = Stream::new(seed, Purpose::Profile, 0, 0);
        match stream.below(8) {
            0 => Some(Self::Known(&MIXES[stream.index(MIXES.len())])),
            1 => {
                let mut classes: Vec<FaultClass> = FaultClass::all().collect();
                // The later classes aim at applications.
                classes.retain(|class| *class < FaultClass::ActorStalls);
                let count = stream.between(2, 3);
                let drawn = (0..count).map(|_| classes.swap_remove(stream.index(classes.len())));
                Some(Self::Drawn(drawn.collect()))
            }
            _ => None,
        }
    }

    /// Returns the level of a class of faults.
    pub(super) fn level(&self, class: FaultClass) -> Level {
        let (high, low): (&[FaultClass], &[FaultClass]) = match self {
            Self::Known(mix) => (mix.high, mix.low),
            Self::Drawn(classes) => (classes, &[]),
        };
        match class {
            class if high.contains(&class) => Level::High,
            class if low.contains(&class) => Level::Low,
            _ => Level::Off,
        }
    }

    /// Returns the mix of requests of the clients.
    pub(super) fn clients(&self, seed: u64) -> ClientMix {
        match self {
            Self::Known(mix) => mix.clients,
            Self::Drawn(_) => {
                let mut stream = Stream::new(seed, Purpose::Profile, 1, 0);
                if stream.chance(MILLION / 2) { ClientMix::ByClock } else { ClientMix::Any }
            }
        }
    }
}

/// Mixes that target one mechanism each. `simulate mixes` shows what other mixes reach.
static MIXES: [FaultMix; 7] = [
    // Leaders that serve lease reads, and others that want to become leader.
    FaultMix {
        high: &[FaultClass::Usurpations],
        low: &[FaultClass::Delay, FaultClass::Partitions],
        clients: ClientMix::ByClock,
    },
    // Members that fall behind and need snapshots.
    FaultMix {
        high: &[FaultClass::TinyLimits, FaultClass::Partitions, FaultClass::SlowMembers],
        low: &[FaultClass::Crashes, FaultClass::BrokenStreams, FaultClass::CrashesAtSteps],
        clients: ClientMix::Any,
    },
    // Members that lose power.
    FaultMix {
        high: &[FaultClass::Crashes, FaultClass::CrashesAtSteps, FaultClass::TornWrites],
        low: &[FaultClass::CrashesOfAll, FaultClass::SlowDisks, FaultClass::TinyLimits],
        clients: ClientMix::Any,
    },
    // Many clients and few keys, with few faults.
    FaultMix {
        high: &[],
        low: &[FaultClass::Delay, FaultClass::Transfers],
        clients: ClientMix::OfFewKeys,
    },
    // Members that are changed while others are isolated.
    FaultMix {
        high: &[FaultClass::Memberships, FaultClass::Partitions],
        low: &[FaultClass::Crashes],
        clients: ClientMix::Any,
    },
    // The same as the first, where leaders also hand over leadership.
    FaultMix {
        high: &[FaultClass::Usurpations],
        low: &[FaultClass::Transfers],
        clients: ClientMix::ByClock,
    },
    // The same as the first, where members receive late.
    FaultMix {
        high: &[FaultClass::Usurpations],
        low: &[FaultClass::SlowReceivers],
        clients: ClientMix::ByClock,
    },
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn one_seed_in_four_has_a_profile_and_all_are_drawn() {
        let drawn: Vec<Profile> = (0..4_000).filter_map(Profile::of).collect();
        assert!((850..1_150).contains(&drawn.len()), "{}", drawn.len());
        for mix in &MIXES {
            assert!(drawn.contains(&Profile::Known(mix)), "{mix:?}");
        }
        let mut seen = BTreeSet::new();
        for profile in drawn {
            let Profile::Drawn(classes) = profile else { continue };
            let distinct: BTreeSet<FaultClass> = classes.iter().copied().collect();
            assert!((2..=3).contains(&classes.len()) && distinct.len() == classes.len());
            seen.extend(distinct);
        }
        assert_eq!(seen.len(), FaultClass::ActorStalls as usize, "all that aim at the cluster");
    }
}
