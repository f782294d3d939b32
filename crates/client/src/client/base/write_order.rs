//! Keeps the writes of a key in the order of their calls, although one of them reads first.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::{Command, KeySpan, Response, prefix_end};

use crate::client::Client;
use crate::client::base::backend::TaskKind;
use crate::client::base::background::before;
use crate::client::base::error::Error;
use crate::client::base::local::LocalState;
use crate::client::base::pending::Pending;
use crate::client::base::version_gate::{HELD_COUNT_MAX, HELD_SIZE_MAX};
use crate::client::base::wait_line::{LineTicket, WaitLine};

/// The writes of all handles that are derived from one, which later writes must not overtake.
#[derive(Default)]
pub(crate) struct WriteOrder {
    /// The number of turns. While there is none, a write takes no lock.
    count: AtomicUsize,
    turns: Mutex<OpenTurns>,
}

/// Each turn has a line, in which it is the first until it ends.
#[derive(Default)]
struct OpenTurns {
    /// Only the last turn of each key, because that waits for the earlier ones.
    of_keys: BTreeMap<Bytes, WaitLine>,
    of_ranges: Vec<(KeySpan, WaitLine)>,
    /// The sum of the sizes of the writes.
    size: usize,
}

/// The right to write some keys after all earlier writes of them. Dropping it passes that on.
struct WriteTurn {
    local: Arc<LocalState>,
    spans: Vec<KeySpan>,
    size: usize,
    earlier: Vec<WaitLine>,
    line: WaitLine,
    _first: LineTicket,
}

impl Client {
    /// Runs a write of several requests in the background, between the earlier and the later writes
    /// of its key. It gets a handle with the rest of the timeout.
    #[cfg(feature = "serde")]
    pub(crate) fn write_in_turn<F>(
        &self,
        key: &Bytes,
        size: usize,
        write: impl FnOnce(Self) -> F + Send + 'static,
    ) -> Pending<Response>
    where
        F: Future<Output = Result<Response, Error>> + Send + 'static,
    {
        let spans = vec![self.whole_span(key, &Bytes::new())];
        self.run_in_turn(spans, size, TaskKind::Foreign, async |client, turn| {
            let result = write(client).await;
            drop(turn);
            result
        })
    }

    /// Proposes a valid command after the earlier writes of its keys.
    pub(crate) fn submit(&self, mut command: Command) -> Pending<Response> {
        if !self.has_unsent_writes() || self.has_turn || command.overtakes() {
            return self.submit_with_version(command);
        }
        let mut spans = Vec::new();
        command.visit_keys(&mut |key, end| {
            spans.push(self.whole_span(key, end.as_deref().unwrap_or(&Bytes::new())));
        });
        if self.local.order.turns.lock().overlapping(&spans).is_empty() {
            return self.submit_with_version(command);
        }
        self.run_in_turn(spans, command.encoded_len(), TaskKind::Own, async |client, turn| {
            let sent = client.submit_with_version(command);
            drop(turn);
            sent.await
        })
    }

    /// Returns whether a write has not left yet, although its method has returned.
    pub(crate) fn has_unsent_writes(&self) -> bool {
        self.local.order.count.load(Ordering::Acquire) > 0
    }

    /// Blocks until there is no such write and nothing is being put back, for at most `timeout`.
    /// Applications must not use it.
    #[doc(hidden)]
    pub fn wait_for_unsent_writes(&self, timeout: Duration) {
        if !self.has_unsent_writes() && !self.has_open_returns() {
            return;
        }
        let client = self.clone();
        let lines = self.local.order.turns.lock().overlapping(&[KeySpan::From(Bytes::new())]);
        let all = Pending::steps(self.runtime(), async move {
            ended(&lines).await;
            client.returns_ended().await;
            Ok(())
        });
        let _ended = { all }.wait_timeout(timeout);
    }

    fn run_in_turn<F>(
        &self,
        spans: Vec<KeySpan>,
        size: usize,
        kind: TaskKind,
        write: impl FnOnce(Self, WriteTurn) -> F + Send + 'static,
    ) -> Pending<Response>
    where
        F: Future<Output = Result<Response, Error>> + Send + 'static,
    {
        let Some(turn) = WriteTurn::take(&self.local, spans, size) else {
            return Pending::ready(Err(Error::Overloaded));
        };
        let client = self.clone();
        let deadline = client.now() + client.timeout;
        let (promise, pending) = self.runtime.promise();
        let task = async move {
            let waited = before(&client, deadline, ended(&turn.earlier)).await;
            let timeout = deadline.saturating_since(client.now());
            match waited {
                Ok(Some(())) if !timeout.is_zero() => {
                    promise(write(Self { timeout, has_turn: true, ..client }, turn).await);
                }
                Ok(_) => {
                    promise(Err(Error::TimedOut));
                    // The later writes wait only for this one.
                    ended(&turn.earlier).await;
                }
                Err(stopped) => promise(Err(stopped)),
            }
        };
        self.runtime.spawn(kind, Box::pin(task)).detach();
        pending
    }

    /// Returns the keys that a request selects, with the prefix of the namespace.
    fn whole_span(&self, key: &Bytes, end: &Bytes) -> KeySpan {
        let Some(prefix) = self.namespace.as_deref() else { return KeySpan::new(key, end) };
        let whole = |key: &[u8]| Bytes::from([prefix, key].concat());
        let end = match &end[..] {
            [] => Bytes::new(),
            [0] => prefix_end(prefix),
            end => whole(end),
        };
        KeySpan::new(&whole(key), &end)
    }
}

async fn ended(lines: &[WaitLine]) {
    for line in lines {
        line.join().first().await;
    }
}

impl OpenTurns {
    /// Returns the lines of the turns that have a key in one of the spans.
    fn overlapping(&self, spans: &[KeySpan]) -> Vec<WaitLine> {
        let mut lines = Vec::new();
        for span in spans.iter().filter(|span| !span.is_empty()) {
            let from_start = (Bound::Included(start(span)), Bound::Unbounded);
            let keys = BTreeMap::range::<[u8], _>(&self.of_keys, from_start);
            lines.extend(keys.take_while(|(key, _)| span.contains(key)).map(|(_, it)| it.clone()));
            for (range, line) in &self.of_ranges {
                if range.contains(start(span)) || span.contains(start(range)) {
                    lines.push(line.clone());
                }
            }
        }
        lines
    }
}

fn start(span: &KeySpan) -> &[u8] {
    let (KeySpan::Key(start) | KeySpan::From(start) | KeySpan::Range { start, .. }) = span;
    start
}

impl WriteTurn {
    /// Returns `None` if too many writes wait.
    fn take(local: &Arc<LocalState>, spans: Vec<KeySpan>, size: usize) -> Option<Self> {
        let order = &local.order;
        let mut turns = order.turns.lock();
        let is_full = order.count.load(Ordering::Acquire) >= HELD_COUNT_MAX
            || turns.size + size > HELD_SIZE_MAX
            || turns.of_ranges.len() >= RANGES_MAX;
        if is_full {
            return None;
        }
        let earlier = turns.overlapping(&spans);
        let line = WaitLine::default();
        for span in &spans {
            match span {
                KeySpan::Key(key) => _ = turns.of_keys.insert(key.clone(), line.clone()),
                range => turns.of_ranges.push((range.clone(), line.clone())),
            }
        }
        turns.size += size;
        order.count.fetch_add(1, Ordering::AcqRel);
        Some(Self { local: local.clone(), spans, size, earlier, _first: line.join(), line })
    }
}

impl Drop for WriteTurn {
    fn drop(&mut self) {
        let mut turns = self.local.order.turns.lock();
        for span in &self.spans {
            if let KeySpan::Key(key) = span
                && turns.of_keys.get(key).is_some_and(|last| last.is(&self.line))
            {
                turns.of_keys.remove(key);
            }
        }
        turns.of_ranges.retain(|(_, line)| !line.is(&self.line));
        turns.size -= self.size;
        self.local.order.count.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Each write is compared with all ranges that wait.
const RANGES_MAX: usize = 1_024;
