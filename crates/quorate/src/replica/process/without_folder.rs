//! What stands for a data folder without the feature `durable`.

use std::path::{Path, PathBuf};

use quorate_supervisor::internal::{AsideKind, ReplicaNote};

use crate::config::Config;
use crate::config::engine::Engine;
use crate::error::OpenError;
use crate::member::monitoring::problems::Problem;

/// It has no values.
pub(super) enum ReplicaFolder {}

impl ReplicaFolder {
    pub(super) fn hold(path: &Path) -> Result<Self, OpenError> {
        Err(crate::data::no_folders(path))
    }

    pub(super) fn path(&self) -> &Path {
        match *self {}
    }

    pub(super) fn engine(&self) -> Option<Engine> {
        match *self {}
    }

    pub(super) fn change_engine(
        &self,
        _config: &Config,
        _begin: &dyn Fn(Engine),
        _is_cancelled: &dyn Fn() -> bool,
    ) -> Option<Problem> {
        match *self {}
    }

    pub(super) fn probe(&self) -> Result<(), OpenError> {
        match *self {}
    }

    pub(super) fn problems_of_data_aside(&mut self) -> Vec<Problem> {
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

    pub(super) fn put_aside(&self, _kind: AsideKind) -> Result<(), String> {
        match *self {}
    }
}
