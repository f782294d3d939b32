//! Determines from the flags how members authenticate each other.

use std::path::PathBuf;

use quorate::Security;
use quorate::transport::tcp::{Pem, Tls, TlsConfig};
use tracing::warn;

use crate::given::{BadValue, FlagValues};

/// Returns the security between members. Their URLs must match it; the initial ones only if the
/// data folder is new.
pub(crate) fn between_members(given: &FlagValues, is_new: bool) -> Result<Security, BadValue> {
    let has_certificate = given.has("peer-cert-file") || given.has("peer-key-file");
    let makes_certificates = given.parse("peer-auto-tls")?;
    let security = match (has_certificate, makes_certificates) {
        (true, _) => {
            if makes_certificates {
                warn!("--peer-auto-tls is ignored because members have certificates");
            }
            certificates(given)?
        }
        (false, true) => shared_secret(given)?,
        (false, false) => Security::Insecure,
    };
    if !has_certificate {
        warn_of_useless(given, "--peer-cert-file", &PEER_CHECKS);
    }
    let is_insecure = security == Security::Insecure;
    let initial = is_new.then_some("initial-advertise-peer-urls");
    for flag in ["listen-peer-urls"].into_iter().chain(initial) {
        let urls = given.list(flag);
        if urls.iter().any(|url| url.starts_with("https://")) && is_insecure {
            return Err(given.wrong(flag, "https needs --peer-cert-file or --peer-auto-tls"));
        }
        if given.has(flag) && urls.iter().any(|url| url.starts_with("http://")) && !is_insecure {
            return Err(
                given.wrong(flag, "with certificates for members, URLs must begin with https")
            );
        }
    }
    Ok(security)
}

/// Warns about flags that restrict access, but have no effect without `certificate`.
pub(crate) fn warn_of_useless(given: &FlagValues, certificate: &str, flags: &[&str]) {
    for flag in flags.iter().filter(|flag| given.has(flag)) {
        warn!("--{flag} is ignored, and does not restrict access: {certificate} is missing");
    }
}

fn shared_secret(given: &FlagValues) -> Result<Security, BadValue> {
    let token = "initial-cluster-token";
    if given.text(token).len() < SECRET_SIZE_MIN {
        let why = "with --peer-auto-tls it is the secret of the cluster: at least 16 random bytes";
        return Err(BadValue(format!("--{token} is too short: {why}")));
    }
    warn!(
        "--initial-cluster-token is the only secret of this cluster: anyone who has it can join, \
         and read and write everything. Give members certificates instead (--peer-cert-file, \
         --peer-key-file, --peer-trusted-ca-file), or use the output of `openssl rand -hex 32` as \
         token, and keep it secret"
    );
    Ok(match given.some_text("peer-accepted-token") {
        Some(accepted) => Security::shared_secrets(given.text(token), accepted),
        None => Security::shared_secret(given.text(token)),
    })
}

fn certificates(given: &FlagValues) -> Result<Security, BadValue> {
    let file = |flag| match given.some_text(flag) {
        Some(path) => Ok(Pem::File(PathBuf::from(path))),
        None => Err(BadValue(format!("--{flag} is missing: it authenticates the members"))),
    };
    let names = [given.list("peer-cert-allowed-cn"), given.list("peer-cert-allowed-hostname")];
    let mut tls = Tls::new(TlsConfig {
        authorities: file("peer-trusted-ca-file")?,
        certificate: file("peer-cert-file")?,
        key: file("peer-key-file")?,
        revocations: given.some_text("peer-crl-file").map(|path| Pem::File(path.into())),
        allowed_names: names.concat(),
    });
    if let Some((certificate, key)) = given.both("peer-client-cert-file", "peer-client-key-file")? {
        tls = tls.with_client_certificate(certificate.into(), key.into());
    }
    if given.parse("peer-skip-client-san-verification")? {
        tls = tls.with_any_client_host();
    }
    Ok(Security::Tls(tls))
}

/// Flags that have no effect without a certificate.
const PEER_CHECKS: [&str; 4] =
    ["peer-trusted-ca-file", "peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"];

/// Smallest size of a secret in bytes; shorter ones can be guessed.
const SECRET_SIZE_MIN: usize = 16;
