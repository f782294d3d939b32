//! What the time that a replica has run says about its future.
//!
//! | word | meaning |
//! |---|---|
//! | A *precedes* B | the platform may stop A because B is ready, or A has crashed and B has not |
//! | proven | it has been ready for so long that its version probably works |
//! | young | it has got ready so lately that a stop which it has allowed may still come |
//! | reliable | a member that is eligible and proven |

use std::time::Duration;

use super::Situation;
use super::seat::Seat;
use crate::deadlines::PROBATION_MAX;

/// How long a replica has run. The default is that of an old one.
#[derive(Clone, Debug)]
pub(crate) struct Tenure {
    pub(crate) age: Duration,
    /// The time since it was first ready in this cluster; `None` if it has never been.
    pub(crate) served: Option<Duration>,
    /// The part of both times that has passed since its last report. It may have crashed since.
    pub(crate) unheard: Duration,
    /// Whether an earlier process has used its folder.
    pub(crate) is_restarted: bool,
    /// The template of its pod, if its name shows one.
    pub(crate) template: Option<String>,
}

impl Default for Tenure {
    fn default() -> Self {
        Self {
            age: Duration::MAX,
            served: Some(Duration::MAX),
            unheard: Duration::ZERO,
            is_restarted: false,
            template: None,
        }
    }
}

impl Tenure {
    /// Returns whether this replica will probably end before the `other` one.
    ///
    /// A replica that has restarted has crashed before, so it precedes all that have not.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        if other.is_restarted {
            return false;
        }
        self.is_restarted || self.is_of_earlier_version(other)
    }

    /// Returns whether this replica may be of an earlier version than the `other` one.
    ///
    /// The names of the pods of a Kubernetes Deployment show their templates. Without those, an
    /// update looks like any start beside replicas that are ready.
    pub(super) fn is_of_earlier_version(&self, other: &Self) -> bool {
        match (&self.template, &other.template) {
            (Some(template), Some(other_template)) => {
                template != other_template && self.age > other.age.saturating_add(AGE_ERROR_MAX)
            }
            _ => self.served.is_some_and(|served| served > other.age),
        }
    }

    pub(super) fn has_been_ready(&self) -> bool {
        self.served.is_some()
    }
}

impl Situation<'_> {
    /// Returns whether a replica has been ready for the time of probation.
    ///
    /// Only the time until its last report counts, because it may have crashed since.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M471))]
    pub(super) fn is_proven(&self, tenure: &Tenure) -> bool {
        tenure.served.is_some_and(|served| served >= self.probation() + tenure.unheard)
    }

    /// Returns whether a replica is not ready yet, or so lately that the platform may still stop
    /// another one for it. With volumes no replica is young, because stopped ones return.
    pub(super) fn is_young(&self, tenure: &Tenure) -> bool {
        let Some(stops) = self.wish.final_stops else { return false };
        tenure.served.is_none_or(|served| served < stops.deadlines.youth())
    }

    /// Returns whether a member has the data, stays, and is proven.
    pub(super) fn is_reliable(&self, seat: &Seat) -> bool {
        seat.is_eligible() && self.is_proven(&seat.tenure)
    }

    /// Returns whether an update may be going on. Votes then follow the ages of the replicas, and
    /// not their zones or ordinals.
    pub(super) fn is_rolling(&self) -> bool {
        self.seats.iter().any(|seat| seat.is_healthy() && self.is_young(&seat.tenure))
    }

    pub(super) fn probation(&self) -> Duration {
        self.wish.final_stops.map_or(PROBATION_MAX, |stops| stops.deadlines.probation())
    }

    /// Returns whether the replicas seem to have no volumes, although the settings do not say so.
    ///
    /// An update would then lose the data, so the leader warns. A member that `is_listed` is
    /// expected back.
    pub(crate) fn has_unstated_final_stops(&self, is_listed: impl Fn(u64) -> bool) -> bool {
        if self.wish.final_stops.is_some() || self.wish.has_ordinals {
            return false;
        }
        let are_pods_of_deployment = self.seats.iter().all(|seat| seat.tenure.template.is_some());
        are_pods_of_deployment || self.count_replaced_by_other_names(is_listed) >= 2
    }

    /// Counts the members that stay away, as far as new replicas with other names follow them.
    fn count_replaced_by_other_names(&self, is_listed: impl Fn(u64) -> bool) -> usize {
        let stays_away =
            |seat: &&Seat| !seat.is_alive() && !seat.is_superseded && !is_listed(seat.id);
        let away = || self.seats.iter().filter(stays_away);
        let members = self.seats.iter().filter(|seat| seat.is_alive()).map(|seat| &seat.tenure);
        let candidates = self.candidates.iter().map(|candidate| &candidate.tenure);
        let follows = |new: &&Tenure| {
            new.age < self.wish.forget_after && away().any(|seat| seat.tenure.precedes(new))
        };
        away().count().min(members.chain(candidates).filter(follows).count())
    }
}

/// Returns the part of a pod's name that the pods of one version of a Kubernetes Deployment share.
pub(crate) fn template_of(name: &str) -> Option<&str> {
    let (template, suffix) = name.rsplit_once('-')?;
    let (_, hash) = template.rsplit_once('-')?;
    let is_hash = (8..=10).contains(&hash.len()) && hash.bytes().all(|byte| DIGITS.contains(&byte));
    (is_hash && suffix.len() == 5).then_some(template)
}

/// Kubernetes writes the hash of a template with these.
const DIGITS: &[u8] = b"456789bcdf";

/// The age in a report is too low by the time that the report has travelled.
const AGE_ERROR_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::super::cases::Case;
    use super::*;

    #[test]
    fn a_replica_precedes_those_that_will_outlast_it() {
        for (replicas, expected) in [
            ("voter, voter starting", true),
            ("voter starting, voter", false),
            ("voter, voter", false),
            // The first one has been ready for 2 s, and the second one has started 1 s ago.
            ("voter ready, voter starting", true),
            ("voter ready, voter ready", false),
            ("voter restarted, voter", true),
            ("voter, voter starting restarted", false),
            ("voter restarted, voter restarted", false),
            // Scaling up is no update.
            ("voter version=1, voter starting version=1", false),
            ("voter version=1, voter starting version=2", true),
            ("voter starting version=1, voter starting version=2", false),
        ] {
            let precedes = |situation: &Situation<'_>| {
                situation.seats[0].tenure.precedes(&situation.seats[1].tenure)
            };
            assert_eq!(Case::without_volumes(replicas).ask(precedes), expected, "{replicas}");
        }
    }

    #[test]
    fn a_replica_is_proven_and_young_by_its_time_of_service() {
        for (replica, is_proven, is_young) in [
            ("leader starting", false, true),
            ("leader ready", false, true),
            ("leader unheard", false, true),
            ("leader proven", true, true),
            ("leader", true, false),
        ] {
            let found = Case::without_volumes(replica).ask(|situation| {
                let tenure = &situation.seats[0].tenure;
                (situation.is_proven(tenure), situation.is_young(tenure))
            });
            assert_eq!(found, (is_proven, is_young), "{replica}");
        }
    }

    #[test]
    fn replicas_that_never_return_are_noticed() {
        for (replicas, expected) in [
            ("leader, voter proven, voter starting, standby absent, standby absent", true),
            ("leader, voter, voter starting, standby absent", false),
            ("leader, voter, voter, standby absent, standby absent", false),
            ("leader version=1, voter version=1, voter version=1", true),
        ] {
            let case = Case::with_volumes(replicas);
            assert_eq!(
                case.ask(|all| all.has_unstated_final_stops(|_| false)),
                expected,
                "{replicas}"
            );
        }
        let two_away = "leader, voter proven, voter starting, standby absent, standby absent";
        assert!(!Case::with_volumes(two_away).ask(|all| all.has_unstated_final_stops(|_| true)));
    }

    #[test]
    fn only_the_pods_of_a_deployment_have_a_template() {
        for (name, template) in [
            ("shop-5d4f8b7c96-x2k9q", Some("shop-5d4f8b7c96")),
            ("shop-0", None),
            ("ip-10-0-12345", None),
            ("shop-production-x2k9q", None),
        ] {
            assert_eq!(template_of(name), template);
        }
    }
}
