//! What a member has seen of other members besides consensus: conflicts, and their times of day.
//!
//! Members respond to a health report with their time, and the next report passes it to all.
//! Consensus depends on none of it.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Instant, MemberId};

use crate::core::Core;
use crate::core::health::report::MEMBERS_MAX;
use crate::core::membership::rivals::RivalClaim;
use crate::wire::{PeerBody, WireClock};

/// What a member has seen of other members.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The processes that claim the place of a member.
    pub conflicts: Vec<RivalClaim>,
    clocks: BTreeMap<MemberId, ClockSample>,
}

/// The time of day of a member, in microseconds since 1970, at an instant of this one.
#[derive(Clone, Copy, Debug)]
struct ClockSample {
    time_us: u64,
    at: Instant,
}

/// The times of day that a member knows.
#[derive(Default)]
pub(crate) struct PeerClocks {
    own: Option<ClockSample>,
    others: BTreeMap<MemberId, ClockSample>,
    have_changed: bool,
}

impl Observations {
    /// Returns the time since 1970 that the clocks of the other members show at `now`. Members that
    /// have not reported theirs lately are missing.
    pub fn times_of_day(&self, now: Instant) -> Vec<(MemberId, Duration)> {
        let recent = self.clocks.iter().filter(|(_, it)| now.saturating_since(it.at) < VALID_FOR);
        recent.map(|(member, it)| (*member, Duration::from_micros(it.time_at(now)))).collect()
    }
}

impl ClockSample {
    fn time_at(self, now: Instant) -> u64 {
        self.time_us.saturating_add(micros(now.saturating_since(self.at)))
    }
}

impl<T, R> Core<T, R> {
    /// Sets the time since 1970 that this member's clock has shown at `at`.
    pub fn set_time_of_day(&mut self, time: Duration, at: Instant) {
        self.clocks.own = Some(ClockSample { time_us: micros(time), at });
    }

    /// Returns what this member has seen of the others.
    pub fn observations(&self) -> Observations {
        Observations { conflicts: self.rivals.conflicts(), clocks: self.clocks.others.clone() }
    }

    /// Returns the same if it has changed since the last call.
    pub(crate) fn take_observations(&mut self) -> Option<Observations> {
        let clocks = std::mem::take(&mut self.clocks.have_changed);
        let conflicts = std::mem::take(&mut self.rivals.have_changed);
        (clocks || conflicts).then(|| self.observations())
    }

    /// Returns the times of day for a health report of this leader.
    pub(in crate::core) fn report_clocks(&mut self, now: Instant) -> Vec<WireClock> {
        let Some(own) = self.clocks.own else { return Vec::new() };
        self.clocks.others.retain(|_, reading| now.saturating_since(reading.at) < VALID_FOR);
        let all = self.clocks.others.iter().chain([(&self.member, &own)]);
        let reported = all.map(|(member, reading)| WireClock {
            member: member.get(),
            time_us: reading.time_us,
            age_us: micros(now.saturating_since(reading.at)),
        });
        reported.collect()
    }

    /// Handles the times of day in the leader's health report. A leader of an earlier version sends
    /// none, and would refuse the response.
    pub(in crate::core) fn on_reported_clocks(
        &mut self,
        leader: MemberId,
        all: &[WireClock],
        now: Instant,
    ) {
        let Some(own) = self.clocks.own.filter(|_| !all.is_empty()) else { return };
        self.clocks.others.retain(|_, reading| now.saturating_since(reading.at) < VALID_FOR);
        for reported in all {
            if let Some(member) = MemberId::from_u64(reported.member) {
                self.on_clock(member, *reported, now);
            }
        }
        let reported = WireClock { time_us: own.time_at(now), ..WireClock::default() };
        self.send(leader, PeerBody::Clock(reported));
    }

    /// Notes the time of day of a member.
    pub(in crate::core) fn on_clock(
        &mut self,
        member: MemberId,
        reported: WireClock,
        now: Instant,
    ) {
        let age = Duration::from_micros(reported.age_us);
        if member == self.member || age >= VALID_FOR || self.clocks.others.len() >= MEMBERS_MAX {
            return;
        }
        // The reading may be older than this incarnation, whose instants begin at zero.
        let at = now - age.min(now.saturating_since(Instant::ZERO));
        let time_us = reported.time_us.saturating_add(reported.age_us);
        let time_us = time_us.saturating_sub(micros(now.saturating_since(at)));
        self.clocks.others.insert(member, ClockSample { time_us, at });
        self.clocks.have_changed = true;
    }
}

fn micros(time: Duration) -> u64 {
    time.as_micros().try_into().unwrap_or(u64::MAX)
}

/// How long a reading is used. It outlasts an election, so that a new leader knows the clocks.
const VALID_FOR: Duration = Duration::from_secs(30);
