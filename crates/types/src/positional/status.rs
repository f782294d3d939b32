//! The encoding of ids, positions and the parts of a status.

use super::{Bytes, Wire, wire_enum, wire_message, wire_struct};
use crate::status::{Counters, HealthReport, MemberReport, Membership, Role, SnapshotProgress};
use crate::{ByteSize, ClusterId, DataId, Instant, LogIndex, LogPosition, MemberId, Term};

/// Encodes types as their number. `$from` returns the type, or an option of it.
macro_rules! numbers {
    ($($name:ident: $to:ident, $from:ident;)*) => {$(
        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                self.$to().put(out);
            }

            fn take(input: &mut Bytes) -> Option<Self> {
                Option::from(Self::$from(u64::take(input)?))
            }
        }
    )*};
}

numbers! {
    ClusterId: get, from_u64;
    MemberId: get, from_u64;
    DataId: get, from_u64;
    LogIndex: get, new;
    Term: get, new;
    ByteSize: bytes, new;
    Instant: as_nanos, from_nanos;
}

wire_message!(Membership);

wire_enum! {
    Role { 0 => Follower, 1 => Candidate, 2 => Leader }
}

wire_struct! {
    LogPosition { term, index }
    HealthReport { taken, last, known_change, members }
    MemberReport { member, matched, silent, version }
    SnapshotProgress { peer, is_outgoing, done, size_max, resumptions }
    Counters {
        messages_refused, last_refusal, messages_dropped, progress_repaired, snapshots_installed,
        appends_postponed, fetches_postponed, read_requests_dropped, stalled_leaderships,
        memberships_applied, elections_won, reads_by_clock,
    }
}
