//! The caller that was granted a lease.

use quorate_kv_api::{Caller, Constraint};
use quorate_types::SplitMix64;

use crate::tables::codec::{Decoder, Malformed, put_varint};

/// A digest of each constraint of that caller; none for the application itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LeaseOwner(Box<[i64]>);

impl LeaseOwner {
    pub(crate) fn of(caller: &Caller) -> Self {
        let mut digests = Vec::from_iter(caller.constraints().filter_map(digest));
        digests.sort_unstable();
        digests.dedup();
        // Each of a caller's constraints is checked, so one with too many only fails to own it.
        digests.truncate(CONSTRAINTS_MAX);
        Self(digests.into())
    }

    /// Returns whether the owner had this constraint, too.
    pub(crate) fn has(&self, constraint: &Constraint) -> bool {
        digest(constraint).is_some_and(|digest| self.0.contains(&digest))
    }

    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        put_varint(out, self.0.len() as u64);
        self.0.iter().for_each(|digest| out.extend_from_slice(&digest.to_be_bytes()));
    }

    pub(crate) fn read(decoder: &mut Decoder<'_>) -> Result<Self, Malformed> {
        let count = decoder.varint()?;
        if count > CONSTRAINTS_MAX as u64 {
            return Err("owner has too many constraints");
        }
        (0..count).map(|_| decoder.i64()).collect::<Result<_, _>>().map(Self)
    }
}

/// A user is the same through a gateway, a remote client and a handle. No caller can choose its
/// own first constraint, so the digest need not resist a search.
fn digest(constraint: &Constraint) -> Option<i64> {
    let parts: &[&[u8]] = match constraint {
        Constraint::User(user) => &[user.as_bytes()],
        Constraint::Client(client) if !client.user.is_empty() => &[client.user.as_bytes()],
        Constraint::Keys(keys) => &[&keys.access.to_be_bytes(), &keys.key, &keys.range_end],
        _ => return None,
    };
    let mix = |state: u64, number: u64| SplitMix64::new(state ^ number).draw();
    let mut state = 0;
    for part in parts {
        state = mix(state, part.len() as u64);
        state = part.iter().fold(state, |state, byte| mix(state, (*byte).into()));
    }
    Some(state as i64)
}

/// A remote client has one, and each restriction of its handle adds another.
const CONSTRAINTS_MAX: usize = 16;
