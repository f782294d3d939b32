//! Released names and signatures, as adapters to the present ones.

#![expect(deprecated, reason = "this module defines the deprecated items")]

mod client;
mod names;
mod positional;
pub mod seam;
mod sessions;
mod work;
