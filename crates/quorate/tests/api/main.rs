//! Tests of the public API. Those that observe their whole process are programs of their own.

mod bootstrap;
mod folders;
mod members;
mod memory;
#[path = "../../../raft-node/tests/core/peer_message.rs"]
mod peer_message;
#[cfg(feature = "discovery")]
#[path = "../../../discovery/tests/discovery/peers.rs"]
mod peers;
#[path = "../../../../tests/common/ports.rs"]
mod ports;
mod remote;
