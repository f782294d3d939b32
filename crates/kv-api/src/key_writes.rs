//! The keys that a command names for writing. Members check them against the limits of prefixes and
//! the room on their disks, before the command enters the log.

use bytes::Bytes;

use crate::command::Command;
use crate::extended::ExtendedRequest;
use crate::jobs::JobStep;
use crate::{DeleteRangeRequest, OpRequest, TxnRequest};

/// A change of keys that a command may make.
#[derive(Clone, Copy, Debug)]
pub enum KeyWrite<'a> {
    /// A new version of this key.
    Put(&'a Bytes),
    /// A result under this idempotency key, for which the caller needs no permission.
    Result(&'a Bytes),
    /// A deletion.
    Delete(&'a DeleteRangeRequest),
}

impl Command {
    /// Calls `visit` with each change that the command names, in both branches of a transaction.
    pub fn visit_writes(&self, visit: &mut impl FnMut(KeyWrite<'_>)) {
        match self {
            Self::Put(put) => visit(KeyWrite::Put(&put.key)),
            Self::DeleteRange(delete) => visit(KeyWrite::Delete(delete)),
            Self::Txn(txn) => visit_txn(txn, visit),
            Self::Extended(request) => request.visit_writes(visit),
            Self::Group(group) => group.requests().for_each(|request| request.visit_writes(visit)),
            // A rate holds claims back, but not the steps of a job that was claimed.
            Self::Job(request) if !matches!(request.step, Some(JobStep::Claim(_))) => {}
            Self::Job(request) => {
                visit(KeyWrite::Delete(&DeleteRangeRequest::key(request.folder.clone())));
            }
            // These find their keys when they are applied. `SpaceQuota::counted_write` of the crate
            // `quorate` says which write each of them counts as.
            Self::Restore(_)
            | Self::GuardedRestore(_)
            | Self::HoldHistory(_)
            | Self::Delivery(_) => {}
            // No limit may keep a lease or key from ending, and the others change no key.
            Self::LeaseRevoke(_)
            | Self::LeaseExpire(_)
            | Self::Tick(_)
            | Self::Renew(_)
            | Self::LeaseGrant(_)
            | Self::SessionGrant(_)
            | Self::LeaseCheckpoint(_)
            | Self::LeaseKeepAlive(_)
            | Self::Compaction(_)
            | Self::Alarm(_)
            | Self::HashMark(_)
            | Self::HashReport(_)
            | Self::MembersFound(_)
            | Self::MembersChange(_)
            | Self::MemberPublish(_)
            | Self::Generation(_)
            | Self::Jump(_)
            | Self::Version(_)
            | Self::V2(_)
            | Self::Auth(_)
            | Self::MarkTime(_)
            | Self::SetLimits(_)
            | Self::Withdraw(_)
            | Self::ForgetClients(_)
            | Self::ReleaseHistory(_) => {}
        }
    }
}

impl ExtendedRequest {
    /// Does what [`Command::visit_writes`] does.
    pub fn visit_writes(&self, visit: &mut impl FnMut(KeyWrite<'_>)) {
        if !self.only_repeats() {
            visit_txn(&self.txn, visit);
            self.receipt.iter().for_each(|receipt| visit(KeyWrite::Result(&receipt.key)));
        }
    }
}

fn visit_txn(txn: &TxnRequest, visit: &mut impl FnMut(KeyWrite<'_>)) {
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(OpRequest::Put(put)) => visit(KeyWrite::Put(&put.key)),
            Some(OpRequest::DeleteRange(delete)) => visit(KeyWrite::Delete(delete)),
            Some(OpRequest::Txn(nested)) => visit_txn(nested, visit),
            Some(OpRequest::Range(_)) | None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The methods of `CommandRequest` have defaults, so the compiler does not ask for them.
    #[test]
    fn commands_that_write_keys_show_them_to_namespaces_and_to_the_quota() {
        for command in Command::of_each_row() {
            command.visit_writes(&mut |write| {
                let mut count = 0;
                command.clone().visit_keys(&mut |_, _| count += 1);
                assert!(count > 0, "{command:?} lacks `visit_keys`");
                let is_put = matches!(write, KeyWrite::Put(_));
                assert!(!is_put || command.space_cost() > 0, "{command:?} lacks `space_cost`");
            });
        }
    }
}
