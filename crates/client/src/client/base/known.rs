//! Responses about the cluster that do not require a leader.

use std::ops::Deref;

use quorate_kv_api::{
    AlarmResponse, MembersResponse, Query, RangeRequest, Response, ResponseHeader,
};

use crate::client::Client;
use crate::client::base::pending::Pending;

/// Information about the cluster, and whether it is current.
///
/// ```
/// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let members = node.known_members().wait()?;
/// if !members.is_current {
///     println!("no leader confirms that these are all members");
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Known<T> {
    /// The response.
    pub value: T,
    /// Whether a quorum confirmed that this includes everything that was acknowledged before the
    /// call. Otherwise there is no leader, and the value comes from the member's own state, which
    /// may be stale.
    pub is_current: bool,
}

impl<T> Known<T> {
    /// Creates a value that a quorum has confirmed.
    pub fn current(value: T) -> Self {
        Self { value, is_current: true }
    }
}

impl<T> Deref for Known<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl Client {
    /// Returns the members as [`Self::members`] does, and whether they are current.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let known = node.known_members().wait()?;
    /// println!("{} members, confirmed: {}", known.members.len(), known.is_current);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::members`].
    pub fn known_members(&self) -> Pending<Known<MembersResponse>> {
        self.known(Query::Members, Response::into_command)
    }

    /// Returns the alarms as [`Self::alarms`] does, and whether they are current.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let alarms = node.known_alarms().wait()?;
    /// assert!(alarms.is_current && alarms.alarms.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::alarms`].
    pub fn known_alarms(&self) -> Pending<Known<AlarmResponse>> {
        self.known(Query::Alarms, Response::into_command)
    }

    /// Waits until this member has applied all acknowledged writes, unless there is no leader.
    /// Returns the header of its state.
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`](crate::Error::Stopped), [`Error::Overloaded`](crate::Error::Overloaded).
    #[doc(hidden)]
    pub fn catch_up(&self) -> Pending<Known<ResponseHeader>> {
        self.known(Query::Range(RangeRequest::header_only().into()), |it| it.header().copied())
    }

    fn known<T: 'static>(
        &self,
        query: Query,
        pick: fn(Response) -> Option<T>,
    ) -> Pending<Known<T>> {
        self.query(Query::Known(Box::new(query)), move |response| {
            let (response, is_current) = response.into_known();
            Some(Known { value: pick(response)?, is_current })
        })
    }
}
