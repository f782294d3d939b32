//! Limits that every transport of this crate shares.

use std::time::Duration;

use quorate_types::ByteSize;

/// The longest message. Nearly all have at most 1 MiB, but a command of 32 MiB, the most that a
/// member can be configured to accept, is sent as one message, and every member must be able to
/// receive what another one accepted. This limits what one peer can make another allocate.
pub const MESSAGE_SIZE_MAX: ByteSize = ByteSize::mib(33);

/// The most messages in the queue of one peer. Consensus keeps hundreds in flight; this is room for
/// a pause of about a second in a busy cluster.
pub const QUEUE_COUNT_MAX: u32 = 65_536;

/// The most bytes in the queue of one peer: one message of the largest size, and nearly as much
/// again.
pub const QUEUE_SIZE_MAX: ByteSize = ByteSize::mib(64);

/// The longest bulk stream: more state than a member should ever hold, so that the limit never
/// keeps a member from catching up.
pub const BULK_SIZE_MAX: ByteSize = ByteSize::gib(1_024);

/// The longest chunk of a bulk stream in bytes: large enough that the overhead per chunk is
/// negligible, small enough to buffer a few for every stream.
pub const BULK_CHUNK_SIZE_MAX: usize = 256 * 1024;

/// The longest request of an unknown peer, and the longest response: room for a name, an address
/// and a list of members, but too small to exhaust memory.
pub const CONTACT_SIZE_MAX: ByteSize = ByteSize::kib(64);

/// The most requests of unknown peers that one member handles at the same time. Each costs a thread
/// for as long as its cluster takes to agree, and few members join at once.
pub const CONTACT_COUNT_MAX: usize = 8;

/// How long a member waits for the response to
/// [`Transport::introduce`](crate::Transport::introduce). A member that is up responds at once.
pub const CONTACT_TIMEOUT: Duration = Duration::from_secs(3);

/// The shortest time between two `unreachable` calls for one peer. A sender reacts by probing the
/// peer, which takes about one heartbeat; more frequent calls would bring nothing.
pub const UNREACHABLE_INTERVAL: Duration = Duration::from_millis(100);

const _: () = assert!(
    QUEUE_SIZE_MAX.bytes() >= MESSAGE_SIZE_MAX.bytes(),
    "a message of the largest size must fit into a queue"
);
