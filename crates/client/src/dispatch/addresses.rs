//! The addresses at which members may be found, and when each may be tried again.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Backoff, Instant, SplitMix64};

use super::LinkFailure;
use crate::client::base::error::Error;
use crate::client::base::remote_error::RemoteError;
use crate::protocol::MemberContact;

/// The addresses that the application has given, and those of the members.
pub(super) struct AddressBook {
    entries: BTreeMap<String, AddressRecord>,
    random: SplitMix64,
}

#[derive(Default)]
pub(super) struct AddressRecord {
    is_given: bool,
    /// The member that publishes this address.
    pub(super) member: Option<u64>,
    /// The zone of that member, once it was seen.
    pub(super) zone: Option<Option<String>>,
    failures: u32,
    failure: Option<LinkFailure>,
    not_before: Option<Instant>,
}

impl AddressBook {
    pub(super) fn new(addresses: Vec<String>, seed: u64) -> Self {
        let given = |address| (address, AddressRecord { is_given: true, ..Default::default() });
        Self { entries: addresses.into_iter().map(given).collect(), random: SplitMix64::new(seed) }
    }

    /// Replaces the addresses that the application has given.
    pub(super) fn set_given(&mut self, addresses: Vec<String>) {
        self.entries.retain(|address, record| {
            record.is_given = false;
            record.member.is_some() || addresses.contains(address)
        });
        for address in addresses {
            self.entries.entry(address).or_default().is_given = true;
        }
    }

    /// Replaces the addresses of the members.
    pub(super) fn set_members(&mut self, members: &[MemberContact]) {
        self.entries.retain(|address, record| {
            let member =
                members.iter().find(|known| known.address == *address).map(|known| known.id);
            if record.member != member {
                record.zone = None;
            }
            record.member = member;
            record.is_given || member.is_some()
        });
        for member in members.iter().filter(|member| !member.address.is_empty()) {
            self.entries.entry(member.address.clone()).or_default().member = Some(member.id);
        }
    }

    /// Notes that `member` was reached at `address`.
    pub(super) fn welcomed(&mut self, address: &str, member: u64, zone: Option<&String>) {
        if let Some(record) = self.entries.get_mut(address) {
            record.failures = 0;
            record.failure = None;
        }
        for record in self.entries.values_mut().filter(|record| record.member == Some(member)) {
            record.zone = Some(zone.cloned());
        }
    }

    /// Notes a failure, and lets the address rest for longer with each one.
    pub(super) fn failed(&mut self, address: &str, failure: LinkFailure, now: Instant) {
        let Some(failures) = self.entries.get(address).map(|record| record.failures) else {
            return;
        };
        let pause = match failure {
            LinkFailure::Broken(_) => Backoff::new(PAUSE_MIN, PAUSE_MAX).pause_at(failures),
            LinkFailure::Refused(_) => PAUSE_AFTER_REFUSAL,
        };
        let not_before = now + pause / 2 + self.spread(pause / 2);
        let record = self.entries.get_mut(address).expect("it was found above");
        record.failures = failures.saturating_add(1);
        record.failure = Some(failure);
        record.not_before = Some(not_before);
    }

    /// Returns a random address among the `wanted` ones that have rested, and failed least often.
    /// Among those, that of the `preferred` member comes first.
    pub(super) fn choose(
        &mut self,
        now: Instant,
        preferred: Option<u64>,
        wanted: impl Fn(&str, &AddressRecord) -> bool,
    ) -> Option<String> {
        let is_ready = |record: &AddressRecord| record.not_before.is_none_or(|at| at <= now);
        let ready = self.entries.iter().filter(|(address, it)| is_ready(it) && wanted(address, it));
        let chosen = ready.min_by_key(|(_, record)| {
            let is_other = preferred.is_none() || record.member != preferred;
            (record.failures.min(2), is_other, self.random.draw())
        });
        chosen.map(|(address, _)| address.clone())
    }

    /// Returns a random number below `limit`.
    pub(super) fn draw(&mut self, limit: u64) -> u64 {
        self.random.below(limit.max(1))
    }

    /// Returns a random time below `limit`.
    pub(super) fn spread(&mut self, limit: Duration) -> Duration {
        Duration::from_micros(self.draw(limit.as_micros() as u64))
    }

    /// Returns whether the application has given this address.
    pub(super) fn is_given(&self, address: &str) -> bool {
        self.entries.get(address).is_some_and(|record| record.is_given)
    }

    /// Returns whether every address has refused the client.
    pub(super) fn have_all_refused(&self) -> bool {
        self.entries.values().all(|record| matches!(record.failure, Some(LinkFailure::Refused(_))))
    }

    /// Returns an address that has refused the client, and the reason.
    pub(super) fn refusal(&self) -> Option<(String, String)> {
        self.entries.iter().find_map(|(address, record)| match &record.failure {
            Some(LinkFailure::Refused(reason)) => Some((address.clone(), reason.clone())),
            _ => None,
        })
    }

    /// Returns why no member serves.
    pub(super) fn error(&self) -> Error {
        match self.refusal() {
            Some((address, reason)) => RemoteError::Refused { address, reason }.into(),
            None => RemoteError::Unreachable { causes: self.failures() }.into(),
        }
    }

    /// Returns the last failure of each address.
    fn failures(&self) -> String {
        if self.entries.is_empty() {
            return "no address was given".to_owned();
        }
        let describe = |(address, record): (&String, &AddressRecord)| match &record.failure {
            Some(LinkFailure::Broken(cause) | LinkFailure::Refused(cause)) => {
                format!("{address}: {cause}")
            }
            None => format!("{address}: no response"),
        };
        self.entries.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
}

/// The rest of an address after its first failure, and after many. Sessions must be renewed within
/// seconds of a member's return.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Credentials change seldom, and a password costs the member much time.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(6);
