//! Part of Quorate: a linearizability checker. Applications use the crate `quorate-testkit`.
//!
//! Linearizability: decides whether concurrent calls are equivalent to some sequential order.
//!
//! A [`Model`] specifies an object that is used by one caller at a time. [`check`] takes the calls
//! of the real object, a list of [`Operation`]s, and searches for an order of all of them that the
//! model permits and that puts every operation between its call and its return.
//!
//! ```
//! use quorate_linear::{Limits, Operation, Register, check};
//! use quorate_linear::{RegisterInput, RegisterOutput};
//!
//! let register = Register::new(0);
//! let write = Operation::called(1, 10, RegisterInput::Write(5));
//! let write = write.returned(40, RegisterOutput::Done);
//! let read = |called: u64, found| {
//!     Operation::called(2, called, RegisterInput::Read)
//!         .returned(called + 5, RegisterOutput::Value(found))
//! };
//! // While the write runs, a read may find the old value or the new one …
//! let good = [write.clone(), read(15, 0), read(25, 5)];
//! assert!(check(&register, &good, &Limits::default()).is_linearizable());
//! // … but not the new one first.
//! let bad = [write, read(15, 5), read(25, 0)];
//! let verdict = check(&register, &bad, &Limits::default());
//! assert_eq!(verdict.counterexample().expect("the order is wrong").culprit, 2);
//! ```
//!
//! The search is that of Wing and Gong (1993) with Lowe's cache of visited configurations (2017).
//! Keys are independent objects (Herlihy and Wing's locality), so each is searched alone, all in
//! turns. Some rules prune the search: an operation that only reads is ordered as soon as it fits;
//! one without a known outcome is ordered only where it changes something; of equal ones, the one
//! that returned first is ordered first; and no operation is ordered if a read that returns soon
//! would then be impossible.

#![warn(missing_debug_implementations)]

mod culprit;
mod entries;
mod explain;
mod hash;
pub mod list_append;
mod model;
mod models;
mod multi_register;
mod operation;
mod parts;
pub mod record;
mod search;
mod table;

pub use self::model::{Model, Step};
pub use self::models::{
    CasInput, CasOutput, CasRegister, KeyValue, KeyValueInput, KeyValueOutput, Mutex, MutexInput,
    Register, RegisterInput, RegisterOutput,
};
pub use self::multi_register::MultiRegister;
pub use self::operation::Operation;
pub use self::parts::{Counterexample, Exhausted, Limits, Part, Verdict, check};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
