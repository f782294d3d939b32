//! Part of Quorate: how new members find each other. Applications use the crate `quorate`.
//!
//! Supports three methods of etcd, so that an existing setup for etcd works here, too: a [discovery
//! URL](Discovery::url), a [token in the keys of an etcd](Discovery::token), and [records in the
//! DNS](Discovery::dns). Each results in the value of etcd's `--initial-cluster`, which is all that
//! a member needs to bootstrap the cluster together with the others.
//!
//! All calls block, and no thread is left behind for longer than a minute. Any clone of the
//! [`Discovery`] can [observe](Discovery::progress) and [cancel](Discovery::cancel) a running
//! search. Responses of servers are limited in size and time.

#![warn(missing_debug_implementations)]

mod course;
mod credentials;
mod discovery;
mod dns;
mod dns_query;
mod error;
#[doc(hidden)]
pub mod grpc;
mod http;
mod registration;
mod token;
mod url;
#[doc(hidden)]
pub mod v2_keys;

pub use course::Progress;
pub use credentials::Credentials;
pub use discovery::{Discovery, JoiningMember, Registration};
pub use error::DiscoveryError;
