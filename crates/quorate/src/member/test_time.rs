//! The time of a member, which the [clock of a test](TestClock) may have advanced.
//!
//! Consensus and the timeouts of requests keep the real clock of the driver. Times to live and the
//! application's clients are ahead of it by the time that was skipped.

mod backend;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_raft_node::driver::Timers;
use quorate_runtime::activity::Activity;
use quorate_runtime::threads;
use quorate_runtime::wakers::direct;
use quorate_types::Instant;

pub(crate) use self::backend::client_of;
use crate::config::test_clock::{ClockControl, TestClock};
use crate::error::ConfigError;
use crate::member::Member;

/// What a member with the clock of a test has in addition.
pub(crate) struct TestTime {
    pub(crate) clock: TestClock,
    /// The timers of clients, by [`Member::now`]. The thread of the maintenance fires them.
    pub(crate) timers: Arc<Timers>,
    pub(crate) activity: Arc<Activity>,
}

impl TestTime {
    /// Connects a clock to the thread that waits on `housekeeping`.
    pub(crate) fn start(
        clock: &TestClock,
        housekeeping: &Arc<Timers>,
    ) -> Result<(Arc<Self>, ClockControl), ConfigError> {
        let nudged = Arc::downgrade(housekeeping);
        let waker = direct(Box::new(move || {
            if let Some(housekeeping) = nudged.upgrade() {
                housekeeping.nudge();
            }
        }));
        let activity = Activity::new(waker.clone());
        let control = clock.control(activity.clone(), waker.clone())?;
        let timers = housekeeping.dependent();
        timers.executor().set_host(waker);
        Ok((Arc::new(Self { clock: clock.clone(), timers, activity }), control))
    }
}

impl Member {
    /// Returns the time by which leases and keys expire.
    pub(crate) fn now(&self) -> Instant {
        self.driver.now() + self.skipped()
    }

    /// Returns by how much [`Self::now`] is ahead of the driver; zero in production.
    pub(crate) fn skipped(&self) -> Duration {
        self.test_time.as_ref().map_or(Duration::ZERO, |time| time.clock.skipped())
    }

    /// Converts an instant of [`Self::now`] to one of the driver.
    pub(crate) fn driver_instant(&self, instant: Instant) -> Instant {
        Instant::ZERO + instant.saturating_since(Instant::ZERO + self.skipped())
    }

    /// Waits until the member has its version and serves. Until then calls pause on a timer, and a
    /// test with the paused time of tokio would see its timeouts fire.
    pub(crate) fn await_cluster_version(&self, version: u32) {
        let deadline = self.driver.now() + VERSION_TIMEOUT;
        let lacks_version = || self.reader().is_ok_and(|state| state.members().version() < version);
        let is_starting = || lacks_version() || !self.startup.is_open();
        while is_starting() && self.stop_error().is_none() && self.driver.now() < deadline {
            threads::sleep(Duration::from_millis(1));
        }
    }

    /// Returns this member's own time of day.
    pub(crate) fn time_of_day(&self) -> SystemTime {
        self.test_time.as_ref().map_or_else(SystemTime::now, |time| time.clock.time_of_day())
    }
}

/// A lone member in memory takes milliseconds for it. Data of a larger cluster never get it.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);
