//! etcd's v3 API, served by a Quorate member: `etcdctl` and all other clients of etcd can use the
//! member like an etcd server.
//!
//! ```
//! use quorate::{Config, MemoryData, Node};
//! use quorate_gateway::Gateway;
//!
//! let node = Node::open(Config::in_memory(&MemoryData::new()))?;
//! let gateway = Gateway::builder(&node).listen("http://127.0.0.1:0").serve()?;
//! println!("export ETCDCTL_ENDPOINTS={}", gateway.urls()[0]);
//! gateway.close();
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The gateway runs in its own threads, so the application needs no async runtime. An application
//! that already has an HTTP server can serve [`Builder::into_router`] there.
//! [`Gateway::for_replica`] follows a replica, and [`Builder::into_channel`] serves `etcd-client`
//! in the same process.

#![warn(missing_debug_implementations)]

mod browsers;
mod builder;
mod calls;
mod console;
mod json;
mod login;
mod metrics;
mod pages;
mod proto;
mod publication;
mod refusal;
mod server;
mod services;
mod settings;
mod urls;
mod v2;
mod version;

pub use builder::{Builder, GrpcChannel};
pub use console::outside::operate;
pub use console::settings::ConsoleSettings;
pub use login::jwt::Jwt;
pub use login::settings::{AuthSettings, AuthSettingsError};
pub use server::Gateway;
pub use server::socket::ListenError;
pub use server::tls::Tls;
pub use settings::{ClientLimits, ServiceSet};
