//! The part of a member in the comparison of content hashes.

use std::time::Duration;

use quorate_kv_api::{Command, HashMarkRequest, HashReportRequest};
use quorate_mvcc::{Hashing, Reader, RequestError, StoreError};
use quorate_types::{Instant, MemberId};

use crate::member::long_reads::YIELDING_PART;

/// Proposes marks for comparisons while its member is the leader, and hashes the store in steps at
/// each new mark.
pub(crate) struct Comparer {
    reader: Reader,
    member: MemberId,
    interval: Option<Duration>,
    next_mark: Option<Instant>,
    /// The mark that was hashed last or is being hashed.
    mark: u64,
    /// When that hash began.
    begun: Instant,
    hashing: Option<Hashing>,
}

impl Comparer {
    pub(crate) fn new(reader: Reader, member: MemberId, interval: Option<Duration>) -> Self {
        Self {
            reader,
            member,
            interval,
            next_mark: None,
            mark: 0,
            begun: Instant::ZERO,
            hashing: None,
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
        if let Some(hashing) = &mut self.hashing {
            if let Some(found) = hashing.step(RECORDS_MAX)? {
                self.hashing = None;
                let report = HashReportRequest {
                    mark: self.mark,
                    member_id: self.member.get(),
                    compact_revision: found.compact_revision,
                    hash: found.hash,
                };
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

/// The pause between two steps, which leaves disk bandwidth to other work.
const PAUSE: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_kv_api::AlarmType;
    use quorate_storage::{Engine as _, KeyRange, Table, WriteBatch};

    use crate::{Cluster, Config, Error, MemoryData, Node, error::KvError, hub::Hub};

    #[test]
    fn member_with_different_content_raises_an_alarm() {
        let hub = Hub::new();
        let names = ["a", "b", "c"];
        let cluster = Cluster::of_names("test", names);
        let data = names.map(|_| MemoryData::new());
        let open = |(name, data)| {
            let config = Config::in_memory(data).named(name).cluster(cluster.clone());
            let config = config.in_process(&hub).hash_check_interval(Duration::from_secs(1));
            Node::open(config).unwrap()
        };
        let nodes: Vec<Node> = names.into_iter().zip(&data).map(open).collect();
        for i in 0..10 {
            nodes[0].put(format!("k{i}"), "v").wait().unwrap();
        }
        let revision = nodes[1].get("k0").wait().unwrap().unwrap().mod_revision;
        let client = nodes[2].client();
        // Nothing else detects records that are missing on the disk of one member.
        let mut damage = WriteBatch::new();
        let key = [revision.to_be_bytes(), 0i64.to_be_bytes()].concat();
        damage
            .delete_range(Table("history"), KeyRange::new(key.clone(), [&key[..], b"\0"].concat()));
        data[1].engine.write(&damage).unwrap();
        let hashes: Vec<u32> = nodes.iter().map(|node| node.hash(0).wait().unwrap().hash).collect();
        assert!(hashes[0] == hashes[2] && hashes[0] != hashes[1]);
        let alarm = loop {
            // A difference between only two members does not show which one is right. The alarm
            // then has the member id 0.
            let alarms = client.alarms().wait().unwrap().alarms;
            if let Some(alarm) = alarms.into_iter().find(|alarm| alarm.member_id != 0) {
                break alarm;
            }
            client.after(Duration::from_millis(20)).wait().unwrap();
        };
        assert_eq!(alarm.alarm, AlarmType::Corrupt as i32);
        assert_eq!(alarm.member_id, nodes[1].member_id().get());
        let refused = nodes[0].put("k", "v").wait();
        assert!(matches!(refused, Err(Error::Refused(KvError::Corrupt))), "{refused:?}");
        assert!(nodes[0].get("k0").wait().unwrap().is_some());
    }
}
