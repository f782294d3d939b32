//! All times that follow from the grace period: the time between the stop signal and the kill.
//!
//! With the default of 30 s, a stop has these deadlines:
//!
//! | after | deadline | what happens at the latest |
//! |---|---|---|
//! | 4.05 s | `Milestone::SignalsArrived` | replicas that still have no signal count as staying |
//! | 8.91 s | `Milestone::Freeze` | the last voters stop waiting for a successor, and freeze |
//! | 10 s | `drain` | HTTP handlers have ended |
//! | 10 s | `hand_over` | the replica hands its role over, although handlers of jobs still run |
//! | 13.5 s | `Milestone::DropWork` | the last voters freeze, although jobs are not given back |
//! | 20.25 s | `Milestone::Late` | the voters become fewer, so that this one can go |
//! | 25 s | `work` | handlers of jobs are interrupted, and their work is given back |
//! | 27 s | `Milestone::GiveUp` | the replica ends, although it is still needed |
//! | 28.5 s | `close` | its member waits for no other one, and only closes its files |
//! | 30 s | `grace_period` | the platform kills the process |

use std::time::Duration;

/// The deadlines of a stop, each as the time since the signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StopDeadlines {
    grace_period: Duration,
}

/// A deadline on which other replicas act. They may have another grace period, so its value is a
/// percentage of the time until [`Self::GiveUp`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Milestone {
    /// Each replica that the platform stops together with this one has got its signal.
    SignalsArrived = 15,
    /// The rest is for the final segment, and for a backup if the chain has no base. That takes
    /// about twice as long as a copy to another replica, because it is read again.
    Freeze = 33,
    /// The data matter more than the attempts of jobs.
    DropWork = 50,
    /// The rest is enough for some changes of the membership.
    Late = 75,
    /// The rest is needed to close the member and to end the process.
    GiveUp = 100,
}

/// How far a stop has come: the percentage of the time until [`Milestone::GiveUp`] that is over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct StopProgress(pub(crate) u32);

impl StopProgress {
    pub(crate) fn has_reached(self, milestone: Milestone) -> bool {
        self.0 >= milestone as u32
    }
}

impl StopDeadlines {
    /// Returns the deadlines for a grace period.
    ///
    /// # Panics
    ///
    /// If the grace period is below a second, which the settings refuse.
    pub fn new(grace_period: Duration) -> Self {
        assert!(grace_period >= Duration::from_secs(1), "a grace period of {grace_period:?}");
        let deadlines = Self { grace_period };
        let of_the_data = [
            deadlines.time_of(Milestone::SignalsArrived),
            deadlines.time_of(Milestone::Freeze),
            deadlines.drain(),
            deadlines.hand_over(),
            deadlines.time_of(Milestone::DropWork),
            deadlines.time_of(Milestone::Late),
            deadlines.time_of(Milestone::GiveUp),
            deadlines.close(),
            grace_period,
        ];
        assert!(of_the_data.is_sorted(), "the deadlines of a stop: {of_the_data:?}");
        // Work is given back through the cluster, so that must happen before the replica ends.
        let of_the_work =
            [deadlines.hand_over(), deadlines.work(), deadlines.time_of(Milestone::GiveUp)];
        assert!(of_the_work.is_sorted(), "the deadlines of the work: {of_the_work:?}");
        // A successor that is ready at the hand-over is proven before the voter has to end.
        assert!(
            deadlines.hand_over() + deadlines.probation() < deadlines.time_of(Milestone::GiveUp)
        );
        deadlines
    }

    /// Returns when the platform kills the process.
    pub fn grace_period(self) -> Duration {
        self.grace_period
    }

    /// Returns until when running HTTP handlers are awaited.
    pub fn drain(self) -> Duration {
        self.grace_period / 3
    }

    /// Returns until when a replica keeps its role for running handlers of jobs. The last replicas
    /// may take no more writes once they hand over. Longer handlers run beside the hand-over.
    pub fn hand_over(self) -> Duration {
        self.grace_period - self.grace_period / 3 * 2
    }

    /// Returns until when handlers of jobs may run. The rest is for giving their work back.
    pub fn work(self) -> Duration {
        self.grace_period - GIVING_BACK_TIME.min(self.grace_period / 2)
    }

    /// Returns until when a closing member may wait for others.
    pub fn close(self) -> Duration {
        self.grace_period - FLUSH_TIME.min(self.grace_period / 10)
    }

    /// Returns how long a replica without a volume tries to save its data if it is dropped without
    /// a signal. Its stop begins with so much time left.
    pub fn time_after_drop(self) -> Duration {
        self.grace_period.min(DROP_TIME_MAX)
    }

    /// Returns how far a stop has come that has so much time `left` until the kill.
    pub(crate) fn progress(self, left: Duration) -> StopProgress {
        let used = self.grace_period.saturating_sub(left);
        let percent = used.as_millis() * 100 / self.time_of(Milestone::GiveUp).as_millis();
        StopProgress(percent.min(Milestone::GiveUp as u128) as u32)
    }

    /// Returns how long a stopping voter with a volume waits for a leader.
    pub(crate) fn leader_awaited(self) -> Duration {
        self.grace_period / 2
    }

    /// Returns how long the last voters wait for a successor that has crashed. The platform
    /// restarts or replaces it.
    pub(crate) fn crashed_successor_awaited(self) -> Duration {
        self.grace_period / 3
    }

    /// Returns the longest time for the last put that leaves a margin. The freeze may come after a
    /// third of the grace period, and a put may have to be repeated.
    pub(crate) fn saving_time_max(self) -> Duration {
        (self.grace_period / 3).max(Duration::from_secs(1))
    }

    /// Returns how long a replica must have been ready to be *proven*.
    pub(crate) fn probation(self) -> Duration {
        PROBATION_MAX.min(self.grace_period / 3)
    }

    /// Returns how long a replica is *young* after it has got ready. The stop that its readiness
    /// has allowed may be signalled late, and may then take a whole grace period.
    pub(crate) fn youth(self) -> Duration {
        self.grace_period * 2
    }

    fn time_of(self, milestone: Milestone) -> Duration {
        let usable = self.grace_period - CLOSING_TIME.min(self.grace_period / 5);
        usable * milestone as u32 / 100
    }
}

/// A version that cannot run mostly crashes within this time.
pub(crate) const PROBATION_MAX: Duration = Duration::from_secs(5);

/// The time in which handlers give their work back, and the member closes.
const GIVING_BACK_TIME: Duration = Duration::from_secs(5);

/// The time in which the member closes and the process ends.
const CLOSING_TIME: Duration = Duration::from_secs(3);

/// The time in which a member only closes its files.
const FLUSH_TIME: Duration = Duration::from_millis(1_500);

/// A process whose `main` has failed should end soon, so that the platform restarts it.
const DROP_TIME_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_grace_period_has_the_documented_deadlines() {
        let deadlines = StopDeadlines::new(Duration::from_secs(30));
        for (deadline, expected_ms) in [
            (deadlines.time_of(Milestone::SignalsArrived), 4_050),
            (deadlines.time_of(Milestone::Freeze), 8_910),
            (deadlines.drain(), 10_000),
            (deadlines.hand_over(), 10_000),
            (deadlines.time_of(Milestone::DropWork), 13_500),
            (deadlines.time_of(Milestone::Late), 20_250),
            (deadlines.work(), 25_000),
            (deadlines.time_of(Milestone::GiveUp), 27_000),
            (deadlines.close(), 28_500),
        ] {
            assert_eq!(deadline, Duration::from_millis(expected_ms));
        }
    }

    /// Each deadline is linear in the grace period between the points at which a limit sets in.
    /// Those are all within the first minute.
    #[test]
    fn the_deadlines_are_in_order_for_any_grace_period() {
        let first_minute = (1_000..=60_000).map(Duration::from_millis);
        let up_to_a_day = (1..=24 * 60).map(|minutes| Duration::from_secs(minutes * 60));
        for grace_period in first_minute.chain(up_to_a_day) {
            for odd_nanos in [0, 1, 2] {
                let deadlines = StopDeadlines::new(grace_period + Duration::from_nanos(odd_nanos));
                assert!(deadlines.close() < deadlines.grace_period());
            }
        }
    }

    #[test]
    fn progress_counts_towards_giving_up() {
        let deadlines = StopDeadlines::new(Duration::from_secs(30));
        for (left_secs, percent) in [(60, 0), (30, 0), (20, 37), (4, 96), (3, 100), (0, 100)] {
            assert_eq!(deadlines.progress(Duration::from_secs(left_secs)), StopProgress(percent));
        }
    }
}
