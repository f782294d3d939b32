//! The thread that looks for responses in the entries that the state machine is late with. It reads
//! the state, which consensus must not wait for.

use quorate_storage::LogEntry;

use super::mailbox::{CoreEvent, Ticket};
use super::sync::channel::{self, Sender};
use super::{Driver, StartError, StopCause};
use crate::core::Core;
use crate::machine::StateMachine;
use crate::recovery::committed_entry;

impl<R: Send + 'static> Driver<R> {
    /// Starts the thread if the state machine has a lookahead. It ends when the result is dropped.
    pub(super) fn spawn_lookahead(
        &self,
        core: &mut Core<Ticket<R>, R>,
        machine: &impl StateMachine<Response = R>,
    ) -> Result<Option<Sender<Vec<LogEntry>>>, StartError> {
        let Some((mut lookahead, codec)) = machine.early_responses() else { return Ok(None) };
        core.set_early_codec(codec);
        let (sender, jobs) = channel::unbounded::<Vec<LogEntry>>();
        let reports = self.mailbox.clone();
        let clock = self.clock;
        self.spawn_with("quorate-ahead", jobs, move |jobs| {
            while let Ok(entries) = jobs.recv() {
                let entries: Result<Vec<_>, _> = entries.into_iter().map(committed_entry).collect();
                let entries = entries.map_err(|detail| StopCause::CorruptEntry { detail })?;
                let responses = lookahead.responses(&entries, clock.now());
                if !responses.is_empty() {
                    reports.send(CoreEvent::EarlyResponses(responses));
                }
            }
            Ok(())
        })?;
        Ok(Some(sender))
    }
}
