//! Instances of a service and their storage format.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_kv_api::KeyValue;

/// An instance of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Instance {
    /// Its name, which is unique within the service, not empty and without a slash.
    pub name: String,
    /// Its address, in any form that its clients understand.
    pub address: String,
    /// Additional information.
    pub metadata: BTreeMap<String, String>,
}

impl Instance {
    /// Creates an instance without metadata.
    ///
    /// ```
    /// # use quorate::recipes::Instance;
    /// let instance = Instance::new("a", "10.0.0.1:80").with("zone", "north");
    /// ```
    pub fn new(name: impl Into<String>, address: impl Into<String>) -> Self {
        Self { name: name.into(), address: address.into(), metadata: BTreeMap::new() }
    }

    /// Adds an entry to the metadata.
    ///
    /// ```
    /// use quorate::recipes::Instance;
    /// let instance = Instance::new("a", "10.0.0.1:80").with("zone", "north");
    /// assert_eq!(instance.metadata["zone"], "north");
    /// ```
    #[must_use]
    pub fn with(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// Reads the instance from a key below the prefix of a service; `None` if the key is not an
    /// instance.
    pub(super) fn of(prefix: &str, kv: &KeyValue) -> Option<Self> {
        let name = kv.key.strip_prefix(prefix.as_bytes())?;
        let name = std::str::from_utf8(name).ok()?;
        if name.is_empty() || name.contains('/') {
            return None;
        }
        let InstanceRecord { address, metadata } = InstanceRecord::decode(&kv.value[..]).ok()?;
        Some(Self { name: name.to_owned(), address, metadata })
    }
}

/// The value of an instance's key.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct InstanceRecord {
    #[prost(string, tag = "1")]
    address: String,
    #[prost(btree_map = "string, string", tag = "2")]
    metadata: BTreeMap<String, String>,
}

impl InstanceRecord {
    pub(super) fn of(instance: &Instance) -> Self {
        Self { address: instance.address.clone(), metadata: instance.metadata.clone() }
    }
}
