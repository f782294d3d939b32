//! Members in the format of etcd's `--initial-cluster`: `name=URL,name=URL`.

use std::collections::BTreeSet;

use crate::error::DiscoveryError;

/// A registered member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RegistryEntry {
    /// Its id, in hexadecimal.
    pub(crate) id: String,
    /// Its name with its URLs.
    pub(crate) value: String,
    /// Determines the order of registration.
    pub(crate) since: u64,
}

/// Returns a member with all its URLs.
pub(crate) fn describe(name: &str, urls: &[String]) -> String {
    let each: Vec<String> = urls.iter().map(|url| format!("{name}={url}")).collect();
    each.join(",")
}

/// Parses the number of members.
pub(crate) fn read_size(text: &str, max: usize) -> Result<usize, DiscoveryError> {
    let size = text.parse().ok().filter(|size| (1..=max).contains(size));
    size.ok_or_else(|| DiscoveryError::InvalidSize { found: text.to_owned(), max })
}

/// Sorts the registered members by time, and refuses a joining member that is not among the first
/// `size`.
pub(crate) fn order(
    members: &mut Vec<RegistryEntry>,
    size: usize,
    joiner: &str,
) -> Result<(), DiscoveryError> {
    members.sort_by_key(|member| member.since);
    let index = members.iter().position(|member| member.id == joiner);
    if index.unwrap_or(members.len()) >= size {
        members.truncate(size);
        return Err(DiscoveryError::ClusterFull { members: joined(members) });
    }
    members.truncate(size);
    Ok(())
}

/// Returns the complete cluster of `members`, which need distinct names.
pub(crate) fn cluster(members: &[RegistryEntry]) -> Result<String, DiscoveryError> {
    let text = joined(members);
    let name = |part: &'_ str| part.split('=').next().unwrap_or_default().to_owned();
    let parts = text.split(',').filter(|part| !part.is_empty());
    let names: BTreeSet<String> = parts.map(name).collect();
    if names.len() == members.len() {
        return Ok(text);
    }
    Err(DiscoveryError::DuplicateName { members: text })
}

fn joined(members: &[RegistryEntry]) -> String {
    let values: Vec<&str> = members.iter().map(|member| member.value.as_str()).collect();
    values.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registered(members: &[(&str, &str, u64)]) -> Vec<RegistryEntry> {
        let member = |(id, value, since): &(&str, &str, u64)| RegistryEntry {
            id: (*id).to_owned(),
            value: (*value).to_owned(),
            since: *since,
        };
        members.iter().map(member).collect()
    }

    #[test]
    fn the_first_registered_members_form_the_cluster() {
        let all = registered(&[("c", "c=3", 9), ("a", "a=1", 5), ("b", "b=2", 7)]);
        let order = |size, joiner| {
            let mut members = all.clone();
            order(&mut members, size, joiner).map(|()| joined(&members))
        };
        assert_eq!(order(2, "b").as_deref(), Ok("a=1,b=2"));
        let full = DiscoveryError::ClusterFull { members: "a=1,b=2".to_owned() };
        assert_eq!(order(2, "c"), Err(full));
        assert_eq!(order(4, "new").as_deref(), Ok("a=1,b=2,c=3"));
        assert!(order(3, "new").is_err(), "there is no place left");
    }

    #[test]
    fn each_member_needs_a_name_of_its_own() {
        let members = registered(&[("a", "n=u1,n=u2", 1), ("b", "m=u3", 2)]);
        assert_eq!(cluster(&members).as_deref(), Ok("n=u1,n=u2,m=u3"));
        let members = registered(&[("a", "n=u1", 1), ("b", "n=u3", 2)]);
        assert!(matches!(cluster(&members), Err(DiscoveryError::DuplicateName { .. })));
        let members = registered(&[("a", "n=u1,m=u2", 1)]);
        assert!(matches!(cluster(&members), Err(DiscoveryError::DuplicateName { .. })));
    }
}
