//! Tools for the data of a whole cluster: backups, repair, and migration from and to etcd.

#[doc(hidden)]
pub mod archive;
pub mod backup;
pub mod migration;
pub mod repair;
pub(crate) mod successor;
