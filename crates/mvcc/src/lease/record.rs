//! Records of the tables `leases` and `lease_keys`; see `docs/disk_format.md`.

use std::time::Duration;

use bytes::Bytes;
use quorate_storage::KeyRange;
use quorate_types::LogIndex;

use crate::lease::owner::LeaseOwner;
use crate::tables::codec::{Decoder, Malformed, VARINT_LEN_MAX, put_varint};
use crate::{LEASES, StoreError};

/// The version byte of the records in this file.
const RECORD_VERSION: u8 = 1;

/// The encoded size of a lease id in a key, in bytes.
const ID_LEN: usize = 8;

/// A lease as defined by the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Lease {
    /// The time to live without renewal, in seconds.
    pub(crate) granted_ttl: i64,
    /// The log entry of the last grant or renewal.
    pub(crate) renewed_at: LogIndex,
    /// The remaining time at the last checkpoint since then: seconds, or if negative, milliseconds.
    pub(crate) remaining_ttl: Option<i64>,
}

impl Lease {
    /// Returns the time to live known from the log: that of the last checkpoint, or else the
    /// granted time.
    pub(crate) fn time_to_live(&self) -> Duration {
        match self.remaining_ttl.unwrap_or(self.granted_ttl.max(0)) {
            millis @ ..0 => Duration::from_millis(millis.unsigned_abs()),
            seconds => Duration::from_secs(seconds.unsigned_abs()),
        }
    }

    /// Returns the time of the last checkpoint in seconds, rounded up.
    pub(crate) fn remaining_seconds(&self) -> Option<i64> {
        let rounded = |millis: i64| millis.unsigned_abs().div_ceil(1_000) as i64;
        self.remaining_ttl.map(|ttl| if ttl < 0 { rounded(ttl) } else { ttl })
    }

    /// Returns whether a checkpoint may contain this remaining time.
    pub(crate) fn can_remain(&self, remaining_ttl: i64) -> bool {
        let seconds = Self { remaining_ttl: Some(remaining_ttl), ..*self }.remaining_seconds();
        seconds.is_some_and(|seconds| (1..=self.granted_ttl).contains(&seconds))
    }

    pub(crate) fn encode(&self) -> Bytes {
        self.encode_with(None)
    }

    /// Returns the record of a lease that may have an owner.
    pub(crate) fn encode_with(&self, owner: Option<&LeaseOwner>) -> Bytes {
        let mut out = Vec::with_capacity(1 + 3 * VARINT_LEN_MAX);
        out.push(RECORD_VERSION);
        put_varint(&mut out, self.granted_ttl as u64);
        put_varint(&mut out, self.renewed_at.get());
        put_varint(&mut out, self.remaining_ttl.unwrap_or(0) as u64);
        if let Some(owner) = owner {
            owner.encode_into(&mut out);
        }
        out.into()
    }

    fn decode(record: &[u8]) -> Result<(Self, Option<LeaseOwner>), Malformed> {
        let mut decoder = Decoder::new(record);
        let lease = Self::read(&mut decoder)?;
        let owner = if decoder.is_at_end() { None } else { Some(LeaseOwner::read(&mut decoder)?) };
        decoder.end()?;
        Ok((lease, owner))
    }

    /// Reads a lease that other fields may follow.
    pub(crate) fn read(decoder: &mut Decoder<'_>) -> Result<Self, Malformed> {
        decoder.version(RECORD_VERSION)?;
        let granted_ttl = decoder.varint()? as i64;
        let renewed_at = LogIndex::new(decoder.varint()?);
        let remaining = decoder.varint()? as i64;
        let lease = Self { granted_ttl, renewed_at, remaining_ttl: None };
        match remaining {
            0 => Ok(lease),
            _ if lease.can_remain(remaining) => {
                Ok(Self { remaining_ttl: Some(remaining), ..lease })
            }
            _ => Err("remaining time exceeds the granted one"),
        }
    }
}

/// Returns the key in `leases`.
pub(crate) fn lease_key(id: i64) -> [u8; ID_LEN] {
    id.to_be_bytes()
}

/// Decodes a row of `leases`.
pub(crate) fn decode_lease(key: &[u8], record: &[u8]) -> Result<(i64, Lease), StoreError> {
    decode_owned_lease(key, record).map(|(id, lease, _)| (id, lease))
}

/// Does the same, and also returns the owner. A lease from before cluster version 9 has none.
pub(crate) fn decode_owned_lease(
    key: &[u8],
    record: &[u8],
) -> Result<(i64, Lease, Option<LeaseOwner>), StoreError> {
    let corrupt = |detail| StoreError::corrupt(LEASES, key, detail);
    let id = key.try_into().map(i64::from_be_bytes);
    let id = id.map_err(|_| corrupt("key is not a lease id"))?;
    let (lease, owner) = Lease::decode(record).map_err(corrupt)?;
    Ok((id, lease, owner))
}

/// Returns the key in `lease_keys` that attaches a user key to a lease.
pub(crate) fn attached_key(id: i64, key: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(ID_LEN + key.len());
    out.extend_from_slice(&id.to_be_bytes());
    out.extend_from_slice(key);
    out.into()
}

/// Returns the value in `lease_keys`.
pub(crate) fn attachment() -> Bytes {
    Bytes::from_static(&[RECORD_VERSION])
}

/// Returns the rows of `lease_keys` of one lease.
pub(crate) fn attachments(id: i64) -> KeyRange {
    let start = Bytes::copy_from_slice(&id.to_be_bytes());
    // Ids are ordered as unsigned numbers, and the largest one has no successor.
    let next = (id as u64).checked_add(1);
    KeyRange { start, end: next.map(|next| Bytes::copy_from_slice(&next.to_be_bytes())) }
}

/// Returns the user key within a key of `lease_keys`.
pub(crate) fn user_key(attached_key: &Bytes) -> Bytes {
    attached_key.slice(ID_LEN.min(attached_key.len())..)
}

#[cfg(test)]
mod tests {
    use quorate_kv_api::{Caller, Constraint};

    use super::*;

    fn lease(granted_ttl: i64, renewed_at: u64, remaining_ttl: Option<i64>) -> Lease {
        Lease { granted_ttl, renewed_at: LogIndex::new(renewed_at), remaining_ttl }
    }

    #[test]
    fn golden_leases() {
        let table: [(Lease, &[u8]); 4] = [
            (lease(1, 1, Some(-2)), b"\x01\x01\x01\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
            (lease(300, 7, None), b"\x01\xac\x02\x07\x00"),
            (lease(600, 0x80, Some(300)), b"\x01\xd8\x04\x80\x01\xac\x02"),
            (lease(-1, 1, None), b"\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x01\x00"),
        ];
        for (lease, record) in table {
            assert_eq!(lease.encode(), record);
            assert_eq!(decode_lease(&lease_key(-2), record).unwrap(), (-2, lease));
            for length in 0..record.len() {
                assert!(Lease::decode(&record[..length]).is_err());
            }
            assert!(Lease::decode(&[record, b"\0\0"].concat()).is_err());
        }
        assert_eq!(lease_key(0x0102), *b"\0\0\0\0\0\0\x01\x02");
        assert_eq!(lease_key(-2), *b"\xff\xff\xff\xff\xff\xff\xff\xfe");
    }

    #[test]
    fn golden_owners() {
        let user = Caller::application().narrowed(Constraint::User("a".to_owned()));
        for (caller, record) in [
            (Caller::application(), &b"\x01\x05\x07\x00\x00"[..]),
            (&user, b"\x01\x05\x07\x00\x01\x5e\x02\x5f\x9a\xde\x9e\xaf\x3e"),
        ] {
            let owner = Some(LeaseOwner::of(caller));
            assert_eq!(lease(5, 7, None).encode_with(owner.as_ref()), record);
            assert_eq!(Lease::decode(record), Ok((lease(5, 7, None), owner)));
        }
    }

    #[test]
    fn damaged_leases_are_refused() {
        for record in [&b"\x02\x05\x01\x00"[..], b"\x01\x05\x01\x06", b"\x01\x00\x01\x01"] {
            let error = decode_lease(&lease_key(1), record).unwrap_err();
            assert!(matches!(error, StoreError::Corrupt { table: "leases", .. }), "{error}");
        }
        assert!(decode_lease(b"short", b"\x01\x05\x01\x00").is_err());
    }

    #[test]
    fn golden_attachments() {
        let key = attached_key(0x0102, b"a\0b");
        assert_eq!(key, &b"\0\0\0\0\0\0\x01\x02a\0b"[..]);
        assert_eq!(attachment(), &b"\x01"[..]);
        assert_eq!(user_key(&key), &b"a\0b"[..]);
        for id in [1, -2, -1, i64::MAX, i64::MIN] {
            for key in [&b""[..], b"\0", b"\xff\xff"] {
                assert!(attachments(id).contains(&attached_key(id, key)));
                for other in [id.wrapping_add(1), id.wrapping_sub(1)] {
                    assert!(!attachments(id).contains(&attached_key(other, key)));
                }
            }
        }
    }

    #[test]
    fn checkpoints_shorten_the_time_to_live() {
        let seconds = |lease: Lease| lease.time_to_live().as_secs();
        assert_eq!(seconds(lease(10, 1, None)), 10);
        assert_eq!(seconds(lease(10, 1, Some(3))), 3);
        assert_eq!(seconds(lease(-10, 1, None)), 0);
    }
}
