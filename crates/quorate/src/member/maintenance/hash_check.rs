//! The part of a member in the comparison of content hashes.

use std::time::Duration;

use quorate_kv_api::{Command, HashMarkRequest, HashReportRequest};
use quorate_mvcc::{Hashing, Reader, RequestError, StoreError};
use quorate_raft_node::core::HealthReport;
use quorate_types::{Instant, MemberId};

use crate::member::long_reads::YIELDING_PART;

/// Proposes marks for comparisons while its member is the leader, and hashes the store in steps at
/// each new mark.
pub(crate) struct HashChecker {
    reader: Reader,
    member: MemberId,
    interval: Option<Duration>,
    next_mark: Option<Instant>,
    /// The mark that was hashed last or is being hashed.
    mark: u64,
    /// When that hash began.
    begun: Instant,
    hashing: Option<Hashing>,
    /// Since when the hashes have differed without a verdict.
    disputed_since: Option<Instant>,
    /// The mark whose deciding reports the leader awaits, and since when.
    awaited: Option<(u64, Instant)>,
    /// The member's last report, and when it was proposed.
    report: Option<(HashReportRequest, Instant)>,
}

impl HashChecker {
    pub(crate) fn new(reader: Reader, member: MemberId, interval: Option<Duration>) -> Self {
        Self {
            reader,
            member,
            interval,
            next_mark: None,
            mark: 0,
            begun: Instant::ZERO,
            hashing: None,
            disputed_since: None,
            awaited: None,
            report: None,
        }
    }

    /// Carries out the work that is due and adds to `commands`. Returns the time of the next call.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M310, M311))]
    pub(crate) fn step(
        &mut self,
        now: Instant,
        leads: bool,
        commands: &mut Vec<Command>,
    ) -> Result<Instant, StoreError> {
        self.begin(now)?;
        commands.extend(self.lost_report(now));
        if let Some(hashing) = &mut self.hashing {
            if let Some(found) = hashing.step(RECORDS_MAX)? {
                self.hashing = None;
                let report = HashReportRequest {
                    mark: self.mark,
                    member_id: self.member.get(),
                    compact_revision: found.compact_revision,
                    hash: found.hash,
                };
                self.report = Some((report, now));
                commands.push(report.into());
            } else {
                return Ok(now + PAUSE);
            }
        }
        let Some(interval) = self.interval else { return Ok(Instant::MAX) };
        let due = *self.next_mark.get_or_insert(now + interval);
        if now < due {
            return Ok(due);
        }
        self.next_mark = Some(now + interval);
        if leads {
            commands.push(HashMarkRequest {}.into());
        }
        Ok(now + interval)
    }

    /// Drops the hash in progress, because the state is being replaced.
    pub(crate) fn cancel(&mut self) {
        self.hashing = None;
        self.report = None;
        self.mark = 0;
    }

    /// Postpones the next mark while the hashes differ, and a member that can decide responds. It
    /// may need longer than the interval, and the mark would count it as missing. Only the leader
    /// calls this.
    pub(crate) fn await_deciders(&mut self, now: Instant, health: Option<&HealthReport>) {
        let Some(((mark, missing), interval)) = self.reader.deciders().zip(self.interval) else {
            return;
        };
        let known = self.awaited.filter(|(index, _)| *index == mark.index);
        let (_, since) = *self.awaited.insert(known.unwrap_or((mark.index, now)));
        let is_in_vain = mark.revision <= self.reader.compact_revision()
            && now >= since + WAIT_AFTER_COMPACTION_MAX;
        let silence_max = interval.min(DISPUTE_WAIT);
        if !is_in_vain && missing.into_iter().any(|id| self.responds(id, health, silence_max)) {
            self.next_mark = self.next_mark.max(Some(now + silence_max));
        }
    }

    fn responds(&self, id: u64, health: Option<&HealthReport>, silence_max: Duration) -> bool {
        let report = MemberId::from_u64(id).and_then(|member| health?.get(member));
        id == self.member.get() || report.is_some_and(|it| it.silent < silence_max)
    }

    /// Returns the member's report again if it could decide, and has not been applied.
    fn lost_report(&mut self, now: Instant) -> Option<Command> {
        let (report, at) = self.report.as_mut().filter(|(_, at)| now >= *at + REPORT_TIMEOUT)?;
        let (mark, missing) = self.reader.deciders()?;
        *at = now;
        (mark.index == report.mark && missing.contains(&report.member_id)).then(|| (*report).into())
    }

    /// Returns the mark of a new comparison, if the hashes of the last one differ and no member
    /// that could decide responds. That mark raises the alarm, or repeats a comparison that a
    /// compaction has disturbed. Only the leader calls this.
    pub(crate) fn end_dispute(
        &mut self,
        now: Instant,
        health: Option<&HealthReport>,
    ) -> Option<Command> {
        let Some(missing) = self.reader.open_dispute() else {
            self.disputed_since = None;
            return None;
        };
        let since = *self.disputed_since.get_or_insert(now);
        let responds = |id| self.responds(id, health, DISPUTE_WAIT);
        if now < since + DISPUTE_WAIT || missing.into_iter().any(responds) {
            return None;
        }
        self.disputed_since = Some(now);
        Some(HashMarkRequest {}.into())
    }

    /// Returns the progress of the current hash, if there is one.
    pub(crate) fn progress(&self) -> Option<(i64, i64)> {
        self.hashing.as_ref().map(Hashing::progress)
    }

    /// Returns whether there is a hash with time to spare before the next mark replaces it.
    pub(crate) fn may_yield(&self, now: Instant) -> bool {
        self.hashing.is_some()
            && self.interval.is_none_or(|it| now < self.begun + it / YIELDING_PART)
    }

    /// Starts a hash if there is a new mark.
    fn begin(&mut self, now: Instant) -> Result<(), StoreError> {
        let Some(mark) = self.reader.hash_mark(self.member) else { return Ok(()) };
        if mark.index == self.mark {
            return Ok(());
        }
        self.mark = mark.index;
        self.begun = now;
        self.hashing = match self.reader.hashing(mark.revision) {
            Ok(hashing) => Some(hashing),
            // The revision was compacted in the meantime: this member does not take part in this
            // comparison.
            Err(RequestError::Refused(_)) => None,
            Err(RequestError::Failed(error)) => return Err(error),
            Err(other) => unreachable!("no other kind of request error exists: {other}"),
        };
        Ok(())
    }
}

/// The number of history records that are hashed in one step, which takes a few milliseconds.
const RECORDS_MAX: usize = 2_000;

/// How long writes go on while hashes differ and the deciding member is silent: enough for a
/// restart.
const DISPUTE_WAIT: Duration = Duration::from_secs(30);

/// A member that has not begun its hash before a compaction never reports.
const WAIT_AFTER_COMPACTION_MAX: Duration = Duration::from_hours(1);

/// The time after which a proposed report counts as lost.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two steps, which leaves disk bandwidth to other work.
const PAUSE: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_kv_api::{AlarmMember, AlarmType};
    use quorate_raft_node::core::MemberReport;
    use quorate_storage::{Engine as _, Table, WriteBatch};

    use quorate_types::since;

    use super::*;
    use crate::error::KvError;
    use crate::hub::Hub;
    use crate::{Cluster, Config, Error, MemoryData, Node};

    /// Members that compare their hashes often.
    struct Compared {
        hub: Hub,
        cluster: Cluster,
        data: Vec<MemoryData>,
        nodes: Vec<Node>,
        interval: Option<Duration>,
    }

    const NAMES: [&str; 3] = ["a", "b", "c"];

    impl Compared {
        fn of(count: usize) -> Self {
            Self::every(Some(Duration::from_secs(5)), count)
        }

        fn every(interval: Option<Duration>, count: usize) -> Self {
            let cluster = Cluster::of_names("test", NAMES.into_iter().take(count));
            let data = (0..count).map(|_| MemoryData::new()).collect();
            let mut all = Self { hub: Hub::new(), cluster, data, nodes: Vec::new(), interval };
            all.nodes = (0..count).map(|slot| all.open(slot)).collect();
            all.nodes[0].put("k", "v").wait().unwrap();
            all.until(|node| node.members().wait().unwrap().version >= since::HASH_MAJORITY);
            all
        }

        fn open(&self, slot: usize) -> Node {
            let config = Config::in_memory(&self.data[slot]).named(NAMES[slot]);
            let config = config.cluster(self.cluster.clone()).in_process(&self.hub);
            let config = config.request_timeout(Duration::from_secs(60));
            Node::open(config.hash_check_interval(self.interval)).unwrap()
        }

        /// Removes a record from the second member. No checksum detects that.
        fn falsify(&self) {
            let revision = self.nodes[1].get("k").wait().unwrap().unwrap().mod_revision;
            let mut damage = WriteBatch::new();
            damage.delete(Table("history"), [revision.to_be_bytes(), [0; 8]].concat());
            self.data[1].engine.write(&damage).unwrap();
        }

        /// Waits until a condition holds for the second member.
        fn until(&self, holds: impl Fn(&Node) -> bool) {
            while !holds(&self.nodes[1]) {
                self.nodes[1].after(Duration::from_millis(20)).wait().unwrap();
            }
        }

        fn until_equal(&self) {
            let right = self.nodes[0].hash(2).wait().unwrap().hash;
            self.until(|node| node.hash(2).wait().is_ok_and(|found| found.hash == right));
        }
    }

    #[test]
    fn a_member_that_differs_from_the_majority_repairs_itself_without_an_alarm() {
        let all = Compared::of(3);
        all.falsify();
        all.until(|node| {
            all.nodes[0].put("other", "v").wait().unwrap();
            node.member().repairs.count() > 0
        });
        all.until_equal();
        assert!(all.nodes[1].member().repairs.newest()[0].damage.contains("differs"));
        assert_eq!(all.nodes[0].alarms().wait().unwrap().alarms, []);
        assert_eq!(all.nodes[0].member().repairs.count(), 0);
    }

    #[test]
    fn two_members_that_differ_stop_writes() {
        let all = Compared::of(2);
        all.falsify();
        let undecided = AlarmMember { member_id: 0, alarm: AlarmType::Corrupt.into() };
        all.until(|node| node.alarms().wait().unwrap().alarms == [undecided]);
        let refused = all.nodes[0].put("k", "v").wait();
        assert_matches!(refused, Err(Error::Refused(KvError::Corrupt)));
        assert!(all.nodes[0].get("k").wait().unwrap().is_some());
    }

    #[test]
    fn the_leader_waits_for_the_deciding_member_as_long_as_it_responds() {
        let mut all = Compared::every(None, 3);
        let slow = all.nodes[2].member_id();
        all.nodes.pop().unwrap().close().wait().unwrap();
        all.falsify();
        let reader = all.nodes[1].member().reader().unwrap().clone();
        let mut marked = all.nodes[0].member().propose(&HashMarkRequest {}.into(), DISPUTE_WAIT);
        assert!(marked.wait().unwrap().is_ok());
        all.until(|_| reader.open_dispute().is_some());
        let own = all.nodes[1].member_id();
        drop(all);
        // Returns after how many seconds a leader ends the comparison with a new mark.
        let end = |interval: u64, silent: Duration| {
            let mut comparer =
                HashChecker::new(reader.clone(), own, Some(Duration::from_secs(interval)));
            let last = quorate_types::LogIndex::new(0);
            let members = vec![MemberReport { member: slow, matched: last, silent, version: 6 }];
            let health = HealthReport { taken: Instant::ZERO, last, known_change: None, members };
            (0..1_000).find(|seconds| {
                let now = Instant::ZERO + Duration::from_secs(*seconds);
                comparer.await_deciders(now, Some(&health));
                let mut commands = Vec::from_iter(comparer.end_dispute(now, Some(&health)));
                comparer.step(now, true, &mut commands).unwrap();
                !commands.is_empty()
            })
        };
        assert_eq!([5, 100].map(|interval| end(interval, Duration::ZERO)), [None, None]);
        assert_eq!([5, 100].map(|interval| end(interval, DISPUTE_WAIT)), [Some(5), Some(30)]);
    }

    #[test]
    fn writes_resume_when_the_deciding_member_returns() {
        let mut all = Compared::of(3);
        all.nodes.pop().unwrap().close().wait().unwrap();
        all.falsify();
        all.until(|node| !node.alarms().wait().unwrap().alarms.is_empty());
        all.nodes.push(all.open(2));
        all.until_equal();
        all.until(|node| node.alarms().wait().unwrap().alarms.is_empty());
        all.nodes[0].put("k", "v").wait().unwrap();
    }
}
