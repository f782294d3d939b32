//! Validation of requests, before anything is proposed or read.

use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::{
    Command, DeleteRangeRequest, KvError, Limits, Member, MemberChange, MemberChangeKind,
    MembersChangeRequest, OpRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, V2Action,
    V2Error, V2ErrorKind, V2Request,
};

/// Rejects a command as a client of a member with these limits must.
pub(crate) fn check_command(command: &Command, limits: &Limits) -> Result<(), KvError> {
    match command {
        Command::Put(put) => check_put(put, limits)?,
        Command::DeleteRange(delete) => check_key(&delete.key)?,
        Command::Txn(txn) => check_txn(txn, limits)?,
        Command::Extended(request) => check_extended(request, limits)?,
        Command::Group(group) => group.requests().try_for_each(|it| check_extended(it, limits))?,
        Command::LeaseGrant(grant) if grant.ttl > TTL_MAX => {
            return Err(KvError::LeaseTtlTooLarge { ttl: grant.ttl, limit: TTL_MAX });
        }
        Command::Alarm(alarm) => {
            let known = (0..=2).contains(&alarm.action) && (0..=2).contains(&alarm.alarm);
            known.then_some(()).ok_or(KvError::InvalidAlarm)?;
        }
        Command::MembersFound(request) => request.members.iter().try_for_each(check_member)?,
        Command::MembersChange(request) => check_changes(request)?,
        Command::MemberPublish(request) => {
            check_member(request.member.as_ref().ok_or(KvError::InvalidMember)?)?;
        }
        Command::V2(request) => check_v2(request, limits)?,
        _ => {}
    }
    let size = command.encoded_len() as u64;
    let limit = limits.request_bytes_max;
    if size > u64::from(limit) { Err(KvError::RequestTooLarge { size, limit }) } else { Ok(()) }
}

fn check_changes(request: &MembersChangeRequest) -> Result<(), KvError> {
    let is_fine = |change: &MemberChange| match &change.kind {
        None => false,
        Some(MemberChangeKind::Add(member) | MemberChangeKind::Move(member)) => {
            check_member(member).is_ok()
        }
        Some(
            MemberChangeKind::Remove(id)
            | MemberChangeKind::Promote(id)
            | MemberChangeKind::Demote(id),
        ) => *id > 0,
    };
    let is_fine = !request.changes.is_empty() && request.changes.iter().all(is_fine);
    if is_fine { Ok(()) } else { Err(KvError::InvalidMember) }
}

/// Checks a member: it has an id, few addresses, and texts without line breaks.
fn check_member(member: &Member) -> Result<(), KvError> {
    let mut texts = vec![&member.name];
    texts.extend(&member.peer_urls);
    texts.extend(&member.client_urls);
    let is_fine = member.id > 0
        && member.peer_urls.len() <= MEMBER_URLS_MAX
        && member.client_urls.len() <= MEMBER_URLS_MAX
        && !texts
            .iter()
            .any(|text| text.len() > MEMBER_TEXT_MAX || text.contains(char::is_control));
    if is_fine { Ok(()) } else { Err(KvError::InvalidMember) }
}

fn check_v2(request: &V2Request, limits: &Limits) -> Result<(), KvError> {
    check_path(&request.path)?;
    if let Some(ttl) = request.ttl.map(|ttl| ttl as i64).filter(|ttl| *ttl > TTL_MAX) {
        return Err(KvError::LeaseTtlTooLarge { ttl, limit: TTL_MAX });
    }
    let size = request.value.len() as u64;
    let limit = limits.value_bytes_max;
    if size > u64::from(limit) {
        return Err(KvError::ValueTooLarge { size, limit });
    }
    let is_change = ![V2Action::Get, V2Action::Expire].contains(&request.action());
    if is_change { Ok(()) } else { Err(KvError::MalformedCommand) }
}

/// Checks the path of a node: each part is a valid name after a slash.
pub(crate) fn check_path(path: &str) -> Result<(), KvError> {
    let mut parts = path.split('/');
    let is_absolute = parts.next() == Some("") && !path.is_empty();
    let names: Vec<&str> = if path == "/" { Vec::new() } else { parts.collect() };
    let kind = match is_absolute && !names.iter().any(|name| ["", ".", ".."].contains(name)) {
        true if names.len() <= V2_DEPTH_MAX => return Ok(()),
        true => V2ErrorKind::TooDeep,
        false => V2ErrorKind::InvalidPath,
    };
    Err(V2Error { kind, cause: String::new(), index: 0 }.into())
}

/// Checks a range.
pub(crate) fn check_range(range: &RangeRequest) -> Result<(), KvError> {
    check_key(&range.key)?;
    let known = (0..=2).contains(&range.sort_order) && (0..=4).contains(&range.sort_target);
    if known { Ok(()) } else { Err(KvError::InvalidSortOption) }
}

fn check_extended(request: &ExtendedRequest, limits: &Limits) -> Result<(), KvError> {
    let Some(details) = &request.details else { return check_txn(&request.txn, limits) };
    let most = if limits.txn_ops_max == 128 { [1_000, 10_000] } else { [limits.txn_ops_max; 2] };
    match [details.writes, details.reads].into_iter().zip(most).find(|(count, max)| count > max) {
        Some((count, limit)) => Err(KvError::TooManyOperations { count: count.into(), limit }),
        None => check_txn(&request.txn, &Limits { txn_ops_max: u32::MAX, ..*limits }),
    }
}

/// Checks a transaction: first its size, then its keys, then duplicate writes.
pub(crate) fn check_txn(txn: &TxnRequest, limits: &Limits) -> Result<(), KvError> {
    check_level(txn, limits, limits.txn_ops_max, 1)?;
    written(&txn.success)?;
    written(&txn.failure)?;
    Ok(())
}

fn check_level(txn: &TxnRequest, limits: &Limits, limit: u32, depth: u32) -> Result<(), KvError> {
    if depth > Limits::TXN_DEPTH_MAX {
        return Err(KvError::TooDeep { limit: Limits::TXN_DEPTH_MAX });
    }
    let lengths = [txn.compare.len(), txn.success.len(), txn.failure.len()];
    let count = lengths.into_iter().max().unwrap_or(0) as u64;
    if count > u64::from(limit) {
        let around = u64::from(limits.txn_ops_max - limit);
        return Err(KvError::TooManyOperations {
            count: around + count,
            limit: limits.txn_ops_max,
        });
    }
    // Nested transactions share the limit.
    let left = limit - count as u32;
    txn.compare.iter().try_for_each(|compare| check_key(&compare.key))?;
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            None => return Err(KvError::KeyNotFound),
            Some(OpRequest::Range(range)) => check_range(range)?,
            Some(OpRequest::Put(put)) => check_put(put, limits)?,
            Some(OpRequest::DeleteRange(delete)) => check_key(&delete.key)?,
            Some(OpRequest::Txn(nested)) => check_level(nested, limits, left, depth + 1)?,
        }
    }
    Ok(())
}

fn check_put(put: &PutRequest, limits: &Limits) -> Result<(), KvError> {
    check_key(&put.key)?;
    let size = put.key.len() as u64;
    let limit = limits.key_bytes_max;
    if size > u64::from(limit) {
        return Err(KvError::KeyTooLarge { size, limit });
    }
    let size = put.value.len() as u64;
    let limit = limits.value_bytes_max;
    if size > u64::from(limit) {
        return Err(KvError::ValueTooLarge { size, limit });
    }
    if put.ignore_value && !put.value.is_empty() {
        return Err(KvError::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(KvError::LeaseProvided);
    }
    Ok(())
}

/// Largest number of parts in the path of a node.
const V2_DEPTH_MAX: usize = 256;

/// Largest time to live of a lease in seconds, as in etcd.
const TTL_MAX: i64 = 9_000_000_000;

fn check_key(key: &[u8]) -> Result<(), KvError> {
    if key.is_empty() { Err(KvError::EmptyKey) } else { Ok(()) }
}

/// The writes of a branch, with everything nested in it.
#[derive(Default)]
struct BranchWrites<'a> {
    puts: Vec<&'a [u8]>,
    deletions: Vec<&'a DeleteRangeRequest>,
}

impl BranchWrites<'_> {
    fn check_not_deleted(&self, key: &[u8]) -> Result<(), KvError> {
        let hit = |deletion: &&DeleteRangeRequest| match &deletion.range_end[..] {
            [] => key == &deletion.key[..],
            // etcd ignores deletions without an end here: they count as an empty range.
            end => key >= &deletion.key[..] && key < end,
        };
        if self.deletions.iter().any(hit) { Err(KvError::DuplicateKey) } else { Ok(()) }
    }

    fn check_not_put(&self, key: &[u8]) -> Result<(), KvError> {
        if self.puts.contains(&key) { Err(KvError::DuplicateKey) } else { Ok(()) }
    }
}

/// Collects the writes of a branch: the deletions of the level first, then nested transactions in
/// order, then the puts of the level. A put must not overlap anything collected before it, with one
/// exception: the two branches of one transaction may put the same key.
fn written(ops: &[RequestOp]) -> Result<BranchWrites<'_>, KvError> {
    let mut all = BranchWrites::default();
    for op in ops {
        if let Some(OpRequest::DeleteRange(deletion)) = &op.request {
            all.deletions.push(deletion);
        }
    }
    for op in ops {
        let Some(OpRequest::Txn(nested)) = &op.request else { continue };
        let branches = [written(&nested.success)?, written(&nested.failure)?];
        for key in branches.iter().flat_map(|branch| &branch.puts) {
            all.check_not_put(key)?;
            all.check_not_deleted(key)?;
        }
        for branch in branches {
            all.puts.extend(branch.puts);
            all.deletions.extend(branch.deletions);
        }
    }
    for op in ops {
        let Some(OpRequest::Put(put)) = &op.request else { continue };
        all.check_not_put(&put.key)?;
        all.check_not_deleted(&put.key)?;
        all.puts.push(&put.key);
    }
    Ok(all)
}

/// Largest number of addresses of one kind for a member.
const MEMBER_URLS_MAX: usize = 8;

/// Largest size of a member's name, or of one of its addresses, in bytes.
const MEMBER_TEXT_MAX: usize = 300;
