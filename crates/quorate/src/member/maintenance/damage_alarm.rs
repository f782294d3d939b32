//! The alarm for damage on the disk of a member that has no peer to repair it.

use std::time::Duration;

use quorate_kv_api::{AlarmAction, AlarmMember, AlarmRequest, AlarmType, Command};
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
        if self.is_raised || now < self.next {
            return None;
        }
        self.reader.damage()?;
        if self.reader.members().list().count() > 1 {
            return None;
        }
        self.reader.check_intact().ok()?;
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

    /// Returns the command that clears the alarm `Corrupt` of a member that was removed. Its data
    /// are no longer the cluster's. Only the leader calls this.
    /// With `clears_all`, it does the same for a lack of space, which the others raise again.
    pub(crate) fn clear_for_removed(&mut self, now: Instant, clears_all: bool) -> Option<Command> {
        let members = self.reader.members();
        let is_removed = |id: u64| members.removed().iter().any(|removed| removed.id == id);
        let mut alarms = self.reader.alarms().into_iter().filter(|_| now >= self.next);
        let is_due = |it: &AlarmMember| it.alarm == i32::from(AlarmType::Corrupt) || clears_all;
        let AlarmMember { member_id, alarm } =
            alarms.find(|it| is_due(it) && is_removed(it.member_id))?;
        self.next = now + RETRY_INTERVAL;
        Some(AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm }.into())
    }
}

/// How long to wait for the alarm to be applied here before it is proposed again.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;

    use quorate_mvcc::{Store, StoreError, TABLES};
    use quorate_storage::memory::MemoryEngine;
    use quorate_types::{CommandId, CommittedEntry, LogIndex, LogPosition, LoggedCommand, Term};

    use super::*;
    use crate::error::KvError;
    use crate::hub::Hub;
    use crate::{Cluster, Config, Error, MemoryData, Node, Range, Watch};

    /// Opens members. Also returns their configurations.
    fn open(count: usize) -> (Vec<Config>, Vec<Node>) {
        open_at(&Hub::new(), count)
    }

    fn open_at(hub: &Hub, count: usize) -> (Vec<Config>, Vec<Node>) {
        let names = ["a", "b", "c"].into_iter().take(count);
        let cluster = Cluster::of_names("test", names.clone());
        let config = |name| {
            Config::in_memory(&MemoryData::new())
                .named(name)
                .cluster(cluster.clone())
                .in_process(hub)
                .heartbeat_interval(Duration::from_millis(40))
                .election_timeout(Duration::from_millis(400))
                .request_timeout(Duration::from_secs(60))
        };
        let configs: Vec<Config> = names.map(config).collect();
        let nodes: Vec<Node> = configs.iter().map(|it| Node::open(it.clone()).unwrap()).collect();
        nodes[0].put("k", "v").wait().unwrap();
        // A member repairs its state only once that has the peers.
        nodes.iter().for_each(|node| drop(node.get("k").wait().unwrap()));
        (configs, nodes)
    }

    fn until(node: &Node, holds: impl Fn(&Node) -> bool) {
        let deadline = node.now() + Duration::from_mins(2);
        while !holds(node) {
            assert!(node.now() < deadline, "{:?}", node.problems());
            node.after(Duration::from_millis(5)).wait().unwrap();
        }
    }

    fn until_alarms_are(node: &Node, expected: &[AlarmMember]) {
        until(node, |node| node.alarms().wait().unwrap().alarms == expected);
    }

    fn damage() -> StoreError {
        StoreError::Corrupt { table: "live", key: "k".into(), detail: "?" }
    }

    fn needs_backup(node: &Node) -> bool {
        node.problems().iter().any(|it| it.to_string().contains("restore the newest backup"))
    }

    fn is_intact(node: &Node) -> bool {
        node.member().reader().unwrap().damage().is_none()
    }

    #[test]
    fn damaged_members_serve_until_an_intact_one_returns() {
        let hub = Hub::new();
        let (configs, mut nodes) = open_at(&hub, 3);
        nodes.pop().unwrap().close().wait().unwrap();
        // Neither member can send its state before its own damage is known.
        hub.isolate(nodes[0].member_id());
        nodes.iter().for_each(|node| node.member().reader().unwrap().note(&damage()));
        hub.heal();
        for node in &nodes {
            until(node, needs_backup);
            node.put("k", "later").wait().unwrap();
            assert!(node.member().note_failure(damage()).is_damage());
        }
        for node in &nodes {
            assert_eq!(node.get("k").wait().unwrap().unwrap().value, "later");
            assert_eq!(node.alarms().wait().unwrap().alarms, []);
        }
        let _intact = Node::open(configs[2].clone()).unwrap();
        for node in &nodes {
            until(node, |node| is_intact(node) && !needs_backup(node));
            assert_eq!(node.get("k").wait().unwrap().unwrap().value, "later");
        }
    }

    #[test]
    fn a_member_without_a_state_is_elected_if_only_it_has_the_whole_log() {
        let (configs, mut nodes) = open(3);
        nodes.pop().unwrap().close().wait().unwrap();
        nodes[0].put("k", "later").wait().unwrap();
        nodes.pop().unwrap().kill();
        let damaged = &nodes[0];
        assert!(damaged.leader_changes().any(|leader| leader.member.is_none()));
        damaged.member().reader().unwrap().mark_as_lost(&damage());
        let behind = Node::open(configs[2].clone()).unwrap();
        until(damaged, is_intact);
        for node in [damaged, &behind] {
            assert_eq!(node.get("k").wait().unwrap().unwrap().value, "later");
        }
    }

    #[test]
    fn damage_of_a_lone_member_raises_the_alarm() {
        let (_, nodes) = open(1);
        let node = &nodes[0];
        assert!(node.member().note_failure(damage()).is_damage());
        let alarm = AlarmType::Corrupt.into();
        until_alarms_are(node, &[AlarmMember { member_id: node.member_id().get(), alarm }]);
        let refused = node.put("k", "v").wait();
        assert_matches!(refused, Err(Error::Refused(KvError::Corrupt)));
        assert!(node.get("k").wait().unwrap().is_some());
        until(node, needs_backup);
    }

    #[test]
    fn each_member_of_a_cluster_repairs_its_damage_and_its_watches_go_on() {
        for count in [2, 3] {
            let (_, nodes) = open(count);
            for (slot, node) in nodes.iter().enumerate() {
                let mut events = node.watch(Watch::key("w")).wait().unwrap().into_events();
                assert!(node.member().note_failure(damage()).is_retryable());
                let other = &nodes[(slot + 1) % count];
                let revision = other.put("w", "").wait().unwrap().header.revision;
                assert_eq!(node.range(Range::key("k").local()).wait().unwrap().count, 1);
                assert_eq!(events.next().unwrap().unwrap().revision(), revision);
                assert!(node.status().wait().unwrap().damage.is_none());
                node.put("k", "v").wait().unwrap();
                assert_eq!(node.alarms().wait().unwrap().alarms, []);
            }
        }
    }

    #[test]
    fn the_alarm_of_a_member_ends_with_its_removal() {
        let (_, nodes) = open(3);
        let member_id = nodes[2].member_id().get();
        let alarm = AlarmType::Corrupt.into();
        let raise = AlarmRequest { action: AlarmAction::Activate.into(), member_id, alarm };
        let _abandoned = nodes[0].member().propose(&raise.into(), Duration::from_secs(60));
        until_alarms_are(&nodes[0], &[AlarmMember { member_id, alarm }]);
        while let Err(error) = nodes[0].remove_member(nodes[2].member_id()).wait() {
            assert!(error.is_retryable(), "{error}");
        }
        until_alarms_are(&nodes[0], &[]);
    }

    #[test]
    fn alarm_is_raised_once() {
        let mut store = Store::open(Arc::new(MemoryEngine::new(TABLES))).unwrap();
        let mut alarm = DamageAlarm::new(store.reader(), MemberId::new(7));
        let mut index = 0;
        let mut apply = |command: Command| {
            index += 1;
            let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: index };
            let payload = command.to_payload();
            let position = LogPosition::new(Term::new(1), LogIndex::new(index));
            let commands = vec![LoggedCommand { id, floor: 1, payload }];
            let entry = CommittedEntry { position, commands, membership: None };
            store.apply_entries(&[entry], &mut Vec::new()).unwrap();
        };
        let seconds = |count| Instant::ZERO + Duration::from_secs(count);
        assert_eq!(alarm.step(seconds(0)), None);
        alarm.reader.note(&StoreError::Closed);
        assert_eq!(alarm.step(seconds(0)), None);
        let damage = damage();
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
