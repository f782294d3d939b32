//! What every call stands on: the backend and the runtime, results in flight, errors, and the state
//! that the handles of a process share. Remote clients use only this layer.

pub mod backend;
pub mod background;
pub(crate) mod claim_endings;
pub(crate) mod conversions;
pub mod error;
mod error_kind;
pub(crate) mod forks;
pub(crate) mod history_losses;
pub(crate) mod http_status;
#[cfg(feature = "serde")]
pub(crate) mod json;
pub mod known;
pub(crate) mod lazy_call;
pub mod lazy_request;
pub(crate) mod local;
#[cfg_attr(not(feature = "serde"), expect(dead_code, unreachable_pub, reason = "no typed values"))]
pub(crate) mod malformed;
pub mod observer;
pub mod pending;
pub(crate) mod recipe_error;
pub(crate) mod refusals;
pub(crate) mod remote_error;
pub(crate) mod request_counts;
pub(crate) mod returns;
pub mod status;
pub mod streamed;
pub(crate) mod time_of_day;
pub(crate) mod version_gate;
pub(crate) mod wait_line;
pub mod work_report;
pub(crate) mod write_order;
