//! The audit of a member as an iterator and a stream.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_mvcc::AuditRecord;
use quorate_raft_node::driver::Signal;

use crate::client::pending::Pending;
use crate::client::streamed::Streamed;
use crate::error::Error;
use crate::member::Member;
use crate::member::audit_log::AuditQueue;
use crate::member::node::Node;
use crate::member::parked::{LongPoll, PollResult};

impl Node {
    /// Returns records of which caller changed what, and which one was refused, from now on.
    ///
    /// They cover the commands of the whole cluster in the order of the log, and the logins and
    /// refused reads of this member. Commands that reach this member within a snapshot are missing,
    /// and those that it applies again after a restart are repeated.
    ///
    /// The member never waits for the reader. Beyond 16 MiB of unread records it drops the oldest
    /// ones, which the iterator reports as [`Missed`].
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// let mut audit = node.audit();
    /// node.restricted_to("a/", Access::Write).put("a/1", "v").wait()?;
    /// let record = audit.next().unwrap()?;
    /// assert_eq!(record.caller.to_string(), r#"handle that may write prefix "a/""#);
    /// assert_eq!(record.outcome, AuditOutcome::Changed { keys: vec!["a/1".into()], count: 1 });
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn audit(&self) -> Audit {
        let member = self.member().clone();
        Audit { queue: member.audit.subscribe(), member, pending: None }
    }
}

/// A blocking iterator over audit records; see [`Node::audit`]. It ends when the member stops.
pub struct Audit {
    member: Arc<Member>,
    queue: Arc<Mutex<AuditQueue>>,
    pending: Option<Pending<AuditItem>>,
}

/// The number of audit records that were dropped because they were not read in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0} audit records were dropped because they were not read in time")]
pub struct Missed(pub u64);

type AuditItem = Result<AuditRecord, Missed>;

impl Audit {
    /// Waits for the next record. Returns `None` after `timeout`, or if the member has stopped.
    ///
    /// # Errors
    ///
    /// [`Missed`], after which the records continue.
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<Result<AuditRecord, Missed>> {
        let result = self.pending().wait_timeout(timeout)?;
        self.finish(result)
    }

    /// Converts the iterator into a stream.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<AuditItem>> {
        self.pending().poll_result(context).map(|result| self.finish(result))
    }

    fn finish(&mut self, result: Result<AuditItem, Error>) -> Option<AuditItem> {
        self.pending = None;
        result.ok()
    }

    fn pending(&mut self) -> &mut Pending<AuditItem> {
        let queue = self.queue.clone();
        let attempt = move |member: &Member, signal: &Arc<Signal>, _| {
            let mut queue = queue.lock();
            if queue.missed > 0 {
                return PollResult::Ended(Ok(Err(Missed(std::mem::take(&mut queue.missed)))));
            }
            if let Some(record) = queue.pop() {
                return PollResult::Ended(Ok(Ok(record)));
            }
            queue.waiting = Some(signal.clone());
            member
                .stop_error()
                .map_or(PollResult::Waiting, |stopped| PollResult::Ended(Err(stopped)))
        };
        self.pending.get_or_insert_with(|| {
            Pending::waiting(Box::new(LongPoll::new(self.member.clone(), Duration::MAX, attempt)))
        })
    }
}

impl Iterator for Audit {
    type Item = Result<AuditRecord, Missed>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_timeout(Duration::MAX)
    }
}

impl std::fmt::Debug for Audit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Audit").finish_non_exhaustive()
    }
}
