//! The errors of the console's calls.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use quorate::Error;
use quorate::auth::AuthError;
use quorate::error::KvError;
use serde_json::json;
use tonic::{Code, Status};

use super::wire;

/// The reason why a call failed.
#[derive(Debug)]
pub(super) struct Failure {
    status: StatusCode,
    /// The pages choose what to show by this word.
    kind: &'static str,
    message: String,
    /// The oldest revision that can be read, if an older one was requested.
    oldest: Option<i64>,
}

impl Failure {
    fn new(status: StatusCode, kind: &'static str, message: impl Into<String>) -> Self {
        Self { status, kind, message: message.into(), oldest: None }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid", message)
    }

    pub(super) fn denied(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "denied", message)
    }

    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message)
    }

    pub(super) fn with_advice(self, advice: &str) -> Self {
        Self { message: format!("{}; {advice}", self.message), ..self }
    }

    pub(super) fn login_needed() -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "login", "log in first")
    }

    pub(super) fn read_only() -> Self {
        Self::denied("this console is read-only")
    }

    pub(super) fn conflict() -> Self {
        Self::new(StatusCode::CONFLICT, "conflict", "another client has made a change meanwhile")
    }

    pub(super) fn no_quorum() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "leaderless", "there is no quorum")
    }

    pub(super) fn too_long() -> Self {
        Self::unavailable("the request takes too long; if it changes something, it may still do so")
    }

    pub(super) fn closing() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "lost", "the member has stopped")
    }

    /// Converts the reason why a password was not accepted.
    pub(super) fn of_login(status: &Status) -> Self {
        match status.code() {
            Code::ResourceExhausted => {
                let message = "too many failed logins; try again in a minute";
                Self::new(StatusCode::TOO_MANY_REQUESTS, "unavailable", message)
            }
            Code::Unavailable => Self::unavailable("the member cannot verify passwords now"),
            Code::FailedPrecondition => Self::invalid(AuthError::NotEnabled.to_string()),
            _ => Self::denied(AuthError::LoginFailed.to_string()),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        match error {
            Error::Refused(KvError::Auth(AuthError::NoUser | AuthError::InvalidToken)) => {
                Self::login_needed()
            }
            Error::Refused(KvError::Compacted { compact_revision, .. }) => Self {
                oldest: Some(compact_revision),
                ..Self::new(StatusCode::GONE, "compacted", message)
            },
            Error::Refused(KvError::ChangedSince { .. }) => Self::conflict(),
            Error::Refused(KvError::UndoConflict { .. }) => {
                Self::new(StatusCode::CONFLICT, "conflict", message)
            }
            Error::Refused(KvError::NoSpace) => Self::invalid(format!("{message}; {MAKE_ROOM}")),
            Error::Stopped(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, "lost", message),
            _ if error.is_permission_denied() => Self::denied(message),
            _ if error.is_retryable() => Self::unavailable(message),
            _ => Self::invalid(message),
        }
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let code = match failure.status {
            StatusCode::UNAUTHORIZED => Code::Unauthenticated,
            StatusCode::FORBIDDEN => Code::PermissionDenied,
            StatusCode::CONFLICT => Code::Aborted,
            StatusCode::GONE => Code::OutOfRange,
            StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
            _ => Code::InvalidArgument,
        };
        Self::new(code, failure.message)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = json!({ "kind": self.kind, "message": self.message, "oldest": self.oldest });
        (self.status, wire::response(&body)).into_response()
    }
}

const MAKE_ROOM: &str = "compact only the history that no undo needs, or enlarge the quota or the \
    full disk, and then clear the alarm if there is one";
