//! The header `Idempotency-Key` as an argument of an axum handler.

use axum::extract::{FromRequestParts, OptionalFromRequestParts};
use axum::http::StatusCode;
use axum::http::request::Parts;

use super::IdempotencyKey;

/// Takes the header `Idempotency-Key`. A request gets the status 400 unless it has exactly one, of
/// 1 to 255 bytes.
///
/// ```
/// use axum::extract::State;
/// use quorate::{Client, Error, IdempotencyKey, add};
/// async fn like(State(db): State<Client>, key: IdempotencyKey) -> Result<(), Error> {
///     db.txn().then(add("likes", 1)).run_once(key).await.map(drop)
/// }
/// ```
impl<S: Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = (StatusCode, &'static str);

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        key_in(parts)?.ok_or(INVALID)
    }
}

/// Does the same for a header that may be missing.
impl<S: Sync> OptionalFromRequestParts<S> for IdempotencyKey {
    type Rejection = (StatusCode, &'static str);

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Option<Self>, Self::Rejection> {
        key_in(parts)
    }
}

fn key_in(parts: &Parts) -> Result<Option<IdempotencyKey>, (StatusCode, &'static str)> {
    let mut values = parts.headers.get_all("idempotency-key").into_iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() || !(1..=SIZE_MAX).contains(&value.len()) {
        return Err(INVALID);
    }
    Ok(Some(IdempotencyKey::new(value)))
}

const SIZE_MAX: usize = 255;

const INVALID: (StatusCode, &str) =
    (StatusCode::BAD_REQUEST, "expected one header Idempotency-Key of 1 to 255 bytes\n");
