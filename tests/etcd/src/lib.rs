//! Compares Quorate with a real etcd: both run the same random operations, and every field of every
//! response is compared.
//!
//! - [`generate`] creates operations from a seed; it knows the state of the store, so that most of
//!   them are useful.
//! - [`quorate`], [`wire`] and [`json`] execute them: on a member in this process, and by gRPC and
//!   JSON on an etcd that [`etcd`] runs on loopback, or on a member behind a [`gateway`].
//! - [`compare`] defines which responses count as equal. Every permitted difference has a name and
//!   a reason there, and nowhere else.
//! - [`v2`] does the same for etcd's v2 API, and [`users`] for users and roles of both APIs.
//! - [`run`] combines these modules; `tests/differential.rs` runs it against every etcd found.
//!
//! `docs/compatibility.md` describes the results, and how to run it.

pub mod compare;
pub mod etcd;
mod exchange;
pub mod gateway;
pub mod generate;
pub mod json;
pub mod operation;
#[path = "../../common/ports.rs"]
mod ports;
pub mod quorate;
pub mod run;
pub mod users;
pub mod v2;
pub mod watch;
pub mod wire;
