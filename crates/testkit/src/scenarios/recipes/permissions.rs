//! Actors with all kinds of callers, while their users and roles change.

use quorate::Prefix;
use quorate::api::{
    AlarmType, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RequestOp, TxnRequest,
};
use quorate::auth::{Access, Auth, Constraint, Permission};
use quorate::recipes::{Mutex, Session};
use quorate::{Client, Error, MemberId, Range, Watch, put, version};
use quorate_kv_api::{
    Api, AuthAction, AuthChange, AuthQuery, AuthStep, Credentials, RangeRequest, Secret,
};

use super::faults;
use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::sim::{Sim, millis, secs};

/// Actors make all kinds of requests as users, as clients of a gateway and through restricted
/// handles, while another actor changes users and roles. The model decides for each request whether
/// it was allowed at its position in the log.
pub fn permissions() -> Sim {
    let sim = Sim::new("permissions").nodes(3..=5).run_for(secs(10)).faults(faults());
    sim.setup(set_up).actors(6, |me| {
        while !me.faults_over() {
            match me.number() {
                0 => unless_refused(administer(me))?,
                1 => lose_watch(me)?,
                _ if me.random(0..20) == 0 => lock(me)?,
                _ => requests(me)?,
            }
            me.sleep(millis(me.random(10..300)));
        }
        Ok(())
    })
}

fn set_up(db: &Client) -> Result<(), ActorError> {
    let auth = db.auth();
    for (name, prefix) in NAMES.into_iter().zip(["", "a", "b", "c"]) {
        auth.add_user(name, Some(Secret::new(name).into())).wait()?;
        auth.add_role(name).wait()?;
        auth.grant_partial(name, Permission::prefix(prefix, Access::ReadWrite)).wait()?;
        auth.grant_role(name, name).wait()?;
    }
    Ok(auth.enable().wait()?)
}

fn administer(me: &Actor) -> Result<(), Error> {
    let auth = if me.random(0..5) == 0 { caller(me)? } else { me.db() }.auth();
    let user = pick(me, NAMES);
    let role = pick(me, NAMES);
    let permission = Permission::between(pick(me, KEYS), pick(me, ENDS), pick(me, ACCESSES));
    let change = match me.random(0..33) {
        30.. => {
            // Derived from the current users and roles, or from outdated ones.
            let mut change =
                AuthChange::new(Api::V3, [AuthStep::new(AuthAction::AddRole).role(role)]);
            change.after = auth.query(AuthQuery::Status).wait()?.1.revision - me.random(0..2);
            return auth.change(change).wait().map(drop);
        }
        0 => auth.disable(),
        1..4 => auth.enable(),
        4 => auth.delete_user(user),
        5..8 => auth.add_user(user, None),
        8 => auth.delete_role(role),
        9..12 => auth.add_role(role),
        12..14 => auth.set_password(user, Secret::new(user).into()),
        14..17 => auth.grant_role(user, role),
        17..19 => auth.revoke_role(user, role),
        19..22 => auth.revoke(role, auth.permissions_of(role).wait()?.pop().unwrap_or(permission)),
        _ => auth.grant_partial(role, permission),
    };
    change.wait()
}

/// Returns a handle of a random caller.
fn caller(me: &Actor) -> Result<Client, Error> {
    let db = me.db();
    let user = pick(me, NAMES);
    let restrict = |db: Client| {
        db.restricted_to(Prefix::partial(pick(me, ["", "a", "b"])), pick(me, ACCESSES))
    };
    let client = match me.random(0..10) {
        0..3 => return Ok(db.as_user(user)),
        3 => return Ok(restrict(db)),
        4 => return Ok(restrict(db.as_user(user))),
        5 => Credentials::anonymous(Api::V3),
        6 => Credentials::certificate(Api::V3, user),
        _ => {
            let (_, now) = db.auth().query(AuthQuery::Status).wait()?;
            Credentials::password(Api::V3, user, now.revision.saturating_sub(me.random(0..10)))
        }
    };
    Ok(db.narrowed(Constraint::Client(client)))
}

fn requests(me: &Actor) -> Result<(), Error> {
    let db = caller(me)?;
    (0..5).try_for_each(|_| unless_refused(request(me, &db)))
}

fn request(me: &Actor, db: &Client) -> Result<(), Error> {
    let id = pick(me, [1, 2]);
    match me.random(0..24) {
        20 | 21 => ask(me, &db.auth())?,
        22 => match me.random(0..3) {
            0 => _ = db.clear_alarm(MemberId::new(1), AlarmType::NoSpace).wait()?,
            1 => _ = db.v2().set(pick(me, ["/a", "/b"]), "v").wait()?,
            _ => _ = db.v2().list("/").wait()?,
        },
        0 | 1 => _ = db.lease_grant_with(LeaseGrantRequest { id, ttl: 4 }).wait()?,
        2 => _ = db.lease_keep_alive(id).wait()?,
        3 if me.random(0..3) == 0 => _ = db.lease_revoke(id).wait()?,
        3 | 4 => _ = db.lease_time_to_live(id, pick(me, [true, true, false])).wait()?,
        5 => match me.random(0..5) {
            0 => _ = db.leases().wait()?,
            1 => _ = db.members().wait()?,
            2 => _ = db.alarms().wait()?,
            3 => _ = db.hash(0).wait()?,
            _ => _ = db.compact(1).wait()?,
        },
        6 | 7 => {
            let mut watcher = db.watch(Watch::between(pick(me, KEYS), pick(me, ENDS))).wait()?;
            watcher.next_timeout(millis(100)).transpose()?;
        }
        8 => _ = db.range(Range::from(any_range(me)).local()).wait()?,
        9 | 10 => _ = db.range(any_range(me)).wait()?,
        11 => _ = db.delete_with(any_delete(me)).wait()?,
        12..16 => _ = db.txn_with(any_txn(me, 3)).wait()?,
        _ => _ = db.put_with(any_put(me)).wait()?,
    }
    Ok(())
}

fn ask(me: &Actor, auth: &Auth) -> Result<(), Error> {
    match me.random(0..8) {
        0 => _ = auth.is_enabled().wait()?,
        1 => _ = auth.users().wait()?,
        2 => _ = auth.roles().wait()?,
        3 | 4 => _ = auth.roles_of(pick(me, NAMES)).wait()?,
        5 | 6 => _ = auth.permissions_of(pick(me, NAMES)).wait()?,
        _ => _ = auth.query(pick(me, [AuthQuery::MayInspect, AuthQuery::MayAdminister])).wait()?,
    }
    Ok(())
}

fn any_put(me: &Actor) -> PutRequest {
    let request = put(pick(me, KEYS), "v").lease(pick(me, [0, 1, 2]));
    PutRequest { prev_kv: me.random(0..2) == 0, ..request }
}

fn any_range(me: &Actor) -> RangeRequest {
    RangeRequest { range_end: pick(me, ENDS).into(), ..RangeRequest::key(pick(me, KEYS)) }
}

fn any_delete(me: &Actor) -> DeleteRangeRequest {
    let RangeRequest { key, range_end, .. } = any_range(me);
    DeleteRangeRequest { key, range_end, prev_kv: me.random(0..2) == 0 }
}

fn any_txn(me: &Actor, depth: u32) -> TxnRequest {
    let op = |_| -> RequestOp {
        match me.random(0..5) {
            0 => any_range(me).into(),
            1 => any_delete(me).into(),
            2 | 3 if depth > 0 => any_txn(me, depth - 1).into(),
            _ => any_put(me).into(),
        }
    };
    let few = || 0..me.random(0..2);
    TxnRequest {
        compare: few().map(|_| version(pick(me, KEYS)).equals(0)).collect(),
        success: few().map(op).collect(),
        failure: few().map(op).collect(),
    }
}

/// Takes the permission from a watch that waits, in one of all ways. A watch that goes on keeps the
/// actor from finishing.
fn lose_watch(me: &Actor) -> Result<(), ActorError> {
    let db = me.db();
    let auth = db.auth();
    let user = format!("watcher-{}", me.random(0..u64::MAX));
    let permission = |access| Permission::between("z", "", access);
    auth.add_user(&user, None).wait()?;
    auth.add_role(&user).wait()?;
    auth.grant(&user, permission(Access::Read)).wait()?;
    auth.grant_role(&user, &user).wait()?;
    let mut watcher = db.as_user(&user).watch(Watch::key("z")).wait()?;
    watcher.next_timeout(millis(50));
    let taken = match me.random(0..5) {
        0 => auth.delete_user(&user),
        1 => auth.delete_role(&user),
        2 => auth.revoke_role(&user, &user),
        3 => auth.revoke(&user, permission(Access::Read)),
        _ => auth.grant(&user, permission(Access::Write)),
    };
    taken.wait()?;
    ensure!(watcher.next().is_none_or(|next| next.is_err()), "the watch of {user} goes on");
    Ok(())
}

/// Waits for a lock with the permission for its keys alone.
fn lock(me: &Actor) -> Result<(), ActorError> {
    let db = me.db().restricted_to("lock/", Access::ReadWrite);
    let session = Session::start(&db, secs(2)).wait()?;
    let held = Mutex::new(&session, "lock").lock().wait();
    ensure!(!held.as_ref().is_err_and(Error::is_permission_denied), "a lock is refused: {held:?}");
    me.sleep(millis(200));
    Ok(())
}

fn unless_refused(result: Result<(), Error>) -> Result<(), Error> {
    result.or_else(|error| if matches!(error, Error::Refused(_)) { Ok(()) } else { Err(error) })
}

fn pick<T: Clone, const N: usize>(me: &Actor, all: [T; N]) -> T {
    all[me.random(0..N as u64) as usize].clone()
}

/// The names of users, and of roles.
const NAMES: [&str; 4] = ["root", "one", "two", "three"];
const KEYS: [&str; 7] = ["\0", "a", "a\0", "a1", "b", "b1", "c"];
const ENDS: [&str; 8] = ["", "", "", "\0", "a1", "b", "c", "d"];
const ACCESSES: [Access; 3] = [Access::Read, Access::Write, Access::ReadWrite];
