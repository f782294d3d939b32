//! Where a member keeps its data.

use std::path::{Path, PathBuf};

use crate::config::Config;
use crate::config::memory::MemoryData;

/// Where a member keeps its data.
#[derive(Clone, Debug)]
pub enum Data {
    /// In this folder, which is created if it does not exist. A relative path is resolved against
    /// the working directory of the process when the member is opened. Needs the feature `durable`.
    Folder(PathBuf),
    /// In memory, until the last handle to it is dropped. For tests.
    Memory(MemoryData),
}

impl From<PathBuf> for Data {
    fn from(folder: PathBuf) -> Self {
        Self::Folder(folder)
    }
}

impl From<&Path> for Data {
    fn from(folder: &Path) -> Self {
        Self::Folder(folder.to_owned())
    }
}

/// The data of the member with this configuration.
impl From<&Config> for Data {
    fn from(config: &Config) -> Self {
        config.data.clone()
    }
}

impl From<&MemoryData> for Data {
    fn from(data: &MemoryData) -> Self {
        Self::Memory(data.clone())
    }
}
