//! Alarms in the model, and the commands that they forbid.

use std::collections::BTreeSet;

use quorate_kv_api::jobs::JobStep;
use quorate_kv_api::{
    AlarmMember, AlarmRequest, AlarmResponse, Command, KvError, OpRequest, TxnRequest,
};

use super::{Model, Moment, Moments, header};

// The values of etcd's API.
const GET: i32 = 0;
const ACTIVATE: i32 = 1;
const NO_SPACE: i32 = 1;
pub(super) const CORRUPT: i32 = 2;

impl Model {
    pub(super) fn alarm(&mut self, request: &AlarmRequest) -> Result<AlarmResponse, KvError> {
        let AlarmRequest { action, member_id, alarm } = *request;
        if !(0..=2).contains(&action) || !(0..=2).contains(&alarm) {
            return Err(KvError::InvalidAlarm);
        }
        let mut raised: BTreeSet<AlarmMember> = self.alarms.last().iter().copied().collect();
        let one = AlarmMember { member_id, alarm };
        let alarms: Vec<AlarmMember> = match (action, alarm) {
            (GET, 0) => raised.iter().copied().collect(),
            (GET, _) => raised.iter().copied().filter(|raised| raised.alarm == alarm).collect(),
            (ACTIVATE, 0) => Vec::new(),
            (ACTIVATE, _) => {
                raised.insert(one);
                vec![one]
            }
            _ if raised.remove(&one) => vec![one],
            _ => Vec::new(),
        };
        self.alarms.set(self.next_moment(), raised.into_iter().collect());
        Ok(AlarmResponse { header: header(self.revision), alarms })
    }

    /// Returns whether a NOSPACE alarm is raised.
    pub(super) fn is_full(&self) -> bool {
        self.is_raised(NO_SPACE)
    }

    fn is_raised(&self, kind: i32) -> bool {
        self.alarms.last().iter().any(|alarm| alarm.alarm == kind)
    }

    /// Rejects every change of content under a CORRUPT alarm.
    pub(super) fn check_corruption(&self, command: &Command) -> Result<(), KvError> {
        let changes = match command {
            Command::Txn(txn) => {
                txn.success.iter().chain(&txn.failure).any(|op| !is_range(op.request.as_ref()))
            }
            Command::Alarm(_)
            | Command::LeaseKeepAlive(_)
            | Command::Renew(_)
            | Command::LeaseCheckpoint(_)
            | Command::HashMark(_)
            | Command::HashReport(_)
            | Command::MembersFound(_)
            | Command::MembersChange(_)
            | Command::MemberPublish(_)
            | Command::Generation(_)
            | Command::Jump(_)
            | Command::Version(_)
            | Command::Auth(_)
            | Command::MarkTime(_)
            | Command::SetLimits(_)
            | Command::Withdraw(_)
            | Command::ForgetClients(_)
            | Command::ReleaseHistory(_) => false,
            // These check the alarms when they know what they change.
            Command::Restore(_)
            | Command::GuardedRestore(_)
            | Command::HoldHistory(_)
            | Command::Delivery(_) => false,
            _ => true,
        };
        if changes && self.is_raised(CORRUPT) { Err(KvError::Corrupt) } else { Ok(()) }
    }

    /// Returns the alarms that were raised at these moments.
    pub(crate) fn alarms_during(
        &self,
        moments: Moments,
    ) -> impl Iterator<Item = (Moment, &Vec<AlarmMember>)> {
        self.alarms.during(moments)
    }

    /// Returns the alarms that are raised, by member and kind.
    pub(crate) fn alarms(&self) -> &[AlarmMember] {
        self.alarms.last()
    }
}

/// Returns whether a command adds to the store.
pub(crate) fn takes_space(command: &Command) -> bool {
    match command {
        Command::Txn(txn) => puts(txn),
        Command::Extended(it) => it.receipt.as_ref().map_or(puts(&it.txn), |it| !it.only_repeats),
        Command::Group(group) => group.requests().any(|it| takes_space(&it.clone().into())),
        Command::Job(it) => {
            !it.reason.is_empty()
                || matches!(&it.step, Some(JobStep::Bury(reason)) if !reason.is_empty())
        }
        Command::Put(_) | Command::LeaseGrant(_) | Command::SessionGrant(_) => true,
        Command::V2(request) => !request.action().removes(),
        _ => false,
    }
}

fn is_range(op: Option<&OpRequest>) -> bool {
    matches!(op, Some(OpRequest::Range(_)))
}

/// Returns whether a transaction contains a put in any branch, at any depth.
fn puts(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(OpRequest::Put(_)) => true,
        Some(OpRequest::Txn(nested)) => puts(nested),
        Some(OpRequest::Range(_) | OpRequest::DeleteRange(_)) | None => false,
    })
}
