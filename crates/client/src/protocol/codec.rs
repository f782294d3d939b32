//! The encoding of errors and of the status. Tags are never reused.

use quorate_types::codec::{wire_enum, wire_struct};

use crate::client::error::Error;
use crate::client::recipe_error::RecipeError;
use crate::client::remote_error::RemoteError;
use crate::client::status::{Consensus, Progress, Status};

wire_enum! {
    Error {
        0 => Refused(cause),
        1 => Overloaded,
        2 => TimedOut,
        3 => OutcomeUnknown,
        4 => AnswerLost,
        5 => Stopped(cause),
        6 => Store(cause),
        7 => NoSuchMember { member },
        8 => NotTransferred { to },
        9 => NoLeader,
        10 => UnsafeChange { missing },
        11 => NotCaughtUp { member, behind },
        12 => Malformed { key, revision, cause },
        13 => Recipe(cause),
        14 => Remote(cause),
    }
    RemoteError { 0 => Unreachable { causes }, 1 => Refused { address, reason }, 2 => HistoryLost }
    RecipeError {
        0 => SessionLost { lease },
        1 => AlreadyHeld { name, lease },
        2 => NotLeader { name },
        3 => CountsDiffer { name, count },
        4 => ZeroCount { name },
        5 => TooManyConflicts { attempts },
        6 => InvalidName { name },
        7 => TakenOver { key, lease },
        8 => BadValue { key, revision, reason },
        9 => NoDelivery { name },
        10 => RequirementFailed { index, key },
        11 => NotUnique { index, term, owner },
        12 => ClaimLost { name, token },
        13 => InvalidSetting { setting, reason },
        14 => OtherNamespace,
    }
    Progress {
        0 => CatchingUp { applied, commit },
        1 => Snapshot(progress),
        2 => Sweeping { swept, target },
        3 => Hashing { hashed, target },
    }
}

wire_struct! {
    Status { name, cluster_id, member_id, revision, version, damage, consensus, progress }
    Consensus {
        term, role, leader, commit, applied, log_start, log_last, log_size, members, membership,
        survey, requests_pending, writing_for, counters,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use quorate_kv_api::KvError;
    use quorate_types::codec::{check_samples, decode, encode};
    use quorate_types::errors::{StopCause, StoreError};
    use quorate_types::status::{Counters, HealthReport, MemberReport, Membership, Role};
    use quorate_types::{ByteSize, ClusterId, Instant, LogIndex, LogPosition, MemberId, Term};

    use super::*;

    const MEMBER: MemberId = MemberId::new(7);

    #[test]
    fn errors_keep_their_bytes_text_and_kind() {
        let cause = Arc::new(StoreError::Diverged { revision: 3 });
        let malformed = Arc::new(std::io::Error::other("no"));
        let table: [(Error, &[u8]); 6] = [
            (KvError::TooManyWatches { limit: 5 }.into(), &[0, 17, 5]),
            (Error::OutcomeUnknown, &[3]),
            (Error::Stopped(StopCause::Closed), &[5, 0]),
            (Error::Store(StoreError::Repairing { cause }), &[6, 11, 10, 3]),
            (Error::UnsafeChange { missing: vec![MEMBER] }, &[10, 1, 7]),
            (
                Error::Malformed { key: "k".into(), revision: 2, cause: malformed },
                b"\x0c\x01k\x02\x02no",
            ),
        ];
        let seen = |it: Error| (it.to_string(), it.is_retryable(), it.is_outcome_unknown());
        for (error, bytes) in table {
            assert_eq!(encode(&error), bytes);
            assert_eq!(decode(encode(&error)).map(seen), Some(seen(error)));
        }
    }

    #[test]
    fn status_survives() {
        let index = LogIndex::new;
        let report =
            MemberReport { member: MEMBER, matched: index(1), silent: Duration::MAX, version: 2 };
        let health = HealthReport {
            taken: Instant::from_nanos(3),
            last: index(4),
            known_change: None,
            members: vec![report],
        };
        let consensus = Consensus {
            term: Term::new(5),
            role: Role::Leader,
            leader: Some(MEMBER),
            commit: index(6),
            applied: LogPosition::new(Term::new(5), index(6)),
            log_start: LogPosition::default(),
            log_last: index(8),
            log_size: ByteSize::kib(1),
            members: vec![MEMBER],
            membership: Arc::new(Membership::of_voters([MEMBER])),
            survey: Some(Arc::new(health)),
            requests_pending: 9,
            writing_for: None,
            counters: Counters { last_refusal: Some("too old"), ..Counters::default() },
        };
        check_samples(&[Status {
            name: "a".into(),
            cluster_id: ClusterId::new(1),
            member_id: MEMBER,
            revision: 2,
            version: 3,
            damage: None,
            consensus: Ok(consensus),
            progress: vec![Progress::Sweeping { swept: 1, target: 2 }],
        }]);
    }
}
