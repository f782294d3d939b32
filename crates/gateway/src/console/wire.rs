//! The JSON forms of keys, values and ids.

use std::time::{SystemTime, UNIX_EPOCH};

use axum::response::IntoResponse;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::failure::Failure;

/// A key or value in a request, in Base64.
#[derive(Clone, Default, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Binary(pub(super) Bytes);

impl TryFrom<String> for Binary {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        BASE64_STANDARD.decode(text).map(|bytes| Self(bytes.into()))
    }
}

/// The id of a member or lease. It is hexadecimal text, because JavaScript rounds such numbers.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Id(pub(super) u64);

impl TryFrom<String> for Id {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u64::from_str_radix(&text, 16).map(Self)
    }
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|cause| Failure::invalid(format!("bad request: {cause}")))
}

pub(super) fn response(body: &Value) -> impl IntoResponse + use<> {
    ([(CONTENT_TYPE, "application/json")], body.to_string())
}

pub(super) fn binary(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Returns the size of a value and up to `size_max` of its first bytes.
pub(super) fn excerpt(value: &[u8], size_max: usize) -> Value {
    json!({ "size": value.len(), "bytes": binary(&value[..value.len().min(size_max)]) })
}

/// Returns the milliseconds since 1970, rounded up: as a point, the time of a change includes it.
pub(super) fn time(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros().div_ceil(1000) as u64)
}

pub(super) fn id(id: u64) -> String {
    format!("{id:016x}")
}

/// Returns the id of a lease; `None` for 0, which stands for no lease.
pub(super) fn lease(lease: i64) -> Option<String> {
    (lease != 0).then(|| id(lease.cast_unsigned()))
}
