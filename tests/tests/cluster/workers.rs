//! Remote clients of members that fail, and of members with users.

use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use quorate::auth::{Access, PasswordHash, Permission};
use quorate::error::RemoteError;
use quorate::recipes::{Mutex, Session};
use quorate::security::{Pem, Tls, TlsConfig};
use quorate::{
    Client, ClientCredentials, Cluster, Config, Connector, Dialer, Error, MemoryData, Node,
    RemoteClients, Security, Watch,
};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::ports::free_port;

const TIMEOUT: Duration = Duration::from_secs(60);

fn address() -> String {
    format!("127.0.0.1:{}", free_port())
}

fn connect(address: &str, credentials: ClientCredentials) -> Result<Client, Error> {
    Connector::new([address], credentials).timeout(TIMEOUT).connect().wait()
}

#[test]
fn a_rolling_restart_fails_no_call_and_repeats_no_write() {
    let members = ["a", "b", "c"].map(|name| (name, address(), MemoryData::new()));
    let cluster = members.iter().fold(Cluster::new("shop"), |all, it| all.member(it.0, &it.1));
    let open = |index: usize| {
        let (name, _, data) = &members[index];
        let config = Config::in_memory(data).named(*name).cluster(cluster.clone());
        let config = config.over_tcp(Security::Insecure).remote_clients(RemoteClients::insecure());
        Node::open(config).unwrap()
    };
    let mut nodes = [0, 1, 2].map(|index| Some(open(index)));
    let db = connect(&members[0].1, ClientCredentials::insecure()).unwrap();
    let session = Session::start(&db, Duration::from_secs(60)).wait().unwrap();
    let guard = Mutex::new(&session, "lock").lock().wait().unwrap();
    let mut watcher = db.watch(Watch::key("k")).wait().unwrap();
    let mut count = 0;
    for (index, node) in nodes.iter_mut().enumerate() {
        let closing = node.take().unwrap();
        let closing = thread::spawn(move || closing.close().wait().unwrap());
        let mut is_closed = false;
        while !is_closed {
            is_closed = closing.is_finished();
            for put in [(); 20].map(|()| db.put("k", "v")) {
                put.wait().unwrap();
                count += 1;
            }
        }
        closing.join().unwrap();
        node.insert(open(index)).with_timeout(TIMEOUT).get("k").wait().unwrap();
    }
    assert_eq!(db.get("k").wait().unwrap().unwrap().version, count);
    let versions = watcher.events().take(count as usize).map(|event| event.unwrap().kv.version);
    assert!(versions.eq(1..=count));
    assert!(!guard.is_lost());
}

#[test]
fn a_member_that_is_starting_refuses_no_client() {
    let address = address();
    // Its connection waits in the backlog before the member accepts any.
    let eager = Dialer::new(|address, timeout| {
        let until = std::time::Instant::now() + timeout;
        loop {
            match TcpStream::connect(address) {
                Err(_) if std::time::Instant::now() < until => thread::yield_now(),
                result => return result.map(Into::into),
            }
        }
    });
    for _ in 0..10 {
        let connector = Connector::new([&address], ClientCredentials::insecure()).timeout(TIMEOUT);
        let connecting = connector.dialer(eager.clone()).connect();
        let config = Config::in_memory(&MemoryData::new()).at(&address);
        let config = config.over_tcp(Security::Insecure).remote_clients(RemoteClients::insecure());
        let _node = Node::open(config).unwrap();
        connecting.wait().unwrap();
    }
}

#[test]
fn the_authority_of_the_members_is_refused_for_clients() {
    let members = Authority::new("members");
    let pem = |text: &str| Pem::Text(text.into());
    let (certificate, key) = members.issue("member");
    let authorities = pem(&members.0.pem());
    let own = TlsConfig { certificate: pem(&certificate), key: pem(&key), ..Default::default() };
    let tls = TlsConfig { authorities, ..own };
    let config =
        Config::in_memory(&MemoryData::new()).at(address()).over_tcp(Security::Tls(Tls::new(tls)));
    let validate = |authority: &Authority| {
        let authority = pem(&authority.0.pem());
        let clients = RemoteClients::certificates(pem(&certificate), pem(&key), authority);
        config.clone().remote_clients(clients).validate().map_err(|error| error.field)
    };
    assert_eq!(validate(&members), Err("remote_clients"));
    assert_eq!(validate(&Authority::new("members")), Err("remote_clients"));
    assert_eq!(validate(&Authority::new("clients")), Ok(()));

    // A running member refuses it as well.
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, Authority::new("clients").0.pem()).unwrap();
    let clients = RemoteClients::certificates(pem(&certificate), pem(&key), file.path().into());
    let node = Node::open(config.remote_clients(clients)).unwrap();
    let renewed = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&renewed, members.0.pem()).unwrap();
    renewed.persist(&file).unwrap();
    let deadline = node.now() + TIMEOUT;
    while node.metrics().connections.unwrap().tls_files_refused == 0 {
        assert!(node.now() < deadline, "the new file is accepted");
        thread::sleep(Duration::from_millis(50));
    }
}

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        Self(CertifiedIssuer::self_signed(params, key).expect("signed"))
    }

    /// Returns a certificate and its key.
    fn issue(&self, name: &str) -> (String, String) {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        (params.signed_by(&key, &self.0).expect("signed").pem(), key.serialize_pem())
    }
}

#[test]
fn certificates_and_passwords_give_the_rights_of_their_user() {
    let authority = Authority::new("clients");
    let pem = |text: String| Pem::Text(text.into());
    let (certificate, key) = authority.issue("member");
    let clients = RemoteClients::certificates(pem(certificate), pem(key), pem(authority.0.pem()));
    let address = address();
    let config = Config::in_memory(&MemoryData::new()).at(&address).over_tcp(Security::Insecure);
    let node = Node::open(config.remote_clients(clients)).unwrap();
    let auth = node.with_timeout(TIMEOUT).auth();
    auth.add_user("billing", Some(PasswordHash::with_cost("right", 4).unwrap())).wait().unwrap();
    auth.add_role("bills").wait().unwrap();
    auth.grant("bills", Permission::prefix("bill/", Access::ReadWrite)).wait().unwrap();
    auth.grant_role("billing", "bills").wait().unwrap();

    let tls = || ClientCredentials::tls(authority.0.pem());
    let certified = |issuer: &Authority| {
        let (certificate, key) = issuer.issue("billing");
        ClientCredentials::certificate(authority.0.pem(), certificate, key)
    };
    for credentials in [certified(&authority), tls().user("billing", "right")] {
        let db = connect(&address, credentials).unwrap();
        db.put("bill/1", "v").wait().unwrap();
        assert!(db.put("other", "v").wait().unwrap_err().is_permission_denied());
        assert!(db.get("other").wait().unwrap_err().is_permission_denied());
    }
    let other = Authority::new("other");
    for credentials in [
        tls(),
        tls().user("billing", "wrong"),
        tls().user("unknown", "right"),
        certified(&other),
        ClientCredentials::tls(other.0.pem()).user("billing", "right"),
    ] {
        let error = connect(&address, credentials).unwrap_err();
        assert!(matches!(error, Error::Remote(RemoteError::Refused { .. })), "{error}");
    }
}

#[test]
fn a_login_ends_with_its_password_even_while_authentication_is_disabled() {
    let address = address();
    let config = Config::in_memory(&MemoryData::new()).at(&address).over_tcp(Security::Insecure);
    let node = Node::open(config.remote_clients(RemoteClients::insecure())).unwrap();
    let auth = node.with_timeout(TIMEOUT).auth();
    let add_root = |password| {
        auth.add_user("bob", Some(PasswordHash::with_cost(password, 4).unwrap())).wait().unwrap();
        auth.grant_role("bob", "root").wait().unwrap();
    };
    add_root("old");
    let log_in = || connect(&address, ClientCredentials::insecure().user("bob", "old")).unwrap();
    let (writer, watching) = (log_in(), log_in());
    let mut watcher = watching.watch(Watch::prefix("k")).wait().unwrap();
    writer.put("other", "v").wait().unwrap();

    auth.delete_user("bob").wait().unwrap();
    add_root("new");
    writer.put("k", "v").wait().unwrap_err();
    node.put("k", "v").wait().unwrap();
    assert!(watcher.events().next().unwrap().is_err());
}
