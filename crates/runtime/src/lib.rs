//! The threads, tasks, timers and wakers that members and remote clients of Quorate share.
//!
//! This crate is for the other crates of Quorate. Applications must not use it.

#[doc(hidden)]
pub mod executor;
#[doc(hidden)]
pub mod threads;
#[doc(hidden)]
pub mod time_slice;
#[doc(hidden)]
pub mod wakers;
