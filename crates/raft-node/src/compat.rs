//! The former names of items, and accessors with the standard names of released fields.

use std::sync::Arc;

use bytes::Bytes;

use crate::core::{
    Core, CoreConfig, HealthReport, MemberReport, OutboundContact, Outputs, ProposeError,
};
use crate::driver::{DriverMetrics, JoinHandler};
use crate::{TargetMember, TargetMembership};

/// The former name of [`TargetMembership`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `TargetMembership`")]
pub type Roster = TargetMembership;

/// The former name of [`TargetMember`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `TargetMember`")]
pub type RosterMember = TargetMember;

/// The former name of [`HealthReport`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `HealthReport`")]
pub type Survey = HealthReport;

/// The former name of [`MemberReport`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `MemberReport`")]
pub type Surveyed = MemberReport;

/// The former name of [`JoinHandler`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `JoinHandler`")]
pub type Receptionist = JoinHandler;

/// The former name of [`OutboundContact`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `OutboundContact`")]
pub type OutboundIntroduction = OutboundContact;

impl<T, R> Core<T, R> {
    /// The former name of [`Self::on_contact`].
    ///
    /// # Errors
    ///
    /// The same as with that name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `on_contact`")]
    pub fn introduced(&mut self, request: Bytes) -> Result<Bytes, &'static str> {
        self.on_contact(request)
    }
}

impl CoreConfig {
    /// Returns [`Self::roster`].
    #[must_use]
    pub fn target_membership(&self) -> Option<&Arc<TargetMembership>> {
        self.roster.as_ref()
    }
}

impl<T, R> Outputs<T, R> {
    /// Returns [`Self::answers`].
    pub fn responses(&self) -> &[(T, Result<R, ProposeError>)] {
        &self.answers
    }

    /// Returns [`Self::introductions`].
    #[must_use]
    pub fn contact_requests(&self) -> &[OutboundContact] {
        &self.introductions
    }
}

impl DriverMetrics {
    /// Returns [`Self::answered`].
    #[must_use]
    pub fn successes(&self) -> &[(&'static str, u64)] {
        &self.answered
    }
}
