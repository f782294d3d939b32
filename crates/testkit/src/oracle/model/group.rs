//! Groups in the model: the commands that single callers would have sent, one after the other.

use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::group::{GroupRequest, GroupResponse, GroupedResult, GroupedTxn};
use quorate_kv_api::{Command, CommandResponse, Proposal, TargetUnion, TxnRequest};
use quorate_types::CommandId;

use super::{CommandEffect, Model, header};

impl Model {
    pub(super) fn group(
        &mut self,
        proposal: &Proposal,
        group: &GroupRequest,
        id: CommandId,
    ) -> CommandEffect {
        let caller = &proposal.caller;
        let before = self.revision;
        let all = group.requests().map(|request| request.txn.clone());
        let permitted = all.filter(|txn| self.check_caller(caller, &txn.clone().into()).is_ok());
        let success = permitted.flat_map(|txn| txn.success).collect();
        let mut contended = TxnRequest { success, ..TxnRequest::default() };
        // Only the results show whether the group keeps its position.
        let queue = self.turns.clone();
        let yielded = self.take_turn(group.turn, &contended, None);
        self.turns = queue;
        let mut results = Vec::new();
        let mut failed = None;
        for grouped in &group.transactions {
            let Some(request) = request_to_run(grouped, &results).filter(|_| yielded.is_none())
            else {
                results.push(GroupedResult::Skipped);
                continue;
            };
            let command = Some(Command::Extended(request.clone()));
            let single = Proposal {
                command,
                since: 0,
                caller: caller.clone(),
                tag: None,
                full: proposal.full,
                proposed_ms: proposal.proposed_ms,
            };
            results.push(match self.execute(&single, id).result {
                Ok(CommandResponse::Extended(response)) => {
                    if failed.is_none() {
                        failed = response.failed_comparison.map(|index| index as usize);
                        contended.compare = request.txn.compare;
                    }
                    GroupedResult::Executed(response)
                }
                other => GroupedResult::Refused(other.expect_err("responses are in kind")),
            });
        }
        let has_committed = results.iter().any(|result| result.revision().is_some());
        self.take_turn(group.turn, &contended, failed.filter(|_| !has_committed));
        let response = GroupResponse { header: header(self.revision), results, yielded };
        CommandEffect { result: Ok(response.into()), changed: self.revision > before }
    }
}

/// Returns the request that a single caller would have sent after the earlier transactions; `None`
/// if the transaction has read a write that was not committed.
fn request_to_run(grouped: &GroupedTxn, earlier: &[GroupedResult]) -> Option<ExtendedRequest> {
    let mut request = grouped.request.clone();
    for (position, compare) in request.txn.compare.iter_mut().enumerate() {
        let Some(source) = grouped.sources.get(position) else { break };
        let revision = match earlier.get(*source as usize) {
            Some(GroupedResult::Executed(done)) if done.txn.succeeded => done.header.revision,
            _ => return None,
        };
        let has_read_deletion = compare.target_union == Some(TargetUnion::ModRevision(0));
        let expected = if has_read_deletion { 0 } else { revision };
        compare.target_union = Some(TargetUnion::ModRevision(expected));
    }
    Some(request)
}
