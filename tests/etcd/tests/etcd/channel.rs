//! The channel of a gateway does what a connection does: it limits, cancels and ends calls.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use quorate::auth::PasswordHash;
use quorate::{ByteSize, Config, MemoryData, Node, Range};
use quorate_etcd_tests::watch::{WatchRequest, WatchResponse};
use quorate_etcd_tests::wire::LockRequest;
use quorate_gateway::{Gateway, GrpcChannel};
use quorate_kv_api::{PutRequest, RangeRequest, RangeResponse};
use tokio::runtime::Builder;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::{POLL, PUT, TestGateway, WATCH, WORKS, call, in_time, open, watch_of};

#[test]
fn unread_watches_fill_their_windows_block_no_call_and_lose_nothing() {
    let served = TestGateway::new();
    let channel = served.channel();
    served.run(async {
        let mut watches = Vec::new();
        for _ in 0..4 {
            watches.push(watch(&channel).await);
        }
        // Each watch gets more than its window, and all get more than that of tonic's connection.
        for _ in 0..48 {
            put(&channel, 128 << 10).await.expect(WORKS);
        }
        // The events beyond a window stay in the store, however long the tasks of the calls run.
        for _ in 0..20 {
            call::<()>(channel.clone(), PUT, PutRequest::new("other", "")).await.expect(WORKS);
        }
        let metrics = served.node.metrics();
        assert_eq!((metrics.watches, metrics.store.expect(WORKS).watches_waiting), (4, 0));
        for (_, responses) in &mut watches {
            read_versions(responses, 48).await;
        }
    });
}

#[test]
fn only_sixteen_streams_of_watches_hold_much_that_is_unread() {
    let served = TestGateway::new();
    let channel = served.channel();
    served.run(async {
        let mut watches = join_all((0..18).map(|_| watch(&channel))).await;
        for _ in 0..32 {
            put(&channel, 32 << 10).await.expect(WORKS);
        }
        // A watch waits in the store once it has passed on all events.
        while served.node.metrics().store.expect(WORKS).watches_waiting != 16 {
            tokio::time::sleep(POLL).await;
        }
        for (_, responses) in &mut watches {
            read_versions(responses, 32).await;
        }
    });
}

#[test]
fn many_streams_run_at_once_and_end_when_they_are_dropped() {
    let served = TestGateway::new();
    let channel = served.channel();
    served.run(async {
        let mut watches = join_all((0..300).map(|_| watch(&channel))).await;
        assert_eq!(served.node.metrics().watches, 300);
        put(&channel, 0).await.expect(WORKS);
        for (_, responses) in &mut watches {
            read_versions(responses, 1).await;
        }
        drop(watches);
        let tasks = served.runtime.metrics();
        while served.node.metrics().watches > 0 || tasks.num_alive_tasks() > 0 {
            tokio::time::sleep(POLL).await;
        }
    });
}

#[test]
fn a_stream_outlives_its_channel_and_ends_with_its_member() {
    let served = TestGateway::new();
    let (_requests, mut responses) = served.run(watch(&served.channel()));
    served.node.put("k", "").wait().expect(WORKS);
    served.run(read_versions(&mut responses, 1));
    let channel = served.channel();
    let TestGateway { node, runtime, .. } = served;
    node.close().wait().expect(WORKS);
    let ended = in_time(&runtime, responses.message());
    assert_eq!(ended.expect_err("the member is closed").code(), Code::Unavailable);
    let refused = in_time(&runtime, put(&channel, 0));
    assert_eq!(refused.expect_err("the member is closed").code(), Code::Unavailable);
}

#[test]
fn a_stream_of_watches_opens_before_its_first_request() {
    let served = TestGateway::new();
    served.run(async {
        let (requests, receiver) = unbounded_channel();
        let mut client = Grpc::new(served.channel());
        client.ready().await.expect(WORKS);
        let request = Request::new(UnboundedReceiverStream::new(receiver));
        let opened = client.streaming(request, WATCH.parse().expect(WORKS), ProstCodec::default());
        let mut responses: Streaming<WatchResponse> = opened.await.expect(WORKS).into_inner();
        requests.send(watch_of("k")).expect(WORKS);
        assert!(responses.message().await.expect(WORKS).is_some_and(|first| first.created));
    });
}

#[test]
fn each_call_runs_on_the_runtime_of_its_caller() {
    let node = Node::open(Config::in_memory(&MemoryData::new())).expect(WORKS);
    let channel = Gateway::builder(&node).into_channel();
    let runtime = || Builder::new_current_thread().enable_time().build().expect(WORKS);
    let idle = runtime();
    let (_requests, mut responses) = in_time(&idle, watch(&channel));
    for _ in 0..2 {
        in_time(&runtime(), put(&channel, 0)).expect(WORKS);
    }
    in_time(&idle, read_versions(&mut responses, 2));

    let without_runtime = put(&channel, 0).now_or_never().expect("it fails at once");
    assert_eq!(without_runtime.expect_err("there is none").code(), Code::FailedPrecondition);
}

#[test]
fn a_waiter_leaves_its_queue_when_its_runtime_ends() {
    let served = TestGateway::new();
    let lock = || {
        let lease = served.node.lease(Duration::from_hours(1)).wait().expect(WORKS).id();
        let request = LockRequest { name: "lock".into(), lease };
        call::<()>(served.channel(), "/v3lockpb.Lock/Lock", request)
    };
    let queue_length_is = async |count| {
        while served.node.range(Range::prefix("lock/")).await.expect(WORKS).count != count {
            tokio::time::sleep(POLL).await;
        }
    };
    served.run(lock()).expect(WORKS);
    let ending = Builder::new_current_thread().enable_time().build().expect(WORKS);
    let mut waiter = Box::pin(lock());
    in_time(&ending, async {
        // The call watches the holder once it knows its own key.
        while served.node.metrics().watches == 0 {
            tokio::time::timeout(POLL, &mut waiter).await.expect_err("the lock is held");
        }
        queue_length_is(2).await;
    });
    drop(ending);
    served.run(queue_length_is(1));
}

#[test]
fn unread_events_on_an_idle_runtime_give_way_to_a_large_read() {
    let config = Config::in_memory(&MemoryData::new()).memory(ByteSize::mib(128));
    let node = Node::open(config.request_timeout(Duration::from_secs(60))).expect(WORKS);
    let channel = Gateway::builder(&node).into_channel();
    for number in 0..10 {
        node.put(format!("large/{number}"), vec![0; 1_000_000]).wait().expect(WORKS);
    }
    let idle = Builder::new_current_thread().enable_time().build().expect(WORKS);
    let _watches = in_time(&idle, async {
        let watches = join_all((0..8).map(|_| watch(&channel))).await;
        // The windows are full after two events, and the third one waits in the gateway.
        for _ in 0..4 {
            put(&channel, 1_000_000).await.expect(WORKS);
        }
        for _ in 0..20 {
            call::<()>(channel.clone(), PUT, PutRequest::new("other", "")).await.expect(WORKS);
        }
        watches
    });
    assert_eq!(node.list(Range::prefix("large/")).wait().expect(WORKS).len(), 10);
}

#[test]
fn large_messages_have_the_limit_of_a_socket() {
    let served = TestGateway::new();
    let channel = served.channel();
    served.run(async {
        put(&channel, 1 << 20).await.expect(WORKS);
        let read = call(channel.clone(), "/etcdserverpb.KV/Range", RangeRequest::key("k")).await;
        let RangeResponse { kvs, .. } = read.expect(WORKS);
        assert_eq!(kvs[0].value.len(), 1 << 20);

        let refused = put(&channel, 3 << 20).await.expect_err("it is too large");
        let expected = put(&served.connect(), 3 << 20).await.expect_err("it is too large");
        assert_eq!(refused.code(), Code::ResourceExhausted);
        assert_eq!(refused.message(), expected.message());
    });
}

#[test]
fn a_call_ends_at_its_deadline() {
    let served = TestGateway::new();
    let lock = || LockRequest { name: "lock".into(), lease: 0 };
    let path = "/v3lockpb.Lock/Lock";
    let second = served.run(async {
        call::<()>(served.channel(), path, lock()).await.expect(WORKS);
        let mut request = Request::new(lock());
        request.set_timeout(Duration::from_millis(20));
        let mut client = Grpc::new(served.channel());
        client.ready().await.expect(WORKS);
        client.unary(request, path.parse().expect(WORKS), ProstCodec::<_, ()>::default()).await
    });
    assert_eq!(second.expect_err("the lock is held").code(), Code::DeadlineExceeded);
}

#[test]
fn a_caller_has_only_the_rights_of_its_token() {
    let served = TestGateway::new();
    let auth = served.node.auth();
    let password = PasswordHash::with_cost("secret", 4).expect(WORKS);
    auth.add_user("root", Some(password)).wait().expect(WORKS);
    auth.grant_role("root", "root").wait().expect(WORKS);
    auth.enable().wait().expect(WORKS);
    let channel = served.channel();
    served.run(async {
        let login = Login { name: "root".into(), password: "secret".into() };
        let issued = call(channel.clone(), "/etcdserverpb.Auth/Authenticate", login).await;
        let Token { token } = issued.expect(WORKS);
        let mut request = Request::new(PutRequest::new("k", ""));
        request.metadata_mut().insert("token", token.parse().expect(WORKS));
        let mut client = Grpc::new(channel.clone());
        client.ready().await.expect(WORKS);
        let codec = ProstCodec::<_, ()>::default();
        client.unary(request, PUT.parse().expect(WORKS), codec).await.expect("root may write");

        let refused = put(&channel, 0).await.expect_err("it has no token");
        assert_eq!(refused.message(), "etcdserver: user name is empty");
    });
}

/// etcd's `AuthenticateRequest`.
#[derive(prost::Message)]
struct Login {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
}

/// etcd's `AuthenticateResponse`, without its header.
#[derive(prost::Message)]
struct Token {
    #[prost(string, tag = "2")]
    token: String,
}

async fn put(channel: &GrpcChannel, size: usize) -> Result<(), Status> {
    call(channel.clone(), PUT, PutRequest::new("k", vec![0; size])).await
}

async fn watch(channel: &GrpcChannel) -> (UnboundedSender<WatchRequest>, Streaming<WatchResponse>) {
    open(channel.clone(), WATCH, watch_of("k")).await
}

/// Reads the versions from 1 to `last`, each once and in order.
async fn read_versions(responses: &mut Streaming<WatchResponse>, last: i64) {
    let mut versions = Vec::new();
    while versions.last() != Some(&last) {
        let response = responses.message().await.expect(WORKS).expect("the watch goes on");
        versions.extend(response.events.iter().map(|event| event.kv.version));
    }
    assert_eq!(versions, Vec::from_iter(1..=last));
}
