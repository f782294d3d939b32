//! One replica: what becomes of its folder and its member, and where its requests go.
//!
//! [`Supervisor::step`] lists the work of a step in its order. Each file below adds one part:
//!
//! | file | part |
//! |---|---|
//! | `folder_state.rs` | the states of the folder, and the only ways from one to another |
//! | `folder.rs` | opening the member, and giving up data that are of no use |
//! | `joining.rs`, `bootstrap.rs` | how an empty replica finds its cluster, or creates one |
//! | `restoring.rs` | how it starts from the archive, and leaves a cluster that has ended |
//! | `continuing.rs` | the operator's order to continue after a loss |
//! | `own_order.rs` | when replicas without volumes give that order themselves |
//! | `forks.rs` | data with committed entries that the leader lacks |
//! | `own_report.rs`, `asking.rs`, `hearing.rs` | its report, its requests, its conclusions |
//! | `leading.rs`, `seats.rs`, `verdicts.rs` | the leader's work, with the rules of `roles` |
//! | `archiving.rs`, `generations.rs` | the work on the archive, with the rules of `archive` |
//! | `shipping.rs`, `leasing.rs` | the log's way there, and the lease that it renews |
//! | `ability.rs`, `archive_health.rs` | whether it can use the archive, and what it says of that |
//! | `serving.rs`, `waiting.rs` | its route and its readiness, and what it says while it waits |
//! | `stopping.rs` | when it ends |

mod ability;
mod archive_health;
mod archiving;
mod asking;
mod bootstrap;
#[cfg(test)]
mod cases;
mod continuing;
mod folder;
mod folder_state;
mod forks;
mod generations;
mod hearing;
mod joining;
mod leading;
mod leasing;
mod own_order;
mod own_report;
mod restoring;
mod seats;
mod serving;
mod shipping;
mod stopping;
mod verdicts;
mod waiting;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use quorate_archive::Encryption;
use quorate_types::{ClusterId, Instant};

use self::ability::HeardArchive;
use self::asking::AskTimers;
use self::continuing::ContinuationStage;
use self::folder_state::{FolderFault, FolderState};
use self::forks::Lineages;
use self::serving::Stage;
use crate::archive::state::ArchiveState;
use crate::deadlines::StopDeadlines;
use crate::directory::Directory;
use crate::host::{MovedMembers, ReplicaHost, StoredMember};
use crate::listing::Listing;
use crate::mailbox::Publication;
use crate::note::{NotedAddress, ReplicaNote};
use crate::readiness::{Readiness, WaitCause};
use crate::report::{DataState, KnownMember, Report};
use crate::roles::Wish;
use crate::timing::FRESH;

/// The settings of a [`Supervisor`].
#[derive(Clone, Debug)]
pub struct SupervisorSettings {
    /// The name of the replica while its folder names no member.
    pub name: String,
    /// The name of its service, which may be empty, and then former ones.
    pub services: Vec<String>,
    /// Its address.
    pub address: String,
    /// Its zone; empty for none.
    pub zone: String,
    /// The roles that it aims at as the leader.
    pub wish: Wish,
    /// Whether it may create a cluster.
    pub may_create: bool,
    /// Whether its folder ends with it.
    pub is_without_volume: bool,
    /// After voters have been gone for so long, it goes on without them; `None` for never.
    pub may_lose_data_after: Option<Duration>,
    /// The deadlines that follow from its grace period.
    pub deadlines: StopDeadlines,
    /// `None` without an archive.
    pub archive: Option<ArchiveSettings>,
    /// Whether the lack of an archive is meant, although its cluster has one.
    pub ends_archive: bool,
    /// Whether it can be a remote client.
    pub has_remote_access: bool,
    /// The election timeout of its member.
    pub election_timeout: Duration,
    /// The file by which the operator asks to continue from this replica.
    pub order: Option<PathBuf>,
}

/// The settings of a replica's archive.
#[derive(Clone, Copy, Debug)]
pub struct ArchiveSettings {
    /// A number other than 0, which is equal at replicas that name the same archive.
    pub id: u32,
    /// The time between two backups.
    pub interval: Duration,
    /// The lease that it asks for; 0 for none.
    pub lease_seconds: u32,
    /// Whether it encrypts.
    pub encryption: Encryption,
}

/// Where the requests of a replica go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteChoice {
    /// They wait.
    Nowhere,
    /// To its own member.
    Local,
    /// To the members of this cluster at these addresses.
    Remote(ClusterId, Vec<String>),
}

/// The result of a step.
#[derive(Clone, Debug)]
pub struct StepOutput {
    /// What the platform is shown.
    pub readiness: Readiness,
    /// Is set once the process has to close the member and end. An error says why the replica was
    /// still needed.
    pub outcome: Option<Result<(), String>>,
    /// Where requests go.
    pub route: RouteChoice,
    /// Whether requests wait because there are two sets of data.
    pub is_disputed: bool,
}

/// The state of one replica.
pub struct Supervisor {
    settings: SupervisorSettings,
    listing: Listing,
    /// When the source last listed them.
    listed: Instant,
    /// Why the last call of the source has failed.
    source_failure: Option<String>,
    directory: Directory,
    own: Report,
    known: KnownCluster,
    stage: Stage,

    /// What the folder has recorded.
    note: ReplicaNote,
    /// The member whose data the folder holds, if its identity can be read.
    stored: Option<StoredMember>,
    state: FolderState,
    /// Why the folder is of no use at present.
    fault: Option<FolderFault>,
    /// The addresses of other members with which the member was opened.
    moved: MovedMembers,
    lineages: Lineages,
    archive: ArchiveState,
    heard_archive: HeardArchive,
    /// Why the replica must not create a cluster, by what only its process knows.
    creation_objection: Option<WaitCause>,
    /// How far it is with making its data a new cluster.
    continuation: ContinuationStage,
    /// Since when so many voters have been gone that no quorum can return.
    quorum_gone_since: Option<Instant>,

    /// When the replica started.
    launched: Instant,
    /// When it started, or went on after a suspension. It then knows nothing of the others.
    awake_since: Instant,
    last_step: Instant,
    /// Since when it has had its present pact, or been awaited in one that it does not share.
    pact_since: Instant,
    asking: AskTimers,
}

/// What a replica last knew of its cluster. This outlasts the reports.
#[derive(Default)]
struct KnownCluster {
    members: Vec<KnownMember>,
    /// When any replica last heard a leader.
    led: Option<Instant>,
}

/// The arguments of a step.
struct Step<'a> {
    now: Instant,
    host: &'a mut dyn ReplicaHost,
}

impl Supervisor {
    /// Creates the supervisor of a replica that has just started, with the note of its folder.
    pub fn new(
        settings: SupervisorSettings,
        mut note: ReplicaNote,
        random: u64,
        now: Instant,
    ) -> Self {
        assert!(!settings.services.is_empty(), "a service has a name, if only an empty one");
        // A pact holds only at the address that it names, so a copy of the folder has none.
        let is_own =
            |party: &&KnownMember| party.address == settings.address && party.name == settings.name;
        let agreed_nonce = note.pact.iter().find(is_own).map(|party| party.id);
        if agreed_nonce.is_none() {
            note.pact.clear();
        }
        let own = Report {
            nonce: agreed_nonce.unwrap_or(random | 1),
            name: settings.name.clone(),
            address: settings.address.clone(),
            zone: settings.zone.clone(),
            state: DataState::Closed,
            tip: note.tip,
            is_restarted: note.cluster != 0,
            is_without_volume: settings.is_without_volume,
            may_lose_data: settings.may_lose_data_after.is_some(),
            archive_id: settings.archive.map_or(0, |archive| archive.id),
            lease_seconds: settings.archive.map_or(0, |archive| archive.lease_seconds),
            services: settings.services.clone(),
            order: settings.order.as_deref().unwrap_or("".as_ref()).to_string_lossy().into_owned(),
            ..Report::default()
        };
        Self {
            settings,
            listing: Listing::default(),
            listed: now,
            source_failure: None,
            directory: Directory::default(),
            own,
            known: KnownCluster::default(),
            stage: Stage::Starting,
            note,
            stored: None,
            state: FolderState::Closed,
            fault: None,
            moved: MovedMembers::new(),
            lineages: Lineages::default(),
            archive: ArchiveState::new(now),
            heard_archive: HeardArchive::default(),
            creation_objection: None,
            continuation: ContinuationStage::None,
            quorum_gone_since: None,
            launched: now,
            awake_since: now,
            last_step: now,
            pact_since: now,
            asking: AskTimers::new(random, now),
        }
    }

    /// Does what is due. Call it every `STEP_INTERVAL`.
    pub fn step(&mut self, now: Instant, host: &mut dyn ReplicaHost) -> StepOutput {
        let step = &mut Step { now, host };

        // Take what has happened since the last step.
        self.note_time(now);
        self.begin_announcement(now);
        let arrivals = step.host.take_arrivals();
        self.directory.take(arrivals, &self.own, &self.listing.addresses, now);
        self.take_archive_outcome(step);
        self.take_shipment_result(step);
        self.note_gone_voters(now);

        // Open, fill or empty the folder, and look at the member.
        let folder_wait = self.tend_folder(step);
        let view = self.look_at_member(step);
        let view = view.as_ref();
        self.update_own_report(view, now);
        self.learn_generation(view, step);
        self.compare_lineages(view, now);
        self.judge_ability(now);
        if let Some(view) = view {
            self.prevent_election_of_old_log(view, step);
            self.hasten_start(view, step);
        }

        // Lead, and follow the leader.
        let mut verdicts = BTreeMap::new();
        match view {
            Some(view) if self.own.leads() => verdicts = self.lead(view, step),
            _ => self.end_leadership(),
        }
        self.tend_archive(view, step);
        if let Some(own_verdict) = verdicts.remove(&self.own.address) {
            self.directory.take_verdict(own_verdict, &self.own, now);
        }
        if let Some(view) = view {
            self.follow_detachment(view, now);
            self.inform_member_of_archive(step);
        }
        let renewal = self.directory.renewal(self.own.cluster);
        step.host.publish(Publication { own: self.own.clone(), verdicts, renewal });
        if self.is_led(now) {
            self.known = KnownCluster { members: self.newest_members(now), led: Some(now) };
        }

        // Say what the process has to do.
        let route = self.route(now);
        let readiness = self.readiness(folder_wait, &route, step);
        let outcome = self.stop_outcome(now);
        if outcome.is_none() {
            self.ask_others(readiness.is_ready(), step);
        }
        StepOutput { readiness, outcome, route, is_disputed: self.is_disputed(now) }
    }

    /// Takes what the source has listed.
    pub fn set_listing(&mut self, listing: Listing) {
        self.listing = listing;
        self.listed = self.last_step;
    }

    /// Takes why the last call of the source has failed; `None` if it has succeeded.
    pub fn set_source_failure(&mut self, cause: Option<String>) {
        self.source_failure = cause;
    }

    /// Records where the members are, and reports that to the others during an outage of the DNS.
    pub fn note_addresses(
        &mut self,
        addresses: Vec<NotedAddress>,
        is_outage: bool,
        host: &mut dyn ReplicaHost,
    ) {
        self.own.records = if is_outage { addresses.clone() } else { Vec::new() };
        if !addresses.is_empty() && addresses != self.note.addresses {
            self.note.addresses = addresses;
            self.note.service = self.service().to_owned();
            // Only a restart during an outage would miss them.
            let _failed = host.store_note(&self.note);
        }
    }

    /// Returns what the folder has recorded.
    pub fn note(&self) -> &ReplicaNote {
        &self.note
    }

    /// Takes why the replica must not create a cluster without an order; `None` if it may.
    pub fn set_creation_objection(&mut self, cause: Option<WaitCause>) {
        self.creation_objection = cause;
    }

    /// Returns why the folder is of no use at present.
    pub fn folder_fault(&self) -> Option<&str> {
        self.fault.as_ref().map(|fault| fault.cause.as_str())
    }

    /// Notices a suspension of the process, during which the others may have done anything.
    fn note_time(&mut self, now: Instant) {
        let elapsed = now.saturating_since(self.last_step);
        self.last_step = now;
        let was_suspended = elapsed >= FRESH;
        if was_suspended {
            self.awake_since = now;
        }
        if was_suspended || !self.is_led(now) {
            self.directory.prolong_dispute(elapsed);
        }
    }

    /// Returns the wish by the settings and the source. `voters` is the number that was set at run
    /// time.
    fn wish(&self, voters: Option<usize>) -> Wish {
        let mut wish = self.settings.wish.clone();
        wish.voters = voters.unwrap_or(wish.voters);
        wish.has_ordinals = self.listing.has_ordinals;
        if let Some(replicas) = self.listing.wanted.filter(|replicas| *replicas < wish.voters) {
            wish.voters = largest_odd_up_to(replicas);
        }
        wish
    }

    fn service(&self) -> &str {
        &self.settings.services[0]
    }

    fn has_archive(&self) -> bool {
        self.settings.archive.is_some()
    }

    /// Returns the time within which a quorum elects a leader, even after a split vote.
    fn election_time(&self) -> Duration {
        self.settings.election_timeout * 4
    }
}

impl std::fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Supervisor").field(&self.own).finish()
    }
}

/// Returns the largest odd number up to `count`, but at least 1. An even number of voters survives
/// no more failures than the odd one below it.
fn largest_odd_up_to(count: usize) -> usize {
    count.saturating_sub(1) | 1
}
