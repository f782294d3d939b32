//! Registrations of instances, and their watchers.

use std::collections::BTreeMap;
use std::future::poll_fn;

use quorate::recipes::Heartbeats;
use quorate::recipes::{
    Instance, InstanceChange, RecipeError, Registration, ServiceRegistry, Session,
};
use quorate::{Error, put};
use tokio::time::{sleep, timeout};
use tokio::try_join;

use super::locks::session;
use super::staged_writes::{WriteStage, soon};
use super::{drop_in_outage, keeps_waiting};
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, is_refused, linger, unique};
use crate::platform::{chance, ensure, pick, secs, up_to};
use crate::unreliable::UnreliableBackend;

pub(super) async fn register(me: &Caller) -> Tried {
    let registry = ServiceRegistry::new("services");
    let [old, new, moved] =
        ["old", "new", "moved"].map(|address| Instance::new("a", address).with("at", address));
    let (first, second) = try_join!(session(&me.own), session(&me.own))?;
    let _other = registry.register(&first, "webs", &old).await?;
    let former = registry.register(&first, "web", &old).await?;
    let again = registry.register(&first, "web", &new).await;
    let is_held = |it: &Error| matches!(it, Error::Recipe(RecipeError::AlreadyHeld { .. }));
    ensure(is_refused(again, is_held)?, "a session registers a name only once", &former);
    let mut changes = registry.watch(&me.own, "web")?;
    let mut next = async || {
        timeout(SLACK, poll_fn(|context| changes.poll_next(context)))
            .await
            .ok()
            .flatten()
            .transpose()
    };
    let mut seen = vec![next().await?];
    let present = registry.register(&second, "web", &new).await?;
    me.within(AT_ONCE, "a holder learns of its loss", former.lost()).await?;
    me.expect(former.check_lost().await?, "a holder learns of its loss", &former);
    let is_fenced = is_refused(former.update(&old).await, |it| {
        matches!(it, Error::Recipe(RecipeError::TakenOver { .. }))
    })?;
    ensure(is_fenced, "a former holder is fenced", &former);
    if chance(50) {
        former.deregister().await?
    } else {
        drop(former)
    }
    linger().await;
    me.expect(!present.check_lost().await?, "a late removal spares a new registration", &present);
    present.update(&moved).await?;
    let listed = registry.instances(&me.own, "web").await?;
    me.expect(listed == [moved.clone()], "a registry lists the instances of one service", listed);
    if chance(50) {
        drop(present)
    } else {
        second.close().await?
    }
    seen.extend([next().await?, next().await?, next().await?]);
    use InstanceChange::{Joined, Left, Updated};
    let expected = [Joined(old), Updated(new), Updated(moved.clone()), Left(moved)].map(Some);
    me.expect(seen == expected, "a registry reports each change of an instance", seen);
    Ok(())
}

/// Lets instances come, move and go while their watcher is not polled.
pub(super) async fn discover(me: &Caller) -> Tried {
    let registry = ServiceRegistry::new("services");
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let session = Session::start(&db, secs(60)).await?;
    let steady = Instance::new("a", "steady");
    drop_in_outage(&backend, registry.register(&session, "other", &steady).await?);
    let steady = registry.register(&session, "other", &steady).await?;
    let mut changes = registry.watch(&me.own, "web")?;
    let mut registered = BTreeMap::new();
    let mut known = BTreeMap::new();
    for _ in 0..4 {
        for name in ["a", "b", "c"].into_iter().filter(|_| chance(70)) {
            let former: Option<(_, Registration)> = registered.remove(name);
            if chance(60) {
                let instance = Instance::new(name, unique().to_string());
                // A dropped registration is still being removed when the next one begins.
                let registration = match former.filter(|_| chance(60)) {
                    Some((_, former)) => former.update(&instance).await.map(|()| former)?,
                    None => registry.register(&session, "web", &instance).await?,
                };
                registered.insert(name, (instance, registration));
            }
        }
        sleep(up_to(secs(2))).await;
        while !known.values().eq(registered.values().map(|it| &it.0)) && !session.is_lost() {
            let next = poll_fn(|context| changes.poll_next(context));
            match me
                .within(AT_ONCE, "a registry reports each change of an instance", next)
                .await
                .transpose()?
            {
                Some(InstanceChange::Left(instance)) => _ = known.remove(&instance.name),
                Some(
                    ref change @ (InstanceChange::Joined(ref it) | InstanceChange::Updated(ref it)),
                ) => {
                    let before = known.insert(it.name.clone(), it.clone());
                    let is_new = matches!(change, InstanceChange::Joined(_));
                    let is_right = before.is_none() == is_new && before.as_ref() != Some(it);
                    me.expect(is_right, "a registry reports no change twice", change);
                }
                _ => {}
            }
        }
    }
    me.expect(!steady.check_lost().await?, "a late removal spares a new registration", &steady);
    Ok(())
}

/// Watches many instances among foreign keys, and lets the update of a former one arrive late.
pub(super) async fn crowd(me: &Caller) -> Tried {
    const PROMISE: &str = "a registry reports each change of an instance";
    let (db, stage) = WriteStage::open(me);
    let registry = ServiceRegistry::new("services");
    let session = Session::start(&db, secs(60)).await?;
    let [old, new] = ["old", "new"].map(|address| Instance::new("a", address));
    for (service, name) in [("web/a", "b"), ("web", "a/b"), ("web", "")] {
        let result = registry.register(&session, service, &Instance::new(name, "")).await;
        ensure(result.is_err(), "a registry refuses invalid names", result);
    }
    let former = registry.register(&session, "web", &old).await?;
    let renamed = former.update(&Instance::new("b", "")).await;
    ensure(renamed.is_err(), "a registry refuses invalid names", &former);
    let late = stage.catch("Txn", async { former.update(&old).await }).await?;
    let lost = former.lost();
    if chance(50) {
        former.deregister().await?
    } else {
        drop(former)
    }
    let present = registry.register(&session, "web", &new).await?;
    late.pass().await?;
    // An empty value is an instance without an address.
    let names = Vec::from_iter((0..pick(&[1, 15, 120])).map(|it: u32| format!("b{it:03}")));
    let key = |name: &str| put(format!("services/web/{name}"), "").lease(session.lease());
    names.iter().fold(db.txn().then(key("a/b")), |txn, it| txn.then(key(it))).commit().await?;
    let mut all = vec![new.clone()];
    all.extend(names.iter().map(|name| Instance::new(name, "")));
    let listed = registry.instances(&db, "web").await?;
    me.expect(listed == all, "a registry lists the instances of one service", listed);
    stage.set_gaps(chance(50));
    let mut changes = registry.watch(&db, "web")?;
    let mut next = async || poll_fn(|context| changes.poll_next(context)).await.transpose();
    for instance in all {
        let seen = soon(me, PROMISE, next()).await?;
        me.expect(seen == Some(InstanceChange::Joined(instance)), PROMISE, seen);
    }
    try_join!(keeps_waiting(me, lost), keeps_waiting(me, next()))?;
    db.put(present.key().to_owned(), vec![0xff_u8]).await?;
    let seen = soon(me, PROMISE, next()).await?;
    me.expect(seen == Some(InstanceChange::Left(new)), PROMISE, seen);
    Ok(())
}

/// Sends heartbeats through two processes, and lets one agent fall silent.
pub(super) async fn beat(me: &Caller) -> Tried {
    let [one, other] = [(); 2].map(|()| {
        Heartbeats::new(&crate::unreliable::UnreliableBackend::wrap(&me.own).0, "agents", secs(4))
    });
    let [steady, silent] = ["steady", "silent"].map(|name| Instance::new(name, "a"));
    tokio::try_join!(one.beat(&steady), other.beat(&steady), one.beat(&silent))?;
    let moved = Instance::new("steady", "b");
    other.beat(&moved).await?;
    let before = me.own.get("agents/steady").await?;
    for heartbeats in [&one, &other].repeat(4) {
        heartbeats.beat(&moved).await?;
        tokio::time::sleep(secs(1)).await;
    }
    let after = me.own.get("agents/steady").await?;
    me.expect(after == before, "a heartbeat that changes nothing makes no revision", after);
    let alive = one.list().await?;
    me.expect(alive == [moved], "an agent is alive as long as it sends heartbeats", alive);
    let was_alive = other.remove("steady").await?;
    one.beat(&steady).await?;
    let mut changes = other.watch();
    let first = std::future::poll_fn(|context| changes.poll_next(context)).await.transpose()?;
    let is_back = was_alive && first == Some(InstanceChange::Joined(steady));
    me.expect(is_back, "an agent that was removed returns with its next heartbeat", first);
    Ok(())
}
