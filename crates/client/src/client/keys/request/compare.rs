//! Builders of the comparisons of transactions.

use bytes::Bytes;
use quorate_kv_api::{Compare, CompareResult, TargetUnion, prefix_end};

/// The left side of a comparison in a transaction. See [`value`], [`version`], [`create_revision`],
/// [`mod_revision`] and [`lease`].
///
/// ```
/// use quorate::{create_revision, lease, mod_revision, value, version};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let revision = node.put("size", "5").wait()?.header.revision;
/// let txn = node.txn().when(create_revision("size").equals(revision));
/// let txn = txn.when(mod_revision("size").less(revision + 1)).when(lease("size").equals(0));
/// let txn = txn.when(value("size").differs("6")).when(version("size").greater(0));
/// let txn = txn.when(version("absent/").prefix().equals(0));
/// assert!(txn.when(version("a").up_to("b").equals(0)).commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Comparand<T> {
    key: Bytes,
    range_end: Bytes,
    target: fn(T) -> TargetUnion,
}

/// Compares the value of `key`. If the key does not exist, every comparison fails, even an unequal
/// one.
///
/// ```
/// # use quorate::value;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// node.put("a", "1").wait()?;
/// assert!(node.txn().when(value("a").equals("1")).commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn value(key: impl Into<Bytes>) -> Comparand<Bytes> {
    Comparand::new(key, TargetUnion::Value)
}

/// Compares the version of `key`: the number of puts since it was created, or 0 if it does not
/// exist.
///
/// ```
/// # use quorate::version;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// assert!(node.txn().when(version("missing").equals(0)).commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn version(key: impl Into<Bytes>) -> Comparand<i64> {
    Comparand::new(key, TargetUnion::Version)
}

/// Compares the revision that created `key`, or 0 if it does not exist.
///
/// ```
/// # use quorate::create_revision;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let revision = node.put("a", "1").wait()?.header.revision;
/// assert!(node.txn().when(create_revision("a").equals(revision)).commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn create_revision(key: impl Into<Bytes>) -> Comparand<i64> {
    Comparand::new(key, TargetUnion::CreateRevision)
}

/// Compares the revision of the last put of `key`, or 0 if it does not exist.
///
/// ```
/// # use quorate::mod_revision;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let revision = node.put("a", "1").wait()?.header.revision;
/// assert!(node.txn().when(mod_revision("a").equals(revision)).commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn mod_revision(key: impl Into<Bytes>) -> Comparand<i64> {
    Comparand::new(key, TargetUnion::ModRevision)
}

/// Compares the lease to which `key` is attached, or 0 if it has none or does not exist.
///
/// ```
/// # use quorate::lease;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// node.put("a", "1").wait()?;
/// assert!(node.txn().when(lease("a").equals(0)).commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn lease(key: impl Into<Bytes>) -> Comparand<i64> {
    Comparand::new(key, TargetUnion::Lease)
}

impl<T> Comparand<T> {
    fn new(key: impl Into<Bytes>, target: fn(T) -> TargetUnion) -> Self {
        Self { key: key.into(), range_end: Bytes::new(), target }
    }

    /// Extends the comparison to all keys from this one to `end` (excluded). Every one of them must
    /// satisfy it; if there are none, a key that does not exist must.
    ///
    /// ```
    /// # use quorate::version;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert!(node.txn().when(version("a").up_to("c").equals(1)).commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn up_to(mut self, end: impl Into<Bytes>) -> Self {
        self.range_end = end.into();
        self
    }

    /// Extends the comparison to all keys that start with this one, as [`Self::up_to`] does.
    ///
    /// ```
    /// # use quorate::version;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(node.txn().when(version("jobs/").prefix().equals(0)).commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn prefix(self) -> Self {
        let end = prefix_end(&self.key);
        self.up_to(end)
    }

    /// Requires equality with `right`.
    ///
    /// ```
    /// # use quorate::version;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// assert!(node.txn().when(version("a").equals(1)).commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn equals(self, right: impl Into<T>) -> Compare {
        self.compare(CompareResult::Equal, right)
    }

    /// Requires a difference from `right`.
    ///
    /// ```
    /// # use quorate::value;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// assert!(node.txn().when(value("a").differs("2")).commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn differs(self, right: impl Into<T>) -> Compare {
        self.compare(CompareResult::NotEqual, right)
    }

    /// Requires a left side greater than `right`.
    ///
    /// ```
    /// # use quorate::version;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// assert!(node.txn().when(version("a").greater(0)).commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn greater(self, right: impl Into<T>) -> Compare {
        self.compare(CompareResult::Greater, right)
    }

    /// Requires a left side less than `right`.
    ///
    /// ```
    /// # use quorate::mod_revision;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("a", "1").wait()?.header.revision;
    /// assert!(node.txn().when(mod_revision("a").less(revision + 1)).commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn less(self, right: impl Into<T>) -> Compare {
        self.compare(CompareResult::Less, right)
    }

    fn compare(self, result: CompareResult, right: impl Into<T>) -> Compare {
        let compare = Compare::key(self.key, result, (self.target)(right.into()));
        Compare { range_end: self.range_end, ..compare }
    }
}
