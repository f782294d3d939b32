//! The former names of items, and accessors with the standard names of released fields.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::ByteSize;

use crate::TransportError;
use crate::hub::Hub;
use crate::tcp::{Security, TcpStats, TcpTuning};

/// The former name of [`crate::CONTACT_COUNT_MAX`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `CONTACT_COUNT_MAX`")]
pub const INTRODUCTION_COUNT_MAX: usize = crate::CONTACT_COUNT_MAX;

/// The former name of [`crate::CONTACT_SIZE_MAX`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `CONTACT_SIZE_MAX`")]
pub const INTRODUCTION_SIZE_MAX: ByteSize = crate::CONTACT_SIZE_MAX;

/// The former name of [`crate::CONTACT_TIMEOUT`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `CONTACT_TIMEOUT`")]
pub const INTRODUCTION_TIMEOUT: Duration = crate::CONTACT_TIMEOUT;

/// The former name of [`crate::tcp::contact()`].
///
/// # Errors
///
/// The same as with that name.
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `contact`")]
pub fn introduce(
    address: &str,
    request: Bytes,
    security: &Security,
    timeout: Duration,
) -> Result<Bytes, TransportError> {
    crate::tcp::contact(address, request, security, timeout)
}

impl Hub {
    /// The former name of [`Self::contact`].
    ///
    /// # Errors
    ///
    /// The same as with that name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `contact`")]
    pub fn introduce(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        self.contact(address, request, timeout)
    }
}

impl TcpStats {
    /// Returns [`Self::introductions`].
    #[must_use]
    pub fn contact_requests(&self) -> u64 {
        self.introductions
    }
}

impl TcpTuning {
    /// Returns [`Self::bulk_answer_timeout`].
    #[must_use]
    pub fn bulk_response_timeout(&self) -> Duration {
        self.bulk_answer_timeout
    }
}

/// The former name of [`contact_requests`](crate::conformance::contact_requests).
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `contact_requests`")]
pub mod introductions {
    pub use crate::conformance::contact_requests::{
        are_given_up_in_time, are_refused, end_when_the_member_stops,
        get_responses as are_answered, keep_no_peer_out, of_members_who_are_unknown,
    };
}
