//! Reports of repairs to the files of a member.

use std::path::Path;

use quorate_mvcc::StoreError;
use quorate_storage::Repair;
use quorate_transport::events::defer;
use tracing::{Level, warn};

use crate::data::OpenData;

impl OpenData {
    /// Logs a repair of the opening, and keeps it for the member.
    pub(crate) fn note(&mut self, repair: Repair) {
        log(&repair);
        self.repairs.push(repair);
    }
}

/// Logs a repair.
pub(crate) fn log(repair: &Repair) {
    let file = repair.path.display().to_string();
    let remedy = repair.remedy.name();
    let text = repair.to_string();
    defer(Level::WARN, move || warn!(%file, remedy, "{text}"));
}

/// Returns the file that a failure of the store names.
pub(crate) fn damaged_file(damage: &StoreError) -> Option<&Path> {
    match damage {
        StoreError::Storage(cause) => cause.corruption().map(|(path, _)| path),
        _ => None,
    }
}
