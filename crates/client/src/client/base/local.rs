//! What the tasks of one process share, so that they wait for each other instead of colliding.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;

use crate::client::Client;
use crate::client::base::version_gate::VersionGate;
use crate::client::base::write_order::WriteOrder;

/// The state of all handles that are derived from one.
#[derive(Default)]
pub(crate) struct LocalState {
    pub(crate) owner: quorate_runtime::threads::HandleOwner,
    pub(crate) gate: VersionGate,
    pub(crate) order: WriteOrder,
    first: PartList,
}

/// One value of each type. It only grows, so readers need no lock.
#[derive(Default)]
pub(crate) struct PartList(OnceLock<(Box<dyn Any + Send + Sync>, Box<PartList>)>);

impl PartList {
    /// Returns the value of a type, which begins as the default. A later layer keeps it private.
    pub(crate) fn get<T: Default + Send + Sync + 'static>(&self) -> &T {
        let mut list = self;
        loop {
            let (part, rest) = list.0.get_or_init(|| (Box::<T>::default(), Box::default()));
            match part.downcast_ref() {
                Some(part) => return part,
                None => list = rest,
            }
        }
    }

    /// Drops all values.
    #[cfg(feature = "serde")]
    pub(crate) fn clear(&mut self) {
        self.0.take();
    }
}

impl LocalState {
    /// Returns the value of a type, which a recipe keeps private.
    pub(crate) fn part<T: Default + Send + Sync + 'static>(&self) -> &T {
        self.first.get()
    }

    /// Returns the value of a type and a key, which exists while it is used.
    pub(crate) fn shared<T: Default + Send + Sync + 'static>(&self, key: ScopedKey) -> Arc<T> {
        self.part::<WeakTable<ScopedKey, T>>().get(key)
    }
}

/// A key with the namespace and the caller of a handle. Only equal handles act for each other.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ScopedKey {
    key: Bytes,
    namespace: Option<Arc<[u8]>>,
    caller: Vec<u8>,
}

impl ScopedKey {
    /// Returns a key that is the same in all namespaces.
    pub(crate) fn of_caller(client: &Client) -> Self {
        Self { namespace: None, ..Self::new(client, Bytes::new()) }
    }

    pub(crate) fn new(client: &Client, key: Bytes) -> Self {
        let caller = client.backend.caller().encode_to_vec();
        Self { key, namespace: client.namespace.clone(), caller }
    }
}

/// Values by name, which exist while they are used.
pub(crate) struct WeakTable<K, V> {
    /// The values, and their number after the unused ones were last removed.
    entries: Mutex<(BTreeMap<K, Weak<V>>, usize)>,
}

impl<K, V> Default for WeakTable<K, V> {
    fn default() -> Self {
        Self { entries: Mutex::default() }
    }
}

impl<K: Ord, V: Default> WeakTable<K, V> {
    pub(crate) fn get(&self, key: K) -> Arc<V> {
        let (entries, used) = &mut *self.entries.lock();
        if let Some(value) = entries.get(&key).and_then(Weak::upgrade) {
            return value;
        }
        if entries.len() > 2 * *used {
            entries.retain(|_, value| value.strong_count() > 0);
            *used = entries.len();
        }
        let value = Arc::default();
        entries.insert(key, Arc::downgrade(&value));
        value
    }
}
