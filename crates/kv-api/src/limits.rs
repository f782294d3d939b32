//! Limits on the size of requests.

/// Limits on requests. They are checked before a command is proposed, never when it is applied, so
/// members may have different limits.
///
/// ```
/// use quorate_kv_api::Limits;
/// let limits = Limits { txn_ops_max: 1000, ..Limits::default() };
/// assert_eq!(limits.request_bytes_max, 1_572_864);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The largest number of compares, and of operations in one branch, of a transaction. A nested
    /// transaction may use what the largest of these three counts leaves over. Default 128, etcd's
    /// `--max-txn-ops`. 0 allows only empty transactions. A transaction with a closure may make
    /// 10,000 reads and 1,000 writes. A higher number raises those limits, and a number below the
    /// default replaces them.
    pub txn_ops_max: u32,
    /// The largest size of an encoded command in bytes. Default 1,572,864 (1.5
    /// MiB), etcd's `--max-request-bytes`. Reads are not limited. A member raises the limits of
    /// keys, values and gRPC messages with it, unless they differ from their defaults.
    pub request_bytes_max: u32,
    /// The largest size of a key in a put, in bytes. Default 1,572,864, so that only
    /// `request_bytes_max` applies. 0 allows no puts.
    pub key_bytes_max: u32,
    /// The largest size of a value in a put, in bytes. Default 1,572,864, so that only
    /// `request_bytes_max` applies. 0 allows only empty values.
    pub value_bytes_max: u32,
    /// The shortest time to live of a lease, in seconds; shorter ones are raised to it. Default 2.
    /// A member raises this limit to one and a half election timeouts, as etcd does, because a
    /// shorter lease could expire while a leader is elected.
    pub lease_ttl_min: i64,
    /// The largest number of watches on one member, idle ones included. Default 1,000,000. 0 allows
    /// none.
    pub watches_max: u32,
}

impl Limits {
    /// Returns the largest number of compares and operations of a transaction, nested ones
    /// included. It is higher than any transaction with one level of nesting can reach. etcd has no
    /// such limit: it decodes all operations, which may be encoded in two bytes each, before it
    /// checks them.
    #[doc(hidden)]
    pub fn txn_parts_max(&self) -> u32 {
        let ops_max = self.txn_ops_max.saturating_add(1);
        ops_max.saturating_mul(ops_max).saturating_mul(2).min(Self::COMMAND_PARTS_MAX)
    }

    /// The largest nesting depth of transactions; the outermost one counts. The decoder follows at
    /// most 100 nested messages, and each nested transaction takes two. etcd has no such limit.
    pub const TXN_DEPTH_MAX: u32 = 32;

    /// The largest number of compares and operations of a transaction, nested ones included. An
    /// operation encoded in a few bytes takes a hundred times as much memory.
    pub const COMMAND_PARTS_MAX: u32 = 1 << 20;

    /// The largest size of the keys and values in one response, in bytes, plus about 100 for each
    /// key: 1 GiB. Larger ranges must be read in several requests. The limit is the same on all
    /// members, because all of them must refuse a transaction that exceeds it.
    pub const RESPONSE_BYTES_MAX: u64 = 1 << 30;

    /// The largest number of parts in the path of a v2 node. etcd has no such limit.
    pub const V2_DEPTH_MAX: usize = 256;

    /// The largest number of members of a cluster, voters and learners together.
    pub const MEMBERS_MAX: usize = 32;

    /// The largest number of addresses of one kind for one member.
    pub const MEMBER_URLS_MAX: usize = 8;

    /// The largest size of a member's name or of one of its addresses, in bytes.
    pub const MEMBER_TEXT_MAX: usize = 300;

    /// The largest number of users, and of roles, of one API. Members keep them in memory.
    pub const USERS_MAX: usize = 100_000;

    /// The largest size of one user with the names of its roles, or of one role with its
    /// permissions, in bytes. Each is written as a whole when it changes.
    pub const AUTH_RECORD_SIZE_MAX: usize = 1 << 20;

    /// The largest size of all users and roles of one API, in bytes. The space quota does not apply
    /// to them.
    pub const AUTH_SIZE_MAX: usize = 64 << 20;

    /// The largest size of one change of users and roles, and of a caller, in bytes. Such changes
    /// overtake other commands, so they must be short.
    pub const AUTH_CHANGE_SIZE_MAX: u32 = 64 << 10;

    /// The longest time to live of a lease or a v2 node, in seconds; the same as in etcd.
    pub const LEASE_TTL_MAX: i64 = 9_000_000_000;

    /// The largest number of prefixes with limits. Every member keeps them in memory.
    pub const LIMITED_PREFIXES_MAX: usize = 10_000;

    /// The largest size of such a prefix, and of the key of a hold, in bytes.
    pub const PREFIX_SIZE_MAX: u32 = 1024;

    /// The largest number of holds on the history. Each compaction reads all their keys.
    pub const HOLDS_MAX: usize = 1024;

    /// The largest number of revisions that a hold keeps from compaction. Any caller that may write
    /// a key can create a hold, so this bounds the disk space that it takes from others.
    pub const HELD_REVISIONS_MAX: u64 = 10_000_000;
}

// The command, its nested transactions and the innermost operation must all be decodable.
const _: () = {
    // The nesting depth of messages at which `prost` stops decoding.
    let decoder_depth_max: u32 = 100;
    assert!(1 + 2 * (Limits::TXN_DEPTH_MAX - 1) + 2 <= decoder_depth_max);
};

impl Default for Limits {
    fn default() -> Self {
        Self {
            txn_ops_max: 128,
            request_bytes_max: 1_572_864,
            key_bytes_max: 1_572_864,
            value_bytes_max: 1_572_864,
            lease_ttl_min: 2,
            watches_max: 1_000_000,
        }
    }
}
