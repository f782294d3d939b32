//! Marks on data that no member may open.

use std::path::Path;

use crate::error::OpenError;

/// The reason why no member may open the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Seal {
    /// The data are being created from a backup.
    Restore,
    /// The data are being converted into a new cluster of one member.
    NewCluster,
    /// The cluster has recorded that these data were lost or are an older copy. Without this mark,
    /// they would pass for a later incarnation of the member after enough openings.
    Refused,
    /// The state is being replaced by a copy for another engine.
    #[cfg_attr(not(feature = "durable"), expect(dead_code, reason = "no engines to convert"))]
    Conversion,
}

impl Seal {
    /// Returns the name on disk.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Restore => "restore",
            Self::NewCluster => "force-new-cluster",
            Self::Refused => "refused",
            Self::Conversion => "convert-engine",
        }
    }

    /// Returns whether the data can be converted into a new cluster nevertheless.
    fn allows_repair(self) -> bool {
        !matches!(self, Self::Restore | Self::Conversion)
    }
}

/// Rejects data that may not be opened.
pub(crate) fn check_seal(seal: Option<Seal>, path: &Path) -> Result<(), OpenError> {
    let path = || path.to_owned();
    match seal {
        None => Ok(()),
        Some(Seal::Refused) => Err(OpenError::Refused { path: path() }),
        Some(work) => Err(OpenError::Unfinished { path: path(), work: work.name().to_owned() }),
    }
}

/// Rejects data that may not be repaired.
pub(crate) fn check_seal_for_repair(seal: Option<Seal>, path: &Path) -> Result<(), OpenError> {
    check_seal(seal.filter(|seal| !seal.allows_repair()), path)
}
