//! A member that lags as far as it may, which real ones seldom do at the right moment.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::{Client, Pending};
use quorate_kv_api::{Command, Query, Response};

use crate::intercept::{InnerBackend, Interceptor};
use crate::platform::{millis, now};

/// Serves local reads at the last revision that its client has seen.
#[derive(Clone)]
pub(super) struct LaggingMember {
    clock: Client,
    /// That revision, and until when it is served.
    seen: Arc<Mutex<(i64, Duration)>>,
}

impl LaggingMember {
    pub(super) fn wrap(db: &Client) -> Client {
        Self { clock: db.clone(), seen: Arc::default() }.before(db)
    }

    fn observe(&self, sent: Pending<Response>, pinned: Option<i64>) -> Pending<Response> {
        let seen = self.seen.clone();
        Pending::steps(self.clock.runtime(), async move {
            let mut response = sent.await?;
            let mut seen = seen.lock();
            match (response.header_mut(), pinned) {
                (Some(header), Some(revision)) => header.revision = revision,
                (Some(header), None) => *seen = (seen.0.max(header.revision), now() + LAG_MAX),
                (None, _) => seen.1 = Duration::ZERO,
            }
            Ok(response)
        })
    }
}

impl Interceptor for LaggingMember {
    fn submit(&self, to: &InnerBackend, command: Command, timeout: Duration) -> Pending<Response> {
        self.observe(to.submit(command, timeout), None)
    }

    fn query(&self, to: &InnerBackend, mut query: Query, timeout: Duration) -> Pending<Response> {
        let (revision, until) = *self.seen.lock();
        let mut pinned = None;
        if let Query::Range(read) = &mut query
            && read.range.serializable
            && read.range.revision == 0
            && read.at_least <= Some(revision)
            && now() < until
        {
            read.range.revision = revision;
            read.at_least = Some(revision);
            pinned = read.at_least;
        }
        self.observe(to.query(query, timeout), pinned)
    }
}

const LAG_MAX: Duration = millis(500);
