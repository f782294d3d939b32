//! A gateway at a replica without data, for the tests that must have the same results there.

use std::assert_matches;
use std::net::TcpListener;
use std::ops::Deref;
use std::time::Duration;

use http_body_util::{BodyExt as _, Full};
use quorate::gateway::GatewayHost;
use quorate::hub::Hub;
use quorate::monitoring::Problem;
use quorate::{
    Client, ClientCredentials, Config, MemoryData, RemoteClients, Replica, Replicas, Security,
};
use quorate_gateway::{Builder, Gateway};
use tower::ServiceExt as _;

use crate::TestServer;
use crate::http::ask_at;
use crate::users::enable;

pub(crate) type AnyServer = TestServer<Box<dyn Deref<Target = Client> + Sync>>;

/// A voter and a replica without data, as the client of the voter.
pub(crate) struct ReplicaPair {
    pub(crate) voter: Replica,
    pub(crate) other: Replica,
    client: Client,
}

impl ReplicaPair {
    pub(crate) fn start() -> Self {
        Self::start_with(|config, settings, _| {
            let members =
                Security::shared_secret("only the replicas of this test know these words");
            let clients = RemoteClients::secret("and only its clients know these other words");
            (config.over_tcp(members).remote_clients(clients), settings)
        })
    }

    /// Enables authentication, and lets the replica without data log in as root.
    pub(crate) fn start_as_root() -> Self {
        Self::start_with(|config, settings, voter| {
            voter.into_iter().for_each(|voter| enable(&voter.client()));
            let config = config.over_tcp(Security::Insecure);
            let root = ClientCredentials::insecure().user("root", "root");
            (config.remote_clients(RemoteClients::insecure()), settings.credentials(root))
        })
    }

    /// Starts the two. For the second one, `secure` also gets the voter.
    fn start_with(
        secure: impl Fn(Config, Replicas, Option<&Replica>) -> (Config, Replicas),
    ) -> Self {
        let mut first = None;
        let mut started = None;
        let [voter, other] = ["a", "b"].map(|name| {
            let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
            let address = listener.local_addr().expect("it is bound").to_string();
            let config = Config::in_memory(&MemoryData::new())
                .named(name)
                .at(&address)
                .without_listener()
                .request_timeout(Duration::from_mins(2));
            let settings = Replicas::list([&*first.get_or_insert(address)]).voters(1).standbys(0);
            let (config, settings) = secure(config, settings, started.as_ref());
            let replica = Replica::start(config, settings).expect("the settings are valid");
            let served = replica.clone();
            std::thread::spawn(move || {
                listener.incoming().flatten().for_each(|it| drop(served.accept(it)))
            });
            replica.on_ready().wait().expect("it starts");
            started = Some(replica.clone());
            replica
        });
        assert!(other.operator().is_none());
        Self { client: voter.client(), voter, other }
    }
}

impl Deref for ReplicaPair {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Drop for ReplicaPair {
    fn drop(&mut self) {
        self.other.kill();
        self.voter.kill();
    }
}

/// Returns a gateway of a member, and one of a replica without data.
pub(crate) fn both(describe: impl Fn(Builder) -> Builder) -> [AnyServer; 2] {
    let TestServer { node, gateway } = TestServer::with(&describe);
    let pair = ReplicaPair::start();
    let other = describe(Gateway::for_replica(&pair.other)).serve().expect("there is a free port");
    [
        TestServer { node: Box::new(node), gateway },
        TestServer { node: Box::new(pair), gateway: other },
    ]
}

#[test]
fn probes_report_the_alarms_of_the_cluster() {
    for served in both(|gateway| gateway.listen("127.0.0.1:0")) {
        let probes = || {
            ["/health", "/readyz/data_corruption"].map(|it| ask_at(served.url(), "GET", it, "").0)
        };
        assert_eq!(probes()[1], 200);
        let member = served.node.status().wait().unwrap().member_id.get();
        let alarm = format!(r#"{{"action":"ACTIVATE","memberID":"{member}","alarm":"CORRUPT"}}"#);
        assert_eq!(ask_at(served.url(), "POST", "/v3/maintenance/alarm", &alarm).0, 200);
        assert_eq!(probes(), [503; 2]);
    }
}

#[test]
fn the_pages_of_a_replica_do_not_wait_for_its_cluster() {
    let config = Config::in_memory(&MemoryData::new()).named("a").in_process(&Hub::new());
    let config = config.request_timeout(Duration::from_hours(1));
    let replica = Replica::start(config, Replicas::list(["a", "b", "c"])).unwrap();
    let gateway = Gateway::for_replica(&replica).with_console(Default::default());
    let gateway = gateway.listen("127.0.0.1:0").serve().unwrap();
    let pages = ["/console", "/health", "/readyz", "/livez", "/metrics"];
    assert_eq!(
        pages.map(|it| ask_at(&gateway.urls()[0], "GET", it, "").0),
        [503, 503, 503, 200, 200]
    );
    assert!(matches!(replica.problems()[..], [Problem::Waiting { .. }]));
    replica.kill();
}

#[test]
fn each_replica_follows_the_alarms() {
    let pair = ReplicaPair::start();
    let gateway = Gateway::for_replica(&pair.other).listen("127.0.0.1:0").serve().unwrap();
    let mut streams = [&pair.voter, &pair.other].map(Replica::alarm_changes);
    assert!(streams.iter_mut().all(|it| it.next().unwrap().is_empty()));
    let member = pair.status().wait().unwrap().member_id.get();
    for (action, count) in [("ACTIVATE", 1), ("DEACTIVATE", 0)] {
        let alarm = format!(r#"{{"action":"{action}","memberID":"{member}","alarm":"CORRUPT"}}"#);
        assert_eq!(ask_at(&gateway.urls()[0], "POST", "/v3/maintenance/alarm", &alarm).0, 200);
        assert!(streams.iter_mut().all(|it| it.next().unwrap().len() == count));
    }
}

#[test]
fn a_health_watch_reports_that_its_replica_is_no_longer_ready() {
    let pair = ReplicaPair::start();
    let channel = Gateway::for_replica(&pair.other).into_channel();
    let empty_message = Full::new(bytes::Bytes::from_static(&[0; 5]));
    let request = http::Request::post("/grpc.health.v1.Health/Watch")
        .header("content-type", "application/grpc")
        .body(tonic::body::Body::new(empty_message));
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut body = channel.oneshot(request.unwrap()).await.unwrap().into_body();
        let mut next = async || {
            let frame = tokio::time::timeout(Duration::from_mins(2), body.frame()).await;
            *frame.unwrap().unwrap().unwrap().into_data().unwrap().last().unwrap()
        };
        let (serving, not_serving) = (1, 2);
        while next().await != serving {}
        pair.voter.kill();
        assert_eq!(next().await, not_serving);
    });
}

/// Requests of the JSON API and of v2, with a part of each response.
const LARGE_READS: [(&str, &str, &str, &str); 5] = [
    ("POST", "/v3/kv/range", r#"{"key":"YQ==","range_end":"Yg=="}"#, "kvs"),
    (
        "POST",
        "/v3/kv/txn",
        r#"{"success":[{"request_txn":{"success":[
            {"request_range":{"key":"YQ==","range_end":"Yg=="}}]}}]}"#,
        "kvs",
    ),
    ("POST", "/v3/lease/leases", "{}", "header"),
    ("POST", "/v3/lease/timetolive", r#"{"ID":"1","keys":true}"#, "header"),
    ("GET", "/v2/keys/?recursive=true", "", "node"),
];

/// Lists the keys from `a` to `b` with this method of gRPC, and returns the messages.
async fn list_over_grpc(replica: Replica, method: &str) -> bytes::Bytes {
    let message = Full::new(bytes::Bytes::from_static(b"\0\0\0\0\x06\x0a\x01a\x12\x01b"));
    let request = http::Request::post(format!("/etcdserverpb.KV/{method}"))
        .header("content-type", "application/grpc")
        .body(tonic::body::Body::new(message));
    let channel = Gateway::for_replica(&replica).into_channel();
    let response = channel.oneshot(request.expect("it is valid")).await.expect("it responds");
    response.into_body().collect().await.expect("it is whole").to_bytes()
}

#[test]
fn large_reads_wait_for_unsent_responses_and_other_calls_pass() {
    let pair = ReplicaPair::start();
    let gateway = Gateway::for_replica(&pair.other).listen("127.0.0.1:0").with_v2().serve();
    let host = GatewayHost::from(&pair.other);
    let served = TestServer { node: pair, gateway: gateway.unwrap() };
    let url = served.url();
    let unsent = [(); 2].map(|()| {
        let (mut account, clock) = host.unsent_responses();
        account.set_size(1 << 30, clock.now());
        account
    });
    let (sender, responses) = std::sync::mpsc::channel();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let lists = ["Range", "RangeStream"]
        .map(|method| runtime.spawn(list_over_grpc(served.node.other.clone(), method)));
    std::thread::scope(|scope| {
        for (method, path, body, expected) in LARGE_READS {
            let sender = sender.clone();
            scope.spawn(move || sender.send((path, ask_at(url, method, path, body), expected)));
        }
        let mut turn = host.remote_read_turn().unwrap();
        let waited = runtime.block_on(turn.wait(Duration::from_millis(500)));
        assert_matches!(waited, Err(quorate::Error::TimedOut));
        drop(turn);
        for (path, body) in [
            ("/v3/kv/put", r#"{"key":"YQ==","value":"YQ=="}"#),
            ("/v3/kv/txn", r#"{"success":[{"request_range":{"key":"YQ=="}}]}"#),
            ("/v3/kv/range", r#"{"key":"YQ=="}"#),
            ("/v3/kv/range", r#"{"key":"YQ==","range_end":"Yg==","count_only":true}"#),
            ("/v3/kv/range", r#"{"key":"YQ==","range_end":"Yg==","limit":1}"#),
        ] {
            assert_eq!(ask_at(url, "POST", path, body).0, 200, "{body}");
        }
        assert_eq!(responses.try_recv().ok(), None);
        assert!(!lists.iter().any(|list| list.is_finished()));
        drop(unsent);
    });
    // They were sent after the put.
    for (path, (status, body), expected) in responses.iter().take(LARGE_READS.len()) {
        assert!(status == 200 && body.contains(expected), "{path}: {status} {body}");
    }
    for list in lists {
        assert!(runtime.block_on(list).unwrap().windows(3).any(|it| it == b"\x0a\x01a"));
    }
    assert!(GatewayHost::from(&served.node.voter).remote_read_turn().is_none());
}
