//! Which keys, and which point of the history.

use std::time::SystemTime;

use bytes::Bytes;
use quorate_kv_api::{KeySpan, KvError, prefix_end};

use crate::client::base::error::Error;
use crate::client::keys::prefix::{Prefix, ambiguous};

/// The keys of a history, a difference or a restore. Text and bytes convert into a *prefix*.
///
/// A restore and an undo refuse such a text if it ends in a letter or a digit, because `users/1`
/// also covers `users/10`. Write [`Self::key`] or [`Self::prefix`] then.
///
/// ```
/// use quorate::history::Keys;
/// assert_eq!(Keys::from("config/"), Keys::prefix("config/"));
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keys {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
    pub(super) includes_leased: bool,
    /// Whether it comes from a text that may have been meant as one key.
    is_ambiguous: bool,
}

impl Keys {
    /// Selects one key.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self::between(key.into(), Bytes::new())
    }

    /// Selects the keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let key = prefix.into();
        Self::between(key.clone(), prefix_end(&key))
    }

    /// Selects a range, as [`Range::between`](crate::Range::between) does. Not for applications.
    #[doc(hidden)]
    pub fn between(key: Bytes, range_end: Bytes) -> Self {
        Self { key, range_end, includes_leased: false, is_ambiguous: false }
    }

    /// Selects all keys.
    pub fn all() -> Self {
        Self::between(FIRST_KEY, prefix_end(b""))
    }

    /// Lets a [restore](crate::Client::restore) change keys that have a lease or had one. A key
    /// gets its earlier lease again, which needs the permission of such a put; if that lease has
    /// ended, the key is left as it is.
    ///
    /// Do not use this for the keys of locks, semaphores and elections: a holder may lose its key,
    /// and a key that comes back blocks all others until its lease ends.
    ///
    /// ```
    /// use quorate::{history::Keys, put};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let lease = node.lease(std::time::Duration::from_mins(10)).wait()?.id();
    /// let good = node.put_with(put("carts/7", "milk").lease(lease)).wait()?.header.revision;
    /// node.delete("carts/7").wait()?;
    /// assert_eq!(node.restore("carts/", good).wait()?.skipped, 1);
    /// assert_eq!(node.restore(Keys::prefix("carts/").including_leased(), good).wait()?.put, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn including_leased(self) -> Self {
        Self { includes_leased: true, ..self }
    }

    /// Checks that a restore or an undo may change these keys.
    pub(super) fn check_revertible(&self) -> Result<(), Error> {
        if self.key.is_empty() {
            return Err(KvError::EmptyKey.into());
        }
        self.check_unambiguous()
    }

    pub(super) fn check_unambiguous(&self) -> Result<(), Error> {
        if self.is_ambiguous {
            return Err(ambiguous(&self.key, "write `Keys::key` or `Keys::prefix`"));
        }
        Ok(())
    }

    pub(super) fn span(&self) -> KeySpan {
        match KeySpan::new(&self.key, &self.range_end) {
            KeySpan::From(start) if start.is_empty() => KeySpan::From(FIRST_KEY),
            span => span,
        }
    }
}

macro_rules! prefixes {
    ($($prefix:ty),*) => {
        $(
            impl From<$prefix> for Keys {
                fn from(prefix: $prefix) -> Self {
                    let keys = Self::prefix(prefix);
                    Self { is_ambiguous: Prefix::ends_within_name(&keys.key), ..keys }
                }
            }
        )*
    };
}

prefixes!(Bytes, Vec<u8>, String, &'static str, &'static [u8]);

/// A point of the history. A revision or a time converts into it.
///
/// ```
/// use quorate::history::At;
/// assert_eq!(At::from(7), At::Revision(7));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum At {
    /// The current revision, which a quorum confirms.
    Now,
    /// The state after this revision. The first one is 1; 0 does not mean the current one.
    Revision(i64),
    /// The last revision that the leader had noted by this time, on its own clock. It notes one
    /// every second while keys change. So the point never includes a later change, and may lack
    /// those of the second before.
    Time(SystemTime),
}

impl From<i64> for At {
    fn from(revision: i64) -> Self {
        Self::Revision(revision)
    }
}

impl From<SystemTime> for At {
    fn from(time: SystemTime) -> Self {
        Self::Time(time)
    }
}

/// Keys are not empty.
const FIRST_KEY: Bytes = Bytes::from_static(b"\0");
