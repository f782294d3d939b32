//! The flags of a discovery.

use std::io;

use quorate::Cluster;
use quorate::discovery::{Credentials, Discovery, JoiningMember, Registration};
use quorate::settings::Limits;

use crate::given::{BadValue, FlagValues};

/// Returns the discovery service for the other members.
pub(crate) fn read(given: &FlagValues) -> Result<Option<Discovery>, BadValue> {
    let flags = ["discovery", "discovery-token", "discovery-srv"];
    let mut ways = flags.into_iter().filter(|flag| given.some_text(flag).is_some());
    let Some(way) = ways.next() else { return Ok(None) };
    if let Some(other) = ways.next() {
        return Err(given.wrong(other, format!("it cannot be combined with --{way}")));
    }
    let text = given.text(way);
    let discovery = match way {
        "discovery" => Discovery::url(text),
        "discovery-token" => by_token(given, text)?,
        _ => Discovery::dns(text)
            .service_suffix(given.text("discovery-srv-name"))
            .with_token(given.text("initial-cluster-token")),
    };
    Ok(Some(match given.some_text("discovery-proxy") {
        Some(proxy) => discovery.through_proxy(proxy),
        None => discovery,
    }))
}

fn by_token(given: &FlagValues, token: &str) -> Result<Discovery, BadValue> {
    let has_certificates = given.has("discovery-cacert") || given.has("discovery-cert");
    let is_plain = given.parse("discovery-insecure-transport")? && !has_certificates;
    let mut endpoints = given.list("discovery-endpoints");
    for endpoint in endpoints.iter_mut().filter(|endpoint| !endpoint.contains("://")) {
        endpoint.insert_str(0, if is_plain { "http://" } else { "https://" });
    }
    if endpoints.is_empty() {
        return Err(given.wrong("discovery-endpoints", "--discovery-token needs them"));
    }
    let discovery = Discovery::token(token, endpoints).credentials(credentials(given)?);
    let dial = given.duration("discovery-dial-timeout")?;
    let timeout = dial.saturating_add(given.duration("discovery-request-timeout")?);
    Ok(if timeout.is_zero() { discovery } else { discovery.request_timeout(timeout) })
}

fn credentials(given: &FlagValues) -> Result<Credentials, BadValue> {
    let mut credentials = Credentials::default();
    if let Some(authorities) = given.some_text("discovery-cacert") {
        credentials = credentials.trusting(authorities);
    }
    if let Some((certificate, key)) = given.both("discovery-cert", "discovery-key")? {
        credentials = credentials.certificate(certificate, key);
    }
    let user = match given.text("discovery-user").split_once(':') {
        Some(user) if !given.has("discovery-password") => Some(user),
        _ => given.both("discovery-user", "discovery-password")?,
    };
    Ok(match user {
        Some((name, password)) => credentials.user(name, password),
        None => credentials,
    })
}

/// Returns the members that the SRV records name, for a member that joins them.
pub(crate) fn members_in_dns(
    given: &FlagValues,
    discovery: &Discovery,
) -> Result<Cluster, BadValue> {
    let joiner = JoiningMember {
        name: given.text("name"),
        urls: &given.list("initial-advertise-peer-urls"),
        id: String::new(),
        size_max: Limits::MEMBERS_MAX,
        registration: &mut NoRegistration,
    };
    let members = discovery.find(joiner).map_err(|error| given.wrong("discovery-srv", error))?;
    Cluster::parse(&members).map_err(|error| given.wrong("discovery-srv", error))
}

/// Members do not register in the DNS.
struct NoRegistration;

impl Registration for NoRegistration {
    fn is_begun(&mut self, _id: &str) -> bool {
        false
    }

    fn note(&mut self, _id: &str, _begins: bool) -> io::Result<()> {
        Ok(())
    }
}
