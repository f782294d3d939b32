//! Holds writes back until the cluster has [`COMMANDS_VERSION_MIN`]. So no other code of the client
//! has to know the commands of earlier versions.
//!
//! A backend knows only a lower bound of the version. It is 0 in a new cluster, in a member that
//! replays its log, and in a remote client that has not connected. So the first writes of most
//! processes wait here for a moment, and then leave in their order.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kv_api::{COMMANDS_VERSION_MIN, Command, KvError, MembersResponse, Query, Response};
use quorate_types::errors::StopCause;
use quorate_types::{Backoff, Instant};

use crate::client::Client;
use crate::client::base::backend::{Backend, ResponsePromise};
use crate::client::base::background::{before, in_background};
use crate::client::base::error::Error;
use crate::client::base::forks;
use crate::client::base::pending::Pending;

/// The gate of all handles that are derived from one.
#[derive(Default)]
pub(crate) struct VersionGate {
    /// Whether the cluster has the version, and no write is held. The version never falls.
    is_open: AtomicBool,
    queue: Mutex<HeldWrites>,
}

#[derive(Default)]
struct HeldWrites {
    writes: VecDeque<HeldWrite>,
    /// The encoded size of their commands.
    size: usize,
    /// Whether a [`GateKeeper`] runs. It may be sending writes that it has taken from here.
    has_keeper: bool,
}

struct HeldWrite {
    backend: Arc<dyn Backend>,
    command: Command,
    deadline: Instant,
    /// Gets the request in flight before `ended` is fulfilled.
    sent: Arc<Mutex<Option<Pending<Response>>>>,
    /// Ends the wait at the gate.
    ended: ResponsePromise,
}

/// The task that sends or fails the held writes. It runs while there are any.
struct GateKeeper {
    /// The handle of one of them.
    client: Client,
    /// How often its question was refused.
    refused_count: usize,
    has_finished: bool,
}

impl Client {
    /// Opens the gate whatever the version is, so that a simulation can write as an old release
    /// does. Applications must not use it.
    #[doc(hidden)]
    pub fn open_version_gate(&self) {
        self.local.gate.is_open.store(true, Ordering::Release);
    }

    /// Proposes a valid command as soon as the cluster has the version for it.
    pub(super) fn submit_with_version(&self, command: Command) -> Pending<Response> {
        if self.local.gate.is_open.load(Ordering::Acquire) || command.passes_version_gate() {
            return forks::submit(&*self.backend, command, self.timeout);
        }
        self.submit_at_gate(command)
    }

    fn submit_at_gate(&self, command: Command) -> Pending<Response> {
        let gate = &self.local.gate;
        let has_version = self.has_writable_version();
        let mut queue = gate.queue.lock();
        if has_version && !queue.has_keeper {
            gate.is_open.store(true, Ordering::Release);
            drop(queue);
            return forks::submit(&*self.backend, command, self.timeout);
        }
        let size = queue.size + command.encoded_len();
        if queue.writes.len() >= HELD_COUNT_MAX || size > HELD_SIZE_MAX {
            return Pending::ready(Err(Error::Overloaded));
        }
        let (ended, has_passed) = self.runtime.promise();
        let sent = Arc::default();
        queue.size = size;
        queue.writes.push_back(HeldWrite {
            backend: self.backend.clone(),
            command,
            deadline: self.now() + self.timeout,
            sent: Arc::clone(&sent),
            ended,
        });
        let has_keeper = std::mem::replace(&mut queue.has_keeper, true);
        drop(queue);
        if !has_keeper {
            in_background(
                self,
                GateKeeper { client: self.clone(), refused_count: 0, has_finished: false }.run(),
            );
        }
        Pending::steps(self.runtime(), async move {
            has_passed.await?;
            let request = sent.lock().take().expect("the keeper has sent the write");
            request.await
        })
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M519))]
    fn has_writable_version(&self) -> bool {
        self.backend.cluster_version() >= COMMANDS_VERSION_MIN
    }
}

impl GateKeeper {
    async fn run(mut self) {
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
        let mut question = None;
        let mut refusal = Error::TimedOut;
        while !self.finish_if_empty() {
            if self.client.has_writable_version() {
                self.send_all();
                continue;
            }
            let Some(deadline_first) = self.fail_overdue(&refusal) else { continue };
            let client = &self.client.clone();
            let now = client.now();
            let until = deadline_first.min(now + backoff.next_pause());
            // It ends before the write, which so learns why no member responds.
            let timeout = deadline_first.saturating_since(now) * 3 / 4;
            let asked = question.get_or_insert_with(|| old_member(&client.with_timeout(timeout)));
            let mut waited = before(client, until, asked).await;
            if let Ok(Some(response)) = waited {
                question = None;
                self.note_response(response, &mut refusal);
                if client.has_writable_version() {
                    continue;
                }
                waited = before(client, until, pending()).await;
            }
            if let Err(stopped) = waited {
                self.fail_all(&stopped);
            }
        }
    }

    /// Updates the error that the held writes get at their deadline, or fails them at once.
    fn note_response(&mut self, old_member: Result<Option<KvError>, Error>, refusal: &mut Error) {
        match old_member {
            Ok(cause) => *refusal = cause.map_or(Error::TimedOut, Error::Refused),
            // These say nothing about the writes.
            Err(Error::TimedOut | Error::Overloaded) => {}
            Err(Error::Refused(_)) => self.ask_as_next_caller(),
            Err(error) if error.is_retryable() => *refusal = error,
            Err(error) => self.fail_all(&error),
        }
    }

    /// Takes the rights of another held write, because the present caller may not list the members.
    fn ask_as_next_caller(&mut self) {
        self.refused_count += 1;
        let queue = self.client.local.gate.queue.lock();
        let position = self.refused_count.checked_rem(queue.writes.len());
        let backend = position.map(|position| queue.writes[position].backend.clone());
        drop(queue);
        if let Some(backend) = backend {
            self.client = self.client.with_backend(backend);
        }
    }

    /// Lets the next held write start another keeper, unless there is one for this keeper.
    fn finish_if_empty(&mut self) -> bool {
        let mut queue = self.client.local.gate.queue.lock();
        self.has_finished = queue.writes.is_empty();
        queue.has_keeper = !self.has_finished;
        self.has_finished
    }

    /// Takes the writes out of the queue. A backend and a promise may call the application's
    /// wakers, so they are used without the lock.
    fn take_all(&self) -> VecDeque<HeldWrite> {
        let mut queue = self.client.local.gate.queue.lock();
        queue.size = 0;
        std::mem::take(&mut queue.writes)
    }

    fn send_all(&self) {
        for HeldWrite { backend, command, deadline, sent, ended } in self.take_all() {
            let left = deadline.saturating_since(self.client.now());
            if left.is_zero() {
                ended(Err(Error::TimedOut));
                continue;
            }
            let request = forks::submit(&*backend, command, left);
            *sent.lock() = Some(request);
            ended(Ok(Response::Done));
        }
    }

    fn fail_all(&self, error: &Error) {
        for write in self.take_all() {
            (write.ended)(Err(error.clone()));
        }
    }

    /// Fails the writes whose timeout has passed. Returns the first deadline of the others.
    fn fail_overdue(&self, error: &Error) -> Option<Instant> {
        let now = self.client.now();
        let mut queue = self.client.local.gate.queue.lock();
        let (overdue, waiting): (VecDeque<_>, _) =
            std::mem::take(&mut queue.writes).into_iter().partition(|write| write.deadline <= now);
        queue.writes = waiting;
        queue.size -= overdue.iter().map(|write| write.command.encoded_len()).sum::<usize>();
        let deadline_first = queue.writes.iter().map(|write| write.deadline).min();
        drop(queue);
        for write in overdue {
            (write.ended)(Err(error.clone()));
        }
        deadline_first
    }
}

impl Drop for GateKeeper {
    /// A runtime that stops drops its tasks. The callers then learn why from their promises.
    fn drop(&mut self) {
        while !self.has_finished {
            self.fail_all(&self.client.with_stop_cause(Error::Stopped(StopCause::Closed)));
            self.finish_if_empty();
        }
    }
}

/// Asks which member holds the version down, and returns the refusal that names it.
fn old_member(client: &Client) -> Pending<Option<KvError>> {
    if client.backend.cluster_version() == 0 {
        // Mostly there is none, so no quorum is asked. This shows only why no member responds.
        return client.time_of_day().then(|_| Ok(None));
    }
    let members = client.query::<MembersResponse>(Query::Members, Response::into_command);
    members.then(|response| Ok(KvError::of_old_member(&response.members)))
}

/// A member takes as many requests by default.
pub(super) const HELD_COUNT_MAX: usize = 65_536;
pub(super) const HELD_SIZE_MAX: usize = 64 << 20;

/// The pauses between two looks at the version. A new cluster has it within milliseconds.
const PAUSE_FIRST: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);
