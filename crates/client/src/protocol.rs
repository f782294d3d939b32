//! The bytes between a remote client and a member; `docs/client_protocol.md` specifies them.
//! Applications must not use this module.

mod codec;
mod frames;
mod long_message;
mod messages;
mod payload;

pub use self::codec::Message;
pub use self::frames::{BACKLOG_SIZE_MAX, FrameError, FrameQueue, Lane, MessageReader};
pub use self::messages::{
    ClientMessage, Heartbeat, Hello, MemberContact, MemberMessage, PROTOCOL_VERSION, Refusal,
    RequestHead, Welcome, WriteBody,
};
pub use self::payload::shared_payload;

/// The default number of requests that a client may have in flight.
pub const REQUESTS_MAX: u32 = 16_384;

/// The default total size of those requests.
pub const REQUESTS_SIZE_MAX: u64 = 64 << 20;
