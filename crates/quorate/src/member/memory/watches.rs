//! The events of watches while the memory for responses is short. Small batches never wait.

use std::cell::Cell;
use std::sync::Arc;

use prost::Message as _;
use quorate_kv_api::{WatchBatch, WatchPosition, WatchQuery};
use quorate_mvcc::{Reader, RequestError};
use quorate_raft_node::driver::{Signal, Timer, Timers};

use super::pool::{ASKING_INTERVAL, ReadTurn};
use crate::member::Member;

/// The position of a watch among the long reads, while it waits.
#[derive(Default)]
pub(crate) struct WatchTurn(Option<(ReadTurn, Timer)>);

thread_local! {
    static HAS_DEFERRED: Cell<bool> = const { Cell::new(false) };
}

/// Polls a watch of a member in this process, and also returns whether it has found events that
/// have to wait for memory. Not for applications.
#[doc(hidden)]
pub fn noting_deferral<T>(poll: impl FnOnce() -> T) -> (T, bool) {
    HAS_DEFERRED.set(false);
    (poll(), HAS_DEFERRED.get())
}

impl WatchTurn {
    /// Returns the next events, or `None` if it has to ask again at the `signal`.
    pub(crate) fn read(
        &mut self,
        member: &Member,
        reader: &Reader,
        query: &WatchQuery,
        signal: &Arc<Signal>,
    ) -> Result<Option<WatchBatch>, RequestError> {
        let pool = &member.memory.pools.responses;
        let mut turn = match self.0.take() {
            Some((turn, _)) => turn,
            None if !pool.is_tight() => return reader.watch_part(query).map(Some),
            None => match small_batch(reader, query)? {
                Some(batch) => return Ok(Some(batch)),
                None => ReadTurn::new(pool.clone()),
            },
        };
        turn.signal = signal.clone();
        let now = member.driver.now();
        if turn.reserve_step(0, now) {
            return reader.watch_part(query).map(Some);
        }
        HAS_DEFERRED.set(true);
        self.0 = Some((turn, Timers::set(&member.timers, now + ASKING_INTERVAL, signal)));
        Ok(None)
    }
}

/// Returns a few whole revisions, unless the first one is large.
pub(crate) fn small_batch(
    reader: &Reader,
    query: &WatchQuery,
) -> Result<Option<WatchBatch>, RequestError> {
    let size = query.fragment_bytes.map_or(SMALL_SIZE_MAX, |own| own.min(SMALL_SIZE_MAX));
    let mut batch =
        reader.watch_part(&WatchQuery { fragment_bytes: Some(size), ..query.clone() })?;
    if std::mem::take(&mut batch.fragment) {
        batch.next = WatchPosition::at(batch.next.revision);
        batch.events.retain(|event| event.revision() < batch.next.revision);
        return Ok((!batch.events.is_empty()).then_some(batch));
    }
    let is_small = batch.events.first().is_none_or(|it| it.encoded_len() as u64 <= SMALL_SIZE_MAX);
    Ok(is_small.then_some(batch))
}

pub(crate) const SMALL_SIZE_MAX: u64 = 32 << 10;
