//! A gateway at a replica without data, for the tests that must have the same results there.

use std::net::TcpListener;
use std::ops::Deref;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::{Client, Config, MemoryData, RemoteClients, Replica, Replicas, Security};
use quorate_gateway::{Builder, Gateway};

use crate::TestServer;
use crate::http::ask_at;

pub(crate) type AnyServer = TestServer<Box<dyn Deref<Target = Client> + Sync>>;

/// A voter and a replica without data, as the client of the voter.
pub(crate) struct ReplicaPair {
    pub(crate) voter: Replica,
    pub(crate) other: Replica,
    client: Client,
}

impl ReplicaPair {
    pub(crate) fn start() -> Self {
        let mut first = None;
        let [voter, other] = ["a", "b"].map(|name| {
            let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
            let address = listener.local_addr().expect("it is bound").to_string();
            let config = Config::in_memory(&MemoryData::new())
                .named(name)
                .at(&address)
                .without_listener()
                .request_timeout(Duration::from_secs(120))
                .over_tcp(Security::shared_secret(
                    "only the replicas of this test know these words",
                ))
                .remote_clients(RemoteClients::secret(
                    "and only its clients know these other words",
                ));
            let settings = Replicas::list([&*first.get_or_insert(address)]).voters(1).standbys(0);
            let replica = Replica::start(config, settings).expect("the settings are valid");
            let served = replica.clone();
            std::thread::spawn(move || {
                listener.incoming().flatten().for_each(|it| drop(served.accept(it)))
            });
            replica.on_ready().wait().expect("it starts");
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
    let config = config.request_timeout(Duration::from_secs(3_600));
    let replica = Replica::start(config, Replicas::list(["a", "b", "c"])).unwrap();
    let gateway = Gateway::for_replica(&replica).with_console(Default::default());
    let gateway = gateway.listen("127.0.0.1:0").serve().unwrap();
    let pages = ["/console", "/health", "/readyz", "/livez", "/metrics"];
    assert_eq!(
        pages.map(|it| ask_at(&gateway.urls()[0], "GET", it, "").0),
        [503, 503, 503, 200, 200]
    );
    replica.kill();
}
