//! The receipts of tagged writes. Results are never too large to keep in a simulation.

use std::collections::BTreeMap;

use quorate_kv_api::receipts::{RECEIPTS_PER_CLIENT_MAX, ReceiptFault, WriteTag};
use quorate_kv_api::{Command, CommandResponse, KvError, Proposal};
use quorate_types::{CommandId, since};

use super::{CommandEffect, Model};

type CommandResult = Result<CommandResponse, KvError>;

#[derive(Debug, Default)]
pub(crate) struct ModelReceipts {
    clients: BTreeMap<u128, ModelClient>,
    /// The last write of any client that was forgotten.
    forgotten: u64,
    /// The result of every execution, by client and sequence. Nothing is removed from it.
    executed: BTreeMap<(u128, u64), Vec<CommandResult>>,
}

#[derive(Debug, Default)]
struct ModelClient {
    floor: u64,
    last_index: u64,
    /// [`ModelReceipts::forgotten`] when the client came.
    forgotten: u64,
    results: BTreeMap<u64, CommandResult>,
}

impl ModelReceipts {
    pub(crate) fn client_count(&self) -> usize {
        self.clients.len()
    }

    /// Returns the results of all executions of a write.
    pub(crate) fn executions(&self, client: u128, sequence: u64) -> &[CommandResult] {
        self.executed.get(&(client, sequence)).map_or(&[], Vec::as_slice)
    }

    fn settled(&self, tag: &WriteTag) -> Option<CommandResult> {
        let new = ModelClient { forgotten: self.forgotten, ..ModelClient::default() };
        let client = self.clients.get(&tag.client()).unwrap_or(&new);
        let floor = client.floor.max(tag.floor);
        let is_new = (floor..floor + RECEIPTS_PER_CLIENT_MAX).contains(&tag.sequence)
            && tag.after_index >= client.forgotten;
        let forgotten = (!is_new).then_some(Err(KvError::Receipt(ReceiptFault::Forgotten)));
        client.results.get(&tag.sequence).cloned().or(forgotten)
    }

    fn record(&mut self, tag: &WriteTag, index: u64, result: &CommandResult) {
        let new = ModelClient { forgotten: self.forgotten, ..ModelClient::default() };
        let client = self.clients.entry(tag.client()).or_insert(new);
        client.floor = client.floor.max(tag.floor);
        client.last_index = index;
        client.results = client.results.split_off(&client.floor);
        client.results.insert(tag.sequence, result.clone());
        self.executed.entry((tag.client(), tag.sequence)).or_default().push(result.clone());
    }

    fn forget(&mut self, last_index: u64) {
        for (_, idle) in self.clients.extract_if(.., |_, it| it.last_index <= last_index) {
            self.forgotten = self.forgotten.max(idle.last_index);
        }
    }
}

impl Model {
    pub(crate) fn receipts(&self) -> &ModelReceipts {
        &self.receipts
    }

    /// Executes a command, unless its tag shows that it is settled.
    pub(super) fn execute_once(&mut self, proposal: &Proposal, id: CommandId) -> CommandEffect {
        let tag = proposal.tag.filter(|_| self.cluster().version >= since::RECEIPTS);
        if let Some(result) = tag.and_then(|tag| self.receipts.settled(&tag)) {
            return CommandEffect { result, changed: false };
        }
        let effect = self.execute(proposal, id);
        if let (Some(Command::ForgetClients(request)), Ok(_)) = (&proposal.command, &effect.result)
        {
            self.receipts.forget(request.last_index);
        }
        if let Some(tag) = tag {
            self.receipts.record(&tag, self.index, &effect.result);
        }
        effect
    }
}
