//! Remote clients over real sockets.

#![cfg(feature = "tls")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::io::{self, Read as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use quorate::settings::ClientLimits;
use quorate::{
    ClientCredentials, Config, Connector, Dialer, MemoryData, Node, RemoteClients, Security,
    connect,
};

const SECRET: &str = "d41d8cd98f00b204e9800998ecf8427e";
const OTHER: &str = "4f9c2f9e6d0e4c399a5b0f0a86d0f6c7";

fn open(clients: Option<RemoteClients>) -> (Node, String) {
    // Another test may take the port before the member does.
    let attempt = |_| {
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let config =
            Config::in_memory(&MemoryData::new()).at(&address).over_tcp(Security::Insecure);
        let config = clients.clone().into_iter().fold(config, Config::remote_clients);
        Some((Node::open(config).ok()?, address))
    };
    (0..10).find_map(attempt).unwrap()
}

#[test]
fn clients_write_and_read_until_the_member_closes() {
    for (clients, credentials) in [
        (RemoteClients::insecure(), ClientCredentials::insecure()),
        (RemoteClients::secret(SECRET), ClientCredentials::secret(SECRET)),
    ] {
        let (node, address) = open(Some(clients));
        let db = connect([address], credentials).wait().unwrap();
        db.put("k", vec![7; 1 << 20]).wait().unwrap();
        assert_eq!(pollster::block_on(db.get("k")).unwrap().unwrap().value.len(), 1 << 20);
        node.close().wait().unwrap();
    }
}

#[test]
fn wrong_credentials_are_refused_with_their_cause() {
    let secret = || Some(RemoteClients::secret(SECRET));
    for (clients, credentials, cause) in [
        (None, ClientCredentials::insecure(), "serves no remote clients"),
        (secret(), ClientCredentials::insecure(), "expects a client secret"),
        (secret(), ClientCredentials::secret(OTHER), "another client secret"),
        (secret(), ClientCredentials::secret("short"), "found 5 bytes, expected at least 16"),
        (
            secret(),
            ClientCredentials::secret(format!("{SECRET}\n")),
            "client's ends with a newline",
        ),
    ] {
        let (_node, address) = open(clients);
        let error = connect([address], credentials).wait().unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn secret_of_the_members_is_refused_for_clients() {
    let config = Config::new("data").at("127.0.0.1:1").over_tcp(Security::shared_secret(SECRET));
    let error = config.remote_clients(RemoteClients::secret(SECRET)).validate().unwrap_err();
    assert_eq!(error.field, "remote_clients");
}

#[test]
fn a_replica_refuses_unusable_credentials_at_its_start() {
    let start = |security: Security, clients: RemoteClients, own: &str| {
        let config = Config::in_memory(&MemoryData::new()).over_tcp(security);
        let replicas = quorate::Replicas::list(["127.0.0.1:1"]).voters(1);
        let replicas = replicas.credentials(ClientCredentials::secret(own));
        quorate::Replica::start(config.remote_clients(clients), replicas).unwrap_err().to_string()
    };
    let members = || Security::shared_secret(SECRET);
    let clients = || RemoteClients::secret(OTHER);
    let no_files = quorate::security::Tls::new(quorate::security::TlsConfig::default());
    for (error, cause) in [
        (start(Security::shared_secret(""), clients(), OTHER), "security: 0 bytes"),
        (start(members(), RemoteClients::secret("short"), OTHER), "remote_clients: 5 bytes"),
        (start(members(), RemoteClients::secret(format!("{SECRET}\r\n")), OTHER), "of the members"),
        (start(members(), clients(), "short"), "credentials: the client secret: found 5 bytes"),
        (start(no_files.into(), clients(), OTHER), "no certificate"),
        (start(members(), RemoteClients::tls("gone.pem".into(), "key".into()), OTHER), "gone.pem"),
        (start(members(), clients().without_revoked("list".into()), OTHER), "an authority"),
    ] {
        assert!(
            error.contains(cause) && !error.contains(SECRET) && !error.contains("short"),
            "{error}"
        );
    }
}

#[test]
fn a_limit_of_zero_is_refused() {
    let mut limits = ClientLimits::default();
    limits.requests_max = 0;
    let config = Config::new("data").at("127.0.0.1:1").over_tcp(Security::Insecure);
    let config = config.remote_clients(RemoteClients::insecure().limits(limits));
    assert_eq!(config.validate().unwrap_err().found, "requests_max 0");
}

#[test]
fn each_address_of_a_member_is_tried() {
    let (_node, address) = open(Some(RemoteClients::insecure()));
    with_long_timeout(format!("no port,{address}"))
        .connect()
        .wait()
        .unwrap()
        .put("k", "v")
        .wait()
        .unwrap();
}

#[test]
fn a_url_with_another_path_is_explained() {
    let connector = Connector::new(["http://127.0.0.1:1/other"], ClientCredentials::insecure());
    let dialed = Dialer::default().dial("http://127.0.0.1:1/other", TIMEOUT);
    assert!(dialed.unwrap_err().to_string().contains("a URL that ends with /quorate"));
    let error = connector.timeout(Duration::from_millis(10)).connect().wait().unwrap_err();
    assert!(error.to_string().contains("http://127.0.0.1:1/other"), "{error}");
}

#[test]
fn a_client_that_does_not_read_delays_no_other() {
    let (node, address) = open(Some(RemoteClients::insecure()));
    node.with_timeout(TIMEOUT).put("large", vec![7; 1 << 20]).wait().unwrap();
    let (stalled, has_stalled) = mpsc::channel();
    let dialer = Dialer::new(move |address, _| {
        let member = TcpStream::connect(address)?;
        let (client, relay) = UnixStream::pair()?;
        let (mut from, mut to) = (relay.try_clone()?, member.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        let stalled = stalled.clone();
        thread::spawn(move || {
            let _closed = io::copy(&mut (&member).take(100_000), &mut &relay);
            stalled.send(())
        });
        Ok(client.into())
    });
    let slow = with_long_timeout(address.clone()).dialer(dialer).connect().wait().unwrap();
    let _waiting = [(); 1_000].map(|()| slow.get("large"));
    has_stalled.recv().unwrap();
    let other = with_long_timeout(address).connect().wait().unwrap();
    other.put("k", "v").wait().unwrap();
    assert_eq!(other.get("large").wait().unwrap().unwrap().value.len(), 1 << 20);
}

fn with_long_timeout(address: String) -> Connector {
    Connector::new([address], ClientCredentials::insecure()).timeout(TIMEOUT)
}

const TIMEOUT: Duration = Duration::from_secs(60);
