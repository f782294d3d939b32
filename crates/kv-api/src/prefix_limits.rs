//! Limits and usage of a prefix.

use std::fmt;

use bytes::Bytes;

use crate::validate::check_name;
use crate::{CommandRequest, KeyVisitor, KvError, Limits};

/// The limits of all keys with one prefix. The default has none, and only counts the usage.
///
/// ```
/// use quorate_kv_api::PrefixLimits;
/// let limits = PrefixLimits::default().keys(10_000).bytes(64 << 20).writes_per_second(100);
/// assert_eq!((limits.keys_max, limits.watches_max), (Some(10_000), None));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct PrefixLimits {
    /// The largest number of keys.
    #[prost(uint64, optional, tag = "1")]
    pub keys_max: Option<u64>,
    /// The largest size of the current keys and values together. Old versions do not count.
    #[prost(uint64, optional, tag = "2")]
    pub bytes_max: Option<u64>,
    /// The largest number of writing requests that each member accepts in a second.
    #[prost(uint64, optional, tag = "3")]
    pub writes_per_second_max: Option<u64>,
    /// The largest number of watches on each member.
    #[prost(uint64, optional, tag = "4")]
    pub watches_max: Option<u64>,
}

impl PrefixLimits {
    /// Sets [`Self::keys_max`].
    #[must_use]
    pub fn keys(self, max: u64) -> Self {
        Self { keys_max: Some(max), ..self }
    }

    /// Sets [`Self::bytes_max`].
    #[must_use]
    pub fn bytes(self, max: u64) -> Self {
        Self { bytes_max: Some(max), ..self }
    }

    /// Sets [`Self::writes_per_second_max`]. With 0, all writes are refused.
    #[must_use]
    pub fn writes_per_second(self, max: u64) -> Self {
        Self { writes_per_second_max: Some(max), ..self }
    }

    /// Sets [`Self::watches_max`].
    #[must_use]
    pub fn watches(self, max: u64) -> Self {
        Self { watches_max: Some(max), ..self }
    }
}

/// Sets or removes the limits of a prefix.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetLimitsRequest {
    /// The prefix; empty for all keys.
    #[prost(bytes = "bytes", tag = "1")]
    pub prefix: Bytes,
    /// The limits; `None` removes them, and ends the counting of the prefix.
    #[prost(message, optional, tag = "2")]
    pub limits: Option<PrefixLimits>,
}

impl CommandRequest for SetLimitsRequest {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        check_name(&self.prefix)
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        visit(&mut self.prefix, None);
    }
}

/// What the keys of a prefix use, and may use.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Usage {
    /// The prefix.
    pub prefix: Bytes,
    /// The number of keys.
    pub keys: u64,
    /// The size of the current keys and values.
    pub bytes: u64,
    /// The approximate space of the versions that were replaced or deleted, and are not compacted.
    pub old_bytes: u64,
    /// The limits.
    pub limits: PrefixLimits,
}

/// One of the [`PrefixLimits`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum LimitKind {
    /// [`PrefixLimits::keys_max`].
    Keys,
    /// [`PrefixLimits::bytes_max`].
    Bytes,
    /// [`PrefixLimits::writes_per_second_max`].
    WritesPerSecond,
    /// [`PrefixLimits::watches_max`].
    Watches,
    /// The share of the space quota that [`Usage::old_bytes`] may take.
    OldBytes,
}

impl LimitKind {
    /// Returns whether the limit is one of load, which each member enforces on its own.
    pub(crate) fn is_of_load(self) -> bool {
        matches!(self, Self::WritesPerSecond | Self::Watches)
    }
}

impl fmt::Display for LimitKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Keys => "keys",
            Self::Bytes => "bytes",
            Self::WritesPerSecond => "writes per second",
            Self::Watches => "watches",
            Self::OldBytes => "bytes of old versions until the next compaction",
        })
    }
}
