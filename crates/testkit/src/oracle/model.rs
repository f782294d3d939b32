//! A simple model of the key-value store: the state that the applied log must lead to.
//!
//! It follows etcd's rules and is independent of the store under test: all versions of all keys in
//! one map, a chain of hashes, and the rule that a command is applied once. It produces complete
//! responses, so that they are compared field by field.
//!
//! State that does not depend on the revision, such as leases, is kept with all its earlier values,
//! by moments of the log: a response must be right at one of the moments at which the store had the
//! reported revision.

mod alarms;
mod changes;
mod compact;
mod compare;
mod comparison;
mod deliveries;
mod expiry;
mod extended;
mod follow_up;
mod group;
mod hash;
mod idempotency;
mod index_marks;
mod job_groups;
mod job_seats;
mod jobs;
mod leases;
mod members;
mod native;
mod permissions;
mod queries;
mod receipts;
mod restored_jobs;
mod restored_keys;
mod room;
mod shape;
mod standing;
mod times;
mod users;
mod v2;
mod versions;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::{
    AlarmMember, Caller, Command, CommandResponse, DeleteRangeRequest, DeleteRangeResponse,
    GuardedRestoreRequest, KeyValue, KvError, MemberPublishRequest, OpRequest, OpResponse,
    Proposal, PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader,
    ResponseOp, StoreHash, TxnRequest, TxnResponse,
};
use quorate_types::CommandId;

pub(crate) use self::alarms::takes_space;
pub(crate) use self::changes::ModelChange;
use self::compact::check_revision;
use self::comparison::HashRound;
use self::hash::HashChain;
use self::leases::ModelLeases;
pub(crate) use self::members::ModelCluster;
pub(crate) use self::shape::{check_command, check_path, check_range, check_txn};
use self::standing::ValueHistory;
pub(crate) use self::standing::{Moment, Moments};
pub(crate) use self::times::Renewal;
use self::v2::ModelV2;
pub(crate) use self::v2::V2_EVENTS_MAX;
use self::versions::Versions;

/// The state that a log leads to, and every state before it.
#[derive(Debug)]
pub(crate) struct Model {
    /// Newest revision of a command that was completely applied.
    revision: i64,
    /// The revision at each moment.
    heads: Vec<i64>,
    versions: Versions,
    hashes: HashChain,
    /// All changes, in order.
    history: Vec<ModelChange>,
    compacted: ValueHistory<i64>,
    leases: ModelLeases,
    alarms: ValueHistory<Vec<AlarmMember>>,
    members: ValueHistory<ModelCluster>,
    v2: ModelV2,
    users: ValueHistory<users::Users>,
    native: native::Native,
    receipts: receipts::ModelReceipts,
    reserve: room::ModelReserve,
    timers: expiry::ModelTimers,
    jobs: job_groups::JobNotes,
    /// The revision before the first job that has a series, and the name of that.
    id_series: Option<(i64, u64)>,
    /// The name that a series would get from the running command.
    next_series_name: u64,
    indexes: index_marks::TrackedIndexes,
    /// The writes that follow from the present command in a revision of their own.
    deferred: follow_up::Writes,
    turns: Vec<extended::ModelWaiter>,
    comparison: HashRound,
    /// Members that differ according to comparisons of hashes.
    suspects: Vec<u64>,
    /// Log index of the present command.
    index: u64,
    /// Number of changes that the present command has made.
    changes: i64,
    sessions: BTreeMap<u64, ModelSession>,
}

/// State of the commands of one member.
#[derive(Debug, Default)]
struct ModelSession {
    incarnation: u64,
    floor: u64,
    seen: BTreeSet<u64>,
}

/// The effect of a command.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct CommandEffect {
    /// The response that its caller must get.
    pub(crate) result: Result<CommandResponse, KvError>,
    /// Whether it made a revision.
    pub(crate) changed: bool,
}

impl Model {
    pub(crate) fn new() -> Self {
        Self {
            revision: 1,
            heads: vec![1],
            versions: Versions::default(),
            hashes: HashChain::new(),
            history: Vec::new(),
            compacted: ValueHistory::new(-1),
            leases: ModelLeases::new(),
            alarms: ValueHistory::new(Vec::new()),
            members: ValueHistory::new(ModelCluster::default()),
            v2: ModelV2::new(),
            users: ValueHistory::new(users::Users::default()),
            native: native::Native::new(),
            receipts: receipts::ModelReceipts::default(),
            reserve: room::ModelReserve::default(),
            timers: expiry::ModelTimers::default(),
            jobs: job_groups::JobNotes::default(),
            id_series: None,
            next_series_name: 0,
            indexes: BTreeMap::new(),
            deferred: BTreeMap::new(),
            turns: Vec::new(),
            comparison: HashRound::default(),
            suspects: Vec::new(),
            index: 0,
            changes: 0,
            sessions: BTreeMap::new(),
        }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns all moments until now.
    pub(crate) fn moments(&self) -> Moments {
        Moments { first: 0, last: self.heads.len() - 1 }
    }

    /// Returns the moments at which the store had a revision; `None` if the revision does not
    /// exist.
    pub(crate) fn moments_at(&self, revision: i64) -> Option<Moments> {
        let first = self.heads.partition_point(|head| *head < revision);
        let end = self.heads.partition_point(|head| *head <= revision);
        (first < end).then(|| Moments { first, last: end - 1 })
    }

    /// Does the same for the last revision of the command that has made `revision`.
    pub(crate) fn moments_after(&self, revision: i64) -> Option<Moments> {
        let head = self.heads.get(self.heads.partition_point(|head| *head < revision))?;
        self.moments_at(*head).filter(|_| revision >= self.heads[0])
    }

    /// Returns the revision of the store at a moment.
    pub(crate) fn head_at(&self, moment: Moment) -> i64 {
        self.heads[moment]
    }

    /// Returns the moment that begins when the present command ends.
    fn next_moment(&self) -> Moment {
        self.heads.len()
    }

    /// Returns all changes, in the order of the writes.
    pub(crate) fn history(&self) -> &[ModelChange] {
        &self.history
    }

    /// Returns more bytes than members count for all changes.
    pub(crate) fn history_size_max(&self) -> u64 {
        let value = |change: &ModelChange| match &change.now {
            Some(now) => now.value.len(),
            None => 0,
        };
        self.history.iter().map(|change| (change.key.len() + value(change)) as u64 + 64).sum()
    }

    /// Returns the present keys.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &KeyValue> {
        self.versions.all(self.revision)
    }

    /// Applies a command of the log entry at `index`, unless it is a duplicate or below the floor
    /// of its member.
    pub(crate) fn apply(
        &mut self,
        index: u64,
        id: CommandId,
        floor: u64,
        payload: &Bytes,
    ) -> Option<CommandEffect> {
        self.index = index;
        self.next_series_name = quorate_kv_api::jobs::series_name(id);
        let outcome = self.admit(id, floor).then(|| match Proposal::from_payload(payload) {
            Ok(proposal) => self.execute_once(&proposal, id),
            Err(_) => CommandEffect { result: Err(KvError::MalformedCommand), changed: false },
        });
        self.heads.push(self.revision);
        outcome
    }

    fn admit(&mut self, id: CommandId, floor: u64) -> bool {
        let session = self.sessions.entry(id.origin.get()).or_default();
        if id.incarnation < session.incarnation {
            return false;
        }
        if id.incarnation > session.incarnation {
            *session = ModelSession { incarnation: id.incarnation, ..ModelSession::default() };
        }
        let fresh = id.sequence >= session.floor && session.seen.insert(id.sequence);
        if floor > session.floor {
            session.floor = floor;
            session.seen = session.seen.split_off(&floor);
        }
        fresh
    }

    // Writing.

    /// Applies a command: all of it at one revision, or nothing.
    fn execute(&mut self, proposal: &Proposal, id: CommandId) -> CommandEffect {
        self.changes = 0;
        let caller = &proposal.caller;
        if let Some(command @ Command::Group(group)) = &proposal.command
            && self.check_known(command).is_ok()
        {
            return self.group(proposal, group, id);
        }
        let first_change = self.history.len();
        let result = self.or_undone(|model| {
            let command = proposal.command.as_ref().ok_or(KvError::MalformedCommand)?;
            model.check_known(command)?;
            model.check_keeper(caller, command)?;
            model.check_corruption(command)?;
            model.enter_room(proposal, command)?;
            let lease_count = model.lease_count();
            let response = model.carry_out(caller, command, id)?;
            let ended_leases = lease_count.saturating_sub(model.lease_count());
            let mut reserve = model.judge_room(proposal, command, ended_leases as i64)?;
            let growth = model.growth();
            model.settle(command)?;
            reserve.repay(growth - model.growth());
            model.reserve = reserve;
            model.repay_prefixes();
            Ok(response)
        });
        let changed = self.changes > 0;
        self.revision = self.present();
        if changed {
            self.note_caller(&proposal.caller);
        }
        self.write_deferred(caller, result.is_ok());
        if let Some(command) = &proposal.command {
            self.indexes = self.indexes_after(command, &self.history[first_change..]);
        }
        self.leases.note(self.next_moment());
        CommandEffect { result, changed }
    }

    fn carry_out(
        &mut self,
        caller: &Caller,
        command: &Command,
        id: CommandId,
    ) -> Result<CommandResponse, KvError> {
        Ok(match command {
            Command::Put(put) => {
                self.check_lease(put)?;
                self.check_kept(put, false)?;
                CommandResponse::Put(self.put(put))
            }
            Command::DeleteRange(delete) => CommandResponse::DeleteRange(self.delete_range(delete)),
            Command::Txn(txn) => CommandResponse::Txn(self.txn(txn)?),
            Command::Extended(request) => self.extended(caller, request)?.into(),
            Command::Group(_) => unreachable!("a group is executed in parts"),
            Command::Generation(_) => unreachable!("only replicas have an archive"),
            Command::Tick(tick) => self.with_header(|model| model.tick(tick)),
            Command::Renew(request) => self.renew(request).into(),
            Command::Job(request) => self.job(request).into(),
            Command::Compaction(request) => CommandResponse::Compaction(self.compact(request)?),
            Command::LeaseGrant(request) => self.lease_grant(caller, request, id)?.into(),
            Command::SessionGrant(request) => {
                self.lease_grant(caller, &request.as_lease(), id)?.into()
            }
            Command::LeaseRevoke(it) => CommandResponse::LeaseRevoke(self.lease_revoke(it.id)?),
            Command::LeaseKeepAlive(request) => {
                CommandResponse::LeaseKeepAlive(self.lease_keep_alive(request.id))
            }
            Command::LeaseExpire(request) => CommandResponse::Header(self.lease_expire(request)),
            Command::LeaseCheckpoint(request) => {
                CommandResponse::Header(self.lease_checkpoint(request))
            }
            Command::Alarm(request) => CommandResponse::Alarm(self.alarm(request)?),
            Command::HashMark(_) => CommandResponse::Header(self.hash_mark()),
            Command::HashReport(report) => CommandResponse::Header(self.hash_report(report)),
            Command::MembersFound(found) => self.with_header(|model| model.members_found(found)),
            Command::MembersChange(request) => {
                CommandResponse::Members(self.members_change(request)?)
            }
            Command::MemberPublish(MemberPublishRequest { member }) => {
                let reported = member.as_ref().ok_or(KvError::InvalidMember)?;
                self.member_publish(reported, id.origin.get())?;
                CommandResponse::Header(ResponseHeader::at(self.revision))
            }
            Command::V2(request) => self.v2_change(request)?.into(),
            Command::Auth(change) => self.change_users(change)?,
            Command::Restore(request) => {
                let request =
                    GuardedRestoreRequest { restore: request.clone(), ..Default::default() };
                CommandResponse::Restore(self.restore(caller, &request)?.into())
            }
            Command::GuardedRestore(request) => {
                CommandResponse::Restore(self.restore(caller, request)?.into())
            }
            Command::Withdraw(_) => {
                return Err(KvError::Receipt(quorate_kv_api::receipts::ReceiptFault::Withdrawn));
            }
            // No cluster of the model has had a loss, after which it would jump.
            Command::ForgetClients(_) | Command::Jump(_) => self.with_header(|_| ()),
            Command::MarkTime(mark) => self.with_header(|model| model.mark_time(mark)),
            Command::SetLimits(request) => self.with_header(|model| model.set_limits(request)),
            Command::HoldHistory(request) => self.hold_history(request)?,
            Command::Delivery(request) => self.delivery(caller, request, id)?,
            Command::ReleaseHistory(request) => {
                self.with_header(|model| model.release_history(request.revision))
            }
            Command::Version(new) => self.with_header(|model| model.raise_version(new.version)),
        })
    }

    /// Makes a change whose response is only a header.
    fn with_header(&mut self, change: impl FnOnce(&mut Self)) -> CommandResponse {
        change(self);
        ResponseHeader::at(self.present()).into()
    }

    /// Returns the revision that the present command reads.
    fn present(&self) -> i64 {
        self.revision + i64::from(self.changes > 0)
    }

    /// Returns the changes that the present command has made in its revision.
    fn own_changes(&self) -> &[ModelChange] {
        &self.history[self.history.len() - self.changes as usize..]
    }

    fn record(&mut self, key: &Bytes, now: Option<KeyValue>) {
        let main = self.revision + 1;
        let before = self.versions.get(key, self.revision).cloned();
        self.history.push(ModelChange::new((main, self.changes), key, now.clone(), before));
        self.hashes.add((main, self.changes), key, now.as_ref());
        self.versions.add(key, main, now);
        self.forget_position(key);
        self.note_job(key);
        self.changes += 1;
    }

    fn put(&mut self, put: &PutRequest) -> PutResponse {
        let revision = self.revision + 1;
        let old = self.versions.get(&put.key, revision).cloned();
        let mut now = KeyValue {
            key: put.key.clone(),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            value: put.value.clone(),
            lease: put.lease,
        };
        if let Some(old) = &old {
            now.create_revision = old.create_revision;
            now.version = old.version + 1;
            if put.ignore_value {
                now.value = old.value.clone();
            }
            if put.ignore_lease {
                now.lease = old.lease;
            }
        }
        self.record(&put.key, Some(now));
        PutResponse { header: header(revision), prev_kv: old.filter(|_| put.prev_kv) }
    }

    fn delete_range(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeResponse {
        let present = self.present();
        let span = self.versions.span(&delete.key, &delete.range_end, present);
        let gone: Vec<KeyValue> = span.cloned().collect();
        for kv in &gone {
            self.record(&kv.key, None);
        }
        DeleteRangeResponse {
            header: header(self.present()),
            deleted: gone.len() as i64,
            prev_kvs: if delete.prev_kv { gone } else { Vec::new() },
        }
    }

    fn txn(&mut self, txn: &TxnRequest) -> Result<TxnResponse, KvError> {
        self.check_operations(txn, &mut Vec::new())?;
        let mut response = self.branch(txn);
        response.header = header(self.present());
        Ok(response)
    }

    /// Applies the branch taken; the header of a nested transaction stays empty.
    fn branch(&mut self, txn: &TxnRequest) -> TxnResponse {
        let (succeeded, ops) = self.taken(txn, self.revision);
        let responses = ops.iter().map(|op| ResponseOp { response: self.op(op) }).collect();
        TxnResponse { header: ResponseHeader::default(), succeeded, responses }
    }

    fn op(&mut self, op: &RequestOp) -> Option<OpResponse> {
        Some(match op.request.as_ref()? {
            OpRequest::Put(put) => OpResponse::Put(self.put(put)),
            OpRequest::DeleteRange(delete) => OpResponse::DeleteRange(self.delete_range(delete)),
            OpRequest::Range(range) => {
                OpResponse::Range(self.versions.select(range, self.present()))
            }
            OpRequest::Txn(txn) => OpResponse::Txn(self.branch(txn)),
        })
    }

    // Checks before anything is written.

    /// Returns whether the compares hold at `head`, and the branch taken. Nested transactions are
    /// evaluated on the state before the outermost transaction, too.
    fn taken<'a>(&self, txn: &'a TxnRequest, head: i64) -> (bool, &'a [RequestOp]) {
        let succeeded = txn.compare.iter().all(|one| compare::holds(&self.versions, one, head));
        (succeeded, if succeeded { &txn.success } else { &txn.failure })
    }

    /// Rejects a put that keeps the value or the lease of a missing key.
    fn check_kept(&self, put: &PutRequest, taken_away: bool) -> Result<(), KvError> {
        let keeps = put.ignore_value || put.ignore_lease;
        let exists = !taken_away && self.versions.get(&put.key, self.revision).is_some();
        if keeps && !exists { Err(KvError::KeyNotFound) } else { Ok(()) }
    }

    /// Checks the branches taken, in order. `from` has the starts of earlier deletions without an
    /// end, the only ones that the validation of requests permits before a put of their keys.
    fn check_operations(&self, txn: &TxnRequest, from: &mut Vec<Bytes>) -> Result<(), KvError> {
        for op in self.taken(txn, self.revision).1 {
            match &op.request {
                Some(OpRequest::Put(put)) => {
                    let taken_away = from.iter().any(|start| put.key >= *start);
                    self.check_kept(put, taken_away)?;
                    self.check_lease(put)?;
                }
                Some(OpRequest::DeleteRange(delete)) if delete.range_end[..] == [0] => {
                    from.push(delete.key.clone());
                }
                Some(OpRequest::Txn(nested)) => self.check_operations(nested, from)?,
                Some(OpRequest::Range(range)) => {
                    check_revision(range.revision, self.revision, self.compact_revision())?;
                }
                Some(OpRequest::DeleteRange(_)) | None => {}
            }
        }
        Ok(())
    }

    /// Checks the revisions of the ranges on the branches taken.
    fn check_ranges(&self, txn: &TxnRequest, head: i64, compacted: i64) -> Result<(), KvError> {
        for op in self.taken(txn, head).1 {
            match &op.request {
                Some(OpRequest::Range(range)) => check_revision(range.revision, head, compacted)?,
                Some(OpRequest::Txn(nested)) => self.check_ranges(nested, head, compacted)?,
                Some(OpRequest::Put(_) | OpRequest::DeleteRange(_)) | None => {}
            }
        }
        Ok(())
    }

    // Reads from a store at revision `head`, which must exist, with this compact revision.

    /// Returns the result of a range.
    pub(crate) fn range(
        &self,
        request: &RangeRequest,
        head: i64,
        compacted: i64,
    ) -> Result<RangeResponse, KvError> {
        check_revision(request.revision.max(0), head, compacted)?;
        Ok(self.versions.select(request, head))
    }

    /// Returns the result of a transaction that contains only ranges.
    pub(crate) fn read_txn(
        &self,
        txn: &TxnRequest,
        head: i64,
        compacted: i64,
    ) -> Result<TxnResponse, KvError> {
        self.check_ranges(txn, head, compacted)?;
        let (succeeded, ops) = self.taken(txn, head);
        let responses = ops
            .iter()
            .map(|op| match &op.request {
                Some(OpRequest::Range(range)) => {
                    Ok(OpResponse::Range(self.versions.select(range, head)).into())
                }
                _ => Err(KvError::NotReadOnly),
            })
            .collect::<Result<_, _>>()?;
        Ok(TxnResponse { header: header(head), succeeded, responses })
    }

    /// Returns the hash over the history up to a revision. Of the compacted part it covers what was
    /// still in force at that revision or, if there were no keys then, at the compact revision.
    pub(crate) fn hash(
        &self,
        requested: i64,
        head: i64,
        compact_revision: i64,
    ) -> Result<StoreHash, KvError> {
        let revision = if requested == 0 { head } else { requested };
        // A negative revision covers nothing, whatever was compacted.
        if revision >= 0 && revision < compact_revision {
            return Err(KvError::Compacted { requested, compact_revision });
        }
        if revision > head {
            return Err(KvError::FutureRevision { requested, current: head });
        }
        let hash = match compact_revision {
            -1 => self.hashes.at(revision),
            _ => {
                let is_empty = self.versions.all(revision).next().is_none();
                let in_force_at = if is_empty { compact_revision } else { revision };
                self.hashes.compacted_at(revision, compact_revision, in_force_at)
            }
        };
        Ok(StoreHash { hash, revision, compact_revision })
    }
}

fn header(revision: i64) -> ResponseHeader {
    ResponseHeader::at(revision)
}

#[cfg(test)]
mod tests;
