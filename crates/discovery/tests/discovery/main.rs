//! Tests of the discovery with real services: etcd, the public discovery service, a name server.

mod dns;
mod hostile;
mod member;
mod peers;
#[path = "../../../../tests/common/ports.rs"]
mod ports;
mod recorder;
mod token;
mod url;
