//! Advances the clock of a test, from one moment at which something is due to the next.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::Command;
use quorate_mvcc::StoreError;
use quorate_raft_node::driver::{Completer, Timers};
use quorate_types::Instant;

use super::history::HistoryMaintenance;
use super::{CHORE_TIMEOUT, GC_RECORDS_MAX, Maintenance, compaction_up_to, keep_history};
use crate::config::Config;
use crate::config::test_clock::ClockControl;
use crate::error::ConfigError;
use crate::member::Member;
use crate::member::test_time::TestTime;

impl Maintenance {
    /// Takes control of the clock of a test, if the configuration has one.
    pub(crate) fn follow_test_clock(
        &mut self,
        config: &Config,
        housekeeping: &Arc<Timers>,
    ) -> Result<Option<Arc<TestTime>>, ConfigError> {
        let Some(clock) = &config.test_clock else { return Ok(None) };
        let (time, control) = TestTime::start(clock, housekeeping)?;
        self.test_clock = Some(Arc::new(control));
        Ok(Some(time))
    }
}

/// Fires the timers of clients, and carries out the calls of `TestClock::advance`. Returns the
/// time of the next call, by the clock of the driver.
pub(super) fn run(
    member: &Member,
    maintenance: &mut Maintenance,
    control: &ClockControl,
) -> Result<Instant, StoreError> {
    let time = member.test_time.as_ref().expect("only a test controls a clock");
    let mut skipper = TimeSkipper { member, time, maintenance, control, ends: Vec::new() };
    while skipper.has_requests() && member.stop_error().is_none() {
        skipper.step()?;
    }
    Ok(member.driver_instant(time.timers.run_due(member.now())))
}

struct TimeSkipper<'a> {
    member: &'a Member,
    time: &'a TestTime,
    maintenance: &'a mut Maintenance,
    control: &'a ClockControl,
    /// The calls that have begun, and when each ends.
    ends: Vec<(Instant, Completer<()>)>,
}

impl TimeSkipper<'_> {
    fn has_requests(&self) -> bool {
        !self.ends.is_empty() || self.control.has_requests()
    }

    /// Does or awaits what is due. If nothing is, it skips to the next moment.
    fn step(&mut self) -> Result<(), StoreError> {
        let Self { member, time, .. } = *self;
        let now = member.now();
        time.timers.run_due(now);
        let calls = time.activity.changes();
        if !self.is_idle() {
            member.housekeeping.wait(member.driver.now() + LOOK_INTERVAL);
            return Ok(());
        }
        let mut commands = self.expiries(now);
        commands.extend(self.compactions(now)?);
        if !commands.is_empty() {
            self.carry_out(&commands);
            return Ok(());
        }
        let next = self.next_moment();
        // The application may have begun something since the first look.
        if time.activity.changes() != calls || next <= now {
            return Ok(());
        }
        // A call counts from here, where all times to live have begun.
        for request in self.control.take_requests() {
            self.ends.push((now + request.duration, request.done));
        }
        let is_over = |end: Instant| end <= now && end + ROUNDING < next;
        for (_, done) in self.ends.extract_if(.., |(end, _)| is_over(*end)) {
            done.complete(());
        }
        if let Some(end) = self.ends.iter().map(|(end, _)| *end).min() {
            let stop = if end <= now { next } else { next.min(end) };
            self.control.skip(stop.saturating_since(member.now()));
        }
        Ok(())
    }

    fn is_idle(&self) -> bool {
        let driver = &self.member.driver;
        driver.leadership().leads && !driver.has_commands() && self.time.activity.is_idle()
    }

    /// Returns the commands that start the new times to live, and end those that are over.
    fn expiries(&self, now: Instant) -> Vec<Command> {
        let Maintenance { lessors, expiry, reader, .. } = &*self.maintenance;
        let term = self.member.driver.term();
        let mut commands = Vec::new();
        for lessor in lessors {
            commands.extend(lessor.due_commands(now, term, true));
        }
        commands.extend(expiry.lock().tick_at_once(now, reader.expiry_clock()).map(Command::from));
        commands
    }

    /// Removes compacted data, and returns the time marks and compactions that are due.
    fn compactions(&mut self, now: Instant) -> Result<Vec<Command>, StoreError> {
        let Maintenance { collector, compactor, history, reader, .. } = &mut *self.maintenance;
        while reader.collected() < reader.compact_revision() && collector.step(GC_RECORDS_MAX)? {}
        let target = compactor.look_at(now, reader)?;
        let mut commands = Vec::from_iter(compaction_up_to(reader, target)?.map(Command::from));
        if let Some(history) = history {
            history.mark_soon();
            commands.extend(keep_history(self.member, history, true)?);
        }
        Ok(commands)
    }

    fn carry_out(&self, commands: &[Command]) {
        let propose = |command| self.member.propose(command, CHORE_TIMEOUT);
        let proposed: Vec<_> = commands.iter().map(propose).collect();
        for mut command in proposed {
            // One that fails is due again.
            let _result = command.wait();
        }
    }

    /// Returns when a timer of a client, a lease, a key or a compaction is due next.
    fn next_moment(&self) -> Instant {
        let Maintenance { lessors, expiry, reader, compactor, history, .. } = &*self.maintenance;
        let moments = [
            self.time.timers.executor().next_due(),
            expiry.lock().next_expiry(&reader.expiry_clock()),
            lessors[0].next(),
            lessors[1].next(),
            Some(compactor.next()),
            history.as_ref().and_then(HistoryMaintenance::next_check),
        ];
        moments.into_iter().flatten().min().unwrap_or(Instant::MAX)
    }
}

/// A call includes what is due so soon after its end. Times to live and delays are rounded up to
/// milliseconds, and start with the next tick.
const ROUNDING: Duration = Duration::from_millis(10);

/// The activity reports when it is idle, but the driver does not, and neither do its time limits.
const LOOK_INTERVAL: Duration = Duration::from_millis(1);
