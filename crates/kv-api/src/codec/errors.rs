//! The codes and field numbers of refusals.

use quorate_types::codec::{proto_enum, proto_error, proto_struct};

use crate::receipts::ReceiptFault;
use crate::{AuthError, KvError, LimitKind, V2Error, V2ErrorKind};

proto_error! {
    KvError {
        1 => EmptyKey,
        2 => KeyNotFound,
        3 => ValueProvided,
        4 => LeaseProvided,
        5 => TooManyOperations { 1: count, 2: limit },
        6 => TooDeep { 1: limit },
        7 => DuplicateKey,
        8 => InvalidSortOption,
        9 => RequestTooLarge { 1: size, 2: limit },
        10 => LeaseNotFound { 1: lease },
        11 => Compacted { 1: requested, 2: compact_revision },
        12 => FutureRevision { 1: requested, 2: current },
        13 => LeaseExists { 1: lease },
        14 => LeaseTtlTooLarge { 1: ttl, 2: limit },
        15 => KeyTooLarge { 1: size, 2: limit },
        16 => ValueTooLarge { 1: size, 2: limit },
        17 => EmptyWatchRange,
        18 => TooManyWatches { 1: limit },
        19 => ResponseTooLarge { 1: limit },
        20 => NoSpace,
        21 => Corrupt,
        22 => UnorderedStream,
        23 => InvalidAlarm,
        24 => InvalidMember,
        25 => MemberNotFound { 1: member },
        26 => MemberExists { 1: member },
        27 => PeerAddressExists { 1: address },
        28 => NotLearner { 1: member },
        29 => NoVoterLeft,
        30 => TooManyMembers { 1: limit },
        31 => MembersChanged,
        32 => MemberDataLost { 1: member },
        33 => MembersNotKept,
        34 => MalformedCommand,
        35 => NotReadOnly,
        36 => NotKnownToAll,
        37 => V2(1: cause),
        38 => NoV2InNamespace,
        39 => Auth(1: cause),
        40 => LimitExceeded { 1: prefix, 2: kind, 3: limit },
        41 => TooManyPrefixes { 1: limit },
        42 => ChangedSince { 1: revision },
        43 => UnknownTime { 1: oldest },
        44 => HistoryHeld { 1: key, 2: revision },
        45 => TooManyHolds { 1: limit },
        46 => HoldTooLong { 1: limit },
        47 => Receipt(1: fault),
        48 => OutOfBounds { 1: key, 2: value, 3: delta, 4: bound },
        49 => Overflow { 1: key, 2: value, 3: delta },
        50 => NotANumber { 1: key },
        51 => InvalidTtl { 1: ttl_ms, 2: limit_ms },
        52 => IdempotencyKeyReused { 1: key },
        53 => UndoConflict { 1: key, 2: count },
        54 => MemberNotStarted { 1: member, 2: name },
        55 => Frozen,
        56 => MemberNotUpdated { 1: member, 2: name },
        57 => WouldEndExpiry { 1: key },
    }
}

proto_enum! {
    ReceiptFault { 1 => Withdrawn, 2 => Forgotten, 3 => NotKept }
    AuthError {
        1 => NoUser,
        2 => InvalidToken,
        3 => LoginFailed,
        4 => UnknownCaller { 1: user },
        5 => KeysDenied { 1: missing },
        6 => LeaseDenied { 1: lease, 2: access },
        7 => NotRoot,
        8 => NotEnabled,
        9 => NoRootUser,
        10 => NoRootRole,
        11 => RootRequired,
        12 => EmptyUserName,
        13 => EmptyRoleName,
        14 => UserExists { 1: user },
        15 => UserNotFound { 1: user },
        16 => RoleExists { 1: role },
        17 => RoleNotFound { 1: role },
        18 => RoleNotGranted { 1: user, 2: role },
        19 => PermissionNotGranted { 1: role },
        20 => PermissionMissing,
        21 => InvalidPermission,
        22 => Changed,
        23 => LimitReached { 1: what, 2: limit },
    }
    V2ErrorKind {
        1 => NotFound,
        2 => CompareFailed,
        3 => NotFile,
        4 => NotDirectory,
        5 => Exists,
        6 => RootReadOnly,
        7 => NotEmpty,
        8 => HistoryCleared,
        9 => InvalidPath,
        10 => TooDeep,
    }
    LimitKind {
        1 => Keys,
        2 => Bytes,
        3 => WritesPerSecond,
        4 => Watches,
        5 => OldBytes,
    }
}

proto_struct! {
    V2Error { 1: kind, 2: cause, 3: index }
}
