//! When a member raises and clears the alarm `NoSpace`, by which it stops the writes of all.

use std::time::Duration;

use quorate_kv_api::{AlarmAction, AlarmRequest, AlarmType, Command};
use quorate_mvcc::Reader;
use quorate_types::{Instant, MemberId};

use super::{QuotaSource, SpaceFacts};
use crate::member::memory::excess::ExcessGrowth;
use crate::member::space_quota::SpaceQuota;

#[derive(Default)]
pub(super) struct SpaceAlarm {
    /// Whether the member clears every such alarm. Otherwise an operator does, as with etcd.
    has_no_operator: bool,
    /// Whether it has raised the alarm for its container. A peak of the application can cause
    /// that, so no operator has to clear it. This ends when the alarm is seen to end.
    is_for_container: bool,
    was_raised: bool,
    growth: ExcessGrowth,
    /// The earliest time at which it clears an alarm.
    next_clearing: Instant,
}

impl SpaceAlarm {
    pub(super) fn new(has_no_operator: bool) -> Self {
        Self { has_no_operator, ..Self::default() }
    }

    /// Returns the commands that are due for a state of `size` bytes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M496))]
    pub(super) fn step(
        &mut self,
        facts: &SpaceFacts<'_>,
        reader: &Reader,
        size: u64,
        now: Instant,
    ) -> Vec<Command> {
        let alarms = reader.alarms();
        let has_alarm = |member: &MemberId| {
            let kind = i32::from(AlarmType::NoSpace);
            alarms.iter().any(|it| it.member_id == member.get() && it.alarm == kind)
        };
        let is_raised = has_alarm(&facts.member);
        if std::mem::replace(&mut self.was_raised, is_raised) && !is_raised {
            self.is_for_container = false;
        }
        if self.must_raise(facts, size, is_raised) {
            self.is_for_container = facts.source == QuotaSource::Container;
            return vec![SpaceQuota::alarm_command(facts.member)];
        }
        if facts.quota.is_used_up_by(size) || now < self.next_clearing {
            return Vec::new();
        }
        let mut ended = Vec::new();
        if self.has_no_operator || self.is_for_container {
            ended.push(facts.member);
        }
        // A silent member may never return. If it does, it raises its alarm again.
        if self.has_no_operator {
            ended.extend(facts.silent);
        }
        ended.retain(has_alarm);
        if !ended.is_empty() {
            self.next_clearing = now + CLEARING_INTERVAL;
        }
        ended.into_iter().map(clearing).collect()
    }

    /// Returns whether the writes of other members grow a state that has no more memory.
    fn must_raise(&mut self, facts: &SpaceFacts<'_>, size: u64, is_raised: bool) -> bool {
        let exceeds_memory = facts.source != QuotaSource::Setting && size >= facts.quota.size();
        if !exceeds_memory || is_raised {
            self.growth = ExcessGrowth::default();
            return false;
        }
        self.growth.is_alarming_at(size)
    }
}

fn clearing(member: MemberId) -> Command {
    let action = AlarmAction::Deactivate.into();
    AlarmRequest { action, member_id: member.get(), alarm: AlarmType::NoSpace.into() }.into()
}

/// A command that clears an alarm is repeated after this time.
const CLEARING_INTERVAL: Duration = Duration::from_millis(250);
