//! Checks of the names in a certificate.

use quorate_pki::Certificate;
use quorate_streams::host_of;
use quorate_types::{ClusterId, MemberId};
use rustls::pki_types::CertificateDer;

use crate::TlsFault;
use crate::tcp::security::PeerClaim;

/// When a certificate must name the host of its member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HostCheck {
    Always,
    /// Only if it names any host. Certificates that are only for clients often name none.
    IfNamed,
    Never,
}

/// Checks that `certificate` confirms the identity in `claim`. One that contains [member
/// names](member_uri) is valid for those members only; any other is valid for a member if it names
/// a host of the member's address.
pub(super) fn check(
    certificate: &CertificateDer<'_>,
    claim: &PeerClaim<'_>,
    hosts: HostCheck,
) -> Result<(), TlsFault> {
    let certificate = parse(certificate)?;
    let names = certificate.uris().filter_map(|uri| uri.strip_prefix(SCHEME));
    let names: Vec<&str> = names.collect();
    let needs_host = match hosts {
        HostCheck::Always => true,
        HostCheck::IfNamed => certificate.has_hosts(),
        HostCheck::Never => false,
    };
    let is_named = match claim.ids {
        _ if names.is_empty() && !needs_host => true,
        _ if names.is_empty() => claim.address.is_none_or(|address| {
            let mut hosts = address.split(',').filter_map(host_of);
            hosts.any(|host| certificate.names_host(host))
        }),
        Some((cluster, member)) => {
            if !names.iter().any(|name| name.starts_with(&format!("{cluster}/"))) {
                return Err(TlsFault::OtherCluster);
            }
            names.contains(&format!("{cluster}/{member}").as_str())
        }
        None => true,
    };
    if is_named { Ok(()) } else { Err(TlsFault::OtherMember) }
}

/// Returns the name that makes a certificate valid for one member only, as a URI in its subject
/// alternative names.
pub(super) fn member_uri(cluster: ClusterId, member: MemberId) -> String {
    format!("{SCHEME}{cluster}/{member}")
}

/// Checks that `certificate` contains one of `names`, as a host or as its common name.
pub(super) fn check_allowed(
    certificate: &CertificateDer<'_>,
    names: &[String],
) -> Result<(), TlsFault> {
    let certificate = parse(certificate)?;
    let common = certificate.common_name();
    let is_allowed = |name: &String| common == Some(name.as_str()) || certificate.names_host(name);
    if names.is_empty() || names.iter().any(is_allowed) {
        return Ok(());
    }
    Err(TlsFault::NotAllowed)
}

fn parse<'a>(certificate: &'a CertificateDer<'a>) -> Result<Certificate<'a>, TlsFault> {
    Certificate::parse(certificate).map_err(|_| TlsFault::InvalidCertificate)
}

/// The prefix of member names in certificates.
const SCHEME: &str = "quorate:";
