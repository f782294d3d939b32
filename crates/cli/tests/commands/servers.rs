//! Servers of both kinds, and what their clients see.

use std::path::PathBuf;

use quorate::{Config, Node};
use quorate_etcd_tests::etcd::{Binary, Etcd, HOW_TO_GET, binaries};
use quorate_etcd_tests::operation::{OpResult, Operation, Responder as _};
use quorate_etcd_tests::wire::Wire;
use quorate_gateway::Gateway;
use quorate_kv_api::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, KeyValue, LeaseGrantRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, TxnRequest,
};

use crate::program::{Site, WORKS, succeeded};

/// An etcd and its tools.
pub(crate) struct EtcdTools(Binary);

/// A member with a gateway, in this process.
pub(crate) struct TestServer {
    gateway: Gateway,
    pub(crate) node: Node,
}

/// A client without a user.
pub(crate) struct Client(Wire);

/// What a migration must preserve.
#[derive(PartialEq, Debug)]
pub(crate) struct Content {
    pub(crate) revision: i64,
    compact_revision: i64,
    pub(crate) hash: u32,
    /// A checksum of all keys at each revision.
    revisions: Vec<u64>,
    /// The id, granted time and number of keys of each lease.
    leases: Vec<(i64, i64, usize)>,
}

/// Runs a test with each etcd of this machine.
pub(crate) fn with_each_etcd(test: impl Fn(&EtcdTools, &Site)) {
    let found = binaries().expect(WORKS);
    let is_required = std::env::var_os("QUORATE_REQUIRE_PEERS").is_some();
    assert!(!found.is_empty() || !is_required, "there is no etcd; {HOW_TO_GET}");
    for binary in found {
        eprintln!("with etcd {}", binary.version);
        test(&EtcdTools(binary), &Site::new());
    }
}

impl EtcdTools {
    pub(crate) fn program(&self) -> &PathBuf {
        &self.0.path
    }

    /// Starts an etcd on a folder of the site. Dropping it kills the process.
    pub(crate) fn start(&self, site: &Site, folder: &str, flags: &[&str]) -> Etcd {
        let folder = format!("--data-dir={}", site.path(folder).display());
        Etcd::start_with(&self.0, &[&[&folder[..], "--bcrypt-cost=4"], flags].concat())
            .expect(WORKS)
    }

    pub(crate) fn etcdctl(&self, site: &Site, url: &str, line: &str) -> String {
        let line = format!("--endpoints={url} --dial-timeout=60s --command-timeout=60s {line}");
        let output = site.command(self.0.path.with_file_name("etcdctl"), &line).output();
        succeeded(&line, &output.expect(WORKS))
    }

    /// Runs `etcdutl`, which is a part of `etcdctl` in etcd 3.4.
    pub(crate) fn etcdutl(&self, site: &Site, line: &str) -> String {
        let programs = ["etcdutl", "etcdctl"].map(|name| self.0.path.with_file_name(name));
        let program = programs.iter().find(|path| path.exists()).expect(WORKS);
        succeeded(line, &site.command(program, line).output().expect(WORKS))
    }

    /// Adds the users root and app, who may read the prefix `app/`, and enables them.
    pub(crate) fn add_users(&self, site: &Site, url: &str) {
        for line in [
            "user add root:root",
            "user grant-role root root",
            "user add app:first",
            "user add machine --no-password",
            "role add reader",
            "role grant-permission reader read app/ --prefix",
            "user grant-role app reader",
            "auth enable",
        ] {
            self.etcdctl(site, url, line);
        }
    }

    /// Checks the users of [`Self::add_users`], and returns the content.
    pub(crate) fn content_behind_users(&self, site: &Site, url: &str, password: &str) -> Content {
        let refusal = Client::new(url).0.check().expect_err("a user is required");
        assert!(refusal.contains("user name is empty"), "{refusal}");
        self.etcdctl(site, url, &format!("--user=app:{password} get app/x"));
        assert_eq!(self.etcdctl(site, url, "--user=root:root user list"), "app\nmachine\nroot\n");
        assert!(self.etcdctl(site, url, "--user=root:root role get reader").contains("app/"));
        self.etcdctl(site, url, "--user=root:root auth disable");
        let content = Client::new(url).content();
        self.etcdctl(site, url, "auth enable");
        content
    }
}

impl TestServer {
    pub(crate) fn open(site: &Site, folder: &str) -> Self {
        let node = Node::open(Config::new(site.path(folder))).expect(WORKS);
        let gateway = Gateway::builder(&node).listen("http://127.0.0.1:0").serve().expect(WORKS);
        Self { gateway, node }
    }

    pub(crate) fn url(&self) -> &str {
        &self.gateway.urls()[0]
    }

    pub(crate) fn close(self) {
        self.gateway.close();
        self.node.close().wait().expect(WORKS);
    }
}

impl Client {
    pub(crate) fn new(url: &str) -> Self {
        Self(Wire::new(url).expect(WORKS))
    }

    fn call(&mut self, operation: Operation) -> OpResult {
        let response = self.0.respond(&operation).expect(WORKS);
        assert!(!matches!(response, OpResult::Refused { .. }), "{response:?}");
        response
    }

    pub(crate) fn put(&mut self, request: PutRequest) -> i64 {
        let OpResult::Put(put) = self.call(Operation::Put(request)) else { unreachable!() };
        put.header.revision
    }

    pub(crate) fn grant(&mut self, id: i64) {
        self.call(Operation::LeaseGrant(LeaseGrantRequest { id, ttl: 9_000 + id % 100 }));
    }

    pub(crate) fn compact(&mut self, revision: i64) {
        self.call(Operation::Compact(CompactionRequest { revision, physical: true }));
    }

    /// Writes keys of all bytes, large and empty values, transactions, deletions and two leases.
    /// Returns a revision in the middle of them.
    pub(crate) fn write(&mut self, round: u8) -> i64 {
        let leases = [i64::from(round) + 1, i64::MAX - 1 - i64::from(round)];
        leases.into_iter().for_each(|id| self.grant(id));
        for group in 0..8_u8 {
            let put = |byte: u8| {
                let value = vec![round; usize::from(byte) * usize::from(group)];
                let lease =
                    if byte.is_multiple_of(50) { leases[usize::from(group / 4)] } else { 0 };
                PutRequest::new(vec![byte, group / 4, byte], value).lease(lease).into()
            };
            let success = (group % 2..=255).step_by(2).map(put).collect();
            self.call(Operation::Txn(TxnRequest { success, ..TxnRequest::default() }));
        }
        self.call(Operation::DeleteRange(DeleteRangeRequest::prefix(vec![round + 10])));
        let middle = self.put(PutRequest::new("app/large", vec![round; 1_400_000]));
        let many = DeleteRangeRequest { range_end: "P".into(), ..DeleteRangeRequest::key("A") };
        self.call(Operation::DeleteRange(many));
        self.put(PutRequest::new(vec![b'B', 0, b'B'], "created again"));
        self.put(PutRequest::new("app/large", vec![round + 1; 1_300_000]).lease(leases[0]));
        self.put(PutRequest::new(format!("app/round/{round}"), ""));
        middle
    }

    pub(crate) fn keys(&mut self, revision: i64) -> Vec<KeyValue> {
        let all = RangeRequest { range_end: "\0".into(), revision, ..RangeRequest::key("\0") };
        let OpResult::Range(found) = self.call(Operation::Range(all)) else { unreachable!() };
        found.kvs
    }

    pub(crate) fn content(&mut self) -> Content {
        use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
        let hash = self.call(Operation::HashKv(HashKvRequest::default()));
        let OpResult::HashKv(hash) = hash else { unreachable!() };
        let (revision, compact_revision) = (hash.header.revision, hash.compact_revision);
        let checksum = |at| BuildHasherDefault::<DefaultHasher>::new().hash_one(self.keys(at));
        let revisions = (compact_revision.max(1)..=revision).map(checksum).collect();
        let OpResult::Leases(listed) = self.call(Operation::Leases) else { unreachable!() };
        let mut leases = Vec::new();
        for id in listed.leases.iter().map(|lease| lease.id) {
            let lease =
                self.call(Operation::LeaseTimeToLive(LeaseTimeToLiveRequest { id, keys: true }));
            let OpResult::LeaseTimeToLive(lease) = lease else { unreachable!() };
            leases.push((id, lease.granted_ttl, lease.keys.len()));
        }
        leases.sort_unstable();
        Content { revision, compact_revision, hash: hash.hash, revisions, leases }
    }
}
