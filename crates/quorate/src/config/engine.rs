//! The engines that store a member's state in its data folder.

use std::fmt;

use quorate_types::ByteSize;

/// The engine that stores a member's state in its data folder. Members of one cluster can have
/// different engines.
///
/// ```
/// use quorate::settings::Engine;
/// let config = quorate::Config::new("data").engine(Engine::Checkpoint);
/// assert!(config.validate().is_ok());
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize), serde(rename_all = "lowercase"))]
#[non_exhaustive]
pub enum Engine {
    /// Keeps all data in memory and writes it to checkpoint files. For small data: it compiles
    /// quickly and is faster than RocksDB, but holds at most 1 GiB unless
    /// [`Config::space_quota`](crate::Config::space_quota) says otherwise. Needs the feature
    /// `durable`.
    Checkpoint,
    /// Keeps the data on disk, with a cache in memory. For large data. Needs the feature `rocksdb`.
    RocksDb,
}

impl Engine {
    /// Returns the quota of a member without one. Data in memory must end before the memory does.
    pub(crate) fn default_quota(self) -> Option<ByteSize> {
        (self == Self::Checkpoint).then_some(ByteSize::gib(1))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Checkpoint => "checkpoint",
            Self::RocksDb => "rocksdb",
        }
    }
}

/// Formats the name that files and commands use: `checkpoint` or `rocksdb`.
impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Reads the name of an engine.
///
/// ```
/// use quorate::settings::Engine;
/// assert_eq!("rocksdb".parse(), Ok(Engine::RocksDb));
/// assert!("sqlite".parse::<Engine>().is_err());
/// ```
impl std::str::FromStr for Engine {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::Checkpoint, Self::RocksDb].into_iter();
        let found = all.find(|engine| engine.name().eq_ignore_ascii_case(name.trim()));
        found.ok_or("unknown engine, expected checkpoint or rocksdb")
    }
}
