//! Checks whether holders of leases learn in time that a lease is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_kv_api::{Command, CommandResponse};
use quorate_types::Instant;

use super::Checker;
use crate::actors::record::{CallRecord, RunHistory};
use crate::calls::{Request, Response};

/// Returns a check that a lease lives as long as its holder considers it alive. Actors note `alive`
/// (the lease) right after they checked that it is not reported as lost. At that time the lease
/// must not have expired, and its holder must be able to know that: less than the time to live has
/// passed since the start of the last successful renewal. An actor that checks its lease before it
/// acts relies on this. Revoked leases are not covered: their holders only learn of it at the next
/// renewal.
///
/// Both sides measure time, so use this check without
/// [`FaultClass::ClockRates`](crate::FaultClass::ClockRates), and only for simulated members.
pub fn leases() -> impl Checker {
    LeaseCheck
}

struct LeaseCheck;

impl Checker for LeaseCheck {
    fn name(&self) -> &'static str {
        "leases"
    }

    fn applies_to(&self, history: &RunHistory) -> bool {
        history.notes("alive").count() > 0
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        let expired: BTreeMap<i64, Instant> =
            history.expired.iter().map(|(at, lease)| (*lease, *at)).collect();
        let mut renewed: BTreeMap<i64, Vec<LeaseRenewal>> = BTreeMap::new();
        for (lease, renewal) in history.calls.iter().filter_map(renewed_by) {
            renewed.entry(lease).or_default().push(renewal);
        }
        for note in history.notes.iter().filter(|note| note.name == "alive") {
            let lease: i64 = note.value.parse().map_err(|error| format!("{note:?}: {error}"))?;
            if let Some(at) = expired.get(&lease).filter(|at| **at < note.at) {
                return Err(format!("lease {lease} had expired at {at:?}: {note:?}"));
            }
            let Some(renewals) = renewed.get(&lease) else { continue };
            let known = renewals.iter().filter(|renewal| renewal.acknowledged <= note.at);
            let until = known.map(|renewal| renewal.until).max().unwrap_or(Instant::ZERO);
            if note.at > until + NOTED_WITHIN {
                return Err(format!(
                    "lease {lease} was only certain to live until {until:?}: {note:?}"
                ));
            }
        }
        Ok(())
    }
}

/// The lease in a successful response.
struct LeaseRenewal {
    acknowledged: Instant,
    /// Time until which the lease lives at least, counted from the start of the call.
    until: Instant,
}

/// Returns the lease that a call granted or renewed.
fn renewed_by(call: &CallRecord) -> Option<(i64, LeaseRenewal)> {
    let (acknowledged, Ok(Response::Command(response))) = call.ended.as_ref()? else { return None };
    let Request::Write(command) = &call.request else { return None };
    let (lease, ttl) = match (command, response) {
        (Command::LeaseGrant(_), CommandResponse::LeaseGrant(it)) => (it.id, it.ttl),
        (Command::LeaseKeepAlive(_), CommandResponse::LeaseKeepAlive(it)) => (it.id, it.ttl),
        _ => return None,
    };
    let until = call.called + Duration::from_secs(u64::try_from(ttl).ok()?);
    Some((lease, LeaseRenewal { acknowledged: *acknowledged, until }))
}

/// Longest time between the check and the note. Live members do not stand still in between.
const NOTED_WITHIN: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use quorate_kv_api::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};

    use super::*;
    use crate::actors::record::Note;

    fn check(at: u64, value: &str) -> Result<(), String> {
        let at = Instant::from_nanos(at);
        let name = "alive".to_owned();
        let value = value.to_owned();
        let notes = vec![Note { at, actor: 0, name, value }];
        let expired = vec![(Instant::from_nanos(50), 7)];
        leases().check(&RunHistory { notes, expired, ..RunHistory::default() })
    }

    /// Lease 7 is renewed for one second: the call begins at 100 ms and succeeds at 600 ms.
    #[test]
    fn a_lease_is_counted_from_the_start_of_its_renewal() {
        let at = |millis: u64| Instant::ZERO + Duration::from_millis(millis);
        let reply = LeaseKeepAliveResponse { id: 7, ttl: 1, ..LeaseKeepAliveResponse::default() };
        let call = CallRecord {
            actor: 0,
            node: 0,
            request: Request::Write(LeaseKeepAliveRequest { id: 7 }.into()),
            called: at(100),
            ended: Some((at(600), Ok(Response::Command(CommandResponse::LeaseKeepAlive(reply))))),
        };
        let check = |millis: u64| {
            let name = "alive".to_owned();
            let value = "7".to_owned();
            let notes = vec![Note { at: at(millis), actor: 0, name, value }];
            let calls = vec![call.clone()];
            leases().check(&RunHistory { notes, calls, ..RunHistory::default() })
        };
        assert_eq!(check(1_100), Ok(()));
        assert!(
            check(1_200).is_err_and(|problem| problem.contains("was only certain to live until"))
        );
        assert!(check(500).is_err(), "no answer has come yet");
    }

    #[test]
    fn an_expired_lease_is_not_alive() {
        assert_eq!(check(50, "7"), Ok(()));
        assert_eq!(check(99, "8"), Ok(()));
        assert!(check(51, "7").is_err_and(|problem| problem.contains("lease 7 had expired")));
        assert!(check(1, "seven").is_err_and(|problem| problem.contains("invalid digit")));
    }
}
