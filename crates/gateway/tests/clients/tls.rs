//! Encrypted connections, including certificates that change while the gateway runs.

use std::fs;
use std::path::Path;

use quorate_gateway::Tls;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, IsCa,
    KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};

use crate::TestServer;
use crate::etcdctl::{Etcdctl, programs};

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority(file: &Path) -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("there are random numbers");
    let authority = CertifiedIssuer::self_signed(params, key).expect("it can sign");
    fs::write(file, authority.pem()).expect("there is room");
    authority
}

/// Writes a certificate for a name or address, and its key.
fn certify(authority: &Authority, name: &str, certificate: &Path, key_file: &Path) {
    certify_numbered(1, authority, name, certificate, key_file);
}

fn certify_numbered(
    serial: u64,
    authority: &Authority,
    name: &str,
    certificate: &Path,
    key_file: &Path,
) {
    let key = KeyPair::generate().expect("there are random numbers");
    let mut params = CertificateParams::new([name.to_owned()]).expect("it is a name");
    params.serial_number = Some(SerialNumber::from(serial));
    let certified = params.signed_by(&key, authority).expect("it can sign");
    fs::write(certificate, certified.pem()).expect("there is room");
    fs::write(key_file, key.serialize_pem()).expect("there is room");
}

#[test]
fn client_certificates_are_required_and_changed_certificates_are_reloaded() {
    let folder = tempfile::tempdir().expect("there is room");
    let file = |name: &str| folder.path().join(name);
    let text = |name: &str| file(name).to_string_lossy().into_owned();
    let old = authority(&file("old"));
    certify(&old, "127.0.0.1", &file("server"), &file("server.key"));
    certify(&old, "client", &file("client"), &file("client.key"));
    for program in programs() {
        certify(&old, "127.0.0.1", &file("server"), &file("server.key"));
        let tls = Tls::new(file("server"), file("server.key")).clients_of(file("old"));
        let served = TestServer::with(|gateway| gateway.tls(tls).listen("https://127.0.0.1:0"));
        let etcdctl = Etcdctl { program, url: served.url().to_owned() };
        let cert = text("client");
        let key = text("client.key");
        let own = ["--cert", &cert, "--key", &key, "--cacert"];
        let get = |authority: &str, expected: &str| {
            etcdctl.check(&[&own[..], &[authority, "endpoint", "status"]].concat(), expected);
        };
        get(&text("old"), ", 3.");
        etcdctl.check(&["--cacert", &text("old"), "get", "k"], "Error");
        let new = authority(&file("new"));
        certify(&new, "127.0.0.1", &file("server"), &file("server.key"));
        get(&text("new"), ", 3.");
    }
}

/// Writes a DER-encoded revocation list with one serial number.
fn revoke(authority: &Authority, serial: u64, file: &Path) {
    let revoked = RevokedCertParams {
        serial_number: SerialNumber::from(serial),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2021, 1, 1),
        crl_number: SerialNumber::from(1),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let list = list.signed_by(authority).expect("it can be signed");
    fs::write(file, list.der()).expect("there is room");
}

#[test]
fn revoked_certificates_and_other_names_are_refused() {
    let folder = tempfile::tempdir().expect("there is room");
    let file = |name: &str| folder.path().join(name);
    let text = |name: &str| file(name).to_string_lossy().into_owned();
    let own = authority(&file("authority"));
    certify(&own, "127.0.0.1", &file("server"), &file("server.key"));
    for (serial, name) in [(2, "known"), (3, "revoked"), (4, "stranger")] {
        let certificate = file(name);
        let key = file(&format!("{name}.key"));
        // The revoked certificate has an accepted name.
        let host = if name == "revoked" { "known" } else { name };
        certify_numbered(serial, &own, host, &certificate, &key);
    }
    revoke(&own, 3, &file("revocations"));
    let tls = Tls::new(file("server"), file("server.key")).clients_of(file("authority"));
    let tls = tls.without_revoked(file("revocations")).clients_named(["known", "other"]);
    for program in programs() {
        let tls = tls.clone();
        let served = TestServer::with(|gateway| gateway.tls(tls).listen("https://127.0.0.1:0"));
        let etcdctl = Etcdctl { program, url: served.url().to_owned() };
        for (name, expected) in [("known", ", 3."), ("revoked", "Failed"), ("stranger", "Failed")] {
            let cert = text(name);
            let key = text(&format!("{name}.key"));
            let ca = text("authority");
            let arguments = ["--cert", &cert, "--key", &key, "--cacert", &ca, "endpoint", "status"];
            etcdctl.check(&arguments, expected);
        }
    }
}
