//! Which members are alive, and whether a membership change would keep a quorum.

use std::time::Duration;

use quorate_kv_api::{KvError, Member, MemberChangeKind};
use quorate_types::status::HealthReport;
use quorate_types::{Instant, MemberId};

use crate::client::base::error::Error;

/// The health of the members, from the latest report of the leader.
#[derive(Debug)]
pub struct Liveness<'a> {
    health_report: &'a HealthReport,
    /// The age of the report.
    age: Duration,
    /// Members that were silent for less time count as alive.
    alive_within: Duration,
}

impl<'a> Liveness<'a> {
    /// Returns the health at `now` according to `report`.
    pub fn of(report: &'a HealthReport, now: Instant) -> Self {
        Self {
            health_report: report,
            age: now.saturating_since(report.taken),
            alive_within: ALIVE_WITHIN,
        }
    }

    /// Returns the same health, in which only members that responded within `time` count as alive.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M128))]
    pub fn heard_within(self, time: Duration) -> Self {
        Self { alive_within: time, ..self }
    }

    /// Returns whether the report is recent enough to rely on. The last report of a leader that has
    /// crashed is not, although it remains plausible for a while: according to it, all other
    /// members seem to fail at the same time.
    pub fn is_fresh(&self) -> bool {
        self.age < FRESH_WITHIN
    }

    /// Returns the time since the leader last heard from a member; `None` if it never has.
    pub fn silent(&self, member: MemberId) -> Option<Duration> {
        Some(self.health_report.get(member)?.silent + self.age)
    }

    /// Returns whether the leader has heard from a member recently.
    pub fn is_alive(&self, member: MemberId) -> bool {
        self.silent(member).is_some_and(|silent| silent < self.alive_within)
    }

    /// Returns how many log entries a member lacks; `None` if the leader has never heard from it.
    /// A learner that needs a snapshot counts as lacking all entries.
    pub fn behind(&self, member: MemberId) -> Option<u64> {
        let matched = self.health_report.get(member)?.matched.get();
        Some(self.health_report.last.get().saturating_sub(matched))
    }

    /// Rejects a change after which no quorum of the voters is alive, and the promotion of a
    /// learner that has not caught up.
    ///
    /// # Errors
    ///
    /// [`Error::UnsafeChange`], [`Error::NotCaughtUp`], [`KvError::NoVoterLeft`].
    pub fn check(&self, members: &[Member], changes: &[MemberChangeKind]) -> Result<(), Error> {
        let mut voters: Vec<u64> =
            members.iter().filter(|it| !it.is_learner).map(|it| it.id).collect();
        let before = voters.clone();
        for change in changes {
            match change {
                MemberChangeKind::Promote(id) => {
                    // The state rejects the promotion of unknown members and voters.
                    let learner = members.iter().find(|it| it.id == *id && it.is_learner);
                    let Some(learner) = learner else { continue };
                    self.check_caught_up(learner)?;
                    voters.push(*id);
                    voters.retain(|voter| learner.replaces != *voter);
                }
                MemberChangeKind::Remove(id) | MemberChangeKind::Demote(id) => {
                    voters.retain(|voter| voter != id);
                }
                MemberChangeKind::Add(_) | MemberChangeKind::Move(_) => {}
            }
        }
        if voters.is_empty() && !before.is_empty() {
            return Err(KvError::NoVoterLeft.into());
        }
        let missing: Vec<MemberId> = voters
            .iter()
            .filter_map(|voter| MemberId::from_u64(*voter))
            .filter(|voter| !self.is_alive(*voter))
            .collect();
        let is_safe = voters == before || voters.len() - missing.len() > voters.len() / 2;
        if is_safe { Ok(()) } else { Err(Error::UnsafeChange { missing }) }
    }

    /// Rejects a member that is not alive, or lacks too much of the log to vote.
    ///
    /// # Errors
    ///
    /// [`Error::NotCaughtUp`].
    pub fn check_caught_up(&self, learner: &Member) -> Result<(), Error> {
        let Some(member) = MemberId::from_u64(learner.id) else { return Ok(()) };
        // A member that lacks all of a short log may also lack a large state.
        let most = BEHIND_MAX.min(self.health_report.last.get().saturating_sub(1));
        // While its data folder is unknown, another folder could take its vote.
        let is_known = learner.data_id != 0;
        match self.behind(member).filter(|_| self.is_alive(member)) {
            Some(behind) if behind <= most && is_known => Ok(()),
            behind => Err(Error::NotCaughtUp { member, behind }),
        }
    }
}

/// A member that was silent for longer may have failed.
pub const ALIVE_WITHIN: Duration = Duration::from_secs(3);

/// Leaders send a report every half second.
const FRESH_WITHIN: Duration = Duration::from_millis(1_500);

/// A member that lacks no more entries catches up within moments.
const BEHIND_MAX: u64 = 1_000;

#[cfg(test)]
mod tests {
    use quorate_types::LogIndex;
    use quorate_types::status::MemberReport;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn member(id: u64, is_learner: bool) -> Member {
        Member { id, is_learner, data_id: 7, ..Member::default() }
    }

    /// Checks changes of members 1 to 3, which are voters, and 4, a learner that lacks `behind`
    /// entries. The listed members are alive.
    fn check(alive: &[u64], behind: u64, changes: &[MemberChangeKind]) -> Result<(), String> {
        check_until(10_000, alive, behind, changes)
    }

    /// Checks the same with a log that ends at `last`.
    fn check_until(
        last: u64,
        alive: &[u64],
        behind: u64,
        changes: &[MemberChangeKind],
    ) -> Result<(), String> {
        let reported = |id: u64| MemberReport {
            member: MemberId::new(id),
            matched: LogIndex::new(if id == 4 { last - behind } else { last }),
            silent: if alive.contains(&id) { Duration::ZERO } else { SECOND * 10 },
            version: 1,
        };
        let taken = Instant::ZERO + SECOND;
        let members = (1..=4).map(reported).collect();
        let report = HealthReport { taken, last: LogIndex::new(last), known_change: None, members };
        let all: Vec<Member> = (1..=4).map(|id| member(id, id == 4)).collect();
        Liveness::of(&report, taken).check(&all, changes).map_err(|error| error.to_string())
    }

    /// Members that the leader heard from just before it crashed must not count as failed.
    #[test]
    fn last_report_of_a_crashed_leader_is_not_used() {
        let reported = |id| MemberReport {
            member: MemberId::new(id),
            matched: LogIndex::new(9),
            silent: SECOND / 5,
            version: 1,
        };
        let members = vec![reported(1), reported(2)];
        let taken = Instant::ZERO;
        let last = LogIndex::new(9);
        let report = HealthReport { taken, last, known_change: None, members };
        let all = [member(1, false), member(2, false), member(3, false)];
        for tenths in 0..40 {
            let health = Liveness::of(&report, Instant::ZERO + SECOND / 10 * tenths);
            let refused = health.check(&all, &[MemberChangeKind::Remove(3)]).is_err();
            assert!(!(health.is_fresh() && refused), "after {tenths} tenths of a second");
        }
    }

    #[test]
    fn quorum_stays_alive() {
        use MemberChangeKind::{Demote, Promote, Remove};
        assert_eq!(check(&[1, 2, 3], 0, &[Remove(3)]), Ok(()));
        assert_eq!(check(&[1, 2], 0, &[Remove(3)]), Ok(()), "the dead one may go");
        let refused = check(&[1, 2], 0, &[Remove(2)]).expect_err("one of two is left");
        assert!(refused.contains("0000000000000003"), "{refused}");
        assert!(check(&[1, 2], 0, &[Demote(2)]).is_err());
        assert_eq!(check(&[1, 2, 4], 0, &[Promote(4)]), Ok(()));
        assert_eq!(check(&[1, 2, 4], 0, &[Promote(4), Remove(3)]), Ok(()));
    }

    /// As a script does that replaces machines and removes one right after another one has crashed.
    #[test]
    fn recently_alive_members_must_respond_again() {
        let reported = |id, silent| MemberReport {
            member: MemberId::new(id),
            matched: LogIndex::new(9),
            silent,
            version: 1,
        };
        let members =
            vec![reported(1, Duration::ZERO), reported(2, SECOND / 100), reported(3, SECOND / 2)];
        let taken = Instant::ZERO + SECOND;
        let last = LogIndex::new(9);
        let report = HealthReport { taken, last, known_change: None, members };
        let all = [member(1, false), member(2, false), member(3, false)];
        let check = |removed| {
            let health = Liveness::of(&report, taken).heard_within(SECOND / 10);
            health.check(&all, &[MemberChangeKind::Remove(removed)])
        };
        assert!(check(3).is_ok(), "the one that died may go");
        let refused = check(2).expect_err("only member 1 would be left");
        let Error::UnsafeChange { missing } = refused else { panic!("{refused}") };
        assert_eq!(missing, [MemberId::new(3)]);
    }

    /// Its disk could still be replaced unnoticed.
    #[test]
    fn learner_with_unknown_data_folder_is_not_promoted() {
        let reported = |id| MemberReport {
            member: MemberId::new(id),
            matched: LogIndex::new(9),
            silent: Duration::ZERO,
            version: 1,
        };
        let taken = Instant::ZERO + SECOND;
        let last = LogIndex::new(9);
        let members = vec![reported(1), reported(2)];
        let report = HealthReport { taken, last, known_change: None, members };
        let promote = [MemberChangeKind::Promote(2)];
        let check =
            |learner| Liveness::of(&report, taken).check(&[member(1, false), learner], &promote);
        assert!(check(member(2, true)).is_ok());
        let refused = check(Member { data_id: 0, ..member(2, true) });
        assert!(matches!(refused, Err(Error::NotCaughtUp { behind: Some(0), .. })));
    }

    #[test]
    fn only_caught_up_learners_are_promoted() {
        let promote = [MemberChangeKind::Promote(4)];
        assert!(check(&[1, 2, 3, 4], 5_000, &promote).expect_err("far").contains("5000"));
        assert!(check(&[1, 2, 3], 0, &promote).is_err(), "it is away");
        let refused = check_until(900, &[1, 2, 3, 4], 900, &promote);
        assert!(refused.is_err(), "it has nothing of a short log");
        let unknown = [MemberChangeKind::Promote(9)];
        assert_eq!(check(&[1, 2, 3], 0, &unknown), Ok(()), "the state refuses unknown members");
    }
}
