//! What a replica has heard of the others, and the requests by which it learns more.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;

use crate::replica::exchange::{Arrivals, AskFailure, REPLICAS_MAX};
use crate::replica::readiness::WaitCause;
use crate::replica::report::{Report, Verdict, path_of};

#[derive(Default)]
pub(super) struct Directory {
    /// By the address that each replica gives for itself.
    heard: BTreeMap<String, Heard>,
    /// By the address that was asked.
    attempts: BTreeMap<String, Attempt>,
    /// The last verdict of a leader, with the time of its arrival.
    verdict: Option<(Instant, Verdict)>,
    dispute: Option<NamedDispute>,
}

/// The second cluster or the diverged replica that a leader has named last. It outlasts the
/// verdict: while either side changes its leader, none names it, and writes would be taken.
struct NamedDispute {
    cause: WaitCause,
    /// The cluster of that leader.
    cluster: u64,
    /// Its id and its applied term, which a new leader shares until its first commit.
    leader: (u64, u64),
    until: Instant,
}

/// The last report of a replica.
pub(super) struct Heard {
    pub(super) report: Report,
    pub(super) at: Instant,
    /// When it last asked this replica, and when it last responded.
    pub(super) asked: Option<Instant>,
    pub(super) responded: Option<Instant>,
}

struct Attempt {
    sent: Instant,
    is_in_flight: bool,
    /// The address that the responding replica gave, or the cause of the failure.
    outcome: Option<Result<String, AskFailure>>,
    /// When the request with that outcome was sent.
    decided: Instant,
}

impl Directory {
    /// Takes what has arrived. `own` is the replica's own report.
    pub(super) fn take(
        &mut self,
        arrivals: Arrivals,
        own: &Report,
        listed: &[String],
        now: Instant,
    ) {
        self.heard.retain(|_, heard| now < heard.at + MEMORY);
        self.attempts.retain(|_, it| it.is_in_flight || now < it.sent + MEMORY);
        for report in arrivals
            .requests
            .into_values()
            .filter(|it| it.address != own.address && own.is_of_service(it, listed))
        {
            self.note(report, now, |heard| heard.asked = Some(now));
        }
        for (address, result) in arrivals.results {
            let Some(attempt) = self.attempts.get_mut(&address) else { continue };
            attempt.is_in_flight = false;
            let result = result.and_then(|it| {
                if own.is_of_service(&it, listed) {
                    Ok(it)
                } else {
                    Err(of_other_service(&it, own))
                }
            });
            let given = result.as_ref().map(|it| it.address.clone()).map_err(AskFailure::clone);
            attempt.outcome = Some(given);
            let sent = attempt.sent;
            attempt.decided = sent;
            match result {
                Ok(report) if report.address == own.address => {}
                Ok(mut report) => {
                    // The leader of another cluster has no say.
                    let is_own = [report.cluster, 0].contains(&own.cluster);
                    if let Some(verdict) =
                        report.verdict.take().filter(|it| is_own && it.nonce == own.nonce)
                    {
                        self.take_verdict(*verdict, &report, now);
                    }
                    self.note(report, now, |heard| heard.responded = Some(now));
                }
                // What it said before no longer holds, unless only this direction is cut.
                Err(_) => {
                    let is_outdated =
                        |heard: &Heard| heard.asked.is_none_or(|at| at + FRESH < sent);
                    if self.heard.get(&address).is_some_and(is_outdated) {
                        self.heard.remove(&address);
                    }
                }
            }
        }
        self.dispute.take_if(|it| now >= it.until || ![it.cluster, 0].contains(&own.cluster));
    }

    /// Takes the verdict of a leader.
    pub(super) fn take_verdict(&mut self, verdict: Verdict, leader: &Report, now: Instant) {
        let cluster = leader.cluster;
        let leader = (leader.member, leader.term);
        // A leader remembers a diverged replica that is away, so its silence ends that dispute.
        self.dispute
            .take_if(|it| it.leader == leader && matches!(it.cause, WaitCause::Diverged { .. }));
        if let Some(cause) = dispute_in(&verdict) {
            let until = now + Duration::from_millis(verdict.pause_ms.into()) + RIVAL_MEMORY;
            self.dispute = Some(NamedDispute { cause, cluster, leader, until });
        }
        self.verdict = Some((now, verdict));
    }

    /// Keeps a dispute for the `time` in which no leader could have named it again.
    pub(super) fn prolong_dispute(&mut self, time: Duration) {
        if let Some(NamedDispute { until, .. }) = &mut self.dispute {
            *until += time;
        }
    }

    /// Forgets the verdict when the replica gets other data, or a nonce. A dispute stays, because
    /// it concerns the whole cluster.
    pub(super) fn forget_verdict(&mut self) {
        self.verdict = None;
    }

    /// Returns the verdict of the leader, unless the next one is overdue.
    pub(super) fn verdict(&self, now: Instant) -> Option<&Verdict> {
        let (at, verdict) = self.verdict.as_ref()?;
        (now < *at + Duration::from_millis(verdict.pause_ms.into()) + FRESH).then_some(verdict)
    }

    /// Returns the second cluster or the diverged replica that a leader has named lately.
    pub(super) fn dispute(&self) -> Option<WaitCause> {
        self.dispute.as_ref().map(|it| it.cause.clone())
    }

    fn note(&mut self, report: Report, now: Instant, mark: impl FnOnce(&mut Heard)) {
        let before =
            self.heard.remove(&report.address).filter(|it| it.report.nonce == report.nonce);
        let asked = before.as_ref().and_then(|before| before.asked);
        let responded = before.and_then(|before| before.responded);
        let mut heard = Heard { report, at: now, asked, responded };
        mark(&mut heard);
        if self.heard.len() < REPLICAS_MAX {
            self.heard.insert(heard.report.address.clone(), heard);
        }
    }

    /// Returns all that was heard within `age`.
    pub(super) fn within(&self, age: Duration, now: Instant) -> impl Iterator<Item = &Heard> {
        self.heard.values().filter(move |heard| now < heard.at + age)
    }

    /// Returns the reports that are recent enough to act on.
    pub(super) fn fresh(&self, now: Instant) -> impl Iterator<Item = &Report> {
        self.within(FRESH, now).map(|heard| &heard.report)
    }

    /// Returns the address that the replica at `address` gives for itself, or why it is unknown;
    /// `None` until a request has ended.
    pub(super) fn outcome(&self, address: &str) -> Option<&Result<String, AskFailure>> {
        self.attempts.get(address)?.outcome.as_ref()
    }

    /// Returns whether the last request to `address` that has ended was sent from `since` on, and
    /// has failed.
    pub(super) fn has_failed_since(&self, address: &str, since: Instant) -> bool {
        let attempt = self.attempts.get(address);
        attempt.is_some_and(|it| it.decided >= since && matches!(it.outcome, Some(Err(_))))
    }

    /// Returns what was last heard of the replica that is listed as `address`.
    pub(super) fn at(&self, address: &str) -> Option<&Heard> {
        let given = self.outcome(address).and_then(|outcome| outcome.as_ref().ok());
        self.heard.get(given.map_or(address, String::as_str))
    }

    /// Returns whether to ask `address` now, and if so notes that it is asked.
    pub(super) fn begin(&mut self, address: &str, interval: Duration, now: Instant) -> bool {
        let is_early = |it: &Attempt| it.is_in_flight || now < it.sent + interval;
        if self.attempts.get(address).is_some_and(is_early)
            || self.attempts.values().filter(|it| it.is_in_flight).count() >= IN_FLIGHT_MAX
        {
            return false;
        }
        let first = Attempt { sent: now, is_in_flight: true, outcome: None, decided: now };
        let attempt = self.attempts.entry(address.to_owned()).or_insert(first);
        attempt.sent = now;
        attempt.is_in_flight = true;
        true
    }
}

fn dispute_in(verdict: &Verdict) -> Option<WaitCause> {
    if !verdict.diverged.is_empty() {
        let order = path_of(&verdict.diverged_order);
        return Some(WaitCause::Diverged { survivor: verdict.diverged.clone(), order });
    }
    (!verdict.rival.is_empty()).then(|| WaitCause::TwoClusters { rival: verdict.rival.clone() })
}

fn of_other_service(other: &Report, own: &Report) -> AskFailure {
    let [found, expected] = [other, own].map(|it| it.services.first().cloned().unwrap_or_default());
    // It may be a missing member, which runs.
    let is_related = own.cluster != 0 && own.cluster == other.cluster;
    let failure = if is_related { AskFailure::Refused } else { AskFailure::OtherService };
    failure(format!(
        "{} belongs to the service {found:?}, not to {expected:?}; see former_name",
        other.address
    ))
}

/// Replicas that wait for each other report at least once a second.
pub(super) const FRESH: Duration = Duration::from_secs(3);

/// Longer than the pause between two reports of a replica in the largest set.
pub(super) const MEMORY: Duration = Duration::from_secs(60);

/// Longer than a leader takes to ask a few dozen replicas that do not report to it.
pub(super) const RIVAL_MEMORY: Duration = Duration::from_secs(15);

/// Each request takes a thread. All members and the first replicas may be silent at once.
const IN_FLIGHT_MAX: usize = 48;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dispute_outlasts_its_verdict_for_a_time_and_within_its_cluster() {
        let rival = Verdict { rival: "b".to_owned(), ..Verdict::default() };
        let diverged = Verdict { diverged: "b".to_owned(), ..Verdict::default() };
        let leader = |term: u64| Report { cluster: 1, term, ..Report::default() };
        for verdict in [rival, diverged] {
            let is_held = |cluster: u64, term: u64, time: Duration| {
                let mut directory = Directory::default();
                directory.take_verdict(verdict.clone(), &leader(1), Instant::ZERO);
                directory.take_verdict(Verdict::default(), &leader(term), Instant::ZERO + FRESH);
                directory.forget_verdict();
                let own = Report { cluster, ..Report::default() };
                directory.take(Arrivals::default(), &own, &[], Instant::ZERO + time);
                directory.dispute().is_some()
            };
            assert!(is_held(1, 2, FRESH * 4));
            assert_eq!(is_held(1, 1, FRESH), verdict.diverged.is_empty());
            assert!(!is_held(1, 2, RIVAL_MEMORY));
            assert!(!is_held(2, 2, FRESH));
        }
    }

    #[test]
    fn a_new_leader_ends_no_dispute_before_its_first_commit() {
        let leader = |member: u64| Report { cluster: 1, term: 1, member, ..Report::default() };
        let diverged = Verdict { diverged: "b".to_owned(), ..Verdict::default() };
        let mut directory = Directory::default();
        directory.take_verdict(diverged, &leader(1), Instant::ZERO);
        directory.take_verdict(Verdict::default(), &leader(2), Instant::ZERO + FRESH);
        assert!(directory.dispute().is_some());
    }
}
