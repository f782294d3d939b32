//! Part of Quorate: backups and logs in folders or buckets. Applications use the crate `quorate`.
//!
//! Applications use [`Archive`] through the crate `quorate`, and must not use the other items.
//!
//! | file | holds |
//! |---|---|
//! | `catalog.rs`, `segment.rs` | the objects, and what a listing says of them |
//! | `open.rs` | the calls for claims and backups |
//! | `chain.rs` | the calls for segments |
//! | `probe.rs` | the tests of a store |
//! | `retention.rs` | what is deleted |
//! | `store.rs`, `folder.rs`, `bucket.rs` | the stores |

#[cfg(feature = "object-store")]
mod bucket;
mod catalog;
mod chain;
mod error;
mod folder;
#[cfg_attr(not(feature = "age"), path = "without_keys.rs")]
mod keys;
mod open;
mod probe;
mod retention;
mod segment;
mod settings;
mod store;
#[cfg(test)]
mod tests;

pub use error::ArchiveError;
pub use settings::Archive;
pub use {
    catalog::{BackupName, Catalog, Claim, RestorePlan},
    chain::{Segment, SegmentReader},
    open::OpenArchive,
    segment::{ChainPart, SegmentHead, SegmentKind, SegmentName},
    settings::Encryption,
    store::{ArchiveStore, ObjectContent},
};
