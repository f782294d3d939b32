//! Damage on the disk that was repaired.

use std::fmt;
use std::path::PathBuf;

/// A damaged file, and what was done about it. Its `Display` is a readable description.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Repair {
    /// The damaged file, or the folder if no single file is known.
    pub path: PathBuf,
    /// What was wrong with it.
    pub damage: String,
    /// What was done.
    pub remedy: Remedy,
}

/// How damage was repaired.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Remedy {
    /// A single flipped bit was corrected, because other data show its right value.
    BitCorrected,
    /// The file was written again, from memory or from another file.
    Rewritten,
    /// The log was written again, without the entries that the state contains.
    LogRebuilt,
    /// The state was replaced, from the log or by a snapshot of another member.
    StateReplaced,
    /// The state is flushed, so that the present entries in the log files are not needed.
    EntriesDropped,
}

impl Repair {
    /// Creates the description of a repair. Applications must not use it.
    #[doc(hidden)]
    pub fn new(path: impl Into<PathBuf>, damage: impl Into<String>, remedy: Remedy) -> Self {
        Self { path: path.into(), damage: damage.into(), remedy }
    }
}

impl Remedy {
    /// Returns the name in metrics, such as `bit_corrected`.
    pub fn name(self) -> &'static str {
        match self {
            Self::BitCorrected => "bit_corrected",
            Self::Rewritten => "rewritten",
            Self::LogRebuilt => "log_rebuilt",
            Self::StateReplaced => "state_replaced",
            Self::EntriesDropped => "entries_dropped",
        }
    }
}

impl fmt::Display for Repair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let done = match self.remedy {
            Remedy::BitCorrected => "the bit was corrected",
            Remedy::Rewritten => "the file was written again",
            Remedy::LogRebuilt => "the log was rebuilt without the entries that the state contains",
            Remedy::StateReplaced => "the state was replaced, from the log or another member",
            Remedy::EntriesDropped => "the state is flushed, so that these entries are not needed",
        };
        write!(f, "{} was damaged ({}); {done}", self.path.display(), self.damage)
    }
}
