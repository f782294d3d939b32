//! Errors of the store and of requests to it.

pub use quorate_kv_api::RequestError;
pub use quorate_types::errors::StoreError;
