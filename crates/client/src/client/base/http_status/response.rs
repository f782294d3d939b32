//! An error as the response of an axum handler.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::client::base::error::Error;

/// Lets a handler return the error. The response has its [status](Error::http_status), and
/// `Retry-After` if a repetition may succeed. The body is a fixed text, without keys or values. An
/// error with the status 500 is logged instead.
///
/// ```
/// use axum::extract::State;
/// async fn count_visit(State(db): State<quorate::Client>) -> Result<String, quorate::Error> {
///     Ok(db.add("visits", 1).await?.to_string())
/// }
/// ```
impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.http_status()).expect("it has three digits");
        let text = match status.as_u16() {
            400 => "the request is invalid\n",
            403 => "the request is not permitted\n",
            409 => "the request conflicts with the stored data\n",
            410 => "the revision is no longer kept\n",
            413 => "the request is too large\n",
            422 => {
                "the content cannot be stored, or the idempotency key was used for another one\n"
            }
            429 => "too many requests\n",
            503 if self.is_outcome_unknown() => "unavailable; the request may have taken effect\n",
            503 => "unavailable\n",
            507 => "the store is full\n",
            _ => {
                tracing::error!(error = %self, "a request has failed");
                "internal error\n"
            }
        };
        let mut response = (status, text).into_response();
        if self.is_retryable() || status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}
