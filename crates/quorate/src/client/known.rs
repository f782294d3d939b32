//! Responses about the cluster that do not require a leader.

use std::ops::Deref;

use quorate_kv_api::{
    AlarmResponse, CommandResponse, MembersResponse, RangeRequest, ResponseHeader,
};

use crate::client::Client;
use crate::client::pending::Pending;
use crate::client::seam::{Request, Response};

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
    /// Creates a value that a quorum has confirmed; for implementations of
    /// [`Seam`](crate::seam::Seam).
    pub fn current(value: T) -> Self {
        Self { value, is_current: true }
    }

    /// Applies `change` to the value.
    pub(crate) fn map<U>(self, change: impl FnOnce(T) -> U) -> Known<U> {
        Known { value: change(self.value), is_current: self.is_current }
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
        self.known(Request::Members)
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
        self.known(Request::Alarms)
    }

    /// Waits until this member has applied all acknowledged writes, unless there is no leader.
    /// Returns the header of its state.
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`](crate::Error::Stopped), [`Error::Overloaded`](crate::Error::Overloaded).
    #[doc(hidden)]
    pub fn catch_up(&self) -> Pending<Known<ResponseHeader>> {
        let request = Request::Range(RangeRequest::header_only().into());
        let pending = self.seam().submit_known(request, self.timeout());
        pending.then(|known| Ok(known.map(|range| *range.header().expect("a range has a header"))))
    }

    fn known<T: TryFrom<CommandResponse> + 'static>(&self, request: Request) -> Pending<Known<T>> {
        let pending = self.seam().submit_known(request, self.timeout());
        pending.then(|known| {
            Ok(known.map(|response: Response| {
                response.into_command().expect("a request is answered in kind")
            }))
        })
    }
}
