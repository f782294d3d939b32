//! The tables of the parts of a status.

use super::{proto_enum, proto_message, proto_struct};
use crate::LogPosition;
use crate::status::{Counters, HealthReport, MemberReport, Membership, Role, SnapshotProgress};

proto_message!(Membership);

proto_enum! {
    Role { 1 => Follower, 2 => Candidate, 3 => Leader }
}

proto_struct! {
    LogPosition { 1: term, 2: index }
    HealthReport { 1: taken, 2: last, 3: known_change, 4: members }
    MemberReport { 1: member, 2: matched, 3: silent, 4: version }
    SnapshotProgress { 1: peer, 2: is_outgoing, 3: done, 4: size_max, 5: resumptions }
    Counters {
        1: messages_refused, 2: last_refusal, 3: messages_dropped, 4: progress_repaired,
        5: snapshots_installed, 6: appends_postponed, 7: fetches_postponed,
        8: read_requests_dropped, 9: stalled_leaderships, 10: memberships_applied,
        11: elections_won, 12: reads_by_clock,
    }
}
