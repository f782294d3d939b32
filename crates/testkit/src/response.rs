//! Complete responses of members to their clients: results of commands and of reads.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::{
    AlarmResponse, CommandResponse, KvError, LeaseLeasesResponse, LeaseTimeToLiveResponse,
    MembersResponse, OpResponse, RangeResponse, ResponseOp, StoreHash, TxnResponse, V2Response,
    V2Update, WatchBatch,
};
use quorate_types::{CommandId, LogIndex};

/// The response of the state machine to a command: the command's id, its position in the log, and
/// the whole result.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct LogReply {
    pub(crate) id: CommandId,
    pub(crate) index: LogIndex,
    pub(crate) result: Result<CommandResponse, KvError>,
    /// Whether it is that to a renewal which the caller's member has not applied.
    pub(crate) is_early: bool,
}

/// The result of a read.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum ReadData {
    Range(RangeResponse),
    Txn(TxnResponse),
    Hash(StoreHash),
    LeaseTimeToLive(LeaseTimeToLiveResponse),
    Leases(LeaseLeasesResponse),
    Alarms(AlarmResponse),
    Members(MembersResponse),
    Watch(WatchBatch),
    Collected,
    V2(V2Response),
    V2Update(V2Update),
}

/// Returns the store revision in the result of a command.
pub(crate) fn revision_of(result: &Result<CommandResponse, KvError>) -> Option<i64> {
    match result {
        Ok(response) => Some(response.header().revision),
        Err(cause) => revision_of_refusal(cause),
    }
}

/// Returns the store revision in an error.
pub(crate) fn revision_of_refusal(cause: &KvError) -> Option<i64> {
    match cause {
        KvError::FutureRevision { current, .. } => Some(*current),
        _ => None,
    }
}

impl ReadData {
    /// Returns the store revision in the response. Only ranges and transactions contain it; a hash
    /// only contains the revision that it covers.
    pub(crate) fn head(&self) -> Option<i64> {
        match self {
            Self::Range(range) => Some(range.header.revision),
            Self::Txn(txn) => Some(txn.header.revision),
            Self::LeaseTimeToLive(found) => Some(found.header.revision),
            Self::Leases(leases) => Some(leases.header.revision),
            Self::Alarms(alarms) => Some(alarms.header.revision),
            Self::Members(members) => Some(members.header.revision),
            Self::Watch(batch) => Some(batch.revision),
            Self::V2(found) => Some(found.header.revision),
            Self::Hash(_) | Self::Collected | Self::V2Update(_) => None,
        }
    }
}

/// The revisions that clients of one member have observed; later requests refer to them.
#[derive(Debug, Default)]
pub(crate) struct ClientView {
    revision: i64,
    /// The newest index of the v2 store.
    v2_index: u64,
    mod_revisions: BTreeMap<Bytes, i64>,
}

impl ClientView {
    /// Returns the newest revision of the store; 0 before the first.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the newest index of the v2 store; 0 before the first.
    pub(crate) fn v2_index(&self) -> i64 {
        self.v2_index as i64
    }

    /// Returns the newest mod revision of a key; 0 if none was observed.
    pub(crate) fn mod_revision(&self, key: &[u8]) -> i64 {
        self.mod_revisions.get(key).copied().unwrap_or(0)
    }

    /// Records the response to a command.
    pub(crate) fn learn_reply(&mut self, reply: &LogReply) {
        self.learn_revision(revision_of(&reply.result));
        match &reply.result {
            Ok(CommandResponse::Txn(txn)) => self.learn_responses(&txn.responses),
            Ok(CommandResponse::V2(changed)) => self.learn_v2_index(changed.index),
            _ => {}
        }
    }

    /// Records the response to a read.
    pub(crate) fn learn_found(&mut self, found: &ReadData) {
        self.learn_revision(found.head());
        match found {
            ReadData::Range(range) => self.learn_range(range),
            ReadData::Txn(txn) => self.learn_responses(&txn.responses),
            ReadData::V2(found) => self.learn_v2_index(found.index),
            ReadData::V2Update(news) => self.learn_v2_index(news.index),
            _ => {}
        }
    }

    fn learn_revision(&mut self, revision: Option<i64>) {
        self.revision = self.revision.max(revision.unwrap_or(0));
    }

    fn learn_v2_index(&mut self, index: u64) {
        self.v2_index = self.v2_index.max(index);
    }

    fn learn_responses(&mut self, responses: &[ResponseOp]) {
        for response in responses {
            match &response.response {
                Some(OpResponse::Range(range)) => self.learn_range(range),
                Some(OpResponse::Txn(txn)) => self.learn_responses(&txn.responses),
                Some(OpResponse::Put(_) | OpResponse::DeleteRange(_)) | None => {}
            }
        }
    }

    fn learn_range(&mut self, range: &RangeResponse) {
        for kv in &range.kvs {
            if self.mod_revisions.len() >= KEYS_SEEN_MAX {
                return;
            }
            let newest = self.mod_revisions.entry(kv.key.clone()).or_default();
            *newest = kv.mod_revision.max(*newest);
        }
    }
}

/// Planned requests use few keys; those of other callers need not be remembered.
const KEYS_SEEN_MAX: usize = 1_024;
