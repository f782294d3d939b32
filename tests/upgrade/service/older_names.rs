// The names that `calls.rs` uses and release 0.1.3 lacks.

use quorate::recipes::Job;
use quorate::{LazyRequest, Txn};

trait StartSession {
    fn start(db: &Client, ttl: Duration) -> LazyRequest<Session> {
        Session::open(db, ttl.as_secs().cast_signed())
    }
}

impl StartSession for Session {}

trait ThenEnqueue {
    fn then_enqueue(self, jobs: &Jobs, payload: &bytes::Bytes) -> Result<Txn, Error>;
}

impl ThenEnqueue for Txn {
    fn then_enqueue(self, jobs: &Jobs, payload: &bytes::Bytes) -> Result<Txn, Error> {
        Ok(self.then(jobs.enqueuing(payload, Duration::ZERO)?))
    }
}

trait ClaimWithin {
    fn claim_within(&self, timeout: Duration) -> LazyRequest<Option<Job>>;
}

impl ClaimWithin for Jobs {
    fn claim_within(&self, timeout: Duration) -> LazyRequest<Option<Job>> {
        self.claim_timeout(timeout)
    }
}
