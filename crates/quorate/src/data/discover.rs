//! Discovery of the members with which a new member bootstraps its cluster.

use std::io;

use quorate_discovery::{Discovery, DiscoveryError, JoiningMember, Registration};

use crate::address;
use crate::config::Config;
use crate::config::cluster::Cluster;
use crate::config::first_start::MEMBERS_MAX;
use crate::config::identity::Identity;
use crate::data::HeldData;
use crate::error::OpenError;

impl Config {
    /// Returns the URLs under which other members find this one.
    fn own_urls(&self) -> Vec<String> {
        let with_scheme = |address: &str| match address.contains("://") {
            true => address.to_owned(),
            false => format!("http://{address}"),
        };
        address::each(&self.own_address()).map(with_scheme).collect()
    }
}

impl HeldData {
    /// Discovers the other members of the cluster to bootstrap, if discovery is configured.
    pub(crate) fn discover(&self, config: &Config) -> Result<Option<Identity>, OpenError> {
        let Some(discovery) = &config.discovery else { return Ok(None) };
        let cluster = find(discovery, config, self)?;
        config.validate_cluster(&cluster)?;
        Ok(Identity::bootstrap(&config.name, cluster))
    }
}

fn find(
    discovery: &Discovery,
    config: &Config,
    folder: &HeldData,
) -> Result<Cluster, DiscoveryError> {
    let token = discovery.cluster_token();
    let urls = config.own_urls();
    let own = Cluster::new(token).member(&config.name, urls.join(","));
    let joiner = JoiningMember {
        name: &config.name,
        urls: &urls,
        id: own.member_id(&config.name).map(|id| id.to_string()).unwrap_or_default(),
        size_max: MEMBERS_MAX,
        registration: &mut DiscoveryNote(folder),
    };
    let members = discovery.find(joiner)?;
    let found = Cluster::parse(&members).map_err(|error| {
        let detail = error.to_string();
        DiscoveryError::InvalidMembers { members, detail }
    })?;
    Ok(found.with_token(token))
}

/// The record of a registration in the data of the member.
struct DiscoveryNote<'a>(&'a HeldData);

impl Registration for DiscoveryNote<'_> {
    fn is_begun(&mut self, id: &str) -> bool {
        match self.0 {
            #[cfg(feature = "durable")]
            HeldData::Folder { path, .. } => file::has(path, id),
            #[cfg(not(feature = "durable"))]
            HeldData::Folder { .. } => false,
            HeldData::Memory(data) => data.registration.lock().as_deref() == Some(id),
        }
    }

    fn note(&mut self, id: &str, begins: bool) -> io::Result<()> {
        match self.0 {
            #[cfg(feature = "durable")]
            HeldData::Folder { path, .. } => {
                let noted = file::note(path, begins.then_some(id));
                noted.map_err(io::Error::other)
            }
            #[cfg(not(feature = "durable"))]
            HeldData::Folder { .. } => Ok(()),
            HeldData::Memory(data) => {
                *data.registration.lock() = begins.then(|| id.to_owned());
                Ok(())
            }
        }
    }
}

/// `DATA/REGISTRATION`, see `docs/disk_format.md`.
#[cfg(feature = "durable")]
pub(crate) mod file {
    use std::path::Path;

    use quorate_storage::StorageError;
    use quorate_storage::files::{read_file, replace_file};

    /// Returns whether the member in this folder has begun to register under `id`. If the file is
    /// damaged, this is `false`, and the member takes its registration for that of another one.
    pub(crate) fn has(folder: &Path, id: &str) -> bool {
        read_file(&folder.join(NAME)).is_ok_and(|found| found == Some(text(id).into_bytes()))
    }

    /// Durably records the id under which the member registers, or removes it.
    pub(crate) fn note(folder: &Path, id: Option<&str>) -> Result<(), StorageError> {
        match id {
            Some(id) => replace_file(folder, NAME, text(id).as_bytes()),
            None => crate::data::folder::remove(folder, NAME),
        }
    }

    fn text(id: &str) -> String {
        let body = format!("1 {id} ");
        format!("{body}{:08x}\n", crc32c::crc32c(body.as_bytes()))
    }

    const NAME: &str = "REGISTRATION";

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn folder_remembers_only_its_own_registration() {
            let folder = tempfile::tempdir().expect("a temporary folder");
            let folder = folder.path();
            let id = "bcd202870c9a90a5";
            note(folder, None).expect("there is nothing to remove");
            assert!(!has(folder, id));
            note(folder, Some(id)).expect("it can be written");
            assert!(has(folder, id) && !has(folder, "f7d6ffee8fac1395"));
            std::fs::write(folder.join(NAME), format!("1 {id} 00000000\n")).expect("writable");
            assert!(!has(folder, id), "it is damaged");
            note(folder, None).expect("it can be removed");
            assert!(!folder.join(NAME).exists());
        }
    }
}
