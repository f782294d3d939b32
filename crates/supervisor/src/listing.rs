//! What a source knows of the replicas.

use std::collections::BTreeSet;

use crate::mailbox::REPLICAS_MAX;

/// The replicas that a source knows at one time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct Listing {
    pub(crate) addresses: Vec<String>,
    /// Whether the order is the same for all replicas and at all times.
    pub(crate) is_ordered: bool,
    /// The number of replicas that the platform wants, if the source knows it.
    pub(crate) wanted: Option<usize>,
    /// Whether the platform removes the replicas with the last names first.
    pub(crate) has_ordinals: bool,
    /// Whether further replicas may exist.
    pub(crate) is_sample: bool,
}

impl Listing {
    /// Lists replicas in an order that is the same for all of them and at all times. The first ones
    /// create the cluster. Addresses beyond the first 2,048 are ignored.
    pub fn ordered(addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut seen = BTreeSet::new();
        let addresses = addresses.into_iter().map(Into::<String>::into);
        let addresses = addresses.filter(|address| seen.insert(address.clone()));
        Self {
            addresses: addresses.take(REPLICAS_MAX).collect(),
            is_ordered: true,
            ..Self::default()
        }
    }

    /// Lists the replicas that exist at present. Those with the lowest addresses create the
    /// cluster, and only while all listed ones respond, and each one that they hear of is listed.
    pub fn unordered(addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let sorted: BTreeSet<String> = addresses.into_iter().map(Into::into).collect();
        Self { is_ordered: false, ..Self::ordered(sorted) }
    }

    /// States that the platform removes the replicas with the last names first. Not for
    /// applications.
    #[doc(hidden)]
    pub fn with_ordinals(self) -> Self {
        Self { has_ordinals: true, ..self }
    }

    /// States that the source may have left replicas out, for example at the limit of a page. Such
    /// a listing proves no voter gone, so the replicas do not go on without one by themselves.
    pub fn sample(self) -> Self {
        Self { is_sample: true, ..self }
    }

    /// States how many replicas the platform wants. If those are fewer than the voters, the largest
    /// odd number of them votes. Zero means that the number is unknown.
    pub fn wanted(mut self, count: usize) -> Self {
        self.wanted = Some(count).filter(|count| *count > 0);
        self
    }

    /// Returns the addresses in their order. Not for applications.
    #[doc(hidden)]
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }
}
