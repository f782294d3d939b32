//! Notifications of changes of the leader, the members and the alarms.

use std::iter::FusedIterator;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_kv_api::{AlarmMember, Member as MemberRecord};
use quorate_mvcc::{Milestone, Reader, Subscription};
use quorate_raft_node::driver::{Signal, StopCause};
use quorate_types::{MemberId, Term};

use crate::client::base::pending::Pending;
use crate::client::base::streamed::Streamed;
use crate::error::Error;
use crate::member::Member;
use crate::member::node::Node;
use crate::member::operator::Operator;
use crate::member::parked::{LongPoll, PollResult};

/// The leader, as known to a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leader {
    /// The latest term that the member has seen.
    pub term: Term,
    /// The leader of that term; `None` while the member does not know it.
    pub member: Option<MemberId>,
}

/// Returns the current state of something, and again each time it has changed: a blocking iterator,
/// or a stream through [`Self::stream`]. Of changes in quick succession, only the last one may be
/// returned. It ends when the member stops.
pub struct ChangeStream<T> {
    /// Waits for a state that differs from the given one.
    wait: Box<dyn FnMut(Option<T>) -> Pending<T> + Send>,
    pending: Pending<T>,
    has_ended: bool,
}

impl<T> std::fmt::Debug for ChangeStream<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChangeStream").finish_non_exhaustive()
    }
}

impl<T: Clone + Send + 'static> ChangeStream<T> {
    pub(crate) fn new(mut wait: impl FnMut(Option<T>) -> Pending<T> + Send + 'static) -> Self {
        let pending = wait(None);
        Self { wait: Box::new(wait), pending, has_ended: false }
    }

    /// Waits for a state that differs from `known`.
    pub(crate) fn other_than(mut self, known: Option<T>) -> Pending<T> {
        (self.wait)(known)
    }

    fn reported(&mut self, reported: Result<T, Error>) -> Option<T> {
        match reported {
            Ok(reported) => {
                self.pending = (self.wait)(Some(reported.clone()));
                Some(reported)
            }
            // Only the end of the member causes an error.
            Err(_) => {
                self.has_ended = true;
                None
            }
        }
    }
}

impl<T: Clone + Send + 'static> Iterator for ChangeStream<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        if self.has_ended {
            return None;
        }
        let reported = self.pending.wait_timeout(Duration::MAX).expect("there is no time limit");
        self.reported(reported)
    }
}

impl<T: Clone + Send + 'static> FusedIterator for ChangeStream<T> {}

impl<T: Clone + Send + Unpin + 'static> ChangeStream<T> {
    /// Looks for the next item without blocking, as [`Stream::poll_next`] does.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut changes = node.leader_changes();
    /// let next = std::future::poll_fn(|context| changes.poll_next(context));
    /// assert!(pollster::block_on(next).is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let reported = ready!(self.pending.poll_result(context));
        Poll::Ready(self.reported(reported))
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }
}

impl Node {
    /// Returns the leader, now and each time it changes. Use it to start and stop work that only
    /// one member should do. A leader may be deposed without knowing it yet, so work that must
    /// never be done twice needs a [`Mutex`](crate::recipes::Mutex) or an
    /// [`Election`](crate::recipes::Election) and its fencing token.
    ///
    /// ```
    /// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let leads = node.leader_changes().find(|leader| leader.member == Some(node.member_id()));
    /// assert!(leads.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn leader_changes(&self) -> ChangeStream<Leader> {
        self.operator.leader_changes()
    }

    /// Returns the active alarms, now and each time they change, as soon as this member learns of
    /// it.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert_eq!(node.alarm_changes().next(), Some(vec![]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn alarm_changes(&self) -> ChangeStream<Vec<AlarmMember>> {
        self.operator.alarm_changes()
    }

    /// Returns the members of the cluster, sorted by id, now and each time a member changes, as
    /// soon as this member learns of it.
    ///
    /// ```
    /// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let reported = node.member_changes().find(|members| !members.is_empty());
    /// assert_eq!(reported.unwrap()[0].id, node.member_id().get());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn member_changes(&self) -> ChangeStream<Vec<MemberRecord>> {
        self.operator.member_changes()
    }

    /// Returns a future that completes with the cause when the member has stopped:
    /// [`StopCause::Closed`] if it was closed or dropped.
    ///
    /// ```
    /// use quorate::error::StopCause;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let stopped = node.on_stop();
    /// drop(node);
    /// assert!(matches!(stopped.wait()?, StopCause::Closed));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None: the cause is the result.
    pub fn on_stop(&self) -> Pending<StopCause> {
        let attempt = |member: &Member, _: &Arc<Signal>, _| match member.driver.stop_cause() {
            Some(cause) => PollResult::Ended(Ok(cause)),
            None => PollResult::Waiting,
        };
        Pending::waiting(Box::new(LongPoll::new(self.member().clone(), Duration::MAX, attempt)))
    }
}

impl Operator {
    /// Watches the alarms; see [`Node::alarm_changes`].
    pub fn alarm_changes(&self) -> ChangeStream<Vec<AlarmMember>> {
        self.cluster_changes(|reader| reader.alarms())
    }

    /// Watches the members; see [`Node::member_changes`].
    pub fn member_changes(&self) -> ChangeStream<Vec<MemberRecord>> {
        self.cluster_changes(|reader| reader.members().list().cloned().collect())
    }

    /// Returns a part of the cluster state, now and each time it changes.
    fn cluster_changes<T: Clone + PartialEq + Send + 'static>(
        &self,
        look: fn(&Reader) -> T,
    ) -> ChangeStream<T> {
        let member = self.member.clone();
        ChangeStream::new(move |known| {
            let mut subscription: Option<Subscription> = None;
            wait(&member, move |member, signal| {
                let reader = member.reader().ok()?;
                // Registered first, so that no change is missed. If there was a change just now,
                // there is nothing to wait for.
                subscription.take();
                while subscription.is_none() {
                    let next = reader.cluster_changes() + 1;
                    let signal = signal.clone();
                    let wake = Box::new(move || signal.fire());
                    subscription = reader.wait_for(Milestone::Cluster(next), wake);
                }
                let now = look(&reader);
                (known.as_ref() != Some(&now)).then_some(now)
            })
        })
    }
}

/// Watches the leader; see [`Node::leader_changes`].
pub(crate) fn leader_changes(member: &Arc<Member>) -> ChangeStream<Leader> {
    let member = member.clone();
    ChangeStream::new(move |known| {
        wait(&member, move |member, signal| {
            // Registered first, so that no change is missed.
            member.driver.wake_on_role_change(signal);
            let probe = member.driver.probe();
            let now = Leader { term: probe.term, member: probe.leader };
            (known.map(|known: Leader| known.member) != Some(now.member)).then_some(now)
        })
    })
}

/// Waits until `look` returns something, or the member stops.
fn wait<T: Send + 'static>(
    member: &Arc<Member>,
    mut look: impl FnMut(&Member, &Arc<Signal>) -> Option<T> + Send + 'static,
) -> Pending<T> {
    let attempt = move |member: &Member, signal: &Arc<Signal>, _| {
        if let Some(stopped) = member.stop_error() {
            return PollResult::Ended(Err(stopped));
        }
        look(member, signal).map_or(PollResult::Waiting, |found| PollResult::Ended(Ok(found)))
    };
    Pending::waiting(Box::new(LongPoll::new(member.clone(), Duration::MAX, attempt)))
}
