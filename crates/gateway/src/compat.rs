//! The former names of items.

use crate::{Builder, ClientLimits};

/// The former name of [`ClientLimits`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `ClientLimits`")]
pub type Bounds = ClientLimits;

impl Builder {
    /// Does the same as [`Self::limits`], its present name.
    #[doc(hidden)]
    #[deprecated(since = "0.1.1", note = "use `limits`")]
    pub fn bounds(self, limits: ClientLimits) -> Self {
        self.limits(limits)
    }
}
