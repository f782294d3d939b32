//! Serves clients of etcd, as configured by the flags.

use std::time::Duration;

use quorate_gateway::Builder;
use quorate_gateway::{AuthSettings, ClientLimits, ConsoleSettings, Gateway, ServiceSet, Tls};
use tracing::{info, warn};

use crate::failure::ExitError;
use crate::given::{BadValue, FlagValues};
use crate::security::warn_of_useless;
use crate::self_signed::SelfSignedCert;
use crate::settings::Settings;
use crate::urls::{client_urls, listened_at};

/// The flags about clients.
pub(crate) struct ClientFlags {
    addresses: Vec<(ServiceSet, String)>,
    tls: Option<Tls>,
    hosts: Vec<String>,
    origins: Vec<String>,
    limits: ClientLimits,
    has_v2: bool,
    has_json: bool,
    self_signed: Option<SelfSignedCert>,
    ping_interval_min: Duration,
    learners_max: usize,
    auth: AuthSettings,
    console: Option<ConsoleSettings>,
}

impl ClientFlags {
    pub(crate) fn read(given: &FlagValues, settings: &Settings) -> Result<Self, BadValue> {
        let addresses = addresses(given)?;
        let urls = [given.list("listen-client-urls"), settings.client_urls.clone()].concat();
        let signs_itself = given.parse("auto-tls")? && !given.has("cert-file");
        let self_signed = signs_itself.then(|| SelfSignedCert::new(&settings.folder, &urls));
        let tls = tls(given, self_signed.as_ref())?;
        if tls.is_none() && addresses.iter().any(|(_, url)| url.contains("s://")) {
            return Err(given.wrong("listen-client-urls", "https needs --cert-file and --key-file"));
        }
        Ok(Self {
            addresses,
            tls,
            hosts: unless_all(given, "host-whitelist"),
            origins: given.list("cors"),
            limits: limits(given)?,
            has_v2: given.parse("enable-v2")?,
            has_json: given.parse("enable-grpc-gateway")?,
            self_signed,
            auth: crate::auth::settings(given)?,
            console: console(given)?,
            ping_interval_min: given.duration("grpc-keepalive-min-time")?,
            learners_max: given.parse("max-learners")?,
        })
    }

    /// Starts the server for clients of the member.
    pub(crate) fn serve(&self, gateway: Builder) -> Result<Gateway, ExitError> {
        if let Some(self_signed) = &self.self_signed {
            self_signed.create().map_err(quorate_gateway::ListenError::Certificates)?;
        }
        let mut gateway = gateway
            .limits(self.limits)
            .auth(self.auth.clone())
            .ping_interval_min(self.ping_interval_min)
            .learners_max(self.learners_max);
        if !self.has_json {
            gateway = gateway.without_json();
        }
        gateway = gateway.hosts(&self.hosts).origins(&self.origins);
        for (offer, url) in &self.addresses {
            gateway = gateway.listen_for(*offer, url);
        }
        if self.has_v2 {
            gateway = gateway.with_v2();
        }
        if let Some(console) = &self.console {
            gateway = gateway.with_console(console.clone());
        }
        if let Some(tls) = &self.tls {
            gateway = gateway.tls(tls.clone());
        }
        let gateway = gateway.serve()?;
        info!(urls = gateway.urls().join(","), "serving clients");
        if self.console.is_some() {
            let offers = self.addresses.iter().map(|(offer, _)| offer).zip(gateway.urls());
            for (offer, url) in offers {
                if matches!(offer, ServiceSet::Everything | ServiceSet::Http) {
                    info!(url = format!("{url}/console"), "serving the console");
                }
            }
        }
        Ok(gateway)
    }
}

/// Returns the addresses to listen at, and the protocols of each.
fn addresses(given: &FlagValues) -> Result<Vec<(ServiceSet, String)>, BadValue> {
    let http = client_urls(given, "listen-client-http-urls")?;
    // As with etcd, separate addresses for HTTP mean that the other ones serve gRPC only.
    let offer = if http.is_empty() { ServiceSet::Everything } else { ServiceSet::Grpc };
    let clients = client_urls(given, "listen-client-urls")?.into_iter().map(|url| (offer, url));
    let metrics =
        client_urls(given, "listen-metrics-urls")?.into_iter().map(|it| (ServiceSet::Metrics, it));
    let http = http.into_iter().map(|url| (ServiceSet::Http, url));
    let (offers, urls): (Vec<_>, Vec<_>) = clients.chain(http).chain(metrics).unzip();
    let mut addresses = Vec::new();
    for (offer, url) in offers.into_iter().zip(&urls) {
        addresses.extend(listened_at(url, &urls).into_iter().map(|url| (offer, url)));
    }
    Ok(addresses)
}

/// Returns the settings of the console, if it is enabled.
fn console(given: &FlagValues) -> Result<Option<ConsoleSettings>, BadValue> {
    let is_enabled: bool = given.parse("enable-console")?;
    let is_set = |name| match given.parse(name)? {
        true if !is_enabled => Err(given.wrong(name, "--enable-console is missing")),
        is_set => Ok(is_set),
    };
    let mut settings = ConsoleSettings::default();
    if is_set("console-writable")? {
        settings = settings.writable();
    }
    if is_set("console-remote-without-users")? {
        settings = settings.remote_without_users();
    }
    Ok(is_enabled.then_some(settings))
}

/// Returns the items of a list; none if it contains a star, which stands for all.
fn unless_all(given: &FlagValues, name: &str) -> Vec<String> {
    Some(given.list(name)).filter(|list| !list.iter().any(|it| it == "*")).unwrap_or_default()
}

/// Returns the limits. Intervals have the lower bounds that they have in etcd.
fn limits(given: &FlagValues) -> Result<ClientLimits, BadValue> {
    let ping = |name| {
        given
            .duration(name)
            .map(|it| if it.is_zero() { it } else { it.max(Duration::from_secs(1)) })
    };
    let default = ClientLimits::default();
    let progress = given.some_duration("watch-progress-notify-interval")?;
    let progress = progress.unwrap_or(default.progress_interval);
    Ok(ClientLimits {
        streams_max: given.limit("max-concurrent-streams", u32::MAX)?,
        ping_interval: ping("grpc-keepalive-interval")?,
        ping_timeout: ping("grpc-keepalive-timeout")?,
        progress_interval: progress.max(Duration::from_millis(100)),
        ..default
    })
}

/// Returns the certificates for clients, if there are any.
fn tls(given: &FlagValues, self_signed: Option<&SelfSignedCert>) -> Result<Option<Tls>, BadValue> {
    let asks_for_certificates: bool = given.parse("client-cert-auth")?;
    let is_plain = given.list("listen-client-urls").iter().any(|url| url.starts_with("http://"));
    if asks_for_certificates && is_plain {
        warn!("--client-cert-auth does not restrict access at URLs with http");
    }
    let tls = match (given.both("cert-file", "key-file")?, self_signed) {
        (Some((certificate, key)), _) => {
            if given.parse("auto-tls")? {
                warn!("--auto-tls is ignored because there is a certificate for clients");
            }
            Tls::new(certificate, key)
        }
        (None, Some(own)) => Tls::new(&own.certificate, &own.key),
        (None, None) => {
            warn_of_useless(given, "--cert-file", &CLIENT_CHECKS);
            return Ok(None);
        }
    };
    let mut tls = tls.clients_named(given.list("client-cert-allowed-hostname"));
    match given.text("tls-min-version") {
        "TLS1.2" => {}
        "TLS1.3" => tls = tls.only_tls13(),
        _ => return Err(given.wrong("tls-min-version", "expected TLS1.2 or TLS1.3")),
    }
    if let Some(revocations) = given.some_text("client-crl-file") {
        tls = tls.without_revoked(revocations);
    }
    match given.some_text("trusted-ca-file") {
        // As with etcd, an authority alone is enough to require certificates of clients.
        Some(authority) => Ok(Some(tls.clients_of(authority))),
        None if asks_for_certificates => {
            Err(given.wrong("client-cert-auth", "--trusted-ca-file is missing"))
        }
        None => {
            warn_of_useless(given, "--trusted-ca-file", &CLIENT_CHECKS[1..]);
            Ok(Some(tls))
        }
    }
}

/// Flags that have no effect without a certificate.
const CLIENT_CHECKS: [&str; 3] =
    ["trusted-ca-file", "client-crl-file", "client-cert-allowed-hostname"];
