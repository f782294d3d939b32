//! Backups: the whole content of a cluster in one file, and new clusters from such a file.
//!
//! [`Node::backup`](crate::Node::backup) writes a backup while the cluster is in use, [`save`]
//! writes one from the data of a stopped member. [`verify`] checks a backup. [`restore`] creates
//! the data of a member of a new cluster from it.
//!
//! ```
//! use quorate::backup::{self, Restore};
//! use quorate::{Config, MemoryData, Node};
//!
//! let node = Node::open(Config::in_memory(&MemoryData::new()))?;
//! node.put("kept", "for ever").wait()?;
//! let mut file = Vec::new();
//! let info = node.backup(&mut file)?;
//! assert_eq!(backup::verify(&file[..])?, info);
//!
//! let data = MemoryData::new();
//! backup::restore(&file[..], &Config::in_memory(&data), &Restore::default())?;
//! let node = Node::open(Config::in_memory(&data))?;
//! assert!(node.get("kept").wait()?.is_some());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A backup contains the same data as a Raft snapshot, with a header and a trailer.
//! `docs/disk_format.md` describes it byte by byte. A backup can also be a snapshot of etcd; see
//! [`Format`].

mod error;
pub(crate) mod file;
mod options;
pub(crate) mod reading;
pub(crate) mod restoring;
pub(crate) mod writing;

pub use crate::data::last_backup::BackupInfo;
pub use error::BackupError;
pub use options::{Format, Options};
pub use reading::verify;
pub use restoring::{Restore, RestoreOptions, restore};
pub use writing::{Source, save};
