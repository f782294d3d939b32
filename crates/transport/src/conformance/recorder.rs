//! An inbox that records what it receives.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Read;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use quorate_types::MemberId;

use crate::{BulkSource, Inbox, TransportError};

/// Records everything that arrives, and can be set to block or to refuse.
pub struct Recorder {
    seen: Mutex<Seen>,
    changed: Condvar,
}

impl std::fmt::Debug for Recorder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recorder").finish_non_exhaustive()
    }
}

/// What a [`Recorder`] has received so far, and how it reacts.
#[derive(Default)]
pub struct Seen {
    /// All messages with their senders, in order of arrival.
    pub messages: Vec<(MemberId, Bytes)>,
    /// How often each peer was reported as unreachable.
    pub unreachable: BTreeMap<MemberId, u64>,
    /// The number of calls for bulk streams that began.
    pub bulk_begun: u64,
    /// The result of each finished call for a bulk stream: sender, header, and the content or the
    /// error.
    pub bulk: Vec<(MemberId, Bytes, Result<Vec<u8>, String>)>,
    /// How to handle bulk streams.
    pub bulk_plan: BulkPlan,
    /// All requests of unknown peers, in order of arrival.
    pub contact_requests: Vec<Bytes>,
    /// The response to requests of unknown peers; by default, the request itself.
    pub contact_response: Option<Result<Bytes, String>>,
    /// Requests of unknown peers block until this is cleared.
    pub contacts_stalled: bool,
    /// All responses to this member's own requests, with the member that each request was meant
    /// for.
    pub contact_responses: Vec<(Option<MemberId>, Bytes)>,
    /// Called once, within the next message call and before the message is recorded.
    pub act: Option<Box<dyn FnOnce() + Send>>,
    /// Messages block in the inbox call until this is cleared.
    pub stalled: bool,
    /// Set after `stop` returned; any later call fails the check.
    pub closed: bool,
    /// The number of calls after `closed` was set.
    pub calls_after_close: u64,
}

impl std::fmt::Debug for Seen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Seen").finish_non_exhaustive()
    }
}

/// How a [`Recorder`] handles bulk streams.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BulkPlan {
    /// Read all and accept.
    #[default]
    Take,
    /// Refuse at once.
    RefuseFirst,
    /// Read all, then refuse.
    RefuseLast,
    /// Read one byte, then accept.
    LeaveEarly,
}

impl Recorder {
    /// Creates a recorder that has received nothing and does not block.
    pub fn new() -> Self {
        Self { seen: Mutex::default(), changed: Condvar::new() }
    }

    /// Returns what was received so far, and the settings, which may be changed.
    pub fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock()
    }

    /// Releases blocked calls.
    pub fn open_gate(&self) {
        let mut seen = self.seen.lock();
        (seen.stalled, seen.contacts_stalled) = (false, false);
        drop(seen);
        self.changed.notify_all();
    }

    /// Waits until `done` returns true.
    ///
    /// # Panics
    ///
    /// If that takes longer than 30 seconds; the message contains `what`.
    pub fn wait(&self, what: &str, done: impl Fn(&Seen) -> bool) {
        self.wait_while_doing(what, || {}, done);
    }

    /// Calls `act` repeatedly until `done` returns true.
    ///
    /// # Panics
    ///
    /// If that takes longer than 30 seconds; the message contains `what`.
    pub fn wait_while_doing(
        &self,
        what: &str,
        mut act: impl FnMut(),
        done: impl Fn(&Seen) -> bool,
    ) {
        let deadline = Instant::now() + WAIT_MAX.get();
        while Instant::now() < deadline {
            act();
            let mut seen = self.seen.lock();
            let pause = Instant::now() + ACT_INTERVAL;
            while !done(&seen) {
                if self.changed.wait_until(&mut seen, pause).timed_out() {
                    break;
                }
            }
            if done(&seen) {
                return;
            }
        }
        panic!("waited in vain for {what}");
    }

    fn enter(&self) -> MutexGuard<'_, Seen> {
        let mut seen = self.seen.lock();
        if seen.closed {
            seen.calls_after_close += 1;
        }
        seen
    }

    fn read(source: &mut dyn BulkSource, plan: BulkPlan) -> Result<Vec<u8>, String> {
        let mut content = Vec::new();
        let read = match plan {
            BulkPlan::RefuseFirst => return Err("refused first".to_owned()),
            BulkPlan::LeaveEarly => source.take(1).read_to_end(&mut content),
            BulkPlan::Take | BulkPlan::RefuseLast => source.read_to_end(&mut content),
        };
        read.map_err(|error| error.to_string())?;
        if plan == BulkPlan::RefuseLast { Err("refused last".to_owned()) } else { Ok(content) }
    }
}

impl Default for Recorder {
    fn default() -> Self {
        Self::new()
    }
}

impl Inbox for Recorder {
    fn message(&self, from: MemberId, message: Bytes) {
        let act = self.seen.lock().act.take();
        if let Some(act) = act {
            act();
        }
        let mut seen = self.enter();
        seen.messages.push((from, message));
        self.changed.notify_all();
        while seen.stalled {
            self.changed.wait(&mut seen);
        }
    }

    fn bulk(
        &self,
        from: MemberId,
        header: Bytes,
        source: &mut dyn BulkSource,
    ) -> Result<(), TransportError> {
        let mut seen = self.enter();
        seen.bulk_begun += 1;
        let plan = seen.bulk_plan;
        drop(seen);
        self.changed.notify_all();
        let content = Self::read(source, plan);
        let verdict = match &content {
            Ok(_) => Ok(()),
            Err(detail) => Err(TransportError::Bulk { peer: from, detail: detail.clone() }),
        };
        self.enter().bulk.push((from, header, content));
        self.changed.notify_all();
        verdict
    }

    fn unreachable(&self, peer: MemberId) {
        *self.enter().unreachable.entry(peer).or_default() += 1;
        self.changed.notify_all();
    }

    /// Unlike the others, this call may come after `stop` returned.
    fn introduced(&self, request: Bytes) -> Result<Bytes, String> {
        let mut seen = self.seen.lock();
        seen.contact_requests.push(request.clone());
        self.changed.notify_all();
        while seen.contacts_stalled {
            self.changed.wait(&mut seen);
        }
        seen.contact_response.clone().unwrap_or(Ok(request))
    }

    /// This call may come after `stop` returned, too.
    fn answered(&self, to: Option<MemberId>, response: Bytes) {
        self.seen.lock().contact_responses.push((to, response));
        self.changed.notify_all();
    }
}

/// Makes checks on this thread fail sooner, for tests of the suite. Applications must not use it.
pub fn shorten_waits(wait_max: Duration) {
    WAIT_MAX.set(wait_max);
}

thread_local! {
    /// How long a check waits before it fails: far longer than a busy machine needs.
    static WAIT_MAX: Cell<Duration> = const { Cell::new(Duration::from_secs(30)) };
}

/// How often a check repeats its action while it waits.
const ACT_INTERVAL: Duration = Duration::from_millis(20);
