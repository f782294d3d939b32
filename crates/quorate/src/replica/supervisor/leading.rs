//! The work of the leader's replica: it changes the roles, and says to each replica what to do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_kv_api::{Member, MemberChangeKind, MembersChangeRequest};
use quorate_types::{Instant, MemberId};
use tracing::{info, warn};

use super::directory::{FRESH, Heard, MEMORY, RIVAL_MEMORY};
use super::{Step, Supervisor};
use crate::address;
use crate::client::liveness::Liveness;
use crate::data::join::{JoinContact, JoinResponse, split};
use crate::member::monitoring::inquiry::{ReplicaOutlook, RolePlan};
use crate::member::roles::final_stops::Remainder;
use crate::member::roles::{Decision, RoleChange, Seat, Situation};
use crate::replica::host::MemberView;
use crate::replica::readiness::Readiness;
use crate::replica::report::{KnownMember, Report, Verdict};

/// What a leader has observed and decided in its term.
pub(super) struct Leadership {
    term: u64,
    pub(super) since: Instant,
    last_step: Instant,
    /// Since when a voter that is shutting down has been waiting.
    pressed_since: Option<Instant>,
    /// When each learner that is catching up began to.
    pub(super) behind_since: BTreeMap<u64, Instant>,
    /// Since when no replica has heard each absent member.
    pub(super) absent_since: BTreeMap<u64, Instant>,
    /// Since when the disk of each impaired member has been full or stuck.
    pub(super) impaired_since: BTreeMap<u64, Instant>,
    /// The members that may stop, with the nonces of their replicas. They count as absent.
    pub(super) released: BTreeSet<(u64, u64)>,
    /// When each starting replica, by its nonce, last got its turn to be ready.
    cleared_since: BTreeMap<u64, Instant>,
    /// The membership on which the last change was based, and until when its effect is awaited.
    awaited: Option<(u64, Instant)>,
    /// The learner that is about to be removed.
    detaching: Option<u64>,
    plans: Vec<RolePlan>,
    /// As of this step; `None` without a health report.
    pub(super) remainder: Option<Remainder>,
    /// Since when all replicas may stop, because the archive has their data.
    pub(super) archived_since: Option<Instant>,
    /// Whether the final backup waits until the replicas have given their work back.
    pub(super) ends_work: bool,
    has_warned: bool,
}

impl Leadership {
    fn observe(&mut self, situation: &Situation<'_>) {
        self.plans = situation.plans();
        self.remainder = Some(situation.remainder());
        if !self.has_warned && situation.has_unstated_final_stops() {
            self.has_warned = true;
            warn!(
                "by their names or their absence, stopped replicas seem never to return; set \
                 `without_volumes`, or an update may lose the data"
            );
        }
    }

    fn new(term: u64, now: Instant) -> Self {
        Self {
            term,
            since: now,
            last_step: now,
            pressed_since: None,
            behind_since: BTreeMap::new(),
            absent_since: BTreeMap::new(),
            impaired_since: BTreeMap::new(),
            released: BTreeSet::new(),
            cleared_since: BTreeMap::new(),
            awaited: None,
            detaching: None,
            plans: Vec::new(),
            remainder: None,
            archived_since: None,
            ends_work: false,
            has_warned: false,
        }
    }
}

impl Supervisor {
    /// Carries out the next change, and returns the verdicts by address.
    pub(super) fn lead(
        &mut self,
        view: &MemberView,
        step: &mut Step<'_>,
    ) -> BTreeMap<String, Verdict> {
        let now = step.now;
        let term = view.consensus.term.get();
        // A leader that was suspended itself blames no other member.
        let goes_on = |it: &Leadership| it.term == term && now < it.last_step + FRESH;
        let mut state = self
            .state
            .running_mut()
            .and_then(|it| it.leadership.take())
            .filter(goes_on)
            .unwrap_or(Leadership::new(term, now));
        state.last_step = now;
        state.awaited.take_if(|(after, until)| *after != view.members.changed() || now >= *until);
        let report = view.consensus.survey.as_deref();
        let health = report.map(|report| Liveness::of(report, view.now)).filter(Liveness::is_fresh);
        let mut verdicts = BTreeMap::new();
        state.remainder = None;
        if let Some(health) = health.filter(|_| view.members.are_kept()) {
            let seats = self.seats(view, &health, &mut state, now);
            let candidates = self.candidates(now);
            let wish = self.leader_wish(view.voters, now);
            let is_pressed =
                seats.iter().any(|it| it.is_voter && it.is_leaving && it.absent.is_none());
            let pressed_since = state.pressed_since.unwrap_or(now);
            state.pressed_since = is_pressed.then_some(pressed_since);
            let is_informed = now >= state.since + REPORTS_WITHIN
                && !self.expects_candidate(now)
                && (self.listing.wanted.is_none() || now >= pressed_since + LISTING_WITHIN);
            let situation = Situation {
                seats: &seats,
                candidates: &candidates,
                wish: &wish,
                is_informed,
                is_new: now < pressed_since.max(state.since) + REPORT_INTERVAL,
            };
            let is_open = self.own.generation.is_open();
            let waited = if is_open { now.saturating_since(pressed_since) } else { Duration::MAX };
            let wish = &situation.feasible_wish(waited);
            let situation = Situation { wish, ..situation };
            state.observe(&situation);
            let is_free = is_settled(view) || is_stalled(view, &seats);
            // If all pods stop, a vote must not move to a high ordinal, which may never return.
            let may_all_stop = self.listing.has_ordinals || self.has_archive();
            let is_early = is_pressed && may_all_stop && now < pressed_since + SIGNALS_WITHIN;
            if state.awaited.is_none() && is_free && !is_early && !self.knows_of_fork(now) {
                self.decide(&situation, view, &mut state, step);
            }
            let held = self.held(view, &mut state, &situation, now);
            verdicts = self.verdicts(view, &state, &situation, now);
            verdicts.values_mut().for_each(|it| it.is_held = held.contains(&it.nonce));
        }
        let is_busy = self.directory.fresh(now).any(|it| it.is_leaving) || self.own.is_leaving;
        if is_busy || verdicts.is_empty() || !is_settled(view) {
            step.host.request_health_report();
        }
        self.state.running_mut().expect("its member leads").leadership = Some(state);
        verdicts
    }

    /// Returns what an operator is shown of the replicas. Only the leader knows them all.
    pub(crate) fn outlook(&self, readiness: &Readiness, now: Instant) -> ReplicaOutlook {
        let mut outlook = ReplicaOutlook::default();
        if let Readiness::Waiting(cause) = readiness {
            outlook.waiting = Some(cause.to_string());
        }
        let Some(state) = self.state.running().and_then(|it| it.leadership.as_ref()) else {
            return outlook;
        };
        outlook.plans = state.plans.clone();
        let age = FRESH + PAUSE_PER_REPLICA * self.askers(MEMORY, now).count() as u32;
        for report in self.askers(age, now).filter(|it| it.member == 0 && !it.is_leaving) {
            outlook.client_count += 1;
            if outlook.clients.len() < NAMED_CLIENTS_MAX {
                outlook.clients.insert(report.name.clone(), report.zone.clone());
            }
        }
        outlook
    }

    fn decide(
        &self,
        situation: &Situation<'_>,
        view: &MemberView,
        state: &mut Leadership,
        step: &mut Step<'_>,
    ) {
        let decision = situation.next_change();
        let detaching = state.detaching.take();
        match decision {
            Some((RoleChange::Detach(id), reason)) => {
                if detaching != Some(id) {
                    info!(member = name_of(situation, id), reason, "detaching a stand-by");
                }
                state.detaching = Some(id);
            }
            Some(decision) => {
                if let RoleChange::Remove(id) = decision.0 {
                    state.detaching = detaching.filter(|detaching| *detaching == id);
                }
                self.carry_out(decision, situation, view, step);
                let pause = self.settings.election_timeout * ATTEMPT_TIMEOUTS;
                state.awaited = Some((view.members.changed(), step.now + pause));
                return;
            }
            None => {}
        }
        // One at a time, because each changes what the next may do.
        let are_last = self.has_archive() && !situation.remainder().has_holder;
        // A change that seems stalled may yet take effect, and needs the former voters for that.
        let still_votes = |id: u64| {
            MemberId::from_u64(id).is_some_and(|id| view.consensus.membership.has_voter(id))
        };
        let is_due = |seat: &&Seat| {
            seat.is_leaving
                && (seat.is_voter || !still_votes(seat.id))
                && seat.absent.is_none()
                && situation.may_stop(seat)
                && !self.is_needed_for_work(seat, situation, step.now)
                && !(are_last && seat.is_voter)
        };
        if let Some(seat) = situation.seats.iter().filter(is_due).min_by_key(|seat| seat.is_leader)
        {
            let nonce = self.report_of(seat.id, step.now).map_or(0, |report| report.nonce);
            state.released.insert((seat.id, nonce));
        }
    }

    fn carry_out(
        &self,
        (change, reason): Decision,
        situation: &Situation<'_>,
        view: &MemberView,
        step: &mut Step<'_>,
    ) {
        use MemberChangeKind::{Add, Demote, Move, Promote, Remove};
        let name = |id| name_of(situation, id);
        let (text, changes) = match change {
            RoleChange::Admit(id) => {
                let Some(report) = self.report_of(id, step.now) else { return };
                let peer_urls = address::each(&report.address).map(str::to_owned).collect();
                let member =
                    Member { id, name: report.name.clone(), peer_urls, ..Member::default() };
                (format!("adding {} as a stand-by", report.name), vec![Add(member)])
            }
            RoleChange::Promote(id) => (format!("giving {} a vote", name(id)), vec![Promote(id)]),
            RoleChange::Demote(id) => {
                (format!("taking the vote of {}", name(id)), vec![Demote(id)])
            }
            RoleChange::Swap { learner, voter } => (
                format!("giving the vote of {} to {}", name(voter), name(learner)),
                vec![Promote(learner), Demote(voter)],
            ),
            RoleChange::Move(id) => {
                let Some(report) = self.report_of(id, step.now) else { return };
                let at = |id, address: &str| {
                    let peer_urls = address::each(address).map(str::to_owned).collect();
                    Move(Member { id, peer_urls, ..Member::default() })
                };
                // No two members may have the same address.
                let former = self.own.members.iter().filter(|it| it.address == report.address);
                let changes = former.map(|it| at(it.id, "")).chain([at(id, &report.address)]);
                (format!("{} is now at {}", name(id), report.address), changes.collect())
            }
            RoleChange::Remove(id) => (format!("removing {}", name(id)), vec![Remove(id)]),
            RoleChange::Transfer(id) => {
                info!(reason, "transferring the leadership to {}", name(id));
                return MemberId::from_u64(id).into_iter().for_each(|to| step.host.transfer(to));
            }
            RoleChange::Detach(_) => return,
        };
        info!(reason, "{text}");
        let changes = changes.into_iter().map(Into::into).collect();
        step.host.propose(MembersChangeRequest { after: view.members.changed(), changes }.into());
    }

    /// Returns the nonces of the starting replicas that must not be ready yet.
    fn held(
        &self,
        view: &MemberView,
        state: &mut Leadership,
        situation: &Situation<'_>,
        now: Instant,
    ) -> BTreeSet<u64> {
        let reports = self.askers(MEMORY, now).chain([&self.own]);
        let starting = reports.filter(|it| it.is_without_volume && it.ready_ms.is_none());
        let starting: BTreeMap<u64, &Report> = starting.map(|it| (it.nonce, it)).collect();
        // In a crowd, a replica learns of its turn late.
        let crowd_pause = PAUSE_PER_REPLICA * self.askers(MEMORY, now).count() as u32;
        let fresh = FRESH.max(crowd_pause + REPORT_INTERVAL);
        let cleared = &mut state.cleared_since;
        cleared.retain(|nonce, _| starting.contains_key(nonce));
        let is_other = |it: &&Report| {
            !it.is_leaving
                && it.cluster == self.own.cluster
                && view.members.get(it.member).is_none()
        };
        let others = self.askers(fresh, now).take_while(|_| !starting.is_empty()).filter(is_other);
        let others = Vec::from_iter(others.map(|it| self.tenure(it, now)));
        let mut held = BTreeSet::new();
        let mut starting = Vec::from_iter(starting);
        starting.sort_by_key(|(nonce, _)| cleared.get(nonce).copied());
        for (nonce, report) in starting {
            let id = if report.member == 0 { nonce } else { report.member };
            let tenure = self.tenure(report, now);
            // One that cannot get ready for another reason must not keep its turn.
            let is_one_cleared = cleared.iter().any(|(it, at)| *it != nonce && now < *at + fresh);
            if report.cluster != self.own.cluster
                || !is_settled(view)
                || situation.holds_back(id, &tenure)
                || situation.waits_its_turn(&tenure, &others, is_one_cleared)
            {
                held.insert(nonce);
            } else if tenure.unheard < fresh
                && cleared.get(&nonce).is_none_or(|at| now >= *at + fresh)
            {
                cleared.insert(nonce, now);
            }
        }
        held
    }

    fn verdicts(
        &self,
        view: &MemberView,
        state: &Leadership,
        situation: &Situation<'_>,
        now: Instant,
    ) -> BTreeMap<String, Verdict> {
        let is_needed = situation.is_rebuilding();
        let archive = self.archive_health(now);
        let reports: Vec<&Report> = self.askers(MEMORY, now).chain([&self.own]).collect();
        let crowd_pause = PAUSE_PER_REPLICA * reports.len() as u32;
        let rival = self.rival(now).unwrap_or_default();
        let diverged = self.diverged(now);
        let members = &view.members;
        let verdict = |report: &Report| {
            let id = if report.member == 0 { report.nonce } else { report.member };
            let is_own = report.cluster == self.own.cluster;
            let is_outdated = report.changed != 0 && report.changed < members.changed();
            let is_removed = is_own
                && members.get(id).is_none()
                && (is_outdated || members.removed().iter().any(|removed| removed.id == id));
            let pause =
                if report.member == 0 { REPORT_INTERVAL.max(crowd_pause) } else { REPORT_INTERVAL };
            // The leader stays until the others have heard of it.
            let delay = if report.leads() { SIGNALS_WITHIN } else { Duration::ZERO };
            let is_archived = state.archived_since.is_some_and(|since| now >= since + delay);
            Verdict {
                nonce: report.nonce,
                archive: archive.clone(),
                admission: self.admission(report, view),
                is_removed: is_removed && is_settled(view),
                detaches: state.detaching == Some(id),
                may_stop: is_archived
                    || members.get(id).is_none()
                    || state.released.contains(&(id, report.nonce)),
                is_needed: is_needed || self.own.members.iter().any(|it| report.supersedes(it)),
                pause_ms: pause.min(MEMORY / 2).as_millis() as u32,
                rival: rival.clone(),
                diverged: diverged.map(|it| it.name.clone()).unwrap_or_default(),
                diverged_order: diverged.map(|it| it.order.clone()).unwrap_or_default(),
                ends_work: state.ends_work,
                is_bypassed: state.impaired_since.contains_key(&id),
                ..if is_own { self.histories.verdict_on(report) } else { Verdict::default() }
            }
        };
        reports.into_iter().map(|report| (report.address.clone(), verdict(report))).collect()
    }

    /// Returns the member that an empty replica has to open, if one was added for it.
    fn admission(&self, report: &Report, view: &MemberView) -> Option<JoinResponse> {
        let is_it = |it: &KnownMember| it.id == report.nonce && it.address == report.address;
        let is_due = report.member == 0 && self.own.members.iter().any(is_it);
        let contact = |member: &KnownMember| {
            let (address, more_addresses) = split(address::each(&member.address));
            JoinContact { member: member.id, address, more_addresses }
        };
        is_due.then(|| JoinResponse {
            cluster: self.own.cluster,
            member: report.nonce,
            bootstrap_ids: view.members.bootstrap_members().to_vec(),
            contacts: self.own.members.iter().map(contact).collect(),
        })
    }

    /// Returns the name of a replica of a second cluster. Each of the two must list the other,
    /// because an outdated address may lead to the replicas of another service.
    fn rival(&self, now: Instant) -> Option<String> {
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| now < at + RIVAL_MEMORY);
        let others = || {
            let heard = self.directory.within(RIVAL_MEMORY, now);
            let heard = heard
                .filter(|it| it.report.generation.is_open() && !self.is_replaced(&it.report, now));
            heard.filter(|it| it.report.cluster != self.own.cluster && !it.report.leader.is_empty())
        };
        let is_rival = |heard: &&Heard| {
            is_recent(heard.responded)
                && !self.note.predecessors.contains(&heard.report.cluster)
                && others()
                    .any(|it| it.report.cluster == heard.report.cluster && is_recent(it.asked))
        };
        others().find(is_rival).map(|heard| heard.report.name.clone())
    }
}

/// Returns whether the last change is complete and known to a quorum.
pub(super) fn is_settled(view: &MemberView) -> bool {
    let consensus = &view.consensus;
    let known = consensus.survey.as_ref().and_then(|report| report.known_change);
    consensus.applied.term == consensus.term
        && known.is_some_and(|known| known.get() >= view.members.changed())
        && !consensus.membership.is_joint()
        && has_recorded_votes(view)
}

/// Returns whether the last change cannot take effect, because a voter that it needs has failed
/// since. The former voters go on, and only a further change ends that.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M415))]
fn is_stalled(view: &MemberView, seats: &[Seat]) -> bool {
    let voters = || seats.iter().filter(|seat| seat.is_voter);
    view.consensus.applied.term == view.consensus.term
        && !view.consensus.membership.is_joint()
        && !has_recorded_votes(view)
        && voters().filter(|seat| seat.absent.is_none()).count() <= voters().count() / 2
}

fn has_recorded_votes(view: &MemberView) -> bool {
    let recorded = view.members.list().filter(|member| !member.is_learner).map(|member| member.id);
    view.consensus.membership.voters().map(MemberId::get).eq(recorded)
}

fn name_of<'a>(situation: &Situation<'a>, id: u64) -> &'a str {
    situation.seats.iter().find(|seat| seat.id == id).map_or("", |seat| &seat.name)
}

/// How often a replica reports to its leader while nothing changes.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Replicas without data share 25 reports a second.
pub(super) const PAUSE_PER_REPLICA: Duration = Duration::from_millis(40);

/// A change without effect after so many election timeouts is lost.
const ATTEMPT_TIMEOUTS: u32 = 2;

/// The time within which the replicas find a new leader.
pub(super) const REPORTS_WITHIN: Duration = Duration::from_millis(2_500);

/// The time within which a source states the count to which the platform is scaling down.
const LISTING_WITHIN: Duration = Duration::from_secs(5);

/// Keeps the response to an inquiry short.
const NAMED_CLIENTS_MAX: usize = 20;

/// Pods that are deleted together report their signals within this time.
const SIGNALS_WITHIN: Duration = Duration::from_millis(500);
