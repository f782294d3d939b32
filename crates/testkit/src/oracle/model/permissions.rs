//! Whether a caller was allowed to make a request at a moment. It shares no code with the store:
//! it tries single keys against each grant, and merges no ranges.

use bytes::Bytes;
use quorate_kv_api::Access::{Read, ReadWrite, Write};
use quorate_kv_api::delivery::{self, DeliveryStep};
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::{
    Access, AuthAction, AuthChange, AuthError, AuthInfo, AuthQuery, Caller, Command,
    CommandResponse, Constraint, DeleteRangeRequest, GuardedRestoreRequest, KeySpan, KeyValue,
    KvError, OpRequest, Permission, Query, ViewQuery, prefix_end,
};
use quorate_types::since;

use super::users::Users;
use super::{Model, Moment, Moments, header};
use crate::actors::stage::CallKind;

type Verdict = Result<(), AuthError>;

/// A caller that is not root, and the keys that exist.
struct AccessCheck<'a> {
    grants: Vec<Permission>,
    keys: Vec<&'a KeyValue>,
    /// The leases that were granted to callers without this constraint.
    foreign_leases: Vec<i64>,
}

impl Model {
    /// Decides a request by the state at a moment.
    pub(crate) fn allows(&self, caller: &Caller, request: &CallKind, at: Moment) -> Verdict {
        if let CallKind::Query(Query::Range(read)) = request {
            let range = &read.range;
            if range.count_only && range.key == range.range_end && range.key != "\0" {
                return Ok(());
            }
        }
        self.judge(caller, at, |judge| judge.request(request))
    }

    /// Decides the command that is being applied.
    pub(super) fn check_caller(&self, caller: &Caller, command: &Command) -> Result<(), KvError> {
        // Any caller may withdraw its own write, also one whose user is gone.
        if self.cluster().version < SINCE || matches!(command, Command::Withdraw(_)) {
            return Ok(());
        }
        Ok(self.judge_at(caller, (self.moments().last, self.revision), |judge| {
            judge.command(command)
        })?)
    }

    pub(super) fn may_write_any(&self, caller: &Caller) -> bool {
        let rule = |judge: &AccessCheck<'_>| {
            judge.grants.iter().find(|it| it.access() != Read).map(drop).ok_or(AuthError::NotRoot)
        };
        self.judge(caller, self.moments().last, rule).is_ok()
    }

    /// Decides a native query by the state at a moment.
    pub(super) fn allows_query(&self, caller: &Caller, query: &ViewQuery, at: Moment) -> Verdict {
        self.judge(caller, at, |judge| match query {
            ViewQuery::History(query) => judge.span(&query.span),
            ViewQuery::Diff(query) => judge.span(&query.span),
            ViewQuery::Delivery(key) | ViewQuery::Ttl(key) => judge.range(Read, key, b""),
            ViewQuery::Usage { prefix, .. } => {
                judge.range(Read, prefix.max(&Bytes::from("\0")), &prefix_end(prefix))
            }
            _ => Ok(()),
        })
    }

    pub(super) fn change_users(&mut self, change: &AuthChange) -> Result<CommandResponse, KvError> {
        let mut users = self.users.last().clone();
        if ![0, users.revision()].contains(&change.after) {
            return Err(AuthError::Changed.into());
        }
        change.steps.iter().try_for_each(|step| users.step(step))?;
        self.users.set(self.next_moment(), users);
        for step in &change.steps {
            let is_deletion = step.action() == AuthAction::DeleteUser;
            if is_deletion {
                let user = Constraint::User(step.user.clone());
                self.leases.disown(|owner| has_constraint(owner, &user));
            }
            if is_deletion && self.cluster().version >= since::DELETED_RESULTS {
                let name = step.user.replace('%', "%25").replace(',', "%2C").replace('/', "%2F");
                self.delete_range(&DeleteRangeRequest::prefix(format!("!quorate/results/{name}/")));
            }
        }
        Ok(header(self.present()).into())
    }

    /// Serves a question about users and roles by the state at a moment.
    pub(crate) fn query_users(
        &self,
        caller: &Caller,
        query: &AuthQuery,
        at: Moment,
    ) -> Result<AuthInfo, AuthError> {
        let mut users = self.users.during(Moments { first: at, last: at });
        let (_, users) = users.next().expect("each moment has a value");
        for constraint in caller.constraints() {
            if *query == AuthQuery::Status || grants(users, constraint)?.is_none() {
                continue;
            }
            let user = match constraint {
                Constraint::User(user) => Some(user),
                Constraint::Client(client) => Some(&client.user),
                _ => None,
            };
            let is_allowed = match query {
                AuthQuery::User(wanted) => user == Some(wanted),
                AuthQuery::Role(role) => user.is_some_and(|user| users.has(user, role)),
                _ => *query == AuthQuery::MayInspect,
            };
            is_allowed.then_some(()).ok_or(AuthError::NotRoot)?;
        }
        users.respond(query)
    }

    /// Returns whether a permitted caller has less than all rights.
    pub(super) fn is_restricted(&self, caller: &Caller) -> bool {
        let users = self.users.last();
        caller.constraints().any(|constraint| matches!(grants(users, constraint), Ok(Some(_))))
    }

    fn judge(
        &self,
        caller: &Caller,
        at: Moment,
        rule: impl Fn(&AccessCheck<'_>) -> Verdict,
    ) -> Verdict {
        self.judge_at(caller, (at, self.head_at(at)), rule)
    }

    /// Decides by the users of a moment and the keys of a revision, which may be within a group.
    fn judge_at(
        &self,
        caller: &Caller,
        (at, revision): (Moment, i64),
        rule: impl Fn(&AccessCheck<'_>) -> Verdict,
    ) -> Verdict {
        for constraint in caller.constraints() {
            let mut users = self.users.during(Moments { first: at, last: at });
            let (_, users) = users.next().expect("each moment has a value");
            if let Some(grants) = grants(users, constraint)? {
                let owners = self.leases.owners_at(at).iter();
                let foreign = owners.filter(|(_, owner)| !has_constraint(owner, constraint));
                let foreign_leases = foreign.map(|(id, _)| *id).collect();
                let keys = self.versions.all(revision).collect();
                rule(&AccessCheck { grants, keys, foreign_leases })?;
            }
        }
        Ok(())
    }
}

/// Returns whether a caller has a constraint, or another one that names the same user.
fn has_constraint(caller: &Caller, wanted: &Constraint) -> bool {
    let user = |constraint: &Constraint| {
        Caller::application().narrowed(constraint.clone()).user().map(str::to_owned)
    };
    caller
        .constraints()
        .any(|own| own == wanted || (user(own).is_some() && user(own) == user(wanted)))
}

/// Returns the permissions under a constraint; `None` if everything is allowed.
fn grants(users: &Users, constraint: &Constraint) -> Result<Option<Vec<Permission>>, AuthError> {
    let user = match constraint {
        Constraint::Keys(only) => return Ok(Some(vec![only.clone()])),
        Constraint::User(user) => user,
        Constraint::Client(client) if users.is_enabled => {
            let from = users.tokens_from.get(&client.user);
            match client.verified_at {
                None if client.user.is_empty() => return Err(AuthError::NoUser),
                Some(at) if from.is_none_or(|from| at < *from) => {
                    return Err(AuthError::InvalidToken);
                }
                _ => &client.user,
            }
        }
        _ => return Ok(None),
    };
    if !users.tokens_from.contains_key(user) {
        return Err(AuthError::UnknownCaller { user: user.clone() });
    }
    let own = users.grants.iter().filter(|((role, ..), _)| users.has(user, role));
    let own =
        own.map(|((_, key, end), access)| Permission::between(key.clone(), end.clone(), *access));
    Ok((!users.has(user, "root")).then(|| own.collect()))
}

impl AccessCheck<'_> {
    fn request(&self, request: &CallKind) -> Verdict {
        let query = match request {
            CallKind::Command(command) => return self.command(command),
            CallKind::Query(query) => query,
        };
        match query {
            Query::Range(read) => self.range(Read, &read.range.key, &read.range.range_end),
            Query::ReadTxn(txn) => self.op(&OpRequest::Txn(txn.clone())),
            Query::Watch(query) | Query::WatchNow(query) => self.span(&query.span),
            Query::LeaseTimeToLive(asked) if asked.keys => self.lease(Read, asked.id),
            Query::Leases => {
                let all = self.keys.iter().all(|kv| kv.lease == 0 || self.may(Read, &kv.key));
                all.then_some(()).ok_or(AuthError::LeaseDenied { lease: 0, access: Read })
            }
            Query::LeaseTimeToLive(asked) => self.owner(asked.id),
            Query::Alarms | Query::Members => Ok(()),
            _ => Err(AuthError::NotRoot),
        }
    }

    fn span(&self, span: &KeySpan) -> Verdict {
        match span {
            KeySpan::Key(key) => self.range(Read, key, b""),
            KeySpan::From(key) => self.range(Read, key, b"\0"),
            KeySpan::Range { start, end } => self.range(Read, start, end),
        }
    }

    fn command(&self, command: &Command) -> Verdict {
        match command.clone() {
            Command::Put(put) => self.op(&OpRequest::Put(put)),
            Command::DeleteRange(delete) => self.op(&OpRequest::DeleteRange(delete)),
            Command::Txn(txn) => self.op(&OpRequest::Txn(txn)),
            Command::Extended(request) => self.extended(&request),
            Command::Group(group) => group.requests().try_for_each(|it| self.extended(it)),
            Command::Renew(it) => {
                self.range(Write, &it.key, b"").and(self.range(Read, &it.key, b""))
            }
            Command::Job(it) => self.prefix(Write, &it.folder).and(self.prefix(Read, &it.folder)),
            Command::LeaseRevoke(request) => self.lease(Write, request.id),
            Command::LeaseKeepAlive(request) => self.lease(Write, request.id),
            Command::LeaseGrant(_) | Command::SessionGrant(_) => Ok(()),
            Command::Alarm(request) if request.action == 0 => Ok(()),
            Command::Restore(it)
            | Command::GuardedRestore(GuardedRestoreRequest { restore: it, .. }) => [Write, Read]
                .into_iter()
                .try_for_each(|access| self.range(access, &it.key, &it.range_end)),
            Command::HoldHistory(hold) => self.range(Write, &hold.key, b""),
            Command::Delivery(it) => {
                self.range(Write, &delivery::key(&it.folder, "position"), b"")?;
                if let Some(DeliveryStep::Advance(advance)) = &it.step
                    && advance.failed.is_some()
                {
                    self.range(Write, &delivery::failed_key(&it.folder, advance.position), b"")?;
                }
                self.prefix(Read, &it.prefix)
            }
            _ => Err(AuthError::NotRoot),
        }
    }

    fn extended(&self, request: &ExtendedRequest) -> Verdict {
        self.op(&OpRequest::Txn(request.txn.clone()))?;
        for (put, options) in request.puts() {
            if options.addition.is_some() || options.unless_equal {
                self.range(Read, &put.key, b"")?;
            }
            options.written_prefix(&put.key).map_or(Ok(()), |prefix| self.prefix(Write, prefix))?;
        }
        Ok(())
    }

    fn prefix(&self, access: Access, prefix: &[u8]) -> Verdict {
        self.range(access, &prefix.max(b"\0").to_vec().into(), &prefix_end(prefix))
    }

    fn op(&self, op: &OpRequest) -> Verdict {
        let (key, end, lease, returns_values) = match op {
            OpRequest::Put(put) => (&put.key, &[][..], put.lease, put.prev_kv),
            OpRequest::DeleteRange(it) => (&it.key, &it.range_end[..], 0, it.prev_kv),
            OpRequest::Range(range) => return self.range(Read, &range.key, &range.range_end),
            OpRequest::Txn(txn) => {
                txn.compare.iter().try_for_each(|it| self.range(Read, &it.key, &it.range_end))?;
                let ops = [&txn.success, &txn.failure].into_iter().flatten();
                return ops.flat_map(|op| &op.request).try_for_each(|op| self.op(op));
            }
        };
        self.range(Write, key, end)?;
        self.lease(Write, lease)?;
        if returns_values { self.range(Read, key, end) } else { Ok(()) }
    }

    fn lease(&self, access: Access, lease: i64) -> Verdict {
        self.attached(access, lease).and(self.owner(lease))
    }

    fn owner(&self, lease: i64) -> Verdict {
        if !self.foreign_leases.contains(&lease) {
            return Ok(());
        }
        let has_keys = self.keys.iter().any(|kv| kv.lease == lease);
        has_keys.then_some(()).ok_or(AuthError::LeaseDenied { lease, access: Write })?;
        self.attached(Write, lease)
    }

    fn attached(&self, access: Access, lease: i64) -> Verdict {
        let mut attached = self.keys.iter().filter(|kv| lease != 0 && kv.lease == lease);
        let all = attached.all(|kv| self.may(access, &kv.key));
        all.then_some(()).ok_or(AuthError::LeaseDenied { lease, access })
    }

    /// The first forbidden key of a range is its start, or follows a grant.
    fn range(&self, access: Access, key: &Bytes, end: &[u8]) -> Verdict {
        let wanted = Permission::between(key.clone(), end.to_vec(), access);
        let after =
            |grant: &Permission| [[&grant.key[..], b"\0"].concat(), grant.range_end.to_vec()];
        let mut edges = self.grants.iter().flat_map(after).filter(|key| contains(&wanted, key));
        let all = self.may(access, key) && edges.all(|key| self.may(access, &key));
        all.then_some(()).ok_or(AuthError::KeysDenied { missing: Box::new(wanted.clone()) })
    }

    fn may(&self, access: Access, key: &[u8]) -> bool {
        self.grants.iter().any(|it| [access, ReadWrite].contains(&it.access()) && contains(it, key))
    }
}

fn contains(keys: &Permission, key: &[u8]) -> bool {
    match &keys.range_end[..] {
        [] => keys.key == key,
        end => keys.key <= key && (end == [0] || key < end),
    }
}

/// The cluster version from which commands are checked when they are applied.
const SINCE: u32 = 3;
