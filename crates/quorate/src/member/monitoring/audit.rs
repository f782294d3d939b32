//! The audit of a member as an iterator and a stream.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_mvcc::AuditRecord;
use quorate_raft_node::driver::Signal;

use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::client::base::streamed::Streamed;
use crate::error::Error;
use crate::member::Member;
use crate::member::audit_log::{AuditLog, AuditQueue};
use crate::member::node::Node;
use crate::member::operator::Operator;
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
        self.operator.audit()
    }
}

impl Operator {
    /// Returns the audit of the member; see [`Node::audit`].
    pub fn audit(&self) -> Audit {
        Audit::new(&self.member.audit, AuditOwner::Member(self.member.clone()))
    }
}

/// What an audit ends with.
pub(crate) enum AuditOwner {
    Member(Arc<Member>),
    Replica(Client),
}

/// A blocking iterator over audit records; see [`Node::audit`]. It ends with its member or replica.
pub struct Audit {
    owner: AuditOwner,
    queue: Arc<Mutex<AuditQueue>>,
    pending: Option<Pending<AuditItem>>,
}

/// The number of audit records that were dropped because they were not read in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0} audit records were dropped because they were not read in time")]
pub struct Missed(pub u64);

impl Missed {
    /// Returns `false`: the dropped records do not return. The next call yields later ones.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: reading records changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

type AuditItem = Result<AuditRecord, Missed>;

impl Audit {
    pub(crate) fn new(log: &AuditLog, owner: AuditOwner) -> Self {
        Self { owner, queue: log.subscribe(), pending: None }
    }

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
        self.pending.get_or_insert_with(|| match &self.owner {
            AuditOwner::Member(member) => next_at_member(member, self.queue.clone()),
            AuditOwner::Replica(client) => next_at_replica(client, self.queue.clone()),
        })
    }
}

fn next_at_member(member: &Arc<Member>, queue: Arc<Mutex<AuditQueue>>) -> Pending<AuditItem> {
    let attempt = move |member: &Member, signal: &Arc<Signal>, _| {
        let result = take(&queue, signal).map(Ok).or_else(|| member.stop_error().map(Err));
        result.map_or(PollResult::Waiting, PollResult::Ended)
    };
    Pending::waiting(Box::new(LongPoll::new(member.clone(), Duration::MAX, attempt)))
}

fn next_at_replica(client: &Client, queue: Arc<Mutex<AuditQueue>>) -> Pending<AuditItem> {
    let client = client.clone();
    Pending::steps(client.runtime(), async move {
        loop {
            let signal = Arc::<Signal>::default();
            if let Some(item) = take(&queue, &signal) {
                return Ok(item);
            }
            // A timer fails when the replica stops.
            let mut timer = client.after(Duration::from_hours(1));
            poll_fn(|context| match signal.poll(context) {
                Poll::Ready(()) => Poll::Ready(Ok(())),
                Poll::Pending => timer.poll_result(context),
            })
            .await?;
        }
    })
}

/// Takes the next item, or lets it fire `signal`.
fn take(queue: &Mutex<AuditQueue>, signal: &Arc<Signal>) -> Option<AuditItem> {
    let mut queue = queue.lock();
    if queue.missed > 0 {
        return Some(Err(Missed(std::mem::take(&mut queue.missed))));
    }
    let record = queue.pop();
    queue.waiting = record.is_none().then(|| signal.clone());
    record.map(Ok)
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
