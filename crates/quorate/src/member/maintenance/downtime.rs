//! Lets the time in which no member ran count for times to live.
//!
//! Each tick records the time of day. The first leader after a stop adds the difference to the
//! present time of day as one tick. Until the keys that have expired meanwhile are deleted, each
//! member [holds its callers' requests](crate::member::startup_gate).

mod counter;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_kv_api::generation::JumpRequest;
use quorate_kv_api::{AlarmType, KvError, TimeMark};
use quorate_mvcc::Reader;
use quorate_raft_node::core::ProposeError;
use quorate_raft_node::driver::Completion;
use quorate_runtime::wakers::direct;
use quorate_types::{Instant, since};

use self::counter::{DowntimeCounter, DowntimeStep};
use super::{CHORE_TIMEOUT, Maintenance};
use crate::member::Member;
use crate::member::monitoring::clocks::{self, MajorityTime};

/// Carries out what a [`DowntimeCounter`] decides.
#[derive(Default)]
pub(super) struct DowntimeMaintenance {
    /// The read that shows when the member has all ticks from before its start.
    barrier: Option<Completion<Result<(), ProposeError>>>,
    /// Present once that read is confirmed.
    counter: Option<DowntimeCounter>,
    /// When the leader may next be asked for the times of day.
    next_inquiry: Instant,
    next_jump: Instant,
}

impl Maintenance {
    /// Notes the time of day, adds the downtime if that is due, and opens the member's gate.
    /// Returns the latest time of the next call.
    pub(super) fn count_downtime(&mut self, member: &Member, leads: bool) -> Instant {
        let time = member.majority_time();
        let now = member.now();
        let is_recorded = self.reader.members().version() >= since::DOWNTIME;
        let recorded = if is_recorded { time.map(|time| (time.latest_ms, now)) } else { None };
        member.startup.set_time_of_day(recorded);
        let mut ticker = self.expiry.lock();
        ticker.time_of_day = recorded;
        let gate = &member.startup;
        if gate.is_open() && !ticker.may_lack_downtime {
            return Instant::MAX;
        }
        if !self.downtime.is_confirmed(member, now) {
            return Instant::MAX;
        }
        if member.may_be_outdated(&self.reader) {
            drop(ticker);
            gate.fail_held(&KvError::Frozen.into());
            return now + FROZEN_LOOK_INTERVAL;
        }
        if self.reader.members().awaits_jump() {
            drop(ticker);
            if leads {
                self.downtime.propose_jump(member, self.reader.revision(), now);
            }
            return now + LOOK_INTERVAL;
        }
        let counter = self.downtime.counter.as_mut().expect("the read is confirmed");
        let clock = self.reader.expiry_clock();
        let DowntimeStep { advance, is_current, is_counted } =
            counter.step(now, leads, &clock, time);
        ticker.may_lack_downtime = !is_counted;
        let tick =
            advance.map(|advance| advance.applied_to(ticker.tick(now, clock, clock.time_ms)));
        drop(ticker);
        if let Some(tick) = tick {
            // The response is ignored: a lost command is proposed again.
            let _abandoned = member.propose(&tick.into(), CHORE_TIMEOUT);
        }
        if is_current || refuses_ticks(&self.reader) {
            gate.open();
        }
        if is_current && (is_counted || !leads) {
            return Instant::MAX;
        }
        self.downtime.ask_for_clocks(member, time, now);
        now + LOOK_INTERVAL
    }
}

impl DowntimeMaintenance {
    /// Returns whether a quorum has confirmed a read since the start. The thread of the maintenance
    /// is woken when that read ends.
    fn is_confirmed(&mut self, member: &Member, now: Instant) -> bool {
        if self.counter.is_some() {
            return true;
        }
        let barrier = self.barrier.get_or_insert_with(|| member.driver.read(CHORE_TIMEOUT));
        match Pin::new(barrier).poll(&mut Context::from_waker(&nudging(member))) {
            Poll::Pending => return false,
            Poll::Ready(Ok(Ok(()))) => self.counter = Some(DowntimeCounter::new(now)),
            Poll::Ready(Ok(Err(ProposeError::TimedOut))) => member.housekeeping.nudge(),
            Poll::Ready(_) => {}
        }
        self.barrier = None;
        self.counter.is_some()
    }

    /// Proposes the jump of the revision, which has to precede each write after a loss.
    fn propose_jump(&mut self, member: &Member, revision: i64, now: Instant) {
        let others = Vec::from_iter(member.other_clocks().into_iter().map(|(_, time)| time));
        let time_us = TimeMark::micros(clocks::agreed(member.time_of_day(), &others));
        // Right after another recovery the revision is ahead of the clock, which would then count
        // as wrong.
        let lead = Duration::from_micros(revision.unsigned_abs().saturating_sub(time_us));
        if now >= self.next_jump && (lead.is_zero() || lead > AWAITED_LEAD_MAX) {
            self.next_jump = now + JUMP_INTERVAL;
            // Only the first one has an effect.
            let _abandoned = member.propose(&JumpRequest { time_us }.into(), CHORE_TIMEOUT);
        }
    }

    /// Asks for a health report, which has the times of day, instead of waiting for the next one.
    fn ask_for_clocks(&mut self, member: &Member, time: Option<MajorityTime>, now: Instant) {
        if now >= self.next_inquiry && !time.is_some_and(|time| time.is_settled) {
            self.next_inquiry = now + INQUIRY_INTERVAL;
            member.driver.request_health_report();
        }
    }
}

/// Returns whether no key can expire, so that waiting for it would only keep the data from callers.
fn refuses_ticks(reader: &Reader) -> bool {
    reader.alarms().iter().any(|alarm| alarm.alarm() == AlarmType::Corrupt)
}

fn nudging(member: &Member) -> Waker {
    let housekeeping = Arc::downgrade(&member.housekeeping);
    direct(Box::new(move || {
        if let Some(housekeeping) = housekeeping.upgrade() {
            housekeeping.nudge();
        }
    }))
}

/// Callers wait meanwhile.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);
const FROZEN_LOOK_INTERVAL: Duration = Duration::from_millis(50);
const INQUIRY_INTERVAL: Duration = Duration::from_millis(50);
const JUMP_INTERVAL: Duration = Duration::from_millis(250);
const AWAITED_LEAD_MAX: Duration = Duration::from_secs(3);
