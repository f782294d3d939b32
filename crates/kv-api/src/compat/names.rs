//! The former names of items, and accessors with the standard names of released fields.

// Variants cannot be imported through an alias of a type.
#[doc(hidden)]
pub use crate::V2Action as TreeAction;

/// The former name of [`crate::V2Error`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Error`")]
pub type TreeError = crate::V2Error;

// Variants cannot be imported through an alias of a type.
#[doc(hidden)]
pub use crate::V2ErrorKind as TreeErrorKind;

/// The former name of [`crate::V2Event`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Event`")]
pub type TreeEvent = crate::V2Event;

/// The former name of [`crate::V2Node`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Node`")]
pub type TreeNode = crate::V2Node;

/// The former name of [`crate::V2Read`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Read`")]
pub type TreeRead = crate::V2Read;

/// The former name of [`crate::V2Request`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Request`")]
pub type TreeRequest = crate::V2Request;

/// The former name of [`crate::V2Response`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Response`")]
pub type TreeResponse = crate::V2Response;

/// The former name of [`crate::V2Ttl`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Ttl`")]
pub type TreeTtl = crate::V2Ttl;

/// The former name of [`crate::V2Wait`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2Wait`")]
pub type TreeWait = crate::V2Wait;

/// The former name of [`crate::V2_VERSION`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `V2_VERSION`")]
pub const TREE_VERSION: u32 = crate::V2_VERSION;

/// The former name of [`crate::v2_path`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `v2_path`")]
#[must_use]
pub fn tree_path(path: &str) -> String {
    crate::v2_path(path)
}

/// The former name of [`crate::check_v2_path`].
///
/// # Errors
///
/// The same as with that name.
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `check_v2_path`")]
pub fn check_tree_path(path: &str) -> Result<(), crate::KvError> {
    crate::check_v2_path(path)
}

impl crate::Limits {
    /// The former name of [`Self::V2_DEPTH_MAX`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `V2_DEPTH_MAX`")]
    pub const TREE_DEPTH_MAX: usize = Self::V2_DEPTH_MAX;
}
