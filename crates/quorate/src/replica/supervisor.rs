//! The decisions of a replica, without I/O: what becomes of its folder and its member, and where
//! its requests go. Its thread calls [`Supervisor::step`].

mod archive;
mod bootstrap;
mod directory;
mod folder;
mod generations;
mod history;
mod leading;
mod own_report;
mod restoring;
mod searching;
mod seats;
mod serving;
mod state;
mod stopping;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_types::{ClusterId, Instant};

use self::archive::ArchiveState;
use self::directory::{Directory, FRESH};
use self::history::Histories;
use self::searching::SearchTimers;
use self::serving::Stage;
use self::state::FolderState;
use self::stopping::Departure;
use crate::config::cluster::Cluster;
use crate::member::roles::Wish;
use crate::member::roles::final_stops::FinalStops;
use crate::replica::exchange::Exchange;
use crate::replica::host::{MemberView, ReplicaHost, StoredMember};
use crate::replica::readiness::Readiness;
use crate::replica::report::{DataState, KnownMember, NotedAddress, ReplicaNote, Report};
use crate::replica::source::Listing;

/// The settings of a [`Supervisor`].
#[derive(Clone, Debug)]
pub(crate) struct SupervisorSettings {
    /// The name of the replica while its folder names no member.
    pub(crate) name: String,
    /// The name of its service, and former ones.
    pub(crate) services: Vec<String>,
    /// Its address.
    pub(crate) address: String,
    /// Its zone; empty for none.
    pub(crate) zone: String,
    /// The roles that it aims at as the leader.
    pub(crate) wish: Wish,
    /// Whether it may create a cluster.
    pub(crate) may_create: bool,
    /// Whether its folder ends with it.
    pub(crate) is_without_volume: bool,
    /// The time from the signal until the platform kills it.
    pub(crate) grace_period: Duration,
    /// The time between two backups; `None` without an archive.
    pub(crate) archive_interval: Option<Duration>,
    /// Whether it can be a remote client.
    pub(crate) has_remote_access: bool,
    /// The election timeout of its member.
    pub(crate) election_timeout: Duration,
    /// The file by which the operator asks to continue from a replica.
    pub(crate) order: Option<PathBuf>,
}

/// Where the requests of a replica go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RouteChoice {
    /// They wait.
    Nowhere,
    /// To its own member.
    Local,
    /// To the members of this cluster at these addresses.
    Remote(ClusterId, Vec<String>),
}

/// The result of a step.
#[derive(Clone, Debug)]
pub(crate) struct StepOutput {
    pub(crate) readiness: Readiness,
    /// Is set once the process has to close the member and end, with what it could not hand over.
    pub(crate) outcome: Option<Result<(), String>>,
    /// Where requests go.
    pub(crate) route: RouteChoice,
    /// Whether they wait because there are two sets of data.
    pub(crate) is_disputed: bool,
}

/// The state of one replica.
pub(crate) struct Supervisor {
    settings: SupervisorSettings,
    exchange: Arc<Exchange>,
    listing: Listing,
    /// Why the last call of the source has failed.
    pub(crate) source_failure: Option<String>,
    directory: Directory,
    /// What the folder has recorded.
    note: ReplicaNote,
    own: Report,
    /// The member whose data the folder holds, if its identity can be read.
    stored: Option<StoredMember>,
    /// The addresses of other members with which it was opened.
    opened_with: Cluster,
    state: FolderState,
    /// Why the folder is of no use at present, and the time of the next attempt with it.
    fault: Option<(String, Instant)>,
    histories: Histories,
    known: KnownCluster,
    stage: Stage,
    /// When it started, or went on after a suspension. It then knows nothing of the others.
    started: Instant,
    last_step: Instant,
    pact_since: Instant,
    search: SearchTimers,
    launched: Instant,
    archive: ArchiveState,
    /// Whether it has taken part in the creation of an empty cluster.
    pub(crate) has_created: bool,
}

/// What a replica last knew of its cluster. It outlasts the reports.
#[derive(Default)]
struct KnownCluster {
    members: Vec<KnownMember>,
    /// When any replica last knew a leader.
    led: Option<Instant>,
}

/// The arguments of a step.
struct Step<'a> {
    now: Instant,
    host: &'a mut dyn ReplicaHost,
}

impl Supervisor {
    /// Creates the supervisor of a replica that has just started, with the note of its folder.
    pub(crate) fn new(
        settings: SupervisorSettings,
        mut note: ReplicaNote,
        exchange: Arc<Exchange>,
        nonce: u64,
        now: Instant,
    ) -> Self {
        // A pact holds only at the address that it names, so a copy of the folder has none.
        let is_own = |it: &&KnownMember| it.address == settings.address && it.name == settings.name;
        let agreed = note.pact.iter().find(is_own).map(|seat| seat.id);
        if agreed.is_none() {
            note.pact.clear();
        }
        let own = Report {
            nonce: agreed.unwrap_or(nonce | 1),
            name: settings.name.clone(),
            address: settings.address.clone(),
            zone: settings.zone.clone(),
            state: DataState::Closed.into(),
            tip: note.tip,
            is_restarted: note.cluster != 0,
            is_without_volume: settings.is_without_volume,
            services: settings.services.clone(),
            order: settings.order.iter().map(|path| path.to_string_lossy()).collect(),
            ..Report::default()
        };
        Self {
            settings,
            exchange,
            listing: Listing::default(),
            source_failure: None,
            directory: Directory::default(),
            note,
            own,
            stored: None,
            opened_with: Cluster::new(""),
            state: FolderState::Closed,
            fault: None,
            histories: Histories::default(),
            known: KnownCluster::default(),
            stage: Stage::Starting,
            started: now,
            last_step: now,
            pact_since: now,
            search: SearchTimers::new(nonce, now),
            launched: now,
            archive: ArchiveState::new(now),
            has_created: false,
        }
    }

    /// Takes what the source has listed.
    pub(crate) fn set_listing(&mut self, listing: Listing) {
        self.listing = listing;
    }

    /// Records where the members are, and reports that during an outage of the DNS. Without one,
    /// a failure does no harm.
    pub(crate) fn note_addresses(
        &mut self,
        addresses: Vec<NotedAddress>,
        is_outage: bool,
        host: &mut dyn ReplicaHost,
    ) {
        self.own.records = if is_outage { addresses.clone() } else { Vec::new() };
        if !addresses.is_empty() && addresses != self.note.addresses {
            self.note.addresses = addresses;
            self.note.service = self.settings.services.first().cloned().unwrap_or_default();
            let _failed = host.store_note(&self.note);
        }
    }

    /// Returns what the folder has recorded.
    pub(crate) fn note(&self) -> &ReplicaNote {
        &self.note
    }

    /// Begins the shutdown.
    pub(crate) fn leave(&mut self, deadline: Instant, now: Instant) {
        if !std::mem::replace(&mut self.own.is_leaving, true) {
            self.stage = Stage::Leaving(Departure { deadline, since: now });
        }
    }

    /// Does what is due. Call it every [`STEP_INTERVAL`].
    pub(crate) fn step(&mut self, now: Instant, host: &mut dyn ReplicaHost) -> StepOutput {
        let step = &mut Step { now, host };
        let elapsed = now.saturating_since(std::mem::replace(&mut self.last_step, now));
        let was_suspended = elapsed >= FRESH;
        if was_suspended {
            self.started = now;
        }
        if was_suspended || !self.is_led(now) {
            self.directory.prolong_dispute(elapsed);
        }
        self.directory.take(self.exchange.take_arrivals(), &self.own, &self.listing.addresses, now);

        self.take_archive_outcome(step);
        let wait = self.tend_folder(step);
        let view = self.look_at_member(step);
        self.describe(view.as_ref(), now);
        self.note_generation(view.as_ref(), step);
        self.note_histories(view.as_ref(), now);
        self.hold_election(view.as_ref(), step);
        view.iter().for_each(|view| self.hasten_start(view, step));
        let mut verdicts = BTreeMap::new();
        match view.as_ref().filter(|_| self.own.leads()) {
            Some(view) => verdicts = self.lead(view, step),
            None => self.state.running_mut().into_iter().for_each(|it| it.leadership = None),
        }
        self.tend_archive(view.as_ref(), step);
        if let Some(own) = verdicts.remove(&self.own.address) {
            self.directory.take_verdict(own, &self.own, now);
        }
        self.follow_detachment(view.as_ref(), now);
        self.exchange.publish(self.own.clone(), verdicts);
        if self.is_led(now) {
            self.known = KnownCluster { members: self.known_members(now), led: Some(now) };
        }
        let route = self.route(now);
        let readiness = self.readiness(wait, &route, step);
        let is_busy = !readiness.is_ready()
            || self.own.is_behind && !self.own.is_impaired
            || self.verdict(now).is_some_and(|it| it.detaches);
        let outcome = self.outcome(now);
        if outcome.is_none() {
            self.ask_others(is_busy, step);
        }
        StepOutput { readiness, outcome, route, is_disputed: self.is_disputed(now) }
    }

    /// Returns the wish, with the number of voters that was set at run time.
    fn wish(&self, voters: Option<usize>) -> Wish {
        let mut wish = self.settings.wish.clone();
        wish.voters = voters.unwrap_or(wish.voters);
        wish.has_ordinals = self.listing.has_ordinals;
        // Two voters tolerate no more failures than one.
        if let Some(count) = self.listing.wanted.filter(|count| *count < wish.voters) {
            wish.voters = count.saturating_sub(1) | 1;
        }
        wish
    }

    /// Returns the wish of the leader. It protects the update that turns `without_volumes` on, too.
    fn leader_wish(&self, voters: Option<usize>, now: Instant) -> Wish {
        let mut wish = self.wish(voters);
        if self.of_cluster(FRESH, now).any(|report| report.is_without_volume) {
            // A surge has more replicas than the platform wants.
            wish.voters = voters.unwrap_or(self.settings.wish.voters);
            wish.final_stops = Some(FinalStops {
                grace_period: self.settings.grace_period,
                voters: wish.voters,
                awaits_proof: true,
            });
        }
        wish
    }

    /// Detaches a stand-by as the leader asks. It does not follow if the leader changes its mind.
    fn follow_detachment(&mut self, view: Option<&MemberView>, now: Instant) {
        let detaches = self.verdict(now).is_some_and(|it| it.detaches) && !self.own.is_voter();
        self.own.is_detached = false;
        let Some((member, view)) = self.state.running_mut().zip(view) else { return };
        // A removed member no longer knows the membership.
        member.detached_at.take_if(|changed| ![*changed, 0].contains(&self.own.changed));
        if detaches {
            member.detached_at.get_or_insert(self.own.changed);
        }
        self.own.is_detached = member.detached_at.is_some() && view.is_detached;
    }

    /// Returns the time within which a quorum elects a leader, even after a split vote.
    fn election_time(&self) -> Duration {
        self.settings.election_timeout * 4
    }
}

/// The time between two steps.
pub(crate) const STEP_INTERVAL: Duration = Duration::from_millis(50);
