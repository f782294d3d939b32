//! Tests with certificates as people make them with OpenSSL, and with etcd's programs.

use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::cluster::{Cluster, TIMEOUT, skip};
use crate::configurations::serving;

/// A folder with the certificates of the tests of `quorate-pki`. In commands, `@` stands for it.
struct Files(TempDir);

impl Files {
    fn new() -> Option<Self> {
        let files = Self(TempDir::new().expect("a temporary folder"));
        if !files.run("command -v openssl && command -v etcdctl && command -v etcd") {
            skip("needs openssl, etcdctl and etcd");
            return None;
        }
        assert!(files.run(include_str!("../../../pki/tests/certificates.sh")));
        Some(files)
    }

    fn run(&self, script: &str) -> bool {
        let output = Command::new("sh").args(["-c", script]).current_dir(&self.0).output();
        output.expect("there is a shell").status.success()
    }

    fn until(&self, script: &str) {
        let deadline = Instant::now() + TIMEOUT;
        while !self.run(script) {
            assert!(Instant::now() < deadline, "{script} keeps failing");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn flags(&self, flags: &str) -> Vec<String> {
        let folder = format!("{}/", self.0.path().display());
        flags.split(' ').map(|flag| flag.replace('@', &folder)).collect()
    }

    /// Starts a member with TLS for clients, and returns the start of a command that calls it.
    fn start(&self, cluster: &mut Cluster, flags: &str) -> String {
        let member = &mut cluster.members[0];
        member.client_url = member.client_url.replace("http:", "https:");
        member.flags = self.flags(flags);
        cluster.start(0);
        format!("etcdctl --endpoints={}", cluster.members[0].client_url)
    }
}

const SELF_SIGNED: &str =
    "--cert-file=@root.pem --key-file=@root.key --trusted-ca-file=@root.pem --client-cert-auth";

fn of(name: &str) -> String {
    format!("--cacert root.pem --cert {name}.pem --key {name}.key")
}

#[test]
fn clients_are_accepted_and_refused_as_etcd_does() {
    let Some(files) = Files::new() else { return };
    for program in [env!("CARGO_BIN_EXE_member"), "etcd"] {
        let mut cluster = Cluster::of(program.into(), 1, "http", &[]);
        let etcdctl = files.start(&mut cluster, SELF_SIGNED);
        for name in ["root", "old", "middle"] {
            files.until(&format!("{etcdctl} {} put k v", of(name)));
        }
        let url = &cluster.members[0].client_url;
        assert!(files.run(&format!("curl -f --tls-max 1.2 {} {url}/version", of("old"))));
        assert!(!files.run(&format!("curl {} {url}/version", of("forged"))));
        if program != "etcd" {
            cluster.until_logged(0, "add its issuer to the trusted authorities");
            cluster.until_logged(0, "CN=forged");
        }
    }
}

#[test]
fn members_accept_self_signed_and_separate_client_certificates() {
    let Some(files) = Files::new() else { return };
    assert!(files.run("cat root.pem client.pem >both.pem"));
    for own in [
        "--peer-cert-file=@root.pem --peer-key-file=@root.key",
        "--peer-cert-file=@server.pem --peer-key-file=@server.key \
         --peer-client-cert-file=@old.pem --peer-client-key-file=@old.key",
    ] {
        let mut cluster = Cluster::new(2, "https", &[]);
        for member in &mut cluster.members {
            member.flags = files.flags(&format!("{own} --peer-trusted-ca-file=@both.pem"));
        }
        cluster.start_all();
        cluster.until_served(0);
        let url = format!("{}/members", cluster.members[0].peer_url);
        assert!(files.run(&format!("curl -f {} {url}", of("old"))));
        assert!(files.run(&format!("curl -f {} {url}", of("client"))));
        assert!(!files.run(&format!("curl -f {} {url}", of("below-client"))));
        assert!(!files.run(&format!("curl -f --cacert root.pem {url}")));
    }
}

#[test]
fn a_member_makes_its_own_certificate_for_clients() {
    let Some(files) = Files::new() else { return };
    let mut cluster = Cluster::new(1, "http", &[]);
    files.start(&mut cluster, "--auto-tls --tls-min-version=TLS1.3");
    let certificate = cluster.data(0).join("fixtures/client/cert.pem");
    let curl = format!("curl --cacert {certificate:?} {}/version", cluster.members[0].client_url);
    files.until(&curl);
    assert!(!files.run(&format!("{curl} --tls-max 1.2")));
}

#[test]
fn learners_are_limited_on_request() {
    let Some(files) = Files::new() else { return };
    let cluster = serving(&["--max-learners=1"]);
    let url = &cluster.members[0].client_url;
    let add = format!("etcdctl --command-timeout=60s --endpoints={url} member add --learner");
    files.until(&format!("{add} a --peer-urls=http://127.0.0.1:1"));
    files.until(&format!("{add} b --peer-urls=http://127.0.0.1:2 2>&1 | grep 'too many learner'"));
}

/// Starts two members that find each other under the token `t` in another cluster.
fn discovering(files: &Files, registry: &Cluster, flags: &str) -> Cluster {
    let (_, endpoint) = registry.members[0].client_url.split_once("//").expect("it is a URL");
    let mut cluster = Cluster::new(2, "http", &["--discovery-token=t"]).found_by("");
    for member in &mut cluster.members {
        member.flags = files.flags(&format!("--discovery-endpoints={endpoint} {flags}"));
    }
    cluster.start_all();
    cluster
}

const PREPARE: &str = "put /_etcd/registry/t/_config/size 2";

#[test]
fn discovery_uses_an_etcd_with_a_private_authority_and_users() {
    let Some(files) = Files::new() else { return };
    let mut etcd = Cluster::of("etcd".into(), 1, "http", &[]);
    let etcdctl = files.start(&mut etcd, SELF_SIGNED);
    for command in [PREPARE, "user add root:secret", "auth enable"] {
        files.until(&format!("{etcdctl} --command-timeout=30s {} {command}", of("root")));
    }
    let flags = "--discovery-cacert=@root.pem --discovery-cert=@old.pem --discovery-key=@old.key";
    let refused = discovering(&files, &etcd, &format!("{flags} --discovery-user=root:wrong"));
    refused.until_logged(0, "invalid credentials for the discovery");
    let user = "--discovery-user=root --discovery-password=secret";
    discovering(&files, &etcd, &format!("{flags} {user}")).until_served(0);
}

#[test]
fn discovery_uses_grpc_where_there_is_no_json() {
    let Some(files) = Files::new() else { return };
    let registry = serving(&["--enable-grpc-gateway=false"]);
    files.until(&format!("etcdctl --endpoints={} {PREPARE}", registry.members[0].client_url));
    discovering(&files, &registry, "--discovery-request-timeout=9s").until_served(0);
}
