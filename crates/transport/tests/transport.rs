//! Tests with two members and more: the conformance suite, and the faults of every transport.

#[cfg(feature = "tls")]
#[path = "transport/authority.rs"]
mod authority;
#[path = "transport/hub.rs"]
mod hub;
#[path = "../../../tests/common/ports.rs"]
mod ports;
#[path = "transport/presence.rs"]
mod presence;
#[path = "transport/suite.rs"]
mod suite;
#[path = "transport/tcp.rs"]
mod tcp;
#[path = "transport/tcp_clients.rs"]
mod tcp_clients;
#[path = "transport/tcp_hostile.rs"]
mod tcp_hostile;
#[path = "transport/tcp_returns.rs"]
mod tcp_returns;
#[path = "transport/tcp_strangers.rs"]
mod tcp_strangers;
#[cfg(feature = "tls")]
#[path = "transport/tls.rs"]
mod tls;
#[cfg(feature = "tls")]
#[path = "transport/tls_hostile.rs"]
mod tls_hostile;
#[cfg(feature = "tls")]
#[path = "transport/tls_openssl.rs"]
mod tls_openssl;
