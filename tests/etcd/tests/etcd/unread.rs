//! Clients that read their responses late or never. The same steps must pass with each etcd, with
//! a socket of the gateway, and with its channel.

use futures_util::future::join_all;
use quorate_etcd_tests::etcd::Etcd;
use quorate_etcd_tests::watch::WatchResponse;
use quorate_gateway::GrpcChannel;
use quorate_kv_api::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, PutRequest,
};
use tokio::sync::mpsc::UnboundedSender;
use tonic::Streaming;

use crate::{POLL, PUT, RENEW, TestGateway, WATCH, WORKS, call, connect, open, peers, watch_of};

#[test]
fn a_watch_has_the_events_from_before_its_first_read() {
    with_each_server(async |name, channel| {
        let (_requests, mut responses) = open(channel.clone(), WATCH, watch_of("k")).await;
        for _ in 0..10 {
            call::<()>(channel.clone(), PUT, PutRequest::new("k", "")).await.expect(WORKS);
        }
        let created: WatchResponse = responses.message().await.expect(WORKS).expect(WORKS);
        assert!(created.created, "{name}: {created:?}");
        assert_eq!(created.header.expect(WORKS).revision, 1, "{name}: it began after a put");
        let mut versions = Vec::new();
        while versions.len() < 10 {
            let response = responses.message().await.expect(WORKS).expect(WORKS);
            versions.extend(response.events.iter().map(|event| event.kv.version));
        }
        assert_eq!(versions, Vec::from_iter(1..=10), "{name}");
    });
}

#[test]
fn renewals_take_effect_if_their_responses_are_unread_or_dropped() {
    with_each_server(async |_, channel| {
        let unread = async {
            let (id, requests, _responses) = open_renewals(&channel).await;
            renew_until_extended(&channel, id, &requests).await;
        };
        let dropped = async {
            let (id, requests, responses) = open_renewals(&channel).await;
            drop(responses);
            renew_until_extended(&channel, id, &requests).await;
        };
        tokio::join!(unread, dropped);
    });
}

/// Runs the steps with all servers at once, each of which starts empty.
fn with_each_server(steps: impl AsyncFn(&str, GrpcChannel)) {
    let served = TestGateway::new();
    let other = TestGateway::new();
    let etcds = Vec::from_iter(peers().iter().map(|peer| Etcd::start(peer).expect(WORKS)));
    let mut servers = vec![("socket", served.connect()), ("channel", other.channel())];
    servers.extend(etcds.iter().map(|etcd| ("etcd", connect(etcd.url(), &served.runtime))));
    served.run(join_all(servers.into_iter().map(|(name, channel)| steps(name, channel))));
}

/// Grants a lease, and reads the response to its first renewal, as `etcd-client` does.
async fn open_renewals(
    channel: &GrpcChannel,
) -> (i64, UnboundedSender<LeaseKeepAliveRequest>, Streaming<()>) {
    let grant = LeaseGrantRequest { ttl: TTL, ..Default::default() };
    let granted = call(channel.clone(), "/etcdserverpb.Lease/LeaseGrant", grant).await;
    let LeaseGrantResponse { id, .. } = granted.expect(WORKS);
    let (requests, mut responses) =
        open(channel.clone(), RENEW, LeaseKeepAliveRequest { id }).await;
    responses.message().await.expect(WORKS);
    (id, requests, responses)
}

/// Waits until the time left has fallen, and then renews the lease until that time rises.
async fn renew_until_extended(
    channel: &GrpcChannel,
    id: i64,
    requests: &UnboundedSender<LeaseKeepAliveRequest>,
) {
    let mut lowest = TTL;
    loop {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let found = call(channel.clone(), "/etcdserverpb.Lease/LeaseTimeToLive", request).await;
        let LeaseTimeToLiveResponse { ttl, .. } = found.expect(WORKS);
        if ttl > lowest {
            return;
        }
        lowest = ttl;
        // The time is rounded down, so a fresh lease has one second less.
        if ttl < TTL - 1 {
            requests.send(LeaseKeepAliveRequest { id }).expect("the stream is open");
        }
        tokio::time::sleep(POLL * 10).await;
    }
}

/// In seconds; longer than the test.
const TTL: i64 = 3_600;
