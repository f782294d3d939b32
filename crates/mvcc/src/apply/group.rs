//! Groups of transactions. Each transaction takes the way of a command, and all share one turn.

use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::group::{GroupRequest, GroupResponse, GroupedResult, GroupedTxn};
use quorate_kv_api::{Command, CommandResponse, TargetUnion};

use crate::apply::execute::{Execute, Execution};
use crate::keys::turns::written_keys;
use crate::{Journal, Operation, RequestError, StoreError};

impl Execute for GroupRequest {
    fn execute(&self, _: &mut Execution<'_, '_>) -> Result<CommandResponse, RequestError> {
        unreachable!("a group that all members know is executed in parts")
    }
}

impl Execution<'_, '_> {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M450))]
    pub(super) fn group(
        &mut self,
        group: GroupRequest,
        journal: &mut Journal,
    ) -> Result<GroupResponse, StoreError> {
        let turn = group.turn;
        let mut keys = Vec::new();
        for request in group.requests().filter(|_| !self.cluster.turns.is_empty()) {
            // A caller must not hold up the writers of keys that it may not write.
            match self.authorize(&self.caller, Operation::Txn(&request.txn)) {
                Ok(()) => keys.extend(written_keys(&request.txn)),
                Err(RequestError::Failed(failure)) => return Err(failure),
                Err(_) => {}
            }
        }
        let yielded = self.cluster.turns.wait(&turn, keys.iter().copied());
        let mut results = Vec::with_capacity(group.transactions.len());
        let mut first_conflict = None;
        for grouped in group.transactions {
            let Some(request) =
                with_source_revisions(grouped, &results).filter(|_| yielded.is_none())
            else {
                results.push(GroupedResult::Skipped);
                continue;
            };
            let command = Command::Extended(request);
            results.push(match (self.run(Some(&command), command.since(), journal)?, command) {
                (Ok(CommandResponse::Extended(response)), Command::Extended(request)) => {
                    if let Some(index) = response.failed_comparison {
                        first_conflict.get_or_insert((request.txn, index as usize));
                    }
                    GroupedResult::Executed(response)
                }
                (result, _) => GroupedResult::Refused(result.expect_err("responses are in kind")),
            });
        }
        // A group that has committed anything has had its turn.
        let is_futile = results.iter().all(|result| result.revision().is_none());
        let conflict = first_conflict.as_ref().filter(|_| is_futile);
        self.note_txn_turn(&turn, yielded.as_ref(), conflict.map(|(txn, at)| (txn, *at)));
        Ok(GroupResponse { header: self.header(), results, yielded })
    }
}

/// Returns the request with the revisions of its sources; `None` if a source was not committed.
fn with_source_revisions(
    grouped: GroupedTxn,
    earlier: &[GroupedResult],
) -> Option<ExtendedRequest> {
    let GroupedTxn { mut request, sources } = grouped;
    for (source, compare) in sources.iter().zip(&mut request.txn.compare) {
        let revision = earlier.get(*source as usize)?.revision()?;
        if compare.target_union != Some(TargetUnion::ModRevision(0)) {
            compare.target_union = Some(TargetUnion::ModRevision(revision));
        }
    }
    Some(request)
}
