//! The alarm for damage on the disk of this member.

use std::time::Duration;

use quorate_kv_api::{AlarmAction, AlarmRequest, AlarmType, Command};
use quorate_mvcc::Reader;
use quorate_types::{Instant, MemberId};

/// Raises the alarm `Corrupt` after a read found damage, and repeats that until the alarm is
/// active. It is not raised again after it was cleared, because the operator then knows of the
/// damage.
pub(crate) struct DamageAlarm {
    reader: Reader,
    member: MemberId,
    is_raised: bool,
    /// The time to propose the alarm again if it is not active by then.
    next: Instant,
}

impl DamageAlarm {
    pub(crate) fn new(reader: Reader, member: MemberId) -> Self {
        Self { reader, member, is_raised: false, next: Instant::ZERO }
    }

    /// Returns the command to be proposed now.
    pub(crate) fn step(&mut self, now: Instant) -> Option<Command> {
        if self.is_raised || now < self.next || self.reader.damage().is_none() {
            return None;
        }
        let member_id = self.member.get();
        let alarm = i32::from(AlarmType::Corrupt);
        let alarms = self.reader.alarms();
        self.is_raised = alarms.iter().any(|it| (it.member_id, it.alarm) == (member_id, alarm));
        if self.is_raised {
            return None;
        }
        self.next = now + RETRY_INTERVAL;
        Some(AlarmRequest { action: AlarmAction::Activate.into(), member_id, alarm }.into())
    }
}

/// How long to wait for the alarm to be applied here before it is proposed again.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use prost::Message as _;
    use quorate_kv_api::AlarmMember;
    use quorate_mvcc::{Store, StoreError, TABLES};
    use quorate_storage::memory::MemoryEngine;
    use quorate_types::{CommandId, CommittedEntry, LogIndex, LogPosition, LoggedCommand, Term};

    use super::*;
    use crate::{Cluster, Config, Error, MemoryData, Node, Range, error::KvError, hub::Hub};

    #[test]
    fn damage_found_by_one_member_raises_an_alarm_on_all() {
        let hub = Hub::new();
        let names = ["a", "b", "c"];
        let cluster = Cluster::of_names("test", names);
        let data = names.map(|_| MemoryData::new());
        let open = |(name, data)| {
            let config = Config::in_memory(data).named(name).cluster(cluster.clone());
            Node::open(config.in_process(&hub)).unwrap()
        };
        let nodes: Vec<Node> = names.into_iter().zip(&data).map(open).collect();
        let revision = nodes[0].put("k", "v").wait().unwrap().header.revision;
        let there = nodes[1].range(Range::key("k").at_least(revision)).wait().unwrap();
        assert_eq!((there.count, nodes[1].status().wait().unwrap().damage.is_none()), (1, true));

        data[1].engine.corrupt_next_read();
        let failed = nodes[1].range(Range::key("k").local()).wait();
        assert!(matches!(failed, Err(Error::Store(_))), "{failed:?}");
        assert!(nodes[1].status().wait().unwrap().damage.is_some_and(|damage| damage.is_damage()));
        let expected =
            AlarmMember { member_id: nodes[1].member_id().get(), alarm: AlarmType::Corrupt.into() };
        let client = nodes[2].client();
        while client.alarms().wait().unwrap().alarms != [expected] {
            client.after(Duration::from_millis(5)).wait().unwrap();
        }
        let refused = nodes[0].put("k", "v").wait();
        assert!(matches!(refused, Err(Error::Refused(KvError::Corrupt))), "{refused:?}");
    }

    #[test]
    fn alarm_is_raised_once() {
        let mut store = Store::open(Arc::new(MemoryEngine::new(TABLES))).unwrap();
        let mut alarm = DamageAlarm::new(store.reader(), MemberId::new(7));
        let mut index = 0;
        let mut apply = |command: Command| {
            index += 1;
            let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: index };
            let payload = command.encode_to_vec().into();
            let position = LogPosition::new(Term::new(1), LogIndex::new(index));
            let commands = vec![LoggedCommand { id, floor: 1, payload }];
            let entry = CommittedEntry { position, commands, membership: None };
            store.apply(&[entry], &mut Vec::new()).unwrap();
        };
        let seconds = |count| Instant::ZERO + Duration::from_secs(count);
        assert_eq!(alarm.step(seconds(0)), None);
        alarm.reader.note(&StoreError::Closed);
        assert_eq!(alarm.step(seconds(0)), None);
        let damage = StoreError::Corrupt { table: "live", key: "k".into(), detail: "?" };
        alarm.reader.note(&damage);
        let raised = alarm.step(seconds(1)).unwrap();
        assert_eq!(alarm.step(seconds(2)), None, "it is on its way");
        assert_eq!(alarm.step(seconds(4)), Some(raised.clone()), "it was lost");
        apply(raised);
        assert_eq!(alarm.step(seconds(9)), None);
        let action = AlarmAction::Deactivate.into();
        apply(AlarmRequest { action, member_id: 7, alarm: AlarmType::Corrupt.into() }.into());
        alarm.reader.note(&damage);
        assert_eq!((alarm.step(seconds(20)), alarm.reader.alarms()), (None, vec![]));
    }
}
