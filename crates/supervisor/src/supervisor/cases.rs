//! One replica on a scripted host, for the tables of the tests.
//!
//! The replica `a` has no volume, and the default settings. Its source lists `a`, `b` and `c`. The
//! other two are down, unless `b` is made the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_archive::{Catalog, Encryption};
use quorate_kv_api::generation::{Generation, LogPoint, Phase};
use quorate_kv_api::{COMMANDS_VERSION_MIN, Command};
use quorate_types::lineage::{Era, Lineage};
use quorate_types::status::{HealthReport, Membership};
use quorate_types::{ClusterId, Instant, LogIndex, LogPosition, MemberId, Term};

use super::{ArchiveSettings, StepOutput, Supervisor, SupervisorSettings};
use crate::archive::cases::{OWN, backup, catalog, generation, lineage};
use crate::archive::lease::Renewal;
use crate::archive::shipping::{Shipment, ShipmentResult};
use crate::archive::start::Continuation;
use crate::deadlines::StopDeadlines;
use crate::host::{
    ArchiveFault, ArchiveOutcome, ArchiveTask, AsideKind, ConsensusView, DataFault, HealthView,
    MemberView, MovedMembers, NewMember, RecordedMember, RemotePath, ReplicaHost, StoredMember,
};
use crate::listing::Listing;
use crate::mailbox::{Arrivals, AskFailure, Mailbox, Publication};
use crate::note::ReplicaNote;
use crate::report::verdict::Verdict;
use crate::report::{DataState, KnownMember, LeaderContact, MemberActivity, Report};
use crate::roles::Wish;
use crate::timing::STEP_INTERVAL;

pub(super) struct TestReplica {
    pub(super) supervisor: Supervisor,
    pub(super) host: TestHost,
    now: Instant,
}

#[derive(Default)]
pub(super) struct TestHost {
    /// What `b` says if it leads.
    pub(super) verdict: Verdict,
    has_leader: bool,
    /// Whether the operator's order to continue lies in its folder.
    pub(super) has_order: bool,
    /// Whether a conversion goes on.
    pub(super) is_converting: bool,
    /// The archive that the settings of `b` name.
    pub(super) leader_archive_id: u32,
    has_data: bool,
    generation: Generation,
    /// `None` if no request to the archive ever ends.
    archive: Option<Result<Catalog, String>>,
    is_read_only: bool,
    is_old: bool,
    task: Option<ArchiveTask>,
    shipped: Option<ShipmentResult>,
    mailbox: Mailbox,
    actions: Vec<String>,
}

impl TestReplica {
    pub(super) fn empty() -> Self {
        Self::new(ReplicaNote::default())
    }

    /// Returns one of three voters in generation 3, which has restarted on its folder.
    pub(super) fn voter(phase: Phase) -> Self {
        let generation = generation(3, phase);
        let mut replica = Self::new(ReplicaNote { cluster: OWN, generation, ..Default::default() });
        replica.host.has_data = true;
        replica.host.generation = generation;
        replica
    }

    fn new(note: ReplicaNote) -> Self {
        let settings = SupervisorSettings {
            name: "a".to_owned(),
            services: vec!["shop".to_owned()],
            address: "a".to_owned(),
            zone: String::new(),
            wish: Wish::default(),
            may_create: true,
            is_without_volume: true,
            may_lose_data_after: None,
            deadlines: StopDeadlines::new(GRACE_PERIOD),
            archive: None,
            ends_archive: false,
            has_remote_access: true,
            election_timeout: Duration::from_secs(1),
            order: None,
        };
        let mut supervisor = Supervisor::new(settings, note, 11, Instant::ZERO);
        supervisor.set_listing(Listing::unordered(["a", "b", "c"]));
        Self { supervisor, host: TestHost::default(), now: Instant::ZERO }
    }

    /// Lets the source list no other replica.
    pub(super) fn alone(mut self) -> Self {
        self.supervisor.set_listing(Listing::unordered(["a"]));
        self
    }

    /// Makes `b` the leader.
    pub(super) fn led(mut self) -> Self {
        self.host.has_leader = true;
        self
    }

    pub(super) fn with_volume(mut self) -> Self {
        self.supervisor.settings.is_without_volume = false;
        self
    }

    /// Gives its cluster a version at which this release takes no writes.
    pub(super) fn in_old_cluster(mut self) -> Self {
        self.host.is_old = true;
        self
    }

    /// Gives it an archive that `fails`, that `hangs`, that is `read-only`, or that has what the
    /// text describes. With `none` it has none, and with `ended` its settings say so.
    pub(super) fn archive(mut self, text: &str) -> Self {
        let interval = Duration::from_mins(15);
        let encryption = Encryption::Unstated;
        let settings = ArchiveSettings { id: 1, interval, lease_seconds: 0, encryption };
        self.supervisor.settings.archive = (!matches!(text, "none" | "ended")).then_some(settings);
        self.supervisor.own.archive_id = self.supervisor.settings.archive.map_or(0, |own| own.id);
        self.host.leader_archive_id = self.supervisor.own.archive_id;
        self.supervisor.settings.ends_archive = text == "ended";
        self.host.is_read_only = text == "read-only";
        self.host.archive = match text {
            "hangs" | "none" | "ended" => None,
            "fails" => Some(Err("the bucket is down".to_owned())),
            "read-only" => Some(Ok(catalog("own 3"))),
            _ => Some(Ok(catalog(text))),
        };
        self
    }

    /// Lets its settings ask for a lease of 10 s.
    pub(super) fn leased(mut self) -> Self {
        self.supervisor.own.lease_seconds = 10;
        self
    }

    /// Lets its settings give up data after 20 s.
    pub(super) fn losing_data(mut self) -> Self {
        self.supervisor.settings.may_lose_data_after = Some(Duration::from_secs(20));
        self.supervisor.own.may_lose_data = true;
        self
    }

    /// Takes the steps of some seconds, and returns the result of the last one.
    pub(super) fn run_for(&mut self, seconds: u64) -> StepOutput {
        let end = self.now + Duration::from_secs(seconds);
        loop {
            let output = self.step();
            if self.now >= end {
                return output;
            }
        }
    }

    /// Lets some seconds pass without a step.
    pub(super) fn block_for(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }

    pub(super) fn is_announcing(&self) -> bool {
        self.supervisor.is_announcing_continuation(self.now)
    }

    /// Gives it the stop signal. Returns after how many seconds it ends, and with which error.
    pub(super) fn stop(&mut self) -> String {
        let signal = self.now;
        self.supervisor.begin_stop(signal + GRACE_PERIOD, signal);
        while self.now < signal + GRACE_PERIOD {
            let outcome = self.step().outcome;
            let seconds = self.now.saturating_since(signal).as_secs();
            match outcome {
                Some(Ok(())) => return format!("{seconds} s"),
                Some(Err(cause)) => return format!("{seconds} s: {cause}"),
                None => {}
            }
        }
        panic!("the platform has to kill the replica")
    }

    /// Returns what it has done to its data and its archive.
    pub(super) fn actions(&self) -> String {
        self.host.actions.join(", ")
    }

    fn step(&mut self) -> StepOutput {
        self.now += STEP_INTERVAL;
        self.supervisor.set_listing(self.supervisor.listing.clone());
        self.supervisor.step(self.now, &mut self.host)
    }
}

fn voters() -> Vec<KnownMember> {
    let voter = |(name, id): (&str, u64)| KnownMember {
        id,
        name: name.to_owned(),
        address: name.to_owned(),
        is_voter: true,
    };
    ["a", "b", "c"].into_iter().zip(1..).map(voter).collect()
}

impl ReplicaHost for TestHost {
    fn stored(&mut self) -> Result<Option<StoredMember>, DataFault> {
        Ok(self.has_data.then(|| StoredMember {
            name: "a".to_owned(),
            cluster: ClusterId::new(OWN),
            id: MemberId::new(1),
            predecessor: None,
            bootstrap_members: voters(),
        }))
    }

    fn identify(&self, _: &NewMember) -> Option<StoredMember> {
        unreachable!("no case adds a member")
    }

    fn open(&mut self, _: Option<&NewMember>, _: &MovedMembers) -> Result<(), DataFault> {
        Ok(())
    }

    fn view(&mut self) -> Result<MemberView, DataFault> {
        let last = LogIndex::new(9);
        let term = Term::new(1);
        let record = |known| RecordedMember { known, replaces: 0, is_caught_up: self.has_leader };
        let report =
            HealthReport { taken: Instant::ZERO, last, known_change: Some(last), members: vec![] };
        let health = HealthView { report: Arc::new(report), is_leader_alive: true, is_fresh: true };
        Ok(MemberView {
            members: voters().into_iter().map(record).collect(),
            removed: Vec::new(),
            bootstrap_ids: vec![1, 2, 3],
            changed: 1,
            version: COMMANDS_VERSION_MIN - u32::from(self.is_old),
            generation: self.generation,
            revision: 100,
            written_size: 0,
            last_write: last.get(),
            last_mark: 0,
            voters: None,
            consensus: ConsensusView {
                term,
                leader: self.has_leader.then_some(MemberId::new(2)),
                applied: LogPosition { term, index: last },
                log_last: last,
                membership: Arc::new(Membership::of_voters([1, 2, 3].map(MemberId::new))),
                writing_for: None,
            },
            health: self.has_leader.then_some(health),
            is_detached: false,
            lacks_room: false,
        })
    }

    fn lineage(&self) -> Lineage {
        lineage("aaaaaaaaa")
    }

    fn note_committed(&mut self, _: Era) {}

    fn check_remote(&self) -> Option<RemotePath> {
        self.has_leader.then_some(RemotePath::Works)
    }

    fn old_version(&self) -> Option<String> {
        self.is_old.then(|| "an old member".to_owned())
    }

    fn close(&mut self) {}

    fn put_aside(&mut self, kind: AsideKind) -> Result<(), String> {
        self.has_data = false;
        let action = if kind == AsideKind::Replaceable { "put aside" } else { "keep aside" };
        self.actions.push(action.to_owned());
        Ok(())
    }

    fn store_note(&mut self, _: &ReplicaNote) -> Result<(), String> {
        Ok(())
    }

    fn take_order(&mut self) -> bool {
        std::mem::take(&mut self.has_order)
    }

    fn begin_conversion(&mut self, _: Continuation, _: bool) {
        self.actions.push("continue".to_owned());
    }

    fn take_conversion_result(&mut self) -> Option<Result<(), String>> {
        (!self.is_converting).then_some(Ok(()))
    }

    fn begin_archive_task(&mut self, task: ArchiveTask, _: u64) {
        self.task = Some(task.clone());
        let Some(Ok(catalog)) = &mut self.archive else { return };
        let action = match task {
            ArchiveTask::List | ArchiveTask::Probe => return,
            ArchiveTask::Claim(claim) => {
                format!("claim {}", catalog.claim.insert(claim).generation)
            }
            ArchiveTask::Seal(seal) => {
                catalog.note_head(&seal);
                "seal".to_owned()
            }
            ArchiveTask::Backup { generation, .. } => {
                catalog.backups.push(backup(generation, OWN));
                "backup".to_owned()
            }
            ArchiveTask::Verify(_) => "verify".to_owned(),
            ArchiveTask::Restore(Some(_), _) => "restore".to_owned(),
            ArchiveTask::Restore(None, _) => "create".to_owned(),
        };
        self.actions.push(action);
    }

    fn cancel_archive_task(&mut self) {}

    /// A case ends with its restore, so that never does.
    fn take_archive_outcome(&mut self) -> Option<ArchiveOutcome> {
        let catalog = self.archive.clone()?;
        let task = self.task.take_if(|task| !matches!(task, ArchiveTask::Restore(..)))?;
        let mut outcome = ArchiveOutcome {
            result: Ok(()),
            backup: None,
            restored: None,
            catalog,
            key_fault: None,
        };
        match task {
            ArchiveTask::Backup { generation, .. } => {
                outcome.backup = Some((backup(generation, OWN), 9));
            }
            ArchiveTask::Probe if self.is_read_only => {
                outcome.result = Err(ArchiveFault { cause: "no permission".into(), damage: None });
            }
            _ => {}
        }
        Some(outcome)
    }

    fn begin_shipment(&mut self, shipment: Shipment) {
        let point =
            LogPoint { lineage: self.lineage(), revision: 100, generation: self.generation };
        let previous = shipment.last.as_ref();
        let entries = (previous.map_or(9, |head| head.last()), point.lineage.end());
        let last = shipment.next_head(previous, entries, &point, 0);
        self.actions.push(if last.is_open() { "segment" } else { "final segment" }.to_owned());
        if let Some(Ok(catalog)) = &mut self.archive {
            catalog.note_head(&last);
        }
        self.shipped = Some(ShipmentResult { last, is_current: shipment.renews });
    }

    fn take_shipment_result(&mut self) -> Option<Result<ShipmentResult, String>> {
        self.shipped.take().map(Ok)
    }

    fn note_archived(&mut self, _: Option<u64>) {}

    fn note_renewal(&mut self, _: Renewal) {}

    fn ask(&mut self, address: &str, request: Bytes) {
        if !self.has_leader || address != "b" {
            let failure = AskFailure::Absent(format!("{address} is down"));
            return self.mailbox.complete(address.to_owned(), Err(failure));
        }
        let contact = LeaderContact::Hears("b".to_owned());
        let leader = Report {
            nonce: 2,
            name: "b".to_owned(),
            address: "b".to_owned(),
            cluster: OWN,
            member: 2,
            members: voters(),
            generation: self.generation,
            archive_id: self.leader_archive_id,
            state: DataState::Running(MemberActivity { contact, ..MemberActivity::default() }),
            ..Report::default()
        };
        let (asker, _) = Report::from_bytes(&request).unwrap();
        let verdict = Verdict { nonce: asker.nonce, pause_ms: 1_000, ..self.verdict.clone() };
        self.mailbox.complete("b".to_owned(), Ok(leader.to_bytes(Some(verdict))));
    }

    fn take_arrivals(&mut self) -> Arrivals {
        self.mailbox.take_arrivals()
    }

    fn publish(&mut self, _: Publication) {}

    fn propose(&mut self, _: Command) {
        unreachable!("the replica of a case does not lead")
    }

    fn transfer(&mut self, _: MemberId) {}

    fn request_health_report(&mut self) {}

    fn draw(&mut self) -> u64 {
        13
    }
}

const GRACE_PERIOD: Duration = Duration::from_secs(30);
