//! The former names of items, and accessors with the standard names of released fields.

/// The former name of [`crate::JoiningMember`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `JoiningMember`")]
pub type Newcomer<'a> = crate::JoiningMember<'a>;
