//! Tests of encryption and authentication between members.

use std::fs;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use crate::certificates::{Authority, configure, trust};
use crate::cluster::{Cluster, get, put, text};

#[test]
fn only_members_with_the_secret_are_accepted() {
    let secret = "--initial-cluster-token=d41d8cd98f00b204e9800998ecf8427e";
    let mut cluster = Cluster::new(3, "https", &["--peer-auto-tls", secret]);
    cluster.start(0);
    cluster.start(1);
    cluster.until_served(0);
    assert!(put(&mut cluster.client(0), "key", "value"));
    cluster.start(2);
    cluster.until_served(2);
    assert_eq!(get(&mut cluster.client(2), "key").as_deref(), Some("value"));
}

/// The default token is public, so it must not give access to a cluster that has certificates.
#[test]
fn a_token_gives_no_access_to_a_cluster_with_certificates() {
    let token = "--initial-cluster-token=etcd-cluster-of-the-tutorial";
    let mut cluster = Cluster::new(2, "https", &["--peer-auto-tls", token]);
    let Some(authority) = Authority::new(&cluster, "authority", 90) else { return };
    configure(&mut cluster);
    authority.certify(&cluster);
    trust(&cluster, &[&authority]);
    let member = format!("--initial-cluster=m0={}", cluster.members[0].peer_url);
    cluster.members[0].flags.push(member);
    cluster.members[1].flags = vec!["--initial-cluster-state=existing".to_owned()];
    cluster.start(0);
    cluster.until_served(0);
    let said = text(&cluster.log(0));
    assert!(
        said.contains("--peer-auto-tls is ignored because members have certificates"),
        "{said}"
    );
    assert!(!said.contains("is the only secret"), "{said}");
    cluster.start(1);
    assert_eq!(cluster.wait(1), Some(4), "{}", text(&cluster.log(1)));
    let said = text(&cluster.log(1));
    assert!(said.contains("--initial-cluster-token is the only secret of this cluster"), "{said}");
    assert!(said.contains("cannot join the cluster of the member at"), "{said}");
}

#[test]
fn clients_get_the_configured_certificate_with_auto_tls() {
    let mut cluster = Cluster::new(1, "http", &[]);
    let Some(authority) = Authority::new(&cluster, "authority", 90) else { return };
    authority.certify(&cluster);
    let folder = cluster.folder.path().to_owned();
    let certificate = folder.join("m0.pem");
    let key = folder.join("m0.key");
    let file = folder.join("etcd.yml");
    let [client, peer] = [&cluster.members[0].client_url, &cluster.members[0].peer_url];
    let client = client.replace("http:", "https:");
    // The content of etcd's sample configuration file, with the settings for peers left empty.
    let text_of_file = format!(
        "data-dir: {}\nlisten-client-urls: {client}\nadvertise-client-urls: {client}\n\
         listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\ninitial-cluster:\n\
         client-transport-security:\n  cert-file: {}\n  key-file: {}\n  client-cert-auth: false\n  \
         trusted-ca-file:\n  auto-tls: true\npeer-transport-security:\n  cert-file:\n  \
         key-file:\n  client-cert-auth: false\n  trusted-ca-file:\n  auto-tls: false\n",
        folder.join("data").display(),
        certificate.display(),
        key.display(),
    );
    fs::write(&file, text_of_file).expect("the folder is there");
    cluster.configure(&file);
    cluster.start(0);
    cluster.until_logged(0, "serving clients");
    let said = text(&cluster.log(0));
    assert!(
        said.contains("--auto-tls is ignored because there is a certificate for clients"),
        "{said}"
    );
    let address = client.strip_prefix("https://").expect("it has a scheme");
    let shown = Command::new("openssl")
        .args(["s_client", "-verify_return_error", "-verify_ip", "127.0.0.1"])
        .args(["-connect", address, "-CAfile"])
        .arg(folder.join("authority/ca.pem"))
        .stdin(Stdio::null())
        .output()
        .expect("openssl has just made the certificates");
    assert!(shown.status.success(), "{}", String::from_utf8_lossy(&shown.stderr));
}

#[test]
fn https_without_certificates_is_rejected() {
    let mut cluster = Cluster::new(1, "https", &[]);
    cluster.start(0);
    assert_eq!(cluster.wait(0), Some(2));
    let said = text(&cluster.log(0));
    assert!(said.contains("https needs --peer-cert-file or --peer-auto-tls"), "{said}");
}

#[test]
fn a_short_token_is_rejected_and_not_printed() {
    let flags = ["--peer-auto-tls", "--initial-cluster-token=7f3e91c4"];
    let mut cluster = Cluster::new(1, "https", &flags);
    cluster.start(0);
    assert_eq!(cluster.wait(0), Some(2));
    let said = text(&cluster.log(0));
    assert!(said.contains("is too short") && !said.contains("7f3e91c4"), "{said}");
}

#[test]
fn a_member_warns_before_its_certificate_expires() {
    for (days, warns) in [(20, true), (40, false)] {
        let mut cluster = Cluster::new(1, "https", &[]);
        let Some(authority) = Authority::new(&cluster, "authority", days) else { return };
        configure(&mut cluster);
        authority.certify(&cluster);
        trust(&cluster, &[&authority]);
        cluster.start(0);
        cluster.until_served(0);
        let expiry = cluster.metric(0, "quorate_tls_certificate_expiry_timestamp_seconds");
        let expiry = Duration::from_secs_f64(expiry.expect("it is known"));
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("it is later");
        let days_left = (expiry - now).as_secs() / 86_400;
        assert!([days, days - 1].map(u64::from).contains(&days_left), "{days_left} days are left");
        cluster.signal(0, "-TERM");
        assert_eq!(cluster.wait(0), Some(0));
        let said = text(&cluster.log(0));
        assert_eq!(said.contains("the peer certificate expires soon"), warns, "{said}");
    }
}
