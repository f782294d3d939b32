//! Remote clients over real sockets.

#![cfg(feature = "tls")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::net::TcpListener;

use quorate::{ClientCredentials, Config, MemoryData, Node, RemoteClients, Security, connect};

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
        (secret(), ClientCredentials::secret("short"), "fewer than 16 bytes"),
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
