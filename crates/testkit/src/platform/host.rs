//! What the supervisor of a simulated replica acts on.

use std::sync::Arc;

use bytes::Bytes;
use quorate::Cluster;
use quorate::error::StopCause;
use quorate::monitoring::Consensus;
use quorate::simulation::replica::{
    DataFault, MemberStart, MemberView, ReplicaHost, ReplicaNote, StoredMember,
};
use quorate_kv_api::RangeRequest;
use quorate_kv_api::protocol::Command;
use quorate_mvcc::{NewCluster, Store};
use quorate_raft_node::committed_entry;
use quorate_raft_node::core::Input;
use quorate_storage::{HardState, LogBatch, LogStore as _};
use quorate_types::{DataId, MemberId};

use super::Surroundings;
use super::member::{DiskFault, PodMember, stored_well};
use super::network::{Event, Packet, ProcessId};
use super::pods::Volume;

pub(super) struct PodHost<'a> {
    pub(super) id: ProcessId,
    pub(super) address: &'a str,
    pub(super) is_ready: bool,
    pub(super) is_detached: bool,
    pub(super) volume: &'a mut Volume,
    pub(super) member: &'a mut Option<PodMember>,
    pub(super) world: &'a mut Surroundings,
}

impl PodHost<'_> {
    fn running(&mut self) -> (&mut PodMember, &mut Surroundings) {
        (self.member.as_mut().expect("the supervisor has opened the member"), self.world)
    }

    fn line(&mut self, text: impl FnOnce() -> String) {
        let pod = self.id.0;
        self.world.line(|| format!("pod {pod}: {}", text()));
    }
}

impl ReplicaHost for PodHost<'_> {
    fn stored(&mut self) -> Result<Option<StoredMember>, DataFault> {
        Ok(self.volume.member.clone())
    }

    fn open(
        &mut self,
        member: &StoredMember,
        others: &Cluster,
        note: &ReplicaNote,
    ) -> Result<(), DataFault> {
        assert!(self.member.is_none(), "a volume is opened once");
        if self.volume.member.is_none() {
            self.volume.member = Some(member.clone());
            self.volume.advertised = self.address.to_owned();
            self.volume.data_id = DataId::new(self.draw() | 1);
            self.world.ledger.entries += 1;
        }
        self.line(|| format!("opens {} {:?}, with {others:?}", member.name(), member.ids()));
        if self.volume.is_rejected {
            return Err(DataFault::Rejected("the data were rejected before".to_owned()));
        }
        let opened = PodMember::open((self.id, self.address), self.volume, others, self.world);
        self.member
            .insert(opened.map_err(StopCause::Core)?)
            .core
            .set_earlier_starts(&note.starts());
        Ok(())
    }

    fn view(&mut self) -> Result<MemberView, DataFault> {
        let is_detached = self.is_detached;
        let (member, world) = self.running();
        if let Some(cause) = member.failure.clone().map(StopCause::Core) {
            self.line(|| cause.to_string());
            self.volume.is_rejected |= cause.is_data_lost();
            return Err(cause.into());
        }
        let stored = stored_well(member.reader.range(&RangeRequest::key(VOTERS_KEY))).kvs.pop();
        Ok(MemberView {
            members: member.reader.members(),
            start: MemberStart { incarnation: member.incarnation, boot_id: member.boot_id },
            consensus: Consensus::seen(member.core.probe(), world.now),
            now: world.now,
            voters: stored.map(|stored| stored.value[0].into()),
            is_detached,
            lacks_room: member.disk_fault == Some(DiskFault::Full),
        })
    }

    fn close(&mut self) {
        if self.is_ready && !self.is_detached {
            self.world.ledger.closed_in_use = Some((self.id.0, self.world.now));
        }
        *self.member = None;
        self.volume.log.reopen();
        self.volume.engine.reopen();
    }

    fn put_aside(&mut self, is_kept: bool) -> Result<(), String> {
        self.line(|| format!("puts its data aside, kept: {is_kept}"));
        self.world
            .ledger
            .removed
            .extend((!self.volume.is_rejected).then_some((self.id.0, is_kept)));
        if let Some(member) = self.volume.member.as_ref().filter(|_| !is_kept) {
            let last = self.volume.log.state().last;
            self.world.ledger.check_put_aside(member.ids().0, last, self.world.now);
        }
        *self.volume = Volume { note: self.volume.note.clone(), ..Volume::new() };
        Ok(())
    }

    fn store_note(&mut self, note: &ReplicaNote) -> Result<(), String> {
        self.line(|| format!("records {note:?}"));
        self.volume.note = note.clone();
        Ok(())
    }

    fn take_order(&mut self) -> bool {
        std::mem::take(&mut self.volume.has_order)
    }

    fn force_new_cluster(&mut self) -> Result<(), String> {
        let token = self.draw();
        let Volume { log, engine, member, .. } = &mut *self.volume;
        let mut store = stored_well(Store::open(Arc::new(engine.clone())));
        let state = log.state();
        while store.applied().index < state.last {
            let entries =
                log.reader().entries(store.applied().index.next(), state.last.next(), u64::MAX);
            let entries = stored_well(entries).into_iter().map(committed_entry).map(stored_well);
            stored_well(store.apply_entries(&entries.collect::<Vec<_>>(), &mut Vec::new()));
        }
        let alone =
            StoredMember::alone(member.as_ref().ok_or("no data")?.name(), self.address, token);
        let start = NewCluster::start(store.applied());
        let members = alone.bootstrap_members();
        let membership = alone.membership().encode();
        stored_well(store.into_new_cluster(&NewCluster { members, membership, revision_bump: 0 }));
        let term = state.hard_state.term.max(start.term);
        let hard_state = Some(HardState { term, vote: 0, commit: start.index });
        stored_well(
            log.append(&LogBatch { hard_state, reset: Some(start), entries: Vec::new() }, true),
        );
        *member = Some(alone);
        self.volume.advertised = self.address.to_owned();
        Ok(())
    }

    fn ask(&mut self, address: &str, request: Bytes) {
        let packet = Packet::Report(request);
        self.world.send(Event::Packet { from: self.id, addresses: address.to_owned(), packet });
    }

    fn propose(&mut self, command: Command) {
        if let Command::MembersChange(request) = &command {
            self.line(|| format!("proposes {:x?}", request.changes));
            self.world.ledger.proposal = Some((self.id.0, request.clone()));
        }
        let (member, world) = self.running();
        member.propose(None, &command, world);
    }

    fn transfer(&mut self, to: MemberId) {
        self.line(|| format!("transfers its leadership to {to}"));
        let (member, world) = self.running();
        member.handle(Input::TransferLeader { to }, world);
    }

    fn request_health_report(&mut self) {
        let (member, world) = self.running();
        member.request_health_report(world);
    }

    fn draw(&mut self) -> u64 {
        self.world.noise.draw()
    }
}

/// Its value is one byte.
pub(super) const VOTERS_KEY: &str = "voters";
