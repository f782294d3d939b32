//! Tests of single calls.

use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, Error, EventType, GetOptions, LeaseGrantOptions,
    LeaseTimeToLiveOptions, PutOptions, SortOrder, SortTarget, Txn, TxnOp, TxnOpResponse,
    WatchFilterType, WatchOptions,
};

use crate::Outcome;

pub async fn keys(client: &mut Client) -> Outcome {
    let first = put(client, "kv/a", "1").await?;
    put(client, "kv/b", "3").await?;
    put(client, "kv/c", "2").await?;
    put(client, "kv/a", "4").await?;

    let old = GetOptions::new().with_revision(first);
    assert_eq!(values(client, "kv/a", old).await?, ["1"]);
    let sorted = GetOptions::new().with_prefix().with_sort(SortTarget::Value, SortOrder::Descend);
    assert_eq!(values(client, "kv/", sorted.clone()).await?, ["4", "3", "2"]);
    assert_eq!(values(client, "kv/", sorted.with_limit(1)).await?, ["4"]);
    let changed = GetOptions::new().with_prefix().with_min_mod_revision(first + 3);
    assert_eq!(values(client, "kv/", changed).await?, ["4"]);
    let counted = GetOptions::new().with_prefix().with_count_only();
    assert_eq!(client.get("kv/", Some(counted)).await?.count(), 3);

    let options = DeleteOptions::new().with_prefix().with_prev_key();
    let deleted = client.delete("kv/", Some(options)).await?;
    assert_eq!((deleted.deleted(), deleted.prev_kvs().len()), (3, 3));
    Ok(())
}

pub async fn transactions(client: &mut Client) -> Outcome {
    let create = Txn::new()
        .when([Compare::create_revision("txn/a", CompareOp::Equal, 0)])
        .and_then([TxnOp::put("txn/a", "1", None)])
        .or_else([TxnOp::get("txn/a", None)]);
    assert!(client.txn(create.clone()).await?.succeeded());
    let second = client.txn(create).await?;
    assert!(!second.succeeded());
    let [TxnOpResponse::Get(got)] = &second.op_responses()[..] else {
        return Err("not one answer to one operation".into());
    };
    assert_eq!(got.kvs()[0].value_str()?, "1");
    Ok(())
}

pub async fn watches(client: &mut Client) -> Outcome {
    let start = put(client, "watch/a", "1").await?;
    client.delete("watch/a", None).await?;
    let options = WatchOptions::new().with_prefix().with_start_revision(start).with_prev_key();
    let mut stream = client.watch("watch/", Some(options)).await?;
    let mut events = Vec::new();
    while events.len() < 2 {
        events.extend(stream.message().await?.ok_or("it has ended")?.events().to_vec());
    }
    assert_eq!(events[0].event_type(), EventType::Put);
    assert_eq!(events[1].event_type(), EventType::Delete);
    assert_eq!(events[1].prev_kv().ok_or("no earlier value")?.value_str()?, "1");

    // A second watch in the same stream, for deletions.
    let only =
        WatchOptions::new().with_start_revision(start).with_filters([WatchFilterType::NoPut]);
    stream.watch("watch/a", Some(only)).await?;
    let created = stream.message().await?.ok_or("it has ended")?;
    assert!(created.created());
    let deletion = stream.message().await?.ok_or("it has ended")?;
    assert_eq!(deletion.watch_id(), created.watch_id());
    assert_eq!(deletion.events()[0].event_type(), EventType::Delete);
    stream.cancel(created.watch_id()).await?;
    assert!(stream.message().await?.ok_or("it has ended")?.canceled());

    client.compact(start + 1, None).await?;
    // The watch may reach any member. After a linearizable read, each has applied the compaction.
    for endpoint in std::env::var("ENDPOINTS")?.split(',') {
        Client::connect([endpoint], None).await?.get("watch/a", None).await?;
    }
    let late = WatchOptions::new().with_start_revision(start);
    let mut stream = client.watch("watch/a", Some(late)).await?;
    assert!(stream.message().await?.ok_or("it has ended")?.created());
    let refusal = stream.message().await?.ok_or("it has ended")?;
    assert!(refusal.canceled());
    assert_eq!(refusal.compact_revision(), start + 1);
    Ok(())
}

pub async fn leases(client: &mut Client) -> Outcome {
    let granted = client.lease_grant(60, Some(LeaseGrantOptions::new().with_id(4711))).await?;
    assert_eq!((granted.id(), granted.ttl()), (4711, 60));
    client.put("lease/a", "1", Some(PutOptions::new().with_lease(4711))).await?;
    let (mut keeper, mut renewals) = client.lease_keep_alive(4711).await?;
    keeper.keep_alive().await?;
    assert_eq!(renewals.message().await?.ok_or("it has ended")?.ttl(), 60);
    let with_keys = LeaseTimeToLiveOptions::new().with_keys();
    let left = client.lease_time_to_live(4711, Some(with_keys)).await?;
    assert_eq!((left.granted_ttl(), left.keys()), (60, &[b"lease/a".to_vec()][..]));
    client.lease_revoke(4711).await?;
    assert_eq!(client.get("lease/a", None).await?.count(), 0);

    let short = client.lease_grant(1, None).await?.id();
    let options = PutOptions::new().with_lease(short);
    let written = client.put("lease/b", "1", Some(options)).await?;
    let after = written.header().ok_or("no header")?.revision() + 1;
    let options = WatchOptions::new().with_start_revision(after);
    let mut stream = client.watch("lease/b", Some(options)).await?;
    assert!(stream.message().await?.ok_or("it has ended")?.created());
    let expiry = stream.message().await?.ok_or("it has ended")?;
    assert_eq!(expiry.events()[0].event_type(), EventType::Delete);
    Ok(())
}

pub async fn cluster(client: &mut Client) -> Outcome {
    let members = client.member_list().await?;
    assert_eq!(members.members().len(), 3);
    let leader = client.status().await?.leader();
    assert!(members.members().iter().any(|member| member.id() == leader));
    let mut backup = client.snapshot().await?;
    let mut size = 0;
    while let Some(part) = backup.message().await? {
        size += part.blob().len();
    }
    assert!(size > 0);
    Ok(())
}

pub async fn refusals(client: &mut Client) -> Outcome {
    let empty = client.put("", "1", None).await.map(drop);
    refused(empty, "etcdserver: key is not provided");
    let future = GetOptions::new().with_revision(i64::MAX);
    let got = client.get("a", Some(future)).await.map(drop);
    refused(got, "etcdserver: mvcc: required revision is a future revision");
    let revoked = client.lease_revoke(4711).await.map(drop);
    refused(revoked, "etcdserver: requested lease not found");
    let twice = Txn::new().and_then([TxnOp::put("a", "1", None), TxnOp::put("a", "2", None)]);
    let done = client.txn(twice).await.map(drop);
    refused(done, "etcdserver: duplicate key given in txn request");
    let renewed = client.lease_keep_alive(4711).await.map(drop);
    assert!(matches!(renewed, Err(Error::LeaseKeepAliveError(_))), "{renewed:?}");
    Ok(())
}

fn refused(outcome: Result<(), Error>, text: &str) {
    match outcome {
        Err(Error::GRpcStatus(status)) => assert_eq!(status.message(), text),
        other => panic!("{other:?} instead of {text}"),
    }
}

async fn put(client: &mut Client, key: &str, value: &str) -> Outcome<i64> {
    let done = client.put(key, value, None).await?;
    Ok(done.header().ok_or("no header")?.revision())
}

async fn values(client: &mut Client, key: &str, options: GetOptions) -> Outcome<Vec<String>> {
    let got = client.get(key, Some(options)).await?;
    Ok(got.kvs().iter().map(|kv| kv.value_str().map(str::to_owned)).collect::<Result<_, _>>()?)
}
