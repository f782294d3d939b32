//! A remote client whose connections break while requests of each kind are in flight.

use std::future::poll_fn;
use std::sync::Arc;

use quorate::Prefix;
use quorate::auth::Access;
use quorate::backend::dispatch::{Dispatcher, LinkFailure, LinkId};
use quorate::{ByteSize, Client, ClientCredentials, Connector, Error, Range, Watch};
use quorate_kv_api::PrefixLimits;
use tokio::time::sleep;
use tokio::try_join;

use crate::caller::{Caller, Tried, is_refused, unique};
use crate::platform::{chance, ensure, millis, pick, platform, secs, up_to};

pub(in super::super) async fn reconnect(me: &Caller) -> Tried {
    // Without a connection and a name, a client cannot follow members that move.
    let losing_the_name = async {
        while !platform().is_dns_down() {
            sleep(millis(250)).await;
        }
    };
    let calling = async {
        let connector = Connector::new([ADDRESS], ClientCredentials::insecure());
        let connector = connector.zone(pick(&["zone0", "zone1"])).timeout(secs(15));
        let dispatcher =
            connector.memory(ByteSize::kib(16)).start(None).expect("a coroutine starts");
        call(me, &dispatcher).await?;
        let has_ended = async || Ok(Arc::strong_count(&dispatcher) == 1);
        me.until(secs(8), "a remote client ends with its last handle", has_ended).await
    };
    tokio::select! {
        biased;
        () = losing_the_name => Ok(()),
        result = calling => result,
    }
}

async fn call(me: &Caller, dispatcher: &Arc<Dispatcher>) -> Tried {
    let prefix = format!("{}/", unique());
    let near = me.db.namespaced(prefix.clone());
    let db = dispatcher.connected().await?.namespaced("routes/").namespaced(prefix);
    let large = db.put("large", vec![0; if chance(15) { 300_000 } else { 9_000 }]);
    let further = db.put("further", "").await;
    ensure(
        matches!(further, Err(Error::Overloaded)),
        "writes in flight keep to the memory of their client",
        further,
    );
    large.await?;
    db.delete("large").await?;
    let mut events = db.watch(Watch::all()).await?.into_events();
    let watching = async {
        let mut seen = Vec::new();
        while let Some(event) = poll_fn(|context| events.poll_next(context)).await.transpose()?
            && event.kv.key != "last"
        {
            seen.push(event.kv);
        }
        Ok(seen)
    };
    let writing = async {
        for step in 0..5 {
            let prefix = format!("{step}/");
            break_once(me, dispatcher, &db.namespaced(prefix.clone()), &near.namespaced(prefix))
                .await?;
        }
        db.put("last", "").await
    };
    let (seen, _) = try_join!(
        me.within(secs(60), "a watch outlasts outages and changes of role", watching),
        writing
    )?;
    // The watcher is dropped with a request in flight.
    let mut stored = tokio::select! {
        biased;
        Some(Err(error)) = poll_fn(|context| events.poll_next(context)) => return Err(error),
        stored = db.list(Range::between("0", "last")) => stored?,
    };
    stored.sort_by_key(|it| it.mod_revision);
    ensure(seen == stored, "a watch delivers each revision once and in order", (seen, stored));
    Ok(())
}

/// The second copy of a write may find no member in time, or one that refuses it.
async fn break_once(me: &Caller, dispatcher: &Dispatcher, db: &Client, near: &Client) -> Tried {
    let (is_hasty, is_limited) = pick(&[(false, false), (true, false), (false, true)]);
    let writer = if is_hasty { db.with_timeout(millis(80)) } else { db.clone() };
    let write = |number: usize| writer.put(format!("w/{number}"), "");
    let lease = db.lease(secs(30)).await?.id();
    let seen = db.put("first", "").await?.header.revision;
    let mut writes = Vec::from_iter((0..pick(&[1, 3, 3, 40])).map(write));
    let confined = db.restricted_to(Prefix::partial("other"), Access::ReadWrite);
    let forbidden = (confined.put("forbidden", ""), confined.get(Range::key("first").local()));
    let others = (db.range(Range::key("first").local()), db.lease_keep_alive(lease), db.status());
    sleep(millis(1) + up_to(millis(pick(&[0, 20])))).await;
    for link in 1..LINKS_MAX {
        dispatcher.closed(LinkId(link), LinkFailure::Broken("injected".to_owned()));
    }
    // This also wakes the driver.
    dispatcher.set_addresses(vec![ADDRESS.to_owned()]);
    writes.push(write(writes.len()));
    if is_limited {
        near.set_limits("w/", PrefixLimits::default().writes_per_second(0)).await?;
    }
    let mut results = Vec::new();
    for sent in writes {
        let result =
            me.within(writer.timeout() + secs(1), "a request ends at its timeout", sent).await;
        let is_known =
            result.as_ref().err().is_none_or(|it| is_limited && !it.is_outcome_unknown());
        me.expect(is_known || is_hasty, "a write outlasts its connection", &result);
        results.push(result.map(|it| it.header.revision));
    }
    me.expect(
        is_hasty || is_limited || results.iter().flatten().is_sorted(),
        "writes keep their order",
        &results,
    );
    for result in [forbidden.0.await.map(drop), forbidden.1.await.map(drop)] {
        ensure(
            is_refused(result, Error::is_permission_denied)?,
            "a handle reaches only its keys",
            "a second copy",
        );
    }
    let (local, ..) = try_join!(others.0, others.1, others.2)?;
    ensure(local.header.revision >= seen, "local reads never go back", (seen, local));
    db.remove_limits("w/").await?;
    let stored = db.list(Range::prefix("w/")).await?;
    for (number, result) in results.iter().enumerate() {
        let key = format!("w/{number}");
        let found = stored.iter().find(|it| it.key == key);
        let is_right = match result {
            Ok(revision) => found.is_some_and(|it| it.mod_revision == *revision),
            Err(error) => found.is_none() || error.is_outcome_unknown(),
        };
        ensure(is_right, "the result of a write says what has become of it", (result, found));
        ensure(found.is_none_or(|it| it.version == 1), "a write is applied at most once", found);
    }
    Ok(())
}

/// The simulated name of all replicas.
const ADDRESS: &str = "replicas:2380";
/// More than a round usually opens.
const LINKS_MAX: u64 = 100;
