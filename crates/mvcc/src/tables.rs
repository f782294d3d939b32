//! The encodings and the records that all parts of the state share.

pub(crate) mod codec;
pub(crate) mod gaps;
pub(crate) mod meta;
pub(crate) mod shared;
