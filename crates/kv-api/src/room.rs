//! What commands and keys say about the room in a store. `docs/state_machine.md` has the rules.
//!
//! For the crates of this workspace; applications must not use this module.

use crate::command::Command;
use crate::extended::visit_puts;
use crate::jobs::steps;
use crate::key_writes::KeyWrite;
use crate::{
    CommandRequest, KvError, LeaseGrantRequest, Limits, PutRequest, TxnRequest, bookkeeping,
};

/// Says that the member which proposes a command knows of no room for growth.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FullStore {
    /// The bytes that the member has set aside for the way out.
    #[prost(uint64, tag = "1")]
    pub reserve_size: u64,
    /// Whether it knows that only from an alarm, which may have ended since.
    #[prost(bool, tag = "2")]
    pub follows_alarm: bool,
}

/// Creates the lease of a session. A full store takes it from its reserve.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SessionGrantRequest {
    /// The time to live without renewal, in seconds.
    #[prost(int64, tag = "1")]
    pub ttl: i64,
}

/// What a version of a key is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyPurpose {
    /// It is short, and ends with its holder: a lock, or the claim of a tick.
    Claim,
    /// It is other bookkeeping: a shard, a schedule, the flag of an index, the step of a job, or
    /// a kept result.
    Record,
    /// It is the application's.
    Data,
}

impl FullStore {
    /// The reserve that every member has. It holds some hundred claims.
    pub const RESERVE_SIZE_MIN: u64 = 64 << 10;
    /// The largest reserve.
    pub const RESERVE_SIZE_MAX: u64 = 2 << 20;

    /// Returns the mark of a member whose state may take `limit` bytes.
    pub fn at(limit: u64) -> Self {
        let reserve_size = (limit / 64).clamp(Self::RESERVE_SIZE_MIN, Self::RESERVE_SIZE_MAX);
        Self { reserve_size, follows_alarm: false }
    }

    /// Returns the mark for a prefix with too many old versions, in a store that has room. Other
    /// writers clear the reserve there, so it serves only short bookkeeping.
    #[must_use]
    pub fn for_old_versions(self, command: &Command) -> Self {
        let is_bookkeeping = !command.names_data() && command.space_cost() <= BOOKKEEPING_SIZE_MAX;
        if is_bookkeeping { self } else { Self { reserve_size: 0, ..self } }
    }
}

impl SessionGrantRequest {
    /// Returns the request for an equal lease.
    pub fn as_lease(&self) -> LeaseGrantRequest {
        LeaseGrantRequest { ttl: self.ttl, id: 0 }
    }
}

impl CommandRequest for SessionGrantRequest {
    fn check(&self, limits: &Limits) -> Result<(), KvError> {
        self.as_lease().check(limits)
    }

    fn space_cost(&self) -> u64 {
        self.as_lease().space_cost()
    }
}

impl Command {
    /// Returns whether it is a put or a transaction, whose changes can be rolled back.
    pub fn has_plain_writes(&self) -> bool {
        matches!(self, Self::Put(_) | Self::Txn(_) | Self::Extended(_))
    }

    /// Returns the transaction of such a command.
    pub fn txn(&self) -> Option<&TxnRequest> {
        match self {
            Self::Txn(txn) => Some(txn),
            Self::Extended(request) => Some(&request.txn),
            _ => None,
        }
    }

    /// Returns whether it names a deletion, a claim or a record, in any branch.
    pub fn names_way_out(&self) -> bool {
        let mut is_named = false;
        self.visit_writes(&mut |write| is_named |= matches!(write, KeyWrite::Delete(_)));
        self.visit_purposes(&mut |purpose| is_named |= purpose != KeyPurpose::Data);
        is_named
    }

    /// Returns whether it names a put of data, in any branch.
    pub fn names_data(&self) -> bool {
        let mut is_named = false;
        self.visit_purposes(&mut |purpose| is_named |= purpose == KeyPurpose::Data);
        is_named
    }

    fn visit_purposes(&self, visit: &mut dyn FnMut(KeyPurpose)) {
        let mut note = |put: &PutRequest| visit(KeyPurpose::of(&put.key, &put.value, put.lease));
        if let Self::Put(put) = self {
            note(put);
        } else if let Some(txn) = self.txn() {
            visit_puts(&txn.success, &mut note);
            visit_puts(&txn.failure, &mut note);
        }
    }
}

impl KeyPurpose {
    /// Returns the purpose of a version. A program can imitate each, so the reserve has a limit.
    pub fn of(key: &[u8], value: &[u8], lease: i64) -> Self {
        let is_short = key.len() + value.len() <= CLAIM_SIZE_MAX;
        if is_short && lease != 0 && is_named_after(key, lease) {
            Self::Claim
        } else if is_short && lease != 0 && is_of_shard(key) {
            // Thousands of them may last as long as their process.
            Self::Record
        } else if is_short && key == VOTERS_KEY.as_bytes() {
            // It lasts, but there is only one, and replicas cannot be scaled down without it.
            Self::Claim
        } else if steps::is_record(key, value) {
            Self::Record
        } else if !bookkeeping::is_marked(value) {
            Self::Data
        } else if is_short && key.ends_with(b"/claim") && bookkeeping::unmarked(value).is_empty() {
            Self::Claim
        } else {
            Self::Record
        }
    }
}

/// Returns the name of a lease's key in the queue of a lock, as etcd's clients write it.
pub fn lease_name(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

/// Returns whether the last segment of a key is the name of its lease, perhaps with a number.
fn is_named_after(key: &[u8], lease: i64) -> bool {
    let (_, name) = split_last_segment(key);
    let rest = name.strip_prefix(lease_name(lease).as_bytes());
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(b"-"))
}

fn is_of_shard(key: &[u8]) -> bool {
    let (folder, number) = split_last_segment(key);
    let name = folder.strip_suffix(SHARD_OWNERS.as_bytes());
    name.is_some_and(|name| name.ends_with(b"/")) && number.iter().all(u8::is_ascii_digit)
}

/// Splits a key behind its last slash.
fn split_last_segment(key: &[u8]) -> (&[u8], &[u8]) {
    let slash = key.iter().rposition(|byte| *byte == b'/');
    key.split_at(slash.map_or(0, |index| index + 1))
}

/// The key whose value is the number of voters that was set at run time.
pub const VOTERS_KEY: &str = "/quorate/voters";

/// The folder of an assignment that has the owner of each shard.
pub const SHARD_OWNERS: &str = "owners/";

/// Has room for a claim and the records of a schedule.
const BOOKKEEPING_SIZE_MAX: u64 = 4 << 10;

/// Has room for a long name and an address.
const CLAIM_SIZE_MAX: usize = 1 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_keys_of_recipes_are_claims_and_records() {
        use KeyPurpose::{Claim, Data, Record};
        let long = vec![0; CLAIM_SIZE_MAX];
        let cases: [(&str, &[u8], i64, KeyPurpose); 12] = [
            (VOTERS_KEY, b"3", 0, Claim),
            ("locks/a/2f", b"", 0x2f, Claim),
            ("locks/a/2f-1", b"address", 0x2f, Claim),
            ("locks/a/2f", &long, 0x2f, Data),
            ("locks/a/2f0", b"", 0x2f, Data),
            ("locks/a/0", b"", 0, Data),
            ("mail/owners/12", b"address", 7, Record),
            ("mail/owners/12", b"address", 0, Data),
            ("homeowners/12", b"address", 7, Data),
            ("nightly/claim", &bookkeeping::marked(""), 0, Claim),
            ("index/flag", &bookkeeping::marked(""), 0, Record),
            ("nightly/last", &bookkeeping::marked("1"), 0, Record),
        ];
        for (key, value, lease, expected) in cases {
            assert_eq!(KeyPurpose::of(key.as_bytes(), value, lease), expected, "{key}");
        }
    }
}
