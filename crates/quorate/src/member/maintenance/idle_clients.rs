//! Removes the receipts of remote clients that no longer write.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_kv_api::Command;
use quorate_kv_api::receipts::ForgetClientsRequest;
use quorate_mvcc::Reader;
use quorate_types::Instant;

/// Remembers how far the log was at earlier times. A wrong clock can make an outcome unknown, but
/// cannot make a write happen twice.
#[derive(Debug, Default)]
pub(super) struct IdleClients {
    /// The applied index at each look, oldest first.
    looks: VecDeque<(Instant, u64)>,
}

impl IdleClients {
    /// Returns the command that is due. Followers call it too, because they may lead later.
    pub(super) fn step(&mut self, now: Instant, leads: bool, reader: &Reader) -> Option<Command> {
        if self.looks.back().is_some_and(|(last, _)| now < *last + LOOK_INTERVAL) {
            return None;
        }
        self.looks.push_back((now, reader.applied().index.get()));
        let (_, last_index) = self.looks.pop_front_if(|(at, _)| now >= *at + RECEIPTS_KEPT_FOR)?;
        let is_due = leads && reader.oldest_receipt().is_some_and(|oldest| oldest <= last_index);
        is_due.then(|| ForgetClientsRequest { last_index }.into())
    }
}

/// How long the receipts of a client outlast its last write.
const RECEIPTS_KEPT_FOR: Duration = Duration::from_mins(2);

const LOOK_INTERVAL: Duration = Duration::from_secs(10);
