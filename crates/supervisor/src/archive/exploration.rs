//! Visits all orders of events between a cluster with a lease, and two that want to succeed it.
//!
//! The former cluster still runs. A put arrives at any time after it was sent, a listing may be of
//! any age, and the seal may be deleted. Consensus and backups are left out.

use std::collections::HashSet;
use std::time::Duration;

use quorate_archive::{Catalog, Claim, SegmentHead, SegmentKind};
use quorate_kv_api::generation::{Generation, LogPoint, Phase};
use quorate_types::Instant;

use super::cases::{OTHER, OWN, catalog, generation, lineage};
use super::comparison::{ChainRelation, Coverage};
use super::lease::{LeaseFacts, Renewal, time_to_outwait};
use super::ownership::Standing;
use super::phases::{PhaseFacts, PhaseStep};
use super::shipping::Shipment;
use super::start::{ArchiveEnd, Continuation};
use super::state::is_same_end;
use crate::deadlines::StopProgress;
use crate::host::ArchiveTask;
use crate::roles::stops::Remainder;

/// What a search leaves out of the real procedure, to show that it notices that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Omission {
    Nothing,
    Wait,
    CheckOfClaim,
}

#[derive(Clone, Debug)]
struct World {
    omission: Omission,
    /// The time, in steps of [`TICK`].
    ticks: u32,
    chain: Vec<SegmentHead>,
    /// The claim of the next generation.
    claim: Option<Claim>,
    /// A segment whose shipper has given up.
    late_put: Option<SegmentHead>,
    is_seal_deleted: bool,
    former: FormerCluster,
    successors: Vec<Successor>,
}

#[derive(Clone, Debug)]
struct FormerCluster {
    last: SegmentHead,
    shipments_left: u32,
    /// The start of the running shipment, its segment, and whether that is created.
    shipment: Option<(u32, SegmentHead, bool)>,
    /// The start of the last renewal.
    renewed: u32,
    /// The revision that it has reported as archived.
    archived: i64,
}

#[derive(Clone, Debug)]
struct Successor {
    cluster: u64,
    /// Whether it has the operator's order, and so seals at once.
    is_ordered: bool,
    /// The last head and the next claim in its last listing, and since when it knows that head.
    seen: (SegmentHead, Option<Claim>, u32),
    /// Its generation and its revision, once it has restored.
    restored: Option<(Generation, i64)>,
}

impl World {
    fn new(omission: Omission, orders: &[bool], shipments_left: u32) -> Self {
        let last = archive().chain_end().expect("it has a chain");
        let successor = |(is_ordered, cluster): (&bool, u64)| Successor {
            cluster,
            is_ordered: *is_ordered,
            seen: (last.clone(), None, 0),
            restored: None,
        };
        Self {
            omission,
            ticks: 0,
            chain: vec![last.clone()],
            claim: None,
            late_put: None,
            is_seal_deleted: false,
            successors: orders.iter().zip(OTHER..).map(successor).collect(),
            former: FormerCluster {
                archived: last.saved_revision,
                last,
                shipments_left,
                shipment: None,
                renewed: 0,
            },
        }
    }

    /// Returns the promise that is broken, if any.
    fn violation(&self) -> Option<&'static str> {
        let known_at = Instant::ZERO + TICK * self.former.renewed;
        let renewal = Renewal { cluster: OWN, generation: 3, known_at, age: Duration::ZERO };
        let has_lease = renewal.holds(3, LEASE, Instant::ZERO + TICK * self.ticks);
        let serving = Vec::from_iter(self.serving());
        if serving.len() + usize::from(has_lease) > 1 {
            return Some("two clusters acknowledge");
        }
        let lacks_writes = serving.iter().any(|revision| *revision < self.former.archived);
        lacks_writes.then_some("an archived revision is lost")
    }

    /// Returns the revisions from which successors have begun to serve.
    fn serving(&self) -> impl Iterator<Item = i64> {
        let restored = self.successors.iter().filter_map(|successor| successor.restored);
        restored.filter(|(own, _)| own.is_open()).map(|(_, revision)| revision)
    }

    /// Returns the worlds after each possible event.
    fn next_worlds(&self) -> Vec<Self> {
        let mut worlds = Vec::new();
        let mut after = |event: &dyn Fn(&mut Self)| {
            let mut world = self.clone();
            event(&mut world);
            worlds.push(world);
        };
        after(&|it| it.ticks = TICKS_MAX.min(it.ticks + 1));
        after(&Self::ship);
        after(&Self::give_put_up);
        after(&|world| {
            if let Some(head) = world.late_put.take() {
                world.append(head);
            }
        });
        after(&Self::delete_seal);
        for number in 0..self.successors.len() {
            after(&|it| it.list(number));
            after(&|it| it.decide(number));
        }
        worlds
    }

    /// Creates a segment, and returns the head that has its name then.
    fn append(&mut self, head: SegmentHead) -> SegmentHead {
        if let Some(taken) = self.chain.iter().find(|it| it.number == head.number) {
            return taken.clone();
        }
        self.chain.push(head.clone());
        self.chain.sort_by_key(|it| it.number);
        head
    }

    fn delete_seal(&mut self) {
        if !self.is_seal_deleted {
            self.is_seal_deleted = self.chain.pop_if(|it| it.kind() == SegmentKind::Seal).is_some();
        }
    }

    /// Takes the next step of a shipment: its start, its put, or the look at the claims.
    fn ship(&mut self) {
        match self.former.shipment.take() {
            None => self.former.begin_shipment(self.ticks),
            Some((begun, head, false)) => {
                self.former.last = self.append(head.clone());
                self.former.shipment = (self.former.last == head).then_some((begun, head, true));
            }
            Some((begun, head, true)) => {
                if self.claim.is_none() || self.omission == Omission::CheckOfClaim {
                    self.former.renewed = begun;
                    self.former.archived = head.saved_revision;
                }
            }
        }
    }

    fn give_put_up(&mut self) {
        if self.late_put.is_none() {
            let in_flight = self.former.shipment.take_if(|(_, _, is_created)| !*is_created);
            self.late_put = in_flight.map(|(_, head, _)| head);
        }
    }

    fn list(&mut self, number: usize) {
        let last = self.chain.last().expect("only a seal is deleted").clone();
        let seen = &mut self.successors[number].seen;
        let since = if is_same_end(&seen.0, &last) { seen.2 } else { self.ticks };
        *seen = (last, self.claim.clone(), since);
    }

    /// Lets a successor act on its last listing. So its put may be of any age, too.
    fn decide(&mut self, number: usize) {
        let successor = self.successors[number].clone();
        let (last, claim, since) = successor.seen;
        let has_outwaited = TICK * (self.ticks - since) >= time_to_outwait(last.lease_seconds)
            || self.omission == Omission::Wait;
        let mut catalog = archive();
        catalog.heads.insert(3, last.clone());
        catalog.claim = claim.or(catalog.claim);
        let Some((own, revision)) = successor.restored else {
            let plan = catalog.plan(|_| true);
            match ArchiveEnd::of(&catalog, plan) {
                ArchiveEnd::Sealed => {
                    let own = Continuation::after_seal(&catalog).generation;
                    let restored = (own.in_phase(Phase::Claiming), last.saved_revision);
                    self.successors[number].restored = Some(restored);
                }
                ArchiveEnd::Open if last.is_open() && (has_outwaited || successor.is_ordered) => {
                    self.append(last.sealed(has_outwaited));
                }
                ArchiveEnd::Open | ArchiveEnd::Complete => {}
            }
            return;
        };
        if own.phase() != Phase::Claiming {
            return;
        }
        let standing = Standing { cluster: successor.cluster, generation: own };
        match claiming(standing, &catalog, has_outwaited).next_step() {
            Some(PhaseStep::Run(ArchiveTask::Claim(claim))) => _ = self.claim.get_or_insert(claim),
            Some(PhaseStep::Run(ArchiveTask::Seal(seal))) => _ = self.append(seal),
            Some(PhaseStep::Enter(next)) => {
                self.successors[number].restored = Some((next, revision));
            }
            None => {}
            Some(step) => panic!("a claiming cluster takes the step {step:?}"),
        }
    }

    /// Returns all that tells it from another world of its search.
    fn key(&self) -> Vec<u64> {
        let head = |it: &SegmentHead| {
            it.number << 24 | it.last() << 16 | u64::from(it.lease_seconds) << 8 | it.kind as u64
        };
        let claim = |it: &Option<Claim>| it.as_ref().map_or(0, |claim| claim.cluster);
        let FormerCluster { last, shipments_left, shipment, renewed, archived } = &self.former;
        let mut key = vec![self.ticks.into(), claim(&self.claim), self.is_seal_deleted.into()];
        key.extend([head(last), (*shipments_left).into(), (*renewed).into(), *archived as u64]);
        key.push(self.late_put.as_ref().map_or(0, head));
        key.extend(shipment.as_ref().map_or([0; 3], |it| [it.0.into(), head(&it.1), it.2.into()]));
        for Successor { seen, restored, .. } in &self.successors {
            key.extend([head(&seen.0), claim(&seen.1), seen.2.into()]);
            let numbers =
                |(own, from): (Generation, i64)| [own.phase as u64, own.seal, from as u64];
            key.extend(restored.map_or([0; 3], numbers));
        }
        key.extend(self.chain.iter().map(head));
        key
    }
}

impl FormerCluster {
    /// Begins to ship one further write.
    fn begin_shipment(&mut self, ticks: u32) {
        let Some(left) = self.shipments_left.checked_sub(1) else { return };
        let write_count = SHIPMENTS_MAX - left;
        let point = LogPoint {
            lineage: lineage(&"a".repeat(1 + write_count as usize)),
            revision: 100 + i64::from(write_count),
            generation: Generation { lease_seconds: 10, ..generation(3, Phase::Open) },
        };
        let order = Shipment { cluster: OWN, generation: 3, ..Shipment::default() };
        if order.may_follow(Some(&self.last), &point) {
            let entries = (self.last.last(), point.lineage.end());
            let head = order.next_head(Some(&self.last), entries, &point, 0);
            self.shipment = Some((ticks, head, false));
            self.shipments_left = left;
        }
    }
}

fn archive() -> Catalog {
    catalog("own 3 log=a leased")
}

/// Returns the facts of a leader that has restored, and whose replicas all stay.
fn claiming(standing: Standing, catalog: &Catalog, has_outwaited_chain: bool) -> PhaseFacts<'_> {
    PhaseFacts {
        standing,
        service: "shop",
        revision: 100,
        knows_of_fork: false,
        catalog,
        relation: ChainRelation::Prefix,
        coverage: Coverage::Whole,
        is_archive_complete: false,
        is_backup_due: false,
        has_new_backup: false,
        is_idle: false,
        lease: LeaseFacts::default(),
        has_outwaited_chain,
        is_claim_backing_off: false,
        has_proposed_claiming: true,
        has_released_all: false,
        remainder: Remainder { has_replica: true, has_holder: true, is_complete: true },
        own_stop: None,
        furthest_stop: StopProgress::default(),
        is_work_finishing: false,
        expects_successor: false,
        expects_reports: false,
        expects_voters: false,
    }
}

/// Returns the first broken promise, or else whether a successor serves in some world.
fn explore(first: World) -> Result<bool, (&'static str, Box<World>)> {
    let mut visited = HashSet::from([first.key()]);
    let mut unvisited = vec![first];
    let mut does_serve = false;
    while let Some(world) = unvisited.pop() {
        if let Some(promise) = world.violation() {
            return Err((promise, Box::new(world)));
        }
        does_serve |= world.serving().next().is_some();
        unvisited.extend(world.next_worlds().into_iter().filter(|it| visited.insert(it.key())));
    }
    Ok(does_serve)
}

#[test]
fn at_most_one_cluster_acknowledges_and_it_has_all_archived_revisions() {
    let is_whole = std::env::var_os("QUORATE_SWEEPS").is_some_and(|value| value == "all");
    let beside_two = if is_whole { SHIPMENTS_MAX } else { 0 };
    for (orders, shipments) in
        [(&[false][..], SHIPMENTS_MAX), (&[true], SHIPMENTS_MAX), (&[false, true], beside_two)]
    {
        assert!(explore(World::new(Omission::Nothing, orders, shipments)).unwrap(), "{orders:?}");
    }
}

#[test]
fn the_wait_and_the_look_at_the_claims_are_both_needed() {
    for omission in [Omission::Wait, Omission::CheckOfClaim] {
        let (promise, _) = explore(World::new(omission, &[false], SHIPMENTS_MAX)).unwrap_err();
        assert!(["two clusters acknowledge", "an archived revision is lost"].contains(&promise));
    }
}

/// A lease holds in the tick of its renewal and in the next one, and is waited out in two.
const TICK: Duration = Duration::from_secs(6);
const LEASE: Duration = Duration::from_secs(10);
const TICKS_MAX: u32 = 4;
const SHIPMENTS_MAX: u32 = 2;
