//! Part of Quorate: communication between members. Applications use the crate `quorate`.
//!
//! Communication between members: the [`Transport`] trait and its implementations.
//!
//! Messages are opaque bytes, delivered with best effort: a transport may drop, duplicate and
//! reorder them, but never alters one, never delivers one to another cluster, and never blocks the
//! sender. Snapshots travel beside them as bulk streams. A member accepts messages and streams from
//! known peers only, and the memory that one peer can make it hold is bounded.
//!
//! A member that wants to join has no ids yet. It may send one request to a member at a known
//! address, and gets one response: [`Transport::contact`] and [`Inbox::introduced`].
//! Members that do not know each other yet find each other in the same way,
//! see [`Transport::introduce`].
//!
//! - [`hub`]: connects members of one process, with fault injection.
//! - [`tcp`]: connects members over TCP.
//! - [`conformance`]: checks that every transport must pass, usable for other implementations, too.

#![warn(missing_debug_implementations)]

mod bulk;
pub mod conformance;
mod counter;
mod error;
#[doc(hidden)]
pub mod events;
pub mod hub;
mod limits;
mod mailbox;
mod notices;
mod stop;
mod strangers;
pub mod tcp;
mod threads;
mod traits;
mod turns;

pub use error::{TlsFault, TransportError};
pub use limits::{
    BULK_CHUNK_SIZE_MAX, BULK_SIZE_MAX, CONTACT_COUNT_MAX, CONTACT_SIZE_MAX, CONTACT_TIMEOUT,
    MESSAGE_SIZE_MAX, QUEUE_COUNT_MAX, QUEUE_SIZE_MAX, UNREACHABLE_INTERVAL,
};
pub use traits::{BulkSink, BulkSource, Inbox, PeerAddress, Transport};
