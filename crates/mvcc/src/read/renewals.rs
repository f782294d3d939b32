//! Responses to renewals that are committed, but wait behind other entries.
//!
//! A renewal succeeds if its lease exists and its caller may write the attached keys. Few commands
//! change that. If the applied state permits a renewal and no entry in between is such a command,
//! the response is certain. In every other case there is no early response.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::{
    Caller, Command, DeleteRangeRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, OpRequest,
    Proposal, PutRequest, ResponseHeader, RestoreRequest, TxnRequest,
};
use quorate_storage::View;
use quorate_types::{CommandId, CommittedEntry, Instant, LogIndex, LoggedCommand};

use crate::auth::AuthState;
use crate::auth::leases::ViewedLeases;
use crate::lease::record::{Lease, decode_owned_lease, lease_key};
use crate::members::sessions::SessionTable;
use crate::{LEASES, Operation, Reader, RequestError, SESSIONS};

/// Serves renewals from the applied state and the entries after it. Applications must not use it.
pub struct RenewalLookahead {
    reader: Reader,
    /// The first and the last of the entries that were passed without a gap.
    seen: Option<(LogIndex, LogIndex)>,
    /// The last entry that may have frozen the cluster.
    generation_changed: LogIndex,
    /// The unapplied commands that may make a renewal fail, by lease; `None` stands for any lease.
    obstacles: BTreeMap<Option<i64>, Vec<(LogIndex, Obstacle)>>,
}

impl std::fmt::Debug for RenewalLookahead {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RenewalLookahead").finish_non_exhaustive()
    }
}

enum Obstacle {
    Revocation,
    Expiry {
        renewed_at: LogIndex,
    },
    /// Keys of this range may be attached to the lease.
    Attachment {
        key: Bytes,
        range_end: Bytes,
    },
    /// Users or roles change.
    Permissions,
}

/// One state of the store.
struct AppliedState {
    view: std::sync::Arc<dyn View>,
    auth: AuthState,
    index: LogIndex,
    revision: i64,
}

impl RenewalLookahead {
    /// Creates the lookahead of a store.
    pub fn new(reader: Reader) -> Self {
        Self {
            reader,
            seen: None,
            generation_changed: LogIndex::new(0),
            obstacles: BTreeMap::new(),
        }
    }

    /// Takes the next committed entries, and returns the responses to those renewals among them
    /// that are certain to succeed. Their leases are not proposed for expiry meanwhile.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M340, M342))]
    pub fn responses(
        &mut self,
        entries: &[CommittedEntry],
        now: Instant,
    ) -> Vec<(CommandId, LeaseKeepAliveResponse)> {
        let applied = self.applied();
        let index = applied.as_ref().map_or_else(|| self.reader.applied().index, |it| it.index);
        self.obstacles.retain(|_, obstacles| {
            obstacles.retain(|(at, _)| *at > index);
            !obstacles.is_empty()
        });
        let mut responses = Vec::new();
        for entry in entries {
            let at = entry.position.index;
            let first = self.seen.filter(|(_, last)| last.next() == at).map_or(at, |it| it.0);
            self.seen = Some((first, at));
            let applied = applied.as_ref().filter(|_| first <= index.next());
            for command in entry.commands.iter().filter(|_| at > index) {
                let Ok(proposal) = Proposal::from_payload(&command.payload) else { continue };
                proposal.command.iter().for_each(|command| self.note_obstacles(at, command));
                // The state machine reports a state that cannot be read.
                if let Some(Command::LeaseKeepAlive(request)) = proposal.command
                    && let Some(applied) = applied
                    && let Ok(Some(lease)) = self.renewed(applied, command, &proposal, request)
                {
                    let id = request.id;
                    self.reader.shared.lessor().postpone(id, now);
                    let header = ResponseHeader::at(applied.revision);
                    let ttl = lease.granted_ttl;
                    responses.push((command.id, LeaseKeepAliveResponse { header, id, ttl }));
                }
            }
        }
        responses
    }

    fn applied(&self) -> Option<AppliedState> {
        // The users do not change while this is held, so they are those of the view.
        let auth = self.reader.shared.auth.read();
        let (source, head) = self.reader.consistent_view().ok()?;
        let index = head.applied.index;
        Some(AppliedState { view: source.view, auth: auth.clone(), index, revision: head.revision })
    }

    /// Returns the lease if the renewal is certain to succeed.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M341))]
    fn renewed(
        &self,
        applied: &AppliedState,
        command: &LoggedCommand,
        proposal: &Proposal,
        request: LeaseKeepAliveRequest,
    ) -> Result<Option<Lease>, RequestError> {
        // The flag is published after the view, and before the applied index.
        let may_be_frozen = self.reader.applied().index < self.generation_changed;
        if may_be_frozen || self.reader.is_frozen() || self.reader.members().awaits_jump() {
            return Ok(None);
        }
        let key = lease_key(request.id);
        let Some(record) = applied.view.get(LEASES, &key)? else { return Ok(None) };
        let (_, lease, owner) = decode_owned_lease(&key, &record)?;
        let caller = &proposal.caller;
        // Any other caller loses its right with the last key.
        if !applied.auth.owns(caller, owner.as_ref()) {
            return Ok(None);
        }
        applied.authorize(caller, &Command::LeaseKeepAlive(request))?;
        let stands_in_the_way = |(_, obstacle): &(LogIndex, Obstacle)| match obstacle {
            Obstacle::Revocation => true,
            Obstacle::Expiry { renewed_at } => *renewed_at >= lease.renewed_at,
            _ if caller.is_application() => false,
            Obstacle::Permissions => true,
            Obstacle::Attachment { key, range_end } => {
                let key = key.clone();
                let range_end = range_end.clone();
                let write = DeleteRangeRequest { key, range_end, prev_kv: false };
                applied.authorize(caller, &Command::DeleteRange(write)).is_err()
            }
        };
        let obstacles = [Some(request.id), None].map(|lease| self.obstacles.get(&lease));
        let is_blocked = obstacles.into_iter().flatten().flatten().any(stands_in_the_way);
        Ok((!is_blocked && applied.admits(command)?).then_some(lease))
    }

    fn note_obstacles(&mut self, at: LogIndex, command: &Command) {
        match command {
            Command::Auth(change) if !change.steps.is_empty() => {
                self.note(at, None, Obstacle::Permissions)
            }
            Command::Restore(restore) => self.note_restore(at, restore),
            Command::GuardedRestore(it) if it.includes_leased => self.note_restore(at, &it.restore),
            Command::LeaseRevoke(it) => self.note(at, Some(it.id), Obstacle::Revocation),
            Command::LeaseExpire(it) if !it.of_node => {
                let renewed_at = LogIndex::new(it.renewed_at);
                self.note(at, Some(it.id), Obstacle::Expiry { renewed_at });
            }
            Command::Generation(_) => self.generation_changed = at,
            Command::Put(put) => self.note_put(at, put),
            Command::Txn(txn) => self.note_txn(at, txn),
            Command::Extended(request) => self.note_txn(at, &request.txn),
            Command::Group(group) => group.requests().for_each(|it| self.note_txn(at, &it.txn)),
            Command::Auth(_)
            | Command::GuardedRestore(_)
            | Command::LeaseExpire(_)
            | Command::DeleteRange(_)
            | Command::Compaction(_)
            | Command::LeaseGrant(_)
            | Command::SessionGrant(_)
            | Command::Alarm(_)
            | Command::LeaseCheckpoint(_)
            | Command::LeaseKeepAlive(_)
            | Command::HashMark(_)
            | Command::HashReport(_)
            | Command::MembersFound(_)
            | Command::MembersChange(_)
            | Command::MemberPublish(_)
            | Command::Version(_)
            | Command::Jump(_)
            | Command::V2(_)
            | Command::MarkTime(_)
            | Command::SetLimits(_)
            | Command::HoldHistory(_)
            | Command::Delivery(_)
            | Command::Tick(_)
            | Command::Job(_)
            | Command::Renew(_)
            | Command::Withdraw(_)
            | Command::ForgetClients(_)
            | Command::ReleaseHistory(_) => {}
        }
    }

    fn note_restore(&mut self, at: LogIndex, restore: &RestoreRequest) {
        let key = restore.key.clone();
        let range_end = restore.range_end.clone();
        self.note(at, None, Obstacle::Attachment { key, range_end });
    }

    fn note_txn(&mut self, at: LogIndex, txn: &TxnRequest) {
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(OpRequest::Put(put)) => self.note_put(at, put),
                Some(OpRequest::Txn(nested)) => self.note_txn(at, nested),
                _ => {}
            }
        }
    }

    fn note_put(&mut self, at: LogIndex, put: &PutRequest) {
        if put.lease != 0 {
            // A copy, so that the entry is not kept in memory.
            let key = Bytes::copy_from_slice(&put.key);
            self.note(at, Some(put.lease), Obstacle::Attachment { key, range_end: Bytes::new() });
        }
    }

    fn note(&mut self, at: LogIndex, lease: Option<i64>, obstacle: Obstacle) {
        self.obstacles.entry(lease).or_default().push((at, obstacle));
    }
}

impl AppliedState {
    fn authorize(&self, caller: &Caller, command: &Command) -> Result<(), RequestError> {
        let leases = ViewedLeases(|| Ok(self.view.clone()));
        self.auth.authorize(caller, Operation::Apply(command), &leases)
    }

    /// Returns whether a command is no duplicate of an applied one. Unapplied commands can also
    /// make the store skip it, but only if they are the same, or if its caller no longer waits.
    fn admits(&self, command: &LoggedCommand) -> Result<bool, RequestError> {
        let key = Bytes::copy_from_slice(&command.id.origin.get().to_be_bytes());
        let row = self.view.get(SESSIONS, &key)?.map(|session| Ok((key, session)));
        Ok(SessionTable::load(row.into_iter())?.admit(command.id, command.floor))
    }
}
