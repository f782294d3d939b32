//! The encoding of refusals.

use quorate_types::positional::{wire_enum, wire_struct};

use crate::receipts::ReceiptFault;
use crate::{AuthError, KvError, LimitKind, V2Error, V2ErrorKind};

wire_enum! {
    KvError {
        0 => EmptyKey,
        1 => KeyNotFound,
        2 => ValueProvided,
        3 => LeaseProvided,
        4 => TooManyOperations { count, limit },
        5 => TooDeep { limit },
        6 => DuplicateKey,
        7 => InvalidSortOption,
        8 => RequestTooLarge { size, limit },
        9 => LeaseNotFound { lease },
        10 => Compacted { requested, compact_revision },
        11 => FutureRevision { requested, current },
        12 => LeaseExists { lease },
        13 => LeaseTtlTooLarge { ttl, limit },
        14 => KeyTooLarge { size, limit },
        15 => ValueTooLarge { size, limit },
        16 => EmptyWatchRange,
        17 => TooManyWatches { limit },
        18 => ResponseTooLarge { limit },
        19 => NoSpace,
        20 => Corrupt,
        21 => UnorderedStream,
        22 => InvalidAlarm,
        23 => InvalidMember,
        24 => MemberNotFound { member },
        25 => MemberExists { member },
        26 => PeerAddressExists { address },
        27 => NotLearner { member },
        28 => NoVoterLeft,
        29 => TooManyMembers { limit },
        30 => MembersChanged,
        31 => MemberDataLost { member },
        32 => MembersNotKept,
        33 => MalformedCommand,
        34 => NotReadOnly,
        35 => NotKnownToAll,
        36 => V2(cause),
        37 => NoV2InNamespace,
        38 => Auth(cause),
        39 => LimitExceeded { prefix, kind, limit },
        40 => TooManyPrefixes { limit },
        41 => ChangedSince { revision },
        42 => UnknownTime { oldest },
        43 => HistoryHeld { key, revision },
        44 => TooManyHolds { limit },
        45 => HoldTooLong { limit },
        46 => Receipt(fault),
        47 => OutOfBounds { key, value, delta, bound },
        48 => Overflow { key, value, delta },
        49 => NotANumber { key },
        50 => InvalidTtl { ttl_ms, limit_ms },
        51 => IdempotencyKeyReused { key },
        52 => UndoConflict { key, count },
    }
    ReceiptFault { 0 => Withdrawn, 1 => Forgotten, 2 => NotKept }
    AuthError {
        0 => NoUser,
        1 => InvalidToken,
        2 => LoginFailed,
        3 => UnknownCaller { user },
        4 => KeysDenied { missing },
        5 => LeaseDenied { lease, access },
        6 => NotRoot,
        7 => NotEnabled,
        8 => NoRootUser,
        9 => NoRootRole,
        10 => RootRequired,
        11 => EmptyUserName,
        12 => EmptyRoleName,
        13 => UserExists { user },
        14 => UserNotFound { user },
        15 => RoleExists { role },
        16 => RoleNotFound { role },
        17 => RoleNotGranted { user, role },
        18 => PermissionNotGranted { role },
        19 => PermissionMissing,
        20 => InvalidPermission,
        21 => Changed,
        22 => LimitReached { what, limit },
    }
    V2ErrorKind {
        0 => NotFound,
        1 => CompareFailed,
        2 => NotFile,
        3 => NotDirectory,
        4 => Exists,
        5 => RootReadOnly,
        6 => NotEmpty,
        7 => HistoryCleared,
        8 => InvalidPath,
        9 => TooDeep,
    }
    LimitKind {
        0 => Keys,
        1 => Bytes,
        2 => WritesPerSecond,
        3 => Watches,
        4 => OldBytes,
    }
}

wire_struct! {
    V2Error { kind, cause, index }
}
