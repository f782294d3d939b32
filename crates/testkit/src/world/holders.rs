//! What actors hold, as far as their calls show it: leases, and the keys attached to them.
//!
//! Every such key counts as a lock, so leaderships, permits and locks that an application has
//! built itself are treated alike. The key of an actor that still waits for its turn does not.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{
    Command, CommandResponse, OpRequest, Query, RangeRequest, RequestOp, Response, TxnRequest,
};

use crate::actors::stage::CallKind;
use crate::member::Ticket;
use crate::oracle::model::Model;

/// The leases and locks of all actors, which are given by their positions among the parts.
#[derive(Default)]
pub(super) struct HolderTable {
    /// The origin of the code that runs now.
    pub(super) running: Option<CallOrigin>,
    /// The actor of each background task.
    tasks: BTreeMap<u64, usize>,
    /// The origin of each open call.
    calls: BTreeMap<Ticket, CallOrigin>,
    leases: BTreeMap<i64, Lease>,
    /// The lease of each key that an actor knows to hold.
    locks: BTreeMap<Bytes, i64>,
    /// The last response of each actor since its last turn.
    responses: BTreeMap<usize, ResponseKind>,
    /// Number of the model's changes that were compared with `locks`.
    changes_seen: usize,
}

/// The thread of an actor, or one of its background tasks.
#[derive(Clone, Copy)]
pub(super) struct CallOrigin {
    pub(super) actor: usize,
    pub(super) task: Option<u64>,
}

/// The kind of a successful response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResponseKind {
    Read,
    Other,
}

struct Lease {
    /// Its origin renewed it last, or else granted it.
    keeper: CallOrigin,
    ttl: Duration,
}

impl HolderTable {
    /// Records a task of the code that runs now.
    pub(super) fn add_task(&mut self, number: u64) {
        self.tasks.extend(self.running.map(|origin| (number, origin.actor)));
    }

    /// Forgets a task. An actor that has stopped the renewals of a lease no longer relies on it.
    pub(super) fn withdraw_task(&mut self, number: u64) {
        self.tasks.remove(&number);
        self.leases.retain(|_, lease| lease.keeper.task != Some(number));
        self.locks.retain(|_, lease| self.leases.contains_key(lease));
    }

    /// Returns the origin of the calls of a task, if an actor has started it.
    pub(super) fn origin_of_task(&self, number: u64) -> Option<CallOrigin> {
        self.tasks.get(&number).map(|actor| CallOrigin { actor: *actor, task: Some(number) })
    }

    /// Records a call of the code that runs now.
    pub(super) fn begin_call(&mut self, ticket: Ticket) {
        self.calls.extend(self.running.map(|origin| (ticket, origin)));
    }

    /// Records the end of a call, with its response if it succeeded.
    pub(super) fn end_call(&mut self, ticket: Ticket, response: Option<&Response>) {
        let (Some(origin), Some(response)) = (self.calls.remove(&ticket), response) else { return };
        let (received, lease) = match response {
            Response::Range(_)
            | Response::Command(
                CommandResponse::Txn(_)
                | CommandResponse::Extended(_)
                | CommandResponse::Group(_)
                | CommandResponse::Restore(_),
            ) => (ResponseKind::Read, None),
            Response::Command(CommandResponse::LeaseGrant(it)) => {
                (ResponseKind::Other, Some((it.id, it.ttl)))
            }
            Response::Command(CommandResponse::LeaseKeepAlive(it)) => {
                (ResponseKind::Other, Some((it.id, it.ttl)))
            }
            _ => (ResponseKind::Other, None),
        };
        let is_withdrawn = origin.task.is_some_and(|task| !self.tasks.contains_key(&task));
        if let Some((id, ttl)) = lease.filter(|(_, ttl)| *ttl > 0 && !is_withdrawn) {
            let ttl = Duration::from_secs(ttl.unsigned_abs());
            self.leases.insert(id, Lease { keeper: origin, ttl });
        }
        if origin.task.is_none() {
            self.responses.insert(origin.actor, received);
        }
    }

    /// Returns the last response that an actor has received since its last turn.
    pub(super) fn take_response(&mut self, actor: usize) -> Option<ResponseKind> {
        self.responses.remove(&actor)
    }

    /// Records the keys of an actor's leases as locks, except those for which its next `requests`
    /// still contend. Returns how many are new.
    pub(super) fn note_locks(
        &mut self,
        actor: usize,
        model: &Model,
        requests: &[&CallKind],
    ) -> u64 {
        let is_own = |lease: &Lease| lease.keeper.actor == actor;
        if !self.leases.values().any(is_own) {
            return 0;
        }
        let mut new = 0;
        for kv in model.keys().filter(|kv| self.leases.get(&kv.lease).is_some_and(is_own)) {
            if !requests.iter().any(|request| contends(request, &kv.key)) {
                new += u64::from(self.locks.insert(kv.key.clone(), kv.lease).is_none());
            }
        }
        new
    }

    /// Returns the locks of an actor, each with the time to live of its lease.
    pub(super) fn locks_of(&self, actor: usize) -> impl Iterator<Item = (&Bytes, Duration)> {
        self.locks.iter().filter_map(move |(key, lease)| {
            let lease = self.leases.get(lease).filter(|lease| lease.keeper.actor == actor)?;
            Some((key, lease.ttl))
        })
    }

    /// Forgets the locks whose keys were deleted or have left their lease. Returns those whose
    /// lease has expired, with their holders.
    pub(super) fn take_lost(&mut self, model: &Model) -> Vec<(usize, Bytes)> {
        let mut lost = Vec::new();
        for change in &model.history()[self.changes_seen..] {
            let Some(id) = self.locks.get(&change.key).copied() else { continue };
            if change.now.as_ref().is_some_and(|now| now.lease == id) {
                continue;
            }
            self.locks.remove(&change.key);
            if let Some(lease) = self.leases.get(&id).filter(|_| model.expired().contains(&id)) {
                lost.push((lease.keeper.actor, change.key.clone()));
            }
        }
        self.changes_seen = model.history().len();
        lost
    }
}

/// Returns whether a request is a step of waiting for the lock with this key, or of releasing it.
pub(super) fn contends(request: &CallKind, key: &[u8]) -> bool {
    match request {
        CallKind::Query(Query::Watch(_) | Query::WatchNow(_)) => true,
        CallKind::Query(Query::Range(read)) => reads_queue(&read.range, key),
        CallKind::Query(Query::ReadTxn(txn)) | CallKind::Command(Command::Txn(txn)) => {
            txn_contends(txn, key)
        }
        _ => false,
    }
}

/// Returns whether a range reads the key itself, or the keys that are older than some other.
fn reads_queue(range: &RangeRequest, key: &[u8]) -> bool {
    range.max_create_revision > 0 || range.span().contains(key)
}

fn txn_contends(txn: &TxnRequest, key: &[u8]) -> bool {
    txn.success.iter().any(|op: &RequestOp| match &op.request {
        Some(OpRequest::Range(range)) => reads_queue(range, key),
        Some(OpRequest::DeleteRange(delete)) => delete.key == key,
        _ => false,
    })
}
