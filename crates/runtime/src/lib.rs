//! Part of Quorate: threads, tasks, timers and wakers. Applications use the crate `quorate`.
//!
//! Members and remote clients share them.
//!
//! | module | content |
//! |---|---|
//! | `threads` | starts and blocks threads, which are coroutines in a simulation |
//! | `duty` | what a member uses a thread for |
//! | `clock` | the clock, and deadlines |
//! | `signal` | wakes one waiter, and blocks a thread on a future |
//! | `oneshot` | passes one response to a thread or a task |
//! | `wakers` | tells our wakers from those of the application, and catches panics |
//! | `relay`, `wake_queue` | the thread that calls the application's wakers, and its batches |
//! | `executor` | tasks and timers, without a thread or a clock |
//! | `timers` | an executor with a clock, and the loop of its thread |
//! | `foreign_tasks` | the thread for tasks that call application code |
//! | `time_slice` | lets a task yield whose reads are always ready |
//! | `activity` | knows whether futures have work to do, for the clock of a test |

pub mod activity;
pub mod clock;
pub mod duty;
pub mod executor;
pub mod foreign_tasks;
pub mod oneshot;
pub mod relay;
pub mod signal;
mod sync;
pub mod threads;
pub mod time_slice;
pub mod timers;
pub mod wake_queue;
pub mod wakers;
