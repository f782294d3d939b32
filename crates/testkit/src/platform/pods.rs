//! The pods of a platform: their volumes, their processes, and the writes that go through them.

use std::sync::Arc;
use std::time::Duration;

use quorate::replicas::{Listing, Readiness};
use quorate::simulation::replica::{
    Exchange, ReplicaNote, RouteChoice, STEP_INTERVAL, StepOutput, StoredMember, Supervisor,
    SupervisorSettings, Wish,
};
use quorate_kv_api::PutRequest;
use quorate_kv_api::protocol::Command;
use quorate_storage::memory::{MemoryEngine, MemoryLog};
use quorate_types::{DataId, Instant};

use super::checks::key_of;
use super::host::PodHost;
use super::member::{PodMember, stored_well};
use super::network::{Event, ProcessId};
use super::{ELECTION_TIMEOUT, FORGET_AFTER, PODS_MAX, Platform, REPLACE_AFTER, Surroundings};
use crate::member::enrollment::DiskCopy;
use crate::member::machine::new_engine;

pub(super) struct Pod {
    pub(super) volume: Volume,
    /// Its present or last address.
    pub(super) address: String,
    pub(super) process: Option<Process>,
    /// When its last process ended, or closed its member.
    pub(super) ended: Instant,
    starts: u64,
}

pub(super) struct Volume {
    pub(super) note: ReplicaNote,
    pub(super) member: Option<StoredMember>,
    pub(super) data_id: DataId,
    pub(super) log: MemoryLog,
    pub(super) engine: MemoryEngine,
    /// The address of its member that the cluster has recorded.
    pub(super) advertised: String,
    pub(super) is_rejected: bool,
    /// Whether the operator has asked to continue from it.
    pub(super) has_order: bool,
}

pub(super) struct Process {
    pub(super) id: ProcessId,
    pub(super) supervisor: Supervisor,
    pub(super) exchange: Arc<Exchange>,
    pub(super) member: Option<PodMember>,
    pub(super) output: StepOutput,
    pub(super) paused_until: Instant,
    pub(super) is_signalled: bool,
    next_listing: Instant,
}

impl Pod {
    pub(super) fn new(ordinal: usize) -> Self {
        let address = format!("{}:1", name_of(ordinal));
        Self { volume: Volume::new(), address, process: None, ended: Instant::ZERO, starts: 0 }
    }

    pub(super) fn member(&self) -> Option<&PodMember> {
        self.process.as_ref()?.member.as_ref().filter(|member| member.failure.is_none())
    }

    pub(super) fn is_ready(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.output.readiness.is_ready())
    }
}

impl Volume {
    pub(super) fn new() -> Self {
        Self {
            note: ReplicaNote::default(),
            member: None,
            data_id: DataId::new(1),
            log: MemoryLog::new(),
            engine: new_engine(),
            advertised: String::new(),
            is_rejected: false,
            has_order: false,
        }
    }

    pub(super) fn copy(&self) -> Self {
        let DiskCopy { log, engine } = stored_well(DiskCopy::of(&self.log, &self.engine));
        let note = self.note.clone();
        let advertised = self.advertised.clone();
        Self { log, engine, note, advertised, member: self.member.clone(), ..*self }
    }
}

impl Platform {
    /// Starts a pod, unless it runs.
    pub(super) fn start(&mut self, ordinal: usize) {
        if self.pods[ordinal].process.is_some() {
            return;
        }
        if self.shape.has_changing_addresses {
            let pool = (0..2 * self.count.max(4)).map(|number| format!("ip{number}:1"));
            let free: Vec<String> = pool.filter(|it| self.process_at(it).is_none()).collect();
            let drawn = free.get(self.plan.index(free.len().max(1))).cloned();
            self.pods[ordinal].address = drawn.unwrap_or(format!("ip{}:1", 2 * PODS_MAX + ordinal));
        }
        let settings = self.settings(ordinal);
        let now = self.world.now;
        let pod = &mut self.pods[ordinal];
        pod.starts += 1;
        let id = (ordinal, pod.starts);
        self.world.line(|| format!("pod {ordinal} starts at {}", pod.address));
        let exchange = Arc::<Exchange>::default();
        let nonce = self.world.noise.draw();
        let supervisor =
            Supervisor::new(settings, pod.volume.note.clone(), exchange.clone(), nonce, now);
        let output = StepOutput {
            readiness: Readiness::Stopped,
            route: RouteChoice::Nowhere,
            is_history_lost: false,
        };
        pod.process = Some(Process {
            id,
            supervisor,
            exchange,
            member: None,
            output,
            paused_until: now,
            is_signalled: false,
            next_listing: now,
        });
        self.world.send(Event::Step(id));
    }

    fn settings(&self, ordinal: usize) -> SupervisorSettings {
        let wish = Wish {
            voters: self.shape.voters,
            standbys: self.shape.standbys,
            leader_zone: self.shape.has_leader_zone.then(|| self.zone_of(LEADER_ZONE)),
            replace_after: REPLACE_AFTER,
            forget_after: FORGET_AFTER,
        };
        SupervisorSettings {
            name: name_of(ordinal),
            address: self.pods[ordinal].address.clone(),
            zone: self.zone_of(ordinal),
            wish,
            may_create: true,
            has_remote_access: true,
            election_timeout: ELECTION_TIMEOUT,
            order: None,
        }
    }

    pub(super) fn zone_of(&self, ordinal: usize) -> String {
        format!("zone{}", ordinal % self.shape.zones)
    }

    /// Ends the process of a pod as a loss of power does.
    pub(super) fn kill(&mut self, ordinal: usize) {
        let pod = &mut self.pods[ordinal];
        if pod.process.take().is_some() {
            pod.ended = self.world.now;
            pod.volume.log.crash();
            pod.volume.engine.crash();
            self.world.line(|| format!("pod {ordinal} is killed"));
        }
    }

    pub(super) fn wipe(&mut self, ordinal: usize) {
        self.kill(ordinal);
        self.pods[ordinal].volume = Volume::new();
        self.world.line(|| format!("pod {ordinal} loses its volume"));
    }

    pub(super) fn signal(&mut self, ordinal: usize) {
        if let Some(process) = &mut self.pods[ordinal].process {
            process.is_signalled = true;
            process.supervisor.leave(self.world.now);
            self.world.line(|| format!("pod {ordinal} gets the signal to stop"));
        }
    }

    pub(super) fn process_at(&self, address: &str) -> Option<&Process> {
        let pod = self.pods.iter().find(|pod| pod.process.is_some() && pod.address == address);
        pod?.process.as_ref()
    }

    pub(super) fn with_member(
        &mut self,
        id: ProcessId,
        work: impl FnOnce(&mut PodMember, &mut Surroundings),
    ) {
        let process = self.pods[id.0].process.as_mut().filter(|process| process.id == id);
        if let Some(member) = process.and_then(|process| process.member.as_mut()) {
            work(member, &mut self.world);
        }
    }

    pub(super) fn step(&mut self, id: ProcessId) {
        let now = self.world.now;
        let Some(process) = self.pods[id.0].process.as_ref().filter(|it| it.id == id) else {
            return;
        };
        self.world.network.schedule(process.paused_until.max(now + STEP_INTERVAL), Event::Step(id));
        if now < process.paused_until {
            return;
        }
        let listing = (now >= process.next_listing).then(|| self.listing());
        let Pod { volume, address, process: running, ended, .. } = &mut self.pods[id.0];
        let process = running.as_mut().expect("it was found above");
        let world = &mut self.world;
        if let Some(listing) = listing {
            process.supervisor.set_listing(listing);
            process.next_listing = now + world.noise.duration(Duration::ZERO, LISTING_AGE_MAX);
        }
        if let Some(member) = process.member.as_mut().filter(|member| member.failure.is_none()) {
            member.wake(world);
            member.maintain(world);
            volume.advertised = member.given.take_published().unwrap_or(volume.advertised.clone());
        }
        let is_detached = process.output.route != RouteChoice::Local;
        let is_ready = process.output.readiness.is_ready();
        let had_member = process.member.is_some();
        let member = &mut process.member;
        let mut host = PodHost { id, address, is_ready, is_detached, volume, member, world };
        let output = process.supervisor.step(now, &mut host);
        if output.readiness != process.output.readiness {
            world.line(|| format!("pod {} is {}", id.0, output.readiness));
        }
        process.output = output;
        if had_member && process.member.is_none() {
            *ended = now;
        }
        if process.output.readiness == Readiness::Stopped {
            volume.log.reopen();
            volume.engine.reopen();
            *running = None;
            *ended = now;
        }
    }

    fn listing(&self) -> Listing {
        let listing = match self.shape.has_changing_addresses {
            true => Listing::unordered(self.pods[..self.count].iter().map(|pod| &pod.address)),
            false => {
                let listed = &self.pods[..self.count.max(self.shape.voters)];
                Listing::ordered(listed.iter().map(|pod| &pod.address))
            }
        };
        listing.wanted(if self.shape.states_count { self.count } else { 0 })
    }

    /// Sends the next write through a replica that is ready.
    pub(super) fn write(&mut self) {
        self.world.network.schedule(self.world.now + WRITE_INTERVAL, Event::Write);
        let ready: Vec<usize> = (0..PODS_MAX).filter(|it| self.pods[*it].is_ready()).collect();
        let Some(&pod) = ready.get(self.world.noise.index(ready.len().max(1))) else { return };
        let Some(to) = self.target_of(pod) else { return };
        self.with_member(to, |member, world| {
            let number = world.ledger.begin_write(member.boot_id, world.now);
            let put = Command::from(PutRequest { key: key_of(number), ..PutRequest::default() });
            member.propose(Some(number), &put, world);
        });
    }

    /// Returns the process whose member gets a request of a pod.
    fn target_of(&mut self, pod: usize) -> Option<ProcessId> {
        let own = self.pods[pod].process.as_ref()?;
        let targets: Vec<&Process> = match &own.output.route {
            RouteChoice::Nowhere => Vec::new(),
            RouteChoice::Local => vec![own],
            RouteChoice::Remote(cluster, addresses) => {
                let serves = |it: &&Process| {
                    let member = it.member.as_ref().filter(|member| member.cluster == *cluster);
                    member.is_some_and(|member| member.core.probe().leader.is_some())
                        && it.output.route == RouteChoice::Local
                        && !self.world.network.is_cut_either_way(pod, it.id.0)
                };
                addresses.iter().filter_map(|it| self.process_at(it)).filter(serves).collect()
            }
        };
        let awake = targets.into_iter().filter(|it| it.paused_until <= self.world.now);
        let ids: Vec<ProcessId> = awake.map(|process| process.id).collect();
        ids.get(self.world.noise.index(ids.len().max(1))).copied()
    }
}

pub(super) fn name_of(ordinal: usize) -> String {
    format!("shop{ordinal}")
}

/// An ordinal in the zone that is preferred for the leader.
pub(super) const LEADER_ZONE: usize = 1;

const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// How long a process keeps what its source has listed.
const LISTING_AGE_MAX: Duration = Duration::from_secs(3);
