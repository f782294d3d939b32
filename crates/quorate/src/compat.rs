//! Released names and signatures, as adapters to the present ones.

#![expect(deprecated, reason = "this module defines the deprecated items")]

pub(crate) mod logins;
pub(crate) mod names;
pub mod seam;
pub(crate) mod simulation;
