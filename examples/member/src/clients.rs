//! Serves clients of etcd, as configured by the flags.

use std::time::Duration;

use quorate::Node;
use quorate_gateway::{ClientLimits, Gateway, ServiceSet, Tls};
use tracing::{info, warn};

use crate::failure::Failure;
use crate::given::{Given, Unusable};
use crate::security::warn_of_useless;
use crate::settings::urls;

/// The flags about clients.
pub(crate) struct Clients {
    addresses: Vec<(ServiceSet, String)>,
    tls: Option<Tls>,
    hosts: Vec<String>,
    origins: Vec<String>,
    bounds: ClientLimits,
    has_v2: bool,
}

impl Clients {
    pub(crate) fn read(given: &Given) -> Result<Self, Unusable> {
        let addresses = addresses(given)?;
        let tls = tls(given)?;
        if tls.is_none() && addresses.iter().any(|(_, url)| url.starts_with("https://")) {
            return Err(given.wrong("listen-client-urls", "https needs --cert-file and --key-file"));
        }
        let second = Duration::from_secs(1);
        let bounds = ClientLimits {
            streams_max: given.parse("max-concurrent-streams")?,
            ping_interval: given.time("grpc-keepalive-interval", second)?,
            ping_timeout: given.time("grpc-keepalive-timeout", second)?,
            ..ClientLimits::default()
        };
        let hosts = unless_all(given, "host-whitelist");
        let origins = unless_all(given, "cors");
        let has_v2 = given.parse("enable-v2")?;
        Ok(Self { addresses, tls, hosts, origins, bounds, has_v2 })
    }

    /// Starts the server for clients of the member.
    pub(crate) fn serve(&self, node: &Node) -> Result<Gateway, Failure> {
        let mut gateway = Gateway::builder(node).limits(self.bounds);
        gateway = gateway.hosts(&self.hosts).origins(&self.origins);
        for (offer, url) in &self.addresses {
            gateway = gateway.listen_for(*offer, url);
        }
        if self.has_v2 {
            gateway = gateway.with_v2();
        }
        if let Some(tls) = &self.tls {
            gateway = gateway.tls(tls.clone());
        }
        let gateway = gateway.serve()?;
        info!(urls = gateway.urls().join(","), "serving clients");
        Ok(gateway)
    }
}

/// Returns the addresses to listen at, and the protocols of each.
fn addresses(given: &Given) -> Result<Vec<(ServiceSet, String)>, Unusable> {
    let http = urls(given, "listen-client-http-urls")?;
    // As with etcd, separate addresses for HTTP mean that the other ones serve gRPC only.
    let offer = if http.is_empty() { ServiceSet::Everything } else { ServiceSet::Grpc };
    let clients = urls(given, "listen-client-urls")?.into_iter().map(|url| (offer, url));
    let metrics =
        urls(given, "listen-metrics-urls")?.into_iter().map(|it| (ServiceSet::Metrics, it));
    Ok(clients.chain(http.into_iter().map(|url| (ServiceSet::Http, url))).chain(metrics).collect())
}

/// Returns the items of a list; none if it contains a star, which stands for all.
fn unless_all(given: &Given, name: &str) -> Vec<String> {
    Some(given.list(name)).filter(|list| !list.iter().any(|it| it == "*")).unwrap_or_default()
}

/// Returns the certificates for clients, if there are any.
fn tls(given: &Given) -> Result<Option<Tls>, Unusable> {
    let asks_for_certificates: bool = given.parse("client-cert-auth")?;
    let makes_certificate: bool = given.parse("auto-tls")?;
    let (certificate, key) = match (given.some_text("cert-file"), given.some_text("key-file")) {
        (Some(certificate), Some(key)) => (certificate, key),
        (None, None) if makes_certificate => {
            let why = "clients could not check the certificate: give --cert-file and --key-file";
            return Err(given.wrong("auto-tls", why));
        }
        (None, None) if !asks_for_certificates => {
            warn_of_useless(given, "--cert-file", &CLIENT_CHECKS);
            return Ok(None);
        }
        _ => return Err(Unusable("--cert-file and --key-file are needed together".to_owned())),
    };
    if makes_certificate {
        warn!("--auto-tls is ignored because there is a certificate for clients");
    }
    let mut tls =
        Tls::new(certificate, key).clients_named(given.list("client-cert-allowed-hostname"));
    if let Some(revocations) = given.some_text("client-crl-file") {
        tls = tls.without_revoked(revocations);
    }
    match given.some_text("trusted-ca-file") {
        // As with etcd, an authority alone is enough to require certificates of clients.
        Some(authority) => Ok(Some(tls.clients_of(authority))),
        None if asks_for_certificates => {
            Err(given.wrong("client-cert-auth", "--trusted-ca-file is missing"))
        }
        None => Ok(Some(tls)),
    }
}

/// Flags that have no effect without a certificate.
const CLIENT_CHECKS: [&str; 3] =
    ["trusted-ca-file", "client-crl-file", "client-cert-allowed-hostname"];
