//! The work of the leader's replica: it asks the rules of `roles`, and carries their changes out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_kv_api::{Member, MemberChangeKind, MembersChangeRequest};
use quorate_types::{Instant, MemberId, addresses};
use tracing::{info, warn};

use super::seats::SeatTimers;
use super::shipping::ShippingNotes;
use super::{Step, Supervisor};
use crate::deadlines::Milestone;
use crate::host::MemberView;
use crate::outlook::RolePlan;
use crate::report::Work;
use crate::report::verdict::Verdict;
use crate::roles::seat::Seat;
use crate::roles::stops::Remainder;
use crate::roles::voter_count::StopWait;
use crate::roles::{Decision, FinalStops, RoleChange, Situation, Wish, is_quorum};
use crate::timing::{FRESH, REPORT_INTERVAL, REPORTS_WITHIN, SIGNALS_WITHIN};

/// What a leader has observed and decided in its term.
#[derive(Default)]
pub(super) struct Leadership {
    term: u64,
    pub(super) since: Instant,
    last_step: Instant,
    pub(super) timers: SeatTimers,
    /// Since when some voter has been waiting to stop.
    stop_waiting_since: Option<Instant>,
    /// The members that may stop, with the nonces of their replicas. They count as absent.
    pub(super) released: BTreeSet<(u64, u64)>,
    /// When each starting replica, by its nonce, was last cleared to get ready.
    pub(super) cleared_since: BTreeMap<u64, Instant>,
    /// The membership on which the last change was based, and until when its effect is awaited.
    awaited_change: Option<(u64, Instant)>,
    /// The learner that is about to be removed.
    pub(super) detaching: Option<u64>,
    pub(super) plans: Vec<RolePlan>,
    /// As of this step; `None` without a fresh health report.
    pub(super) remainder: Option<Remainder>,
    /// Since when all replicas may stop, because the archive has their data.
    pub(super) all_released_since: Option<Instant>,
    pub(super) shipping: ShippingNotes,
    /// Whether the freeze waits until the replicas have given their jobs back.
    pub(super) ends_work: bool,
    has_warned_of_volumes: bool,
}

impl Supervisor {
    /// Carries out the next change, and returns the verdicts by address.
    pub(super) fn lead(
        &mut self,
        view: &MemberView,
        step: &mut Step<'_>,
    ) -> BTreeMap<String, Verdict> {
        let now = step.now;
        let mut leadership = self.take_leadership(view, now);
        leadership.awaited_change.take_if(|(after, until)| *after != view.changed || now >= *until);
        leadership.remainder = None;
        leadership.shipping.observe(view, now);
        let knows_members =
            !view.members.is_empty() && view.health.as_ref().is_some_and(|health| health.is_fresh);
        let verdicts = if knows_members {
            self.apply_rules(view, &mut leadership, step)
        } else {
            BTreeMap::new()
        };
        // The periodic report would delay each step of a change or of a stop.
        let is_any_stopping =
            self.own.is_stopping() || self.directory.fresh(now).any(|other| other.is_stopping());
        if is_any_stopping || !knows_members || !view.is_settled() {
            step.host.request_health_report();
        }
        self.state.running_mut().expect("its member leads").leadership = Some(leadership);
        verdicts
    }

    /// Forgets what the replica has observed as the leader.
    pub(super) fn end_leadership(&mut self) {
        if let Some(member) = self.state.running_mut() {
            member.leadership = None;
        }
    }

    /// Returns the observations of this term. A leader that was suspended itself begins again, so
    /// that it blames no other member.
    fn take_leadership(&mut self, view: &MemberView, now: Instant) -> Leadership {
        let term = view.consensus.term.get();
        match self.state.running_mut().expect("its member leads").leadership.take() {
            Some(last) if last.term == term && now < last.last_step + FRESH => {
                Leadership { last_step: now, ..last }
            }
            _ => Leadership { term, since: now, last_step: now, ..Leadership::default() },
        }
    }

    fn apply_rules(
        &self,
        view: &MemberView,
        leadership: &mut Leadership,
        step: &mut Step<'_>,
    ) -> BTreeMap<String, Verdict> {
        let now = step.now;
        let seats = self.seats(view, leadership, now);
        let is_stop_waiting = seats.iter().any(|seat| seat.is_voter && seat.waits_to_stop());
        let stop_since = leadership.stop_waiting_since.unwrap_or(now);
        leadership.stop_waiting_since = is_stop_waiting.then_some(stop_since);
        let by_settings = Situation {
            seats: &seats,
            candidates: &self.candidates(leadership.since, now),
            wish: &self.leader_wish(view, now),
            is_informed: self.is_informed(leadership.since, stop_since, now),
            awaits_reports: now < stop_since.max(leadership.since) + REPORT_INTERVAL,
        };
        let wait = if self.own.generation.is_open() {
            StopWait::Lasted(now.saturating_since(stop_since))
        } else {
            StopWait::Pointless
        };
        let situation = Situation { wish: &by_settings.feasible_wish(wait), ..by_settings };

        leadership.plans = situation.plans();
        leadership.remainder = Some(situation.remainder());
        let is_listed = |id: u64| {
            let member = self.own.members.iter().find(|member| member.id == id);
            member.is_some_and(|member| self.listing.addresses.contains(&member.address))
        };
        if !leadership.has_warned_of_volumes && situation.has_unstated_final_stops(is_listed) {
            leadership.has_warned_of_volumes = true;
            warn!(
                "by their names or their absence, stopped replicas seem never to return; set \
                 `without_volumes`, or an update may lose the data"
            );
        }
        if self.may_change_roles(view, &seats, leadership, now) {
            self.change_roles(&situation, view, leadership, step);
        }
        self.verdicts(view, leadership, &situation, now)
    }

    /// Returns the wish of the leader. The rules for replicas without volumes hold as soon as one
    /// of them reports, so they protect the update that turns `without_volumes` on, too.
    pub(super) fn leader_wish(&self, view: &MemberView, now: Instant) -> Wish {
        let voters = view.voters;
        let mut wish = self.wish(voters);
        if !view.takes_writes() {
            // An absent learner holds the cluster version down, and with it all writes.
            wish.forget_after = wish.forget_after.min(wish.replace_after);
        }
        if self.of_cluster(FRESH, now).any(|report| report.is_without_volume) {
            // The platform's count does not limit the voters here: a surge has more replicas.
            wish.voters = voters.unwrap_or(self.settings.wish.voters);
            let deadlines = self.settings.deadlines;
            wish.final_stops =
                Some(FinalStops { deadlines, voters_max: wish.voters, awaits_proof: true });
        }
        wish
    }

    /// Returns whether the leader would know by now of further candidates, or of a lower wish.
    fn is_informed(&self, leads_since: Instant, stop_since: Instant, now: Instant) -> bool {
        let may_state_lower_count =
            self.listing.wanted.is_some() && now < stop_since + LISTING_WITHIN;
        now >= leads_since + REPORTS_WITHIN
            && !self.expects_candidate(leads_since, now)
            && !may_state_lower_count
    }

    /// Returns whether the leader may begin a change, or let a member stop.
    fn may_change_roles(
        &self,
        view: &MemberView,
        seats: &[Seat],
        leadership: &Leadership,
        now: Instant,
    ) -> bool {
        let is_last_change_over = leadership.awaited_change.is_none()
            && (view.is_settled() || is_change_stalled(view, seats));
        // If all pods stop, a vote must not move to a high ordinal, which may never return. With an
        // archive, all of them should rather end the generation.
        let may_all_stop = self.listing.has_ordinals || self.has_archive();
        let awaits_signals = may_all_stop
            && leadership.stop_waiting_since.is_some_and(|since| now < since + SIGNALS_WITHIN);
        is_last_change_over && !awaits_signals && !self.knows_of_fork(now)
    }

    /// Proposes the next change. If none is due, it lets one stopping member end.
    fn change_roles(
        &self,
        situation: &Situation<'_>,
        view: &MemberView,
        leadership: &mut Leadership,
        step: &mut Step<'_>,
    ) {
        let was_detaching = leadership.detaching.take();
        match situation.next_change() {
            Some(Decision { change: RoleChange::Detach(id), reason }) => {
                if was_detaching != Some(id) {
                    info!(member = situation.name_of(id), reason, "detaching a stand-by");
                }
                leadership.detaching = Some(id);
            }
            Some(Decision { change: RoleChange::Transfer(_), .. })
                if self.awaits_shipment(view, step.now) =>
            {
                return;
            }
            Some(decision) => {
                // The member stays detached until its removal has taken effect.
                leadership.detaching =
                    was_detaching.filter(|id| decision.change == RoleChange::Remove(*id));
                self.propose_change(decision, situation, view, step);
                let timeout = self.settings.election_timeout * ATTEMPT_TIMEOUTS;
                leadership.awaited_change = Some((view.changed, step.now + timeout));
                return;
            }
            None => {}
        }
        // One at a time, because each end changes what the next member may do. The leader is last.
        let due =
            situation.seats.iter().filter(|seat| self.may_release(seat, situation, view, step.now));
        if let Some(seat) = due.min_by_key(|seat| seat.is_leader) {
            let nonce = self.report_of(seat.id, step.now).map_or(0, |report| report.nonce);
            leadership.released.insert((seat.id, nonce));
        }
    }

    /// Returns whether the leader may allow a member to end.
    fn may_release(
        &self,
        seat: &Seat,
        situation: &Situation<'_>,
        view: &MemberView,
        now: Instant,
    ) -> bool {
        if !seat.waits_to_stop() || !situation.may_stop(seat) {
            return false;
        }
        let is_needed = if seat.is_voter {
            // The last voters stay for the final segment, and are then released together.
            self.has_archive() && !situation.remainder().has_holder
        } else {
            // A change that seems stalled may yet take effect, and needs the former voters for
            // that.
            MemberId::from_u64(seat.id).is_some_and(|id| view.consensus.membership.has_voter(id))
        };
        !is_needed && !self.is_needed_for_work(seat, situation, now)
    }

    /// Returns whether a member has to stay for handlers of jobs, at its own replica or at another.
    fn is_needed_for_work(&self, seat: &Seat, situation: &Situation<'_>, now: Instant) -> bool {
        let is_of_quorum = seat.is_voter && (seat.is_leader || !situation.runs_without(seat));
        // The signal of another replica may be late. But one that stays would claim jobs without
        // end.
        let awaits_signals = self
            .report_of(seat.id, now)
            .is_some_and(|report| !report.has_reached(Milestone::SignalsArrived));
        self.of_cluster(FRESH, now).any(|report| {
            let is_awaited = match report.work {
                Work::Finishing => true,
                Work::Claimed => awaits_signals,
                Work::Idle => false,
            };
            is_awaited && (is_of_quorum || report.member == seat.id)
        })
    }

    fn propose_change(
        &self,
        Decision { change, reason }: Decision,
        situation: &Situation<'_>,
        view: &MemberView,
        step: &mut Step<'_>,
    ) {
        use MemberChangeKind::{Add, Demote, Move, Promote, Remove};
        let name = |id: u64| situation.name_of(id);
        let (text, changes) = match change {
            RoleChange::Admit(id) => {
                let Some(report) = self.report_of(id, step.now) else { return };
                let member = Member { name: report.name.clone(), ..member_at(id, &report.address) };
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
                // No two members may have the same address, so its former owner is left with none.
                let former =
                    self.own.members.iter().filter(|known| known.address == report.address);
                let mut moves: Vec<_> = former.map(|known| Move(member_at(known.id, ""))).collect();
                moves.push(Move(member_at(id, &report.address)));
                (format!("{} is now at {}", name(id), report.address), moves)
            }
            RoleChange::Remove(id) => (format!("removing {}", name(id)), vec![Remove(id)]),
            RoleChange::Transfer(id) => {
                info!(reason, "transferring the leadership to {}", name(id));
                if let Some(next_leader) = MemberId::from_u64(id) {
                    step.host.transfer(next_leader);
                }
                return;
            }
            RoleChange::Detach(_) => unreachable!("a verdict asks for the detachment"),
        };
        info!(reason, "{text}");
        let changes = changes.into_iter().map(Into::into).collect();
        // The command does nothing if the membership is no longer the one that was judged.
        step.host.propose(MembersChangeRequest { after: view.changed, changes }.into());
    }
}

fn member_at(id: u64, address: &str) -> Member {
    Member {
        id,
        peer_urls: addresses::each(address).map(str::to_owned).collect(),
        ..Member::default()
    }
}

/// Returns whether the last change cannot take effect, because a voter that it needs has failed
/// since. The former voters go on, and only a further change ends that.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M415))]
fn is_change_stalled(view: &MemberView, seats: &[Seat]) -> bool {
    let voters = || seats.iter().filter(|seat| seat.is_voter);
    view.has_applied_in_term()
        && !view.consensus.membership.is_joint()
        && !view.counts_recorded_voters()
        && !is_quorum(voters().filter(|seat| seat.is_alive()).count(), voters().count())
}

/// A change without effect after so many election timeouts is lost.
const ATTEMPT_TIMEOUTS: u32 = 2;

/// The time within which a source states the count to which the platform is scaling down.
const LISTING_WITHIN: Duration = Duration::from_secs(5);
