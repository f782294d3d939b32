//! Subject alternative names, and the constraints of authorities on them (RFC 5280, section
//! 4.2.1.10). As in Go, they apply to hosts, addresses, mailboxes and URIs, but not to subjects.

use std::mem::discriminant;
use std::net::IpAddr;

use x509_parser::prelude::{GeneralName, GeneralSubtree, NameConstraints};

type Subtrees<'a> = Option<Vec<GeneralSubtree<'a>>>;

/// Returns whether a name is of a kind that constraints apply to.
pub(crate) fn is_known(name: &GeneralName<'_>) -> bool {
    use GeneralName::{DNSName, IPAddress, RFC822Name, URI};
    matches!(name, DNSName(_) | IPAddress(_) | RFC822Name(_) | URI(_))
}

/// Returns whether a name is valid for a host name or an IP address. A wildcard stands for one
/// whole label, the first.
pub(crate) fn is_for_host(name: &GeneralName<'_>, host: &str) -> bool {
    match (name, host.parse()) {
        (GeneralName::IPAddress(bytes), Ok(IpAddr::V4(address))) => *bytes == address.octets(),
        (GeneralName::IPAddress(bytes), Ok(IpAddr::V6(address))) => *bytes == address.octets(),
        (GeneralName::DNSName(text), Err(_)) => {
            let host = host.strip_suffix('.').unwrap_or(host);
            is_domain(host)
                && (text.eq_ignore_ascii_case(host)
                    || wildcard_covers(name, &GeneralName::DNSName(host)))
        }
        _ => false,
    }
}

/// Returns whether the name of a subject has the encoding of its kind.
pub(crate) fn is_well_formed(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => {
            text.is_ascii()
        }
        GeneralName::IPAddress(bytes) => matches!(bytes.len(), 4 | 16),
        // The tags of the three kinds of text.
        GeneralName::Invalid(tag, _) => !matches!(tag.0, 1 | 2 | 6),
        _ => true,
    }
}

/// Returns whether a name can be that of a constraint. A malformed one would exclude nothing.
pub(crate) fn is_well_formed_base(base: &GeneralName<'_>) -> bool {
    let is_suffix =
        |text: &str| text.is_empty() || is_domain(text.strip_prefix('.').unwrap_or(text));
    match base {
        GeneralName::DNSName(text) => is_suffix(text),
        GeneralName::URI(text) => is_suffix(text) && text.parse::<IpAddr>().is_err(),
        GeneralName::RFC822Name(text) if text.contains('@') => mailbox(text).is_some(),
        GeneralName::RFC822Name(text) => is_suffix(text),
        GeneralName::IPAddress(bytes) => {
            let mask = &bytes[bytes.len() / 2..];
            let bits = mask.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1));
            matches!(bytes.len(), 8 | 32) && bits.is_sorted_by(|left, right| left >= right)
        }
        other => is_well_formed(other),
    }
}

/// Returns the names of both lists of a constraint.
pub(crate) fn bases<'a>(
    permitted: &'a Subtrees<'a>,
    excluded: &'a Subtrees<'a>,
) -> impl Iterator<Item = &'a GeneralName<'a>> {
    permitted.iter().chain(excluded).flatten().map(|subtree| &subtree.base)
}

/// Returns whether an authority with `constraints` may vouch for all `names`.
pub(crate) fn are_allowed(names: &[&GeneralName<'_>], constraints: &NameConstraints<'_>) -> bool {
    let NameConstraints { permitted_subtrees, excluded_subtrees } = constraints;
    if names.len() * bases(permitted_subtrees, excluded_subtrees).count() > COMPARISONS_MAX {
        return false;
    }
    names.iter().filter(|name| is_known(name)).all(|name| {
        let is_readable = match name {
            GeneralName::DNSName(host) => is_domain(host),
            GeneralName::RFC822Name(text) => mailbox(text).is_some(),
            _ => true,
        };
        let permitted = of_kind(permitted_subtrees, name);
        let is_permitted =
            permitted.is_empty() || permitted.iter().any(|it| is_within(name, it) == Some(true));
        let excludes = |base: &&GeneralName<'_>| {
            is_within(name, base) != Some(false) || wildcard_covers(name, base)
        };
        is_readable && is_permitted && !of_kind(excluded_subtrees, name).iter().any(excludes)
    })
}

fn of_kind<'a>(subtrees: &'a Subtrees<'a>, name: &GeneralName<'a>) -> Vec<&'a GeneralName<'a>> {
    let bases = subtrees.iter().flatten().map(|subtree| &subtree.base);
    bases.filter(|base| discriminant(*base) == discriminant(name)).collect()
}

/// Returns whether a name is in the subtree of `base`; `None` if they cannot be compared.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Option<bool> {
    Some(match (name, base) {
        (GeneralName::DNSName(host), GeneralName::DNSName(base)) => is_in_domain(host, base),
        (GeneralName::URI(uri), GeneralName::URI(base)) => is_in_domain(host_of(uri)?, base),
        (GeneralName::RFC822Name(text), GeneralName::RFC822Name(base)) => {
            let (user, host) = mailbox(text)?;
            match mailbox(base) {
                Some(only) => user == only.0 && host.eq_ignore_ascii_case(only.1),
                None => is_in_domain(host, base),
            }
        }
        (GeneralName::IPAddress(address), GeneralName::IPAddress(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            address.len() == network.len()
                && bytes.all(|((byte, expected), mask)| (byte ^ expected) & mask == 0)
        }
        _ => return None,
    })
}

/// Returns whether `name` is a wildcard that is valid for the host `base`.
fn wildcard_covers(name: &GeneralName<'_>, base: &GeneralName<'_>) -> bool {
    let (GeneralName::DNSName(name), GeneralName::DNSName(base)) = (name, base) else {
        return false;
    };
    let parents = name.strip_prefix("*.").zip(base.split_once('.'));
    parents.is_some_and(|(parent, (_, other))| parent.eq_ignore_ascii_case(other))
}

/// Returns whether `host` is `domain` or below it. With a leading dot, it must be below.
fn is_in_domain(host: &str, domain: &str) -> bool {
    let host = host.to_ascii_lowercase();
    let Some(rest) = host.strip_suffix(&domain.to_ascii_lowercase()) else { return false };
    domain.is_empty() || domain.starts_with('.') || rest.is_empty() || rest.ends_with('.')
}

fn is_domain(text: &str) -> bool {
    text.split('.').all(|label| !label.is_empty() && label.bytes().all(|it| it.is_ascii_graphic()))
}

/// Returns the user and the host. A quoted user has several spellings, and is not supported.
fn mailbox(text: &str) -> Option<(&str, &str)> {
    let (user, host) = text.split_once('@')?;
    (is_domain(user) && !user.contains(['"', '\\']) && is_domain(host)).then_some((user, host))
}

/// Returns the host of a URI, unless it has none or an address instead.
fn host_of(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once(':')?;
    let authority = rest.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?;
    let is_name = is_domain(host) && !host.contains(['[', '%']) && host.parse::<IpAddr>().is_err();
    is_name.then_some(host)
}

/// The most comparisons of names with the constraints of one authority, as in Go.
const COMPARISONS_MAX: usize = 250_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_for_its_host_and_a_wildcard_for_one_label() {
        for (name, host, expected) in [
            ("a.example", "A.example.", true),
            ("a.example", "b.a.example", false),
            ("*.etcd", "a.etcd", true),
            ("*.etcd", "etcd", false),
            ("*.etcd", ".etcd", false),
            ("*.etcd", "a.b.etcd", false),
            ("a*.etcd", "ab.etcd", false),
            ("*", "etcd", false),
            ("", "", false),
            ("127.0.0.1", "127.0.0.1", false),
            ("*.0.0.1", "127.0.0.1", false),
        ] {
            assert_eq!(is_for_host(&GeneralName::DNSName(name), host), expected, "{name} {host}");
        }
        let loopback = std::net::Ipv6Addr::LOCALHOST.octets();
        assert!(is_for_host(&GeneralName::IPAddress(&loopback), "::1"));
        assert!(!is_for_host(&GeneralName::IPAddress(&loopback), "0.0.0.1"));
    }
}
