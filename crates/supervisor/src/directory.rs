//! What a replica has heard of the others, and the requests by which it learns more.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;

use crate::archive::lease::Renewal;
use crate::mailbox::{Arrivals, AskFailure, AskResult, REPLICAS_MAX};
use crate::readiness::WaitCause;
use crate::report::verdict::Verdict;
use crate::report::{Report, path_of};
use crate::timing::{FRESH, MEMORY, RIVAL_MEMORY};

/// The reports of the other replicas, and the last verdict of the leader.
#[derive(Default)]
pub(crate) struct Directory {
    /// By the address that each replica gives for itself.
    heard: BTreeMap<String, HeardReport>,
    /// By the address that was asked.
    attempts: BTreeMap<String, AskAttempt>,
    /// The last verdict of a leader, with the time of its arrival.
    verdict: Option<(Instant, Verdict)>,
    dispute: Option<NamedDispute>,
    /// The newest renewal of the lease that the replica has heard of, or has made.
    renewal: Option<Renewal>,
}

/// The second cluster or the diverged replica that a leader has named last. This outlasts the
/// verdict: while either side changes its leader, no verdict names it, and writes would be taken.
struct NamedDispute {
    cause: WaitCause,
    /// The cluster of that leader.
    cluster: u64,
    /// The id of the leader, and its applied term. A new leader has the same term until it commits.
    leader: (u64, u64),
    until: Instant,
}

/// The last report of a replica.
pub(crate) struct HeardReport {
    pub(crate) report: Report,
    pub(crate) at: Instant,
    /// When that replica last asked this one.
    pub(crate) asked: Option<Instant>,
    /// When it last responded to this one.
    pub(crate) responded: Option<Instant>,
}

/// The requests to one address.
struct AskAttempt {
    /// When the last request was sent.
    sent: Instant,
    is_in_flight: bool,
    /// The address that the responding replica gave, or the cause of the failure.
    outcome: Option<Result<String, AskFailure>>,
    /// When the request with that outcome was sent.
    outcome_sent: Instant,
}

impl Directory {
    /// Takes what has arrived, and forgets what is old. `own` is the replica's own report.
    pub(crate) fn take(
        &mut self,
        arrivals: Arrivals,
        own: &Report,
        listed: &[String],
        now: Instant,
    ) {
        self.heard.retain(|_, heard| now < heard.at + MEMORY);
        self.attempts.retain(|_, attempt| attempt.is_in_flight || now < attempt.sent + MEMORY);
        for report in arrivals.requests.into_values() {
            if report.address != own.address && own.is_of_service(&report, listed) {
                self.remember(report, now, |heard| heard.asked = Some(now));
            }
        }
        for (address, result) in arrivals.results {
            let result = match result {
                Ok((other, _)) if !own.is_of_service(&other, listed) => {
                    Err(failure_of_other_service(&other, own))
                }
                result => result,
            };
            self.take_result(&address, result, own, now);
        }
        self.dispute.take_if(|dispute| {
            let is_of_other_cluster = own.knows_cluster() && own.cluster != dispute.cluster;
            now >= dispute.until || is_of_other_cluster
        });
    }

    fn take_result(&mut self, address: &str, result: AskResult, own: &Report, now: Instant) {
        let Some(attempt) = self.attempts.get_mut(address) else { return };
        let sent = attempt.sent;
        attempt.is_in_flight = false;
        attempt.outcome_sent = sent;
        attempt.outcome = Some(match &result {
            Ok((report, _)) => Ok(report.address.clone()),
            Err(failure) => Err(failure.clone()),
        });
        let Ok((report, verdict)) = result else {
            // What the replica has said no longer holds, unless only this direction is cut.
            let still_asks = |heard: &HeardReport| heard.asked.is_some_and(|at| sent <= at + FRESH);
            if !self.heard.get(address).is_some_and(still_asks) {
                self.heard.remove(address);
            }
            return;
        };
        if report.address == own.address {
            return;
        }
        // The leader of another cluster has no say.
        let has_say = !own.knows_cluster() || own.cluster == report.cluster;
        if let Some(verdict) = verdict.filter(|verdict| has_say && verdict.nonce == own.nonce) {
            // The leader has stated the age after the request was sent.
            if let Some(notice) = verdict.renewal {
                let age = Duration::from_millis(notice.age_ms);
                let generation = notice.generation;
                let renewal = Renewal { cluster: report.cluster, generation, known_at: sent, age };
                self.note_renewal(renewal, now);
            }
            self.take_verdict(verdict, &report, now);
        }
        self.remember(report, now, |heard| heard.responded = Some(now));
    }

    /// Takes the verdict of a leader.
    pub(crate) fn take_verdict(&mut self, verdict: Verdict, leader: &Report, now: Instant) {
        let cluster = leader.cluster;
        let leader = (leader.member, leader.term);
        // A leader remembers a diverged replica that is away. So the dispute has ended if the same
        // leader no longer names it.
        self.dispute.take_if(|dispute| {
            dispute.leader == leader && matches!(dispute.cause, WaitCause::Diverged { .. })
        });
        if let Some(cause) = dispute_in(&verdict) {
            let until = now + verdict.pause() + RIVAL_MEMORY;
            self.dispute = Some(NamedDispute { cause, cluster, leader, until });
        }
        self.verdict = Some((now, verdict));
    }

    /// Takes a renewal of the lease, unless it knows a later one.
    pub(crate) fn note_renewal(&mut self, renewal: Renewal, now: Instant) {
        if self.renewal.is_none_or(|known| renewal.replaces(&known, now)) {
            self.renewal = Some(renewal);
        }
    }

    /// Returns the last renewal of a cluster.
    pub(crate) fn renewal(&self, cluster: u64) -> Option<Renewal> {
        self.renewal.filter(|renewal| renewal.cluster == cluster)
    }

    /// Keeps a dispute for the `time` in which no leader could have named it again.
    pub(crate) fn prolong_dispute(&mut self, time: Duration) {
        if let Some(dispute) = &mut self.dispute {
            dispute.until += time;
        }
    }

    /// Forgets the verdict when the replica gets other data, or a nonce. A dispute stays, because
    /// it concerns the whole cluster.
    pub(crate) fn forget_verdict(&mut self) {
        self.verdict = None;
    }

    /// Returns the verdict of the leader, unless the next one is overdue.
    pub(crate) fn verdict(&self, now: Instant) -> Option<&Verdict> {
        let (at, verdict) = self.verdict.as_ref()?;
        (now < *at + verdict.pause() + FRESH).then_some(verdict)
    }

    /// Returns the second cluster or the diverged replica that a leader has named lately.
    pub(crate) fn dispute(&self) -> Option<WaitCause> {
        self.dispute.as_ref().map(|dispute| dispute.cause.clone())
    }

    /// Replaces the report of a replica. `mark` notes in which direction it has come.
    fn remember(&mut self, report: Report, now: Instant, mark: impl FnOnce(&mut HeardReport)) {
        let mut heard = HeardReport { report, at: now, asked: None, responded: None };
        if let Some(former) = self.heard.remove(&heard.report.address)
            && former.report.nonce == heard.report.nonce
        {
            heard.asked = former.asked;
            heard.responded = former.responded;
        }
        mark(&mut heard);
        if self.heard.len() < REPLICAS_MAX {
            self.heard.insert(heard.report.address.clone(), heard);
        }
    }

    /// Returns all that was heard within `age`.
    pub(crate) fn within(&self, age: Duration, now: Instant) -> impl Iterator<Item = &HeardReport> {
        self.heard.values().filter(move |heard| now < heard.at + age)
    }

    /// Returns the reports that were heard within `age`.
    pub(crate) fn reports(&self, age: Duration, now: Instant) -> impl Iterator<Item = &Report> {
        self.within(age, now).map(|heard| &heard.report)
    }

    /// Returns the reports that are recent enough to act on.
    pub(crate) fn fresh(&self, now: Instant) -> impl Iterator<Item = &Report> {
        self.reports(FRESH, now)
    }

    /// Returns the last reports of the replicas that have asked this one within `age`.
    pub(crate) fn askers(&self, age: Duration, now: Instant) -> impl Iterator<Item = &Report> {
        let has_asked = move |heard: &&HeardReport| heard.asked.is_some_and(|at| now < at + age);
        self.within(age, now).filter(has_asked).map(|heard| &heard.report)
    }

    /// Returns the address that the replica at `address` gives for itself, or why that is unknown;
    /// `None` until a request has ended.
    pub(crate) fn outcome(&self, address: &str) -> Option<&Result<String, AskFailure>> {
        self.attempts.get(address)?.outcome.as_ref()
    }

    /// Returns why the last request to `address` has failed, if it has.
    pub(crate) fn failure(&self, address: &str) -> Option<&AskFailure> {
        self.outcome(address)?.as_ref().err()
    }

    /// Returns the address that the replica at `address` gives for itself, or else `address`.
    pub(crate) fn own_address_of<'a>(&'a self, address: &'a str) -> &'a str {
        match self.outcome(address) {
            Some(Ok(given)) => given,
            _ => address,
        }
    }

    /// Returns whether the last request to `address` that has ended was sent from `since` on, and
    /// has failed.
    pub(crate) fn has_failed_since(&self, address: &str, since: Instant) -> bool {
        self.failure(address).is_some() && self.attempts[address].outcome_sent >= since
    }

    /// Returns what was last heard of the replica that is listed as `address`.
    pub(crate) fn at(&self, address: &str) -> Option<&HeardReport> {
        self.heard.get(self.own_address_of(address))
    }

    /// Returns whether to ask `address` now, and if so notes that it is asked.
    pub(crate) fn begin_asking(&mut self, address: &str, interval: Duration, now: Instant) -> bool {
        let is_early = |last: &AskAttempt| last.is_in_flight || now < last.sent + interval;
        if self.attempts.get(address).is_some_and(is_early) {
            return false;
        }
        if self.attempts.values().filter(|attempt| attempt.is_in_flight).count() >= IN_FLIGHT_MAX {
            return false;
        }
        let first = AskAttempt { sent: now, is_in_flight: true, outcome: None, outcome_sent: now };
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

fn failure_of_other_service(other: &Report, own: &Report) -> AskFailure {
    let found = other.services.first().map_or("", String::as_str);
    let expected = own.services.first().map_or("", String::as_str);
    let address = &other.address;
    let text =
        format!("{address} belongs to the service {found:?}, not to {expected:?}; see former_name");
    // A replica of the same cluster may be a missing member, which then runs.
    if own.knows_cluster() && own.cluster == other.cluster {
        AskFailure::Refused(text)
    } else {
        AskFailure::OtherService(text)
    }
}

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
