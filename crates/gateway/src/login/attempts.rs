//! What a connection has shown about its user.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_kv_api::{Credentials, Secret};
use tokio::sync::Mutex;

/// The common name of the verified certificate of a connection.
#[derive(Clone, Debug)]
pub(crate) struct CommonName(pub(crate) Arc<str>);

/// The logins of one connection, which take turns.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoginQueue(pub(super) Arc<Mutex<LoginHistory>>);

#[derive(Debug, Default)]
pub(super) struct LoginHistory {
    failures: Vec<Instant>,
    /// The hash of the last accepted `Authorization` header. Clients of the v2 API send their
    /// password with each request.
    pub(super) accepted: Option<(Secret, Credentials)>,
}

impl LoginHistory {
    /// Counts an attempt as failed until [`Self::succeed`], so that cancelling it does not hide it.
    /// Returns whether it may be made.
    pub(super) fn begin(&mut self, now: Instant) -> bool {
        self.failures.retain(|failed| now.saturating_duration_since(*failed) < FAILURES_WINDOW);
        let is_allowed = self.failures.len() < FAILURES_MAX;
        self.failures.extend(is_allowed.then_some(now));
        is_allowed
    }

    pub(super) fn succeed(&mut self) {
        self.failures.pop();
    }
}

/// The limit is not for each user, because any client could then lock out root.
const FAILURES_MAX: usize = 10;
const FAILURES_WINDOW: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_count_for_a_minute_and_a_success_clears_none() {
        let mut history = LoginHistory::default();
        let now = Instant::now();
        for _ in 0..FAILURES_MAX {
            assert!(history.begin(now));
            history.succeed();
            assert!(history.begin(now));
        }
        assert!(!history.begin(now));
        assert!(history.begin(now + FAILURES_WINDOW));
    }
}
