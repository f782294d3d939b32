//! The decisions of a replica, without I/O: what becomes of its folder and its member, and where
//! its requests go. Its thread calls [`Supervisor::step`].

mod bootstrap;
mod directory;
mod divergence;
mod folder;
mod leading;
mod old_copy;
mod own_report;
mod searching;
mod seats;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_types::{ClusterId, Instant};
use tracing::warn;

use self::directory::{Directory, FRESH};
use self::leading::Leadership;
use self::old_copy::{Acknowledgements, OldCopy};
use crate::config::cluster::Cluster;
use crate::member::roles::Wish;
use crate::replica::exchange::Exchange;
use crate::replica::host::{MemberView, ReplicaHost, StoredMember};
use crate::replica::readiness::{Readiness, ReplicaRole, WaitCause};
use crate::replica::report::{DataState, KnownMember, ReplicaNote, Report, path_of};
use crate::replica::source::Listing;

/// The settings of a [`Supervisor`].
#[derive(Clone, Debug)]
pub(crate) struct SupervisorSettings {
    /// The name of the replica while its folder names no member.
    pub(crate) name: String,
    /// Its address.
    pub(crate) address: String,
    /// Its zone; empty for none.
    pub(crate) zone: String,
    /// The roles that it aims at as the leader.
    pub(crate) wish: Wish,
    /// Whether it may create a cluster.
    pub(crate) may_create: bool,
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
    /// [`Readiness::Stopped`] once the process may close the member and end.
    pub(crate) readiness: Readiness,
    /// Where requests go.
    pub(crate) route: RouteChoice,
    /// Whether one of two sets of data has just been given up. Callers may have seen that one.
    pub(crate) is_history_lost: bool,
}

/// The state of one replica.
pub(crate) struct Supervisor {
    settings: SupervisorSettings,
    exchange: Arc<Exchange>,
    listing: Listing,
    directory: Directory,
    /// What the folder has recorded.
    note: ReplicaNote,
    own: Report,
    /// The member whose data the folder holds, if its identity can be read.
    stored: Option<StoredMember>,
    /// The addresses of other members with which it was opened.
    opened_with: Cluster,
    /// Why the folder is of no use at present.
    fault: Option<String>,
    /// The earliest time of the next attempt with the folder.
    next_attempt: Instant,
    /// The members as last known. They outlast the reports.
    last_members: Vec<KnownMember>,
    /// The replicas of its cluster whose data have diverged, by name, with their last reports.
    diverged: BTreeMap<String, (Instant, Report)>,
    /// When its data were last rejected; `None` if a quorum has removed its member.
    rejected: Option<Instant>,
    /// Is set while its data are rejected as an old copy.
    old_copy: Option<OldCopy>,
    /// Whether it has not been ready since it learned of two sets of data.
    awaits_choice: bool,
    acknowledgements: Acknowledgements,
    /// How long recent writes to the log had taken, and when; from the longest to the latest.
    slow_writes: Vec<(Duration, Instant)>,
    leadership: Option<Leadership>,
    /// When its member last heard a leader, or else was opened.
    member_led: Instant,
    /// The last index that its member has applied, and since when.
    applied: (u64, Instant),
    /// When any replica last knew a leader of its cluster.
    cluster_led: Option<Instant>,
    /// Whether its member has caught up since it was opened.
    has_caught_up: bool,
    /// The membership during which its requests avoid its member. The leader removes a detached
    /// member only if the membership is still the same, so no removal meets a request.
    detached_at: Option<u64>,
    /// Whether it has been ready since it started.
    was_ready: bool,
    /// When it started, or went on after a suspension. It then knows nothing of the others.
    started: Instant,
    last_step: Instant,
    leaving_since: Option<Instant>,
    pact_since: Instant,
    search_since: Instant,
    /// The position of the merely listed replica that was asked last, and the time of the next.
    turn: usize,
    next_turn: Instant,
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
            order: settings.order.iter().map(|path| path.to_string_lossy()).collect(),
            ..Report::default()
        };
        Self {
            settings,
            exchange,
            listing: Listing::default(),
            directory: Directory::default(),
            note,
            own,
            stored: None,
            opened_with: Cluster::new(""),
            fault: None,
            next_attempt: now,
            last_members: Vec::new(),
            diverged: BTreeMap::new(),
            rejected: None,
            old_copy: None,
            awaits_choice: false,
            acknowledgements: Acknowledgements::default(),
            slow_writes: Vec::new(),
            leadership: None,
            member_led: now,
            applied: (0, now),
            cluster_led: None,
            has_caught_up: false,
            detached_at: None,
            was_ready: false,
            started: now,
            last_step: now,
            leaving_since: None,
            pact_since: now,
            search_since: now,
            turn: nonce as usize,
            next_turn: now,
        }
    }

    /// Takes what the source has listed.
    pub(crate) fn set_listing(&mut self, listing: Listing) {
        self.listing = listing;
    }

    /// Begins the shutdown.
    pub(crate) fn leave(&mut self, now: Instant) {
        self.leaving_since.get_or_insert(now);
        self.own.is_leaving = true;
    }

    /// Does what is due. Call it every [`STEP_INTERVAL`].
    pub(crate) fn step(&mut self, now: Instant, host: &mut dyn ReplicaHost) -> StepOutput {
        let step = &mut Step { now, host };
        if now >= std::mem::replace(&mut self.last_step, now) + FRESH {
            self.started = now;
        }
        self.directory.take(self.exchange.take_arrivals(), &self.own, now);
        self.note_diverged(now);
        let wait = self.tend_folder(step);
        let view = self.look_at_member(step);
        self.describe(view.as_ref(), now);
        let view = view.filter(|view| !self.close_if_old_copy(view, step));
        view.iter().for_each(|view| self.hasten_start(view, step));
        let mut verdicts = BTreeMap::new();
        match view.as_ref().filter(|_| self.own.leads()) {
            Some(view) => verdicts = self.lead(view, step),
            None => self.leadership = None,
        }
        if let Some(own) = verdicts.remove(&self.own.address) {
            self.directory.verdict = Some((now, own));
        }
        self.follow_detachment(view.as_ref(), now);
        self.exchange.publish(self.own.clone(), verdicts);
        if self.is_led(now) {
            self.cluster_led = Some(now);
            self.last_members = self.known_members(now);
        }
        let readiness = self.readiness(wait, now);
        self.was_ready |= readiness.is_ready();
        let is_busy = !readiness.is_ready() || self.verdict(now).is_some_and(|it| it.detaches);
        if readiness != Readiness::Stopped {
            self.ask_others(is_busy, step);
        }
        self.awaits_choice |= matches!(readiness, Readiness::Waiting(WaitCause::Diverged { .. }));
        let is_history_lost = readiness.is_ready() && std::mem::take(&mut self.awaits_choice);
        StepOutput { readiness, route: self.route(now), is_history_lost }
    }

    /// Returns the wish, with the number of voters that was set at run time.
    fn wish(&self, voters: Option<usize>) -> Wish {
        let mut wish = self.settings.wish.clone();
        wish.voters = voters.unwrap_or(wish.voters);
        // Two voters tolerate no more failures than one.
        if let Some(count) = self.listing.wanted.filter(|count| *count < wish.voters) {
            wish.voters = count.saturating_sub(1) | 1;
        }
        wish
    }

    /// Detaches a stand-by as the leader asks. It does not follow if the leader changes its mind.
    fn follow_detachment(&mut self, view: Option<&MemberView>, now: Instant) {
        // A removed member no longer knows the membership.
        self.detached_at.take_if(|changed| ![*changed, 0].contains(&self.own.changed));
        if self.verdict(now).is_some_and(|verdict| verdict.detaches) && !self.is_voter() {
            self.detached_at.get_or_insert(self.own.changed);
        }
        self.own.is_detached = self.detached_at.is_some() && view.is_some_and(|it| it.is_detached);
    }

    fn is_voter(&self) -> bool {
        self.own.members.iter().any(|it| it.id == self.own.member && it.is_voter)
    }

    fn readiness(&self, wait: Option<WaitCause>, now: Instant) -> Readiness {
        if let Some(since) = self.leaving_since {
            return if self.may_stop(since, now) {
                Readiness::Stopped
            } else {
                Readiness::Stopping
            };
        }
        let verdict = self.verdict(now);
        let is_led = self.cluster_led.is_some_and(|at| now < at + self.election_time());
        // A member with a stuck disk does not learn that it has lost its vote.
        let members = if self.own.is_impaired { &self.last_members } else { &self.own.members };
        let is_voter = members.iter().any(|it| it.id == self.own.member && it.is_voter);
        let role = if is_voter { ReplicaRole::Voter } else { ReplicaRole::Standby };
        let cause = match (verdict, wait) {
            (Some(verdict), _) if !verdict.diverged.is_empty() => WaitCause::Diverged {
                survivor: verdict.diverged.clone(),
                order: path_of(&verdict.diverged_order),
            },
            _ if self.own.state() == DataState::Diverged => {
                self.set_back(now).unwrap_or_else(|| {
                    let newest = self.diverged(now).unwrap_or(&self.own);
                    WaitCause::Diverged {
                        survivor: newest.name.clone(),
                        order: path_of(&newest.order),
                    }
                })
            }
            (Some(verdict), _) if !verdict.rival.is_empty() => {
                WaitCause::TwoClusters { rival: verdict.rival.clone() }
            }
            (_, Some(cause)) => cause,
            _ if !is_led && now < self.started + self.election_time() => WaitCause::Joining,
            _ if !is_led => self.set_back(now).unwrap_or_else(|| self.no_quorum(now)),
            (Some(verdict), _) if verdict.is_bypassed && !self.settings.has_remote_access => {
                WaitCause::Folder { cause: "its disk is full or stuck".to_owned() }
            }
            _ if self.is_member_serving(now) => return Readiness::Ready(role),
            _ if !self.settings.has_remote_access => match verdict {
                Some(it) if !it.is_needed && self.own.member == 0 => WaitCause::NoRemoteAccess,
                _ => WaitCause::Joining,
            },
            // A platform goes on to the next replica once this one is ready.
            _ if self.was_ready
                || self.own.member == 0
                    && verdict.is_some_and(|it| !it.is_needed && it.admission.is_none()) =>
            {
                let has_data = self.own.state() == DataState::Running && self.has_caught_up;
                return Readiness::Ready(if has_data { role } else { ReplicaRole::Client });
            }
            _ => WaitCause::Joining,
        };
        Readiness::Waiting(cause)
    }

    fn may_stop(&self, since: Instant, now: Instant) -> bool {
        let is_late = now >= since + HAND_OVER_TIMEOUT;
        if is_late {
            warn!("stopping although no other replica has taken over");
        }
        let voters = || self.own.members.iter().filter(|member| member.is_voter);
        let is_away = |it: &&KnownMember| self.directory.has_failed_since(&it.address, since);
        let is_hopeless =
            self.own.leader.is_empty() && 2 * voters().filter(is_away).count() >= voters().count();
        // A leader that is no replica gives no verdict.
        let is_unheard = self.verdict(now).is_none() && now >= since + FRESH;
        is_late
            || is_hopeless
            || is_unheard
            || self.own.state() != DataState::Running
            || now >= self.member_led + self.election_time()
            || self.verdict(now).is_some_and(|verdict| verdict.may_stop)
    }

    fn is_member_serving(&self, now: Instant) -> bool {
        self.own.state() == DataState::Running
            && self.has_caught_up
            && now < self.member_led + self.election_time()
    }

    fn route(&self, now: Instant) -> RouteChoice {
        if self.awaits_choice || self.is_diverged(now) {
            return RouteChoice::Nowhere;
        }
        let is_running = self.own.state() == DataState::Running;
        let is_bypassed =
            self.own.is_impaired && self.verdict(now).is_some_and(|it| it.is_bypassed);
        let is_served_elsewhere = self.led(now).any(|report| report.cluster == self.own.cluster);
        let is_local = match self.is_member_serving(now) {
            _ if self.detached_at.is_some() => false,
            true => !is_bypassed,
            false => is_running && !is_served_elsewhere && self.own.index > 0,
        };
        let cluster = ClusterId::from_u64(self.own.cluster).filter(|_| self.cluster_led.is_some());
        match cluster.filter(|_| self.settings.has_remote_access && !is_local) {
            Some(cluster) => {
                let addresses = self.last_members.iter().map(|member| member.address.clone());
                let is_other =
                    |address: &String| !address.is_empty() && *address != self.own.address;
                RouteChoice::Remote(cluster, addresses.filter(is_other).collect())
            }
            None if is_running && self.own.index > 0 => RouteChoice::Local,
            None => RouteChoice::Nowhere,
        }
    }

    /// Returns the time within which a quorum elects a leader, even after a split vote.
    fn election_time(&self) -> Duration {
        self.settings.election_timeout * 4
    }
}

/// The time between two steps.
pub(crate) const STEP_INTERVAL: Duration = Duration::from_millis(50);

/// How long a shutdown waits for another replica to take over. Kubernetes kills after 30 s.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(15);
