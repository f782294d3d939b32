//! Verification of certificates that OpenSSL has made.

use std::process::Command;
use std::time::Duration;

use quorate_pki::{Trust, read_bundle};
use rustls::CertificateError::{
    self, Expired, InvalidPurpose, NotValidYet, Revoked, UnhandledCriticalExtension, UnknownIssuer,
};
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use tempfile::TempDir;

struct Files(TempDir);

impl Files {
    fn new() -> Option<Self> {
        if Command::new("openssl").arg("version").output().is_err() {
            assert!(std::env::var_os("QUORATE_REQUIRE_PEERS").is_none(), "openssl is missing");
            return None;
        }
        let folder = TempDir::new().expect("a temporary folder");
        let script = include_str!("certificates.sh");
        let made = Command::new("sh").args(["-c", script]).current_dir(&folder).output();
        assert!(made.as_ref().is_ok_and(|made| made.status.success()), "{made:?}");
        Some(Self(folder))
    }

    fn text(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.0.path().join(format!("{name}.pem"))).expect("the script wrote it")
    }

    fn chain(&self, names: &str) -> Vec<CertificateDer<'static>> {
        names.split(' ').flat_map(|name| read_bundle(&self.text(name))).collect()
    }

    fn trust(&self, names: &str) -> Trust {
        Trust::new(self.chain(names)).expect("they are readable")
    }

    /// Checks the verdict on a client's chain, some days from now.
    fn check(&self, trust: &Trust, names: &str, days: i64, refusal: Option<CertificateError>) {
        let chain = self.chain(names);
        let seconds = UnixTime::now().as_secs().saturating_add_signed(days * 86_400);
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let found = trust.verify_client_cert(&chain[0], &chain[1..], now);
        assert_eq!(found.err(), refusal.map(Into::into), "{names}");
    }
}

#[test]
fn unusual_certificates_need_a_valid_chain() {
    let Some(files) = Files::new() else { return };
    let trust = files.trust("root old-root");
    for names in ["root", "old", "plain", "middle", "below-middle middle", "below-old-root"] {
        files.check(&trust, names, 0, None);
    }
    for names in [
        "impostor",
        "forged impostor",
        "below-old old",
        "below-plain plain",
        "below-middle",
        "below-deep deep middle",
    ] {
        files.check(&trust, names, 0, Some(UnknownIssuer));
    }
    files.check(&trust, "for-servers", 0, Some(InvalidPurpose));
    files.check(&trust, "below-constrained constrained", 0, Some(UnhandledCriticalExtension));
    for names in ["root", "old"] {
        files.check(&trust, names, 3, Some(Expired));
        files.check(&trust, names, -1, Some(NotValidYet));
    }
}

#[test]
fn revocation_lists_of_version_one_are_heeded() {
    let Some(files) = Files::new() else { return };
    let trust = files.trust("root").without_revoked(&files.text("revoked")).unwrap();
    for names in ["old", "plain", "below-middle middle"] {
        files.check(&trust, names, 0, Some(Revoked));
    }
    files.check(&trust, "root", 0, None);
    assert!(files.trust("root").without_revoked(b"garbage").is_err());
}

#[test]
fn unreadable_authorities_of_a_bundle_are_skipped() {
    let Some(files) = Files::new() else { return };
    let section =
        |text| format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
    let damaged = (section("AAAA") + &section("!!")).into_bytes();
    assert!(Trust::new(read_bundle(&damaged)).is_err());
    let trust = Trust::new(read_bundle(&[damaged, files.text("root")].concat())).unwrap();
    files.check(&trust, "plain", 0, None);
}

#[test]
fn a_trusted_server_must_have_the_right_name() {
    let Some(files) = Files::new() else { return };
    let trust = files.trust("root");
    for certificate in files.chain("root server") {
        for (name, expected) in [("127.0.0.1", true), ("localhost", false)] {
            let name = name.try_into().unwrap();
            let found = trust.verify_server_cert(&certificate, &[], &name, &[], UnixTime::now());
            assert_eq!(found.is_ok(), expected, "{found:?}");
        }
    }
}

#[test]
fn a_trusted_certificate_that_is_no_authority_issues_none() {
    let Some(files) = Files::new() else { return };
    for trust in [files.trust("plain old"), files.trust("plain old root")] {
        files.check(&trust, "plain", 0, None);
        for names in ["below-plain", "below-old", "ordinary-below-plain"] {
            files.check(&trust, names, 0, Some(UnknownIssuer));
        }
    }
}
