//! What stands for a data folder without the feature `durable`.

use std::path::{Path, PathBuf};

use quorate_supervisor::internal::ReplicaNote;

use crate::error::OpenError;

/// It has no values.
pub(super) enum ReplicaFolder {}

impl ReplicaFolder {
    pub(super) fn hold(path: &Path) -> Result<Self, OpenError> {
        Err(crate::data::no_folders(path))
    }

    pub(super) fn path(&self) -> &Path {
        match *self {}
    }

    pub(super) fn order(&self) -> PathBuf {
        match *self {}
    }

    pub(super) fn take_order(&self) -> bool {
        match *self {}
    }

    pub(super) fn note(&self) -> Result<ReplicaNote, OpenError> {
        match *self {}
    }

    pub(super) fn store_note(&self, _note: &ReplicaNote) -> Result<(), OpenError> {
        match *self {}
    }

    pub(super) fn put_aside(&self, _is_kept: bool) -> Result<(), String> {
        match *self {}
    }
}
