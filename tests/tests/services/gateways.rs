//! The gateway, the metrics and the notifications of replicas in all roles, under all faults.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use quorate::Replica;
use quorate::api::PutRequest;
use quorate_gateway::{Gateway, GrpcChannel};
use quorate_kv_api::{Event, PutResponse};
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{Faults, Sim, millis, secs};
use tokio::time::sleep;
use tonic::client::Grpc;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use crate::sampling;

/// What a running replica has seen last.
#[derive(Default)]
struct Seen {
    written: i64,
    watched: i64,
    members: Vec<u64>,
}

/// A part of etcd's message.
#[derive(prost::Message)]
struct WatchResponse {
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

type SeenByName = BTreeMap<String, Seen>;

fn note(env: Env, change: impl FnOnce(&mut Seen)) {
    env.shared(|all: &mut SeenByName| change(all.entry(env.name()).or_default()));
}

fn role(replica: &Replica) -> String {
    let found = replica.metrics().samples().find(|it| it.name == "quorate_role" && it.value == 1.0);
    found.map_or("none".into(), |mut it| it.labels.remove(0).1)
}

async fn write(env: Env, replica: &Replica, mut grpc: Grpc<GrpcChannel>) -> ServiceResult {
    let mut done = 0.0;
    loop {
        let known = env.shared(|highest: &mut i64| *highest);
        grpc.ready().await.map_err(|it| it.to_string())?;
        let put = Request::new(PutRequest { key: "k".into(), ..Default::default() });
        let codec = ProstCodec::<PutRequest, PutResponse>::default();
        if let Ok(response) = grpc.unary(put, "/etcdserverpb.KV/Put".parse()?, codec).await {
            let revision = response.into_inner().header.revision;
            assert!(revision > known, "the revision went back");
            env.shared(|highest: &mut i64| *highest = revision.max(*highest));
            note(env, |seen| seen.written = revision);
            done += 1.0;
            let counts = replica.client().client_metrics().samples();
            let counts = counts.filter(|it| it.name == "quorate_client_requests_total");
            assert!(counts.map(|it| it.value).sum::<f64>() >= done);
        }
        sleep(secs(2)).await;
    }
}

async fn open_watch(grpc: &mut Grpc<GrpcChannel>) -> Option<Streaming<WatchResponse>> {
    // Bytes are encoded as the field 1, which is the request to create a watch.
    let requests = stream::iter([b"\x0a\x01k".to_vec()]).chain(stream::pending());
    let path = "/etcdserverpb.Watch/Watch".parse().ok()?;
    grpc.ready().await.ok()?;
    let opened = grpc.streaming(Request::new(requests), path, ProstCodec::default()).await;
    Some(opened.ok()?.into_inner())
}

async fn watch(env: Env, replica: &Replica, mut grpc: Grpc<GrpcChannel>) -> ServiceResult {
    loop {
        sleep(millis(500)).await;
        let Some(mut responses) = open_watch(&mut grpc).await else { continue };
        let first_role = role(replica);
        let mut last = None;
        while let Ok(Some(response)) = responses.message().await
            && !response.canceled
        {
            for event in response.events {
                let version = event.kv.version;
                assert!(
                    last.replace(version).is_none_or(|it| it + 1 == version),
                    "an event is missing"
                );
                note(env, |seen| seen.watched = event.kv.mod_revision);
                if version % 10 == 0 {
                    env.reached(format!("watch from {first_role} to {}", role(replica)));
                }
            }
        }
    }
}

async fn follow_members(env: Env, replica: &Replica) -> ServiceResult {
    let mut changes = replica.member_changes().stream();
    loop {
        let members = changes.next().await.ok_or("the replica has stopped")?;
        note(env, |seen| seen.members = members.iter().map(|it| it.id).collect());
    }
}

async fn serve(env: Env) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas())?;
    let grpc = Grpc::new(Gateway::for_replica(&replica).into_channel());
    tokio::select! {
        () = env.shutdown() => {}
        ended = write(env, &replica, grpc.clone()) => ended?,
        ended = watch(env, &replica, grpc) => ended?,
        ended = follow_members(env, &replica) => ended?,
    }
    Ok(replica.shutdown().await?)
}

#[test]
fn each_replica_writes_watches_and_follows_the_members_through_its_roles() {
    let sim = Sim::new("app").replicas(6, serve).check_end(async |env| {
        let db = env.connect().await?;
        let revision = db.put("k", "").await?.header.revision;
        loop {
            let members = Vec::from_iter(db.members().await?.members.iter().map(|it| it.id));
            let is_current =
                |it: &&Seen| it.written.min(it.watched) > revision && it.members == members;
            if env.shared(|all: &mut SeenByName| all.values().filter(is_current).count() >= 6) {
                return Ok(());
            }
            sleep(secs(1)).await;
        }
    });
    sim.must_reach("client to client").run_for(secs(40)).seeds(sampling::seeds(0..50)).run();
}

/// Renews a short lease for many times its time to live, and reads no response.
async fn renew_without_reading(env: Env) -> ServiceResult {
    let replica = Replica::start(env.replica_config(), env.replicas().voters(1))?;
    replica.on_ready().await?;
    let db = replica.client();
    let id = db.lease(secs(4)).await?.id();
    db.put_with(quorate::put("k", "").lease(id)).await?;
    // A number is encoded as the field 1, which is the lease.
    let renewals = stream::repeat(id).then(async |id| {
        sleep(secs(1)).await;
        id
    });
    let mut grpc = Grpc::new(Gateway::for_replica(&replica).into_channel());
    grpc.ready().await.map_err(|error| error.to_string())?;
    let path = "/etcdserverpb.Lease/LeaseKeepAlive".parse()?;
    let codec = ProstCodec::<i64, ()>::default();
    let _unread = grpc.streaming(Request::new(renewals), path, codec).await?;
    sleep(secs(20)).await;
    assert!(db.get("k").await?.is_some(), "the lease has expired");
    env.reached("the lease is kept");
    env.shutdown().await;
    Ok(replica.shutdown().await?)
}

#[test]
fn renewals_keep_a_lease_although_no_response_is_read() {
    let sim = Sim::new("app").replicas(1, renew_without_reading).faults(Faults::none());
    sim.must_reach("the lease is kept").run_for(secs(30)).seeds(0..1).run();
}

#[test]
fn the_page_of_metrics_is_the_same_in_two_runs_of_a_seed() {
    let sim = Sim::new("app").etcd(1).workers(1, async |env| {
        sleep(secs(5)).await;
        let page =
            crate::http_client(None).get("http://etcd:2379/metrics").send().await?.text().await?;
        assert!(!page.contains("\nos_fd_used") && !page.contains("\nprocess_"));
        env.reached(page);
        std::future::pending().await
    });
    sim.faults(Faults::none()).must_reach("quorate_ready 1").run_for(secs(10)).seeds(0..1).run();
}
