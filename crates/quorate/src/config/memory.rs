//! A member's data without a disk.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use quorate_mvcc::TABLES;
use quorate_storage::memory::{MemoryEngine, MemoryLog};
use quorate_types::DataId;

use crate::config::identity::Identity;
use crate::config::seal::Seal;
use crate::ids::draw_data_id;

/// The data of one member in memory, for tests and for replicas that
/// [may lose them](crate::Replicas::may_lose_data_after). Clones share the data, so a member can be
/// closed and opened again while a clone exists. Only one member at a time may use it.
///
/// ```
/// use quorate::{Config, MemoryData, Node};
/// let data = MemoryData::new();
/// let node = Node::open(Config::in_memory(&data))?;
/// node.put("kept", "until dropped").wait()?;
/// node.close().wait()?;
/// let node = Node::open(Config::in_memory(&data))?;
/// assert!(node.get("kept").wait()?.is_some());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct MemoryData {
    pub(crate) engine: MemoryEngine,
    pub(crate) log: MemoryLog,
    pub(crate) identity: Arc<Mutex<Option<Identity>>>,
    /// The id that a data folder has, too.
    pub(crate) data_id: DataId,
    /// The reason why no member may open the data.
    pub(crate) seal: Arc<Mutex<Option<Seal>>>,
    /// The address of the member that was configured at the previous opening.
    pub(crate) advertised: Arc<Mutex<Option<String>>>,
    /// The id under which the member has begun to register with a discovery service.
    #[cfg(feature = "discovery-no-provider")]
    pub(crate) registration: Arc<Mutex<Option<String>>>,
    /// Whether a member is using the data.
    pub(crate) in_use: Arc<AtomicBool>,
    /// Whether they are those of a real service, and so must fit into its container.
    pub(crate) is_in_service: bool,
}

impl MemoryData {
    /// Creates empty data.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node};
    /// let data = MemoryData::new();
    /// Node::open(Config::in_memory(&data))?.put("k", "v").wait()?;
    /// assert!(Node::open(Config::in_memory(&data))?.get("k").wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new() -> Self {
        Self {
            engine: MemoryEngine::new(TABLES),
            log: MemoryLog::new(),
            identity: Arc::default(),
            data_id: draw_data_id(),
            seal: Arc::default(),
            advertised: Arc::default(),
            #[cfg(feature = "discovery-no-provider")]
            registration: Arc::default(),
            in_use: Arc::default(),
            is_in_service: false,
        }
    }

    /// Limits the data as those of the checkpoint engine are. A simulation does that itself.
    pub(crate) fn in_service(self) -> Self {
        if quorate_runtime::threads::is_simulated() {
            return self;
        }
        self.engine.make_scarce();
        Self { is_in_service: true, ..self }
    }

    /// Returns what a loss of power would leave of the data. Applications must not use it.
    #[doc(hidden)]
    pub fn after_crash(&self) -> Self {
        let copy = Self {
            engine: self.engine.fork(),
            log: self.log.fork(),
            identity: Arc::new(self.identity.lock().clone().into()),
            seal: Arc::new((*self.seal.lock()).into()),
            advertised: Arc::new(self.advertised.lock().clone().into()),
            in_use: Arc::default(),
            ..self.clone()
        };
        copy.engine.crash();
        copy.log.crash();
        copy
    }
}

impl Default for MemoryData {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for MemoryData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MemoryData")
    }
}
