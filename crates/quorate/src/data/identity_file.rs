//! The file that names the member to which a data folder belongs: `DATA/IDENTITY`.
//!
//! It is a small text file, written when the member enters its cluster. See
//! `docs/disk_format.md`.

use std::path::Path;

use quorate_storage::files::{correct_small_file, evict, read_file, replace_file};
use quorate_storage::{Remedy, Repair, StorageError};
use quorate_transport::PeerAddress;
use quorate_types::{ClusterId, DataId, MemberId};

use crate::config::cluster::Cluster;
use crate::config::identity::{Identity, MemberOrigin, Predecessor};
use crate::error::OpenError;

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IdentityFile {
    pub(crate) identity: Identity,
    /// The id of the folder; `None` if it was created before folders had ids.
    pub(crate) data_id: Option<DataId>,
}

impl IdentityFile {
    /// Returns the text of the file.
    fn to_text(&self) -> String {
        let Self { identity, data_id } = self;
        // The file of a bootstrap member is readable by earlier versions of Quorate that know how
        // its ids are derived.
        let version = match &identity.beginning {
            MemberOrigin::Bootstrap(cluster) if cluster.has_several_addresses() => FORMAT_VERSION,
            MemberOrigin::Bootstrap(_) => BOOTSTRAP_VERSION,
            MemberOrigin::Joined { .. } => VERSION_OF_JOINED,
        };
        let mut text = format!("{HEADER} {version}\n");
        text += &format!("cluster {}\n", identity.cluster_id);
        text += &format!("member {}\n", identity.member_id);
        if let Some(data_id) = data_id {
            text += &format!("data {data_id}\n");
        }
        text += &format!("name {}\n", identity.name);
        match &identity.beginning {
            MemberOrigin::Bootstrap(cluster) => {
                text += &format!("token {}\n", cluster.token);
                for (name, address) in &cluster.members {
                    text += &format!("peer {address} {name}\n");
                }
            }
            MemberOrigin::Joined { bootstrap_ids, contacts, predecessor } => {
                for voter in bootstrap_ids {
                    text += &format!("founder {voter}\n");
                }
                for PeerAddress { member, address } in contacts {
                    text += &format!("contact {member} {address}\n");
                }
                text += &match predecessor {
                    None => String::new(),
                    Some(Predecessor::Forced(cluster)) => format!("{FORCED}{cluster}\n"),
                    Some(Predecessor::Restored(cluster)) => format!("{RESTORED}{cluster}\n"),
                };
            }
        }
        let sum = crc32c::crc32c(text.as_bytes());
        text + &format!("crc32c {sum:08x}\n")
    }

    /// Parses the text of the file.
    fn from_text(text: &str, path: &Path) -> Result<Self, OpenError> {
        let corrupt = |offset: usize, detail: &str| StorageError::Corrupt {
            path: path.to_owned(),
            offset: offset as u64,
            detail: detail.to_owned(),
        };
        let version = text.lines().next().and_then(|line| line.strip_prefix(HEADER));
        let version: u32 = version
            .and_then(|version| version.trim().parse().ok())
            .ok_or_else(|| corrupt(0, "not an identity file"))?;
        if version > FORMAT_VERSION {
            let path = path.to_owned();
            let supported = FORMAT_VERSION;
            return Err(OpenError::NewerFormat { path, found: version, supported });
        }
        let (body, sum) = text
            .rfind("crc32c ")
            .map(|at| text.split_at(at))
            .ok_or_else(|| corrupt(text.len(), "checksum missing"))?;
        if sum != format!("crc32c {:08x}\n", crc32c::crc32c(body.as_bytes())) {
            return Err(corrupt(body.len(), "checksum mismatch").into());
        }
        let lines = IdentityLines(body);
        let identity = match version {
            VERSION_OF_JOINED => lines.joined(),
            _ => lines.bootstrapped(),
        };
        let identity = identity.map_err(|detail| corrupt(0, detail))?;
        let data_id = match lines.id("data ") {
            Err(_) if version == VERSION_WITHOUT_DATA_ID => None,
            id => Some(id.map_err(|detail| corrupt(0, detail))?),
        };
        Ok(Self { identity, data_id: data_id.and_then(DataId::from_u64) })
    }

    /// Reads `folder/IDENTITY`; `None` if it does not exist.
    pub(crate) fn load(folder: &Path) -> Result<Option<Self>, OpenError> {
        let path = folder.join(NAME);
        let Some(bytes) = read_file(&path)? else { return Ok(None) };
        Self::from_text(&String::from_utf8_lossy(&bytes), &path).map(Some)
    }

    /// Corrects a flipped bit in `folder/IDENTITY` that its copy shows. The folder must be locked.
    pub(crate) fn correct(folder: &Path) -> Result<Option<Repair>, StorageError> {
        let is_valid = |copy: &Vec<u8>| {
            let (body, sum) = copy.split_at(copy.len().saturating_sub("crc32c 00000000\n".len()));
            sum == format!("crc32c {:08x}\n", crc32c::crc32c(body)).as_bytes()
        };
        let copy = read_file(&folder.join(COPY_NAME))?.filter(is_valid);
        copy.map_or(Ok(None), |copy| correct_small_file(&folder.join(NAME), &copy))
    }

    /// Brings the copy of a valid `folder/IDENTITY` up to date.
    pub(crate) fn copy(folder: &Path) -> Result<(), StorageError> {
        let copy = read_file(&folder.join(COPY_NAME))?;
        let content = read_file(&folder.join(NAME))?.filter(|it| Some(it) != copy.as_ref());
        content.map_or(Ok(()), |content| replace_file(folder, COPY_NAME, &content))
    }

    /// Writes `folder/IDENTITY` again if it is damaged. The folder must be locked.
    pub(crate) fn scrub(&self, folder: &Path) -> Result<Option<Repair>, OpenError> {
        let path = folder.join(NAME);
        evict(&path);
        match Self::load(folder) {
            Ok(_) => return Ok(None),
            Err(error @ OpenError::Storage(StorageError::Io { .. })) => return Err(error),
            Err(_) => self.store(folder)?,
        }
        Ok(Some(Repair::new(path, "invalid content", Remedy::Rewritten)))
    }

    /// Writes `folder/IDENTITY`. After a crash, the file is complete or does not exist.
    pub(crate) fn store(&self, folder: &Path) -> Result<(), OpenError> {
        Ok(replace_file(folder, NAME, self.to_text().as_bytes())?)
    }
}

/// The lines of the file, each of which begins with its key.
struct IdentityLines<'a>(&'a str);

impl<'a> IdentityLines<'a> {
    fn all(&self, key: &'static str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.0.lines().filter_map(move |line| line.strip_prefix(key))
    }

    fn one(&self, key: &'static str) -> Result<&'a str, &'static str> {
        self.all(key).next().ok_or(MISSING)
    }

    /// Parses an id, which is never zero.
    fn id(&self, key: &'static str) -> Result<u64, &'static str> {
        self.one(key).and_then(read_id)
    }

    fn bootstrapped(&self) -> Result<Identity, &'static str> {
        let mut cluster = Cluster::new(self.one("token ")?);
        for peer in self.all("peer ") {
            let (address, name) = peer.split_once(' ').ok_or(MISSING)?;
            cluster = cluster.member(name, address);
        }
        if cluster.ambiguous.is_some() {
            return Err("duplicate member name");
        }
        let identity = Identity::bootstrap(self.one("name ")?, cluster).ok_or(MISSING)?;
        if self.one("member ")? != identity.member_id.to_string() {
            return Err("the member id does not match the name and the cluster");
        }
        Ok(identity)
    }

    fn joined(&self) -> Result<Identity, &'static str> {
        let bootstrap_ids: Result<Vec<MemberId>, _> =
            self.all("founder ").map(|id| read_id(id).map(MemberId::new)).collect();
        let contacts: Result<Vec<PeerAddress>, _> = self.all("contact ").map(contact).collect();
        let predecessor = match (self.all(FORCED).next(), self.all(RESTORED).next()) {
            (Some(id), _) => Some(Predecessor::Forced(ClusterId::new(read_id(id)?))),
            (None, Some(id)) => Some(Predecessor::Restored(ClusterId::new(read_id(id)?))),
            (None, None) => None,
        };
        Ok(Identity {
            name: self.one("name ")?.to_owned(),
            cluster_id: ClusterId::new(self.id("cluster ")?),
            member_id: MemberId::new(self.id("member ")?),
            beginning: MemberOrigin::Joined {
                bootstrap_ids: bootstrap_ids?,
                contacts: contacts?,
                predecessor,
            },
        })
    }
}

fn read_id(text: &str) -> Result<u64, &'static str> {
    let id = u64::from_str_radix(text, 16).ok().filter(|id| *id != 0);
    id.ok_or("invalid id")
}

fn contact(text: &str) -> Result<PeerAddress, &'static str> {
    let (member, address) = text.split_once(' ').ok_or(MISSING)?;
    Ok(PeerAddress { member: MemberId::new(read_id(member)?), address: address.to_owned() })
}

/// The keys before the id of the preceding cluster. Version 0.1.0 ignores these lines and does not
/// write them.
const FORCED: &str = "forced-from ";
const RESTORED: &str = "restored-from ";

const MISSING: &str = "missing line";

const NAME: &str = "IDENTITY";
const COPY_NAME: &str = "IDENTITY-COPY";
const HEADER: &str = "quorate identity";
/// The newest version, for bootstrap members of which some have several addresses.
const FORMAT_VERSION: u32 = 4;
const VERSION_OF_JOINED: u32 = 3;
const BOOTSTRAP_VERSION: u32 = 2;
const VERSION_WITHOUT_DATA_ID: u32 = 1;

#[cfg(test)]
mod tests {
    use quorate_types::SplitMix64;

    use super::*;

    fn file() -> IdentityFile {
        let cluster = Cluster::new("orders").member("a", "h1:1").member("b c", "h2:1");
        let identity = Identity::bootstrap("b c", cluster).expect("one of them");
        IdentityFile { identity, data_id: Some(DataId::new(0xda7a)) }
    }

    #[test]
    fn text_is_stable_and_read_back() {
        let text = file().to_text();
        let expected = "quorate identity 2\n\
            cluster b094596595dcff2a\nmember 0504b4527173f6f9\ndata 000000000000da7a\n\
            name b c\ntoken orders\npeer h1:1 a\npeer h2:1 b c\n\
            crc32c 667da46c\n";
        assert_eq!(text, expected);
        let path = Path::new("IDENTITY");
        assert_eq!(IdentityFile::from_text(&text, path).expect("own text"), file());
    }

    #[test]
    fn several_addresses_need_their_own_format_version() {
        let cluster = Cluster::new("orders").member("a", "h2:1,h1:1").member("b", "h3:1");
        let identity = Identity::bootstrap("a", cluster).expect("one of them");
        let file = IdentityFile { identity, data_id: Some(DataId::new(0xda7a)) };
        let text = file.to_text();
        assert!(text.starts_with("quorate identity 4\n"), "{text}");
        assert!(text.contains("\npeer h1:1,h2:1 a\npeer h3:1 b\n"), "{text}");
        assert_eq!(IdentityFile::from_text(&text, Path::new("x")).expect("own text"), file);
    }

    #[test]
    fn joined_member_keeps_its_contacts() {
        let contact = PeerAddress { member: MemberId::new(9), address: "h9:1".to_owned() };
        let identity = Identity {
            name: "late".to_owned(),
            cluster_id: ClusterId::new(5),
            member_id: MemberId::new(6),
            beginning: MemberOrigin::Joined {
                bootstrap_ids: vec![MemberId::new(1), MemberId::new(2)],
                contacts: vec![contact],
                predecessor: None,
            },
        };
        let file = IdentityFile { identity, data_id: Some(DataId::new(0xda7a)) };
        let text = file.to_text();
        assert!(text.starts_with("quorate identity 3\ncluster 0000000000000005\n"), "{text}");
        assert_eq!(IdentityFile::from_text(&text, Path::new("x")).expect("own text"), file);
    }

    #[test]
    fn forced_cluster_is_recorded() {
        let alone = |predecessor| {
            let identity = Identity::bootstrap("a", Cluster::new("orders").member("a", "h1:1"));
            let mut identity = identity.expect("one of them").succeeding(predecessor);
            let file = IdentityFile { identity: identity.clone(), data_id: Some(DataId::new(7)) };
            let text = file.to_text();
            assert_eq!(IdentityFile::from_text(&text, Path::new("x")).expect("own text"), file);
            let MemberOrigin::Joined { predecessor, .. } = &mut identity.beginning else {
                panic!("it has a predecessor")
            };
            *predecessor = None;
            (text, file.identity.was_forced(), identity.was_forced())
        };
        let (text, was_forced, without_note) = alone(Predecessor::Forced(ClusterId::new(9)));
        assert!(text.contains("\nforced-from 0000000000000009\ncrc32c "), "{text}");
        assert!(was_forced && without_note);
        let (text, was_forced, without_note) = alone(Predecessor::Restored(ClusterId::new(9)));
        assert!(text.contains("\nrestored-from 0000000000000009\ncrc32c "), "{text}");
        assert!(!was_forced && without_note, "0.1.0 did not tell both apart");
        assert!(!file().identity.was_forced());
    }

    #[test]
    fn first_version_is_read_without_a_data_id() {
        let text = "quorate identity 1\n\
            cluster b094596595dcff2a\nmember 0504b4527173f6f9\nname b c\n\
            token orders\npeer h1:1 a\npeer h2:1 b c\n\
            crc32c 493f4929\n";
        let expected = IdentityFile { data_id: None, ..file() };
        assert_eq!(IdentityFile::from_text(text, Path::new("x")).expect("old text"), expected);
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let text = file().to_text();
        for position in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[position] ^= 1;
            let damaged = String::from_utf8_lossy(&bytes).into_owned();
            let read = IdentityFile::from_text(&damaged, Path::new("IDENTITY"));
            assert!(read.is_err(), "byte {position}: {damaged}");
        }
    }

    /// Any text with a valid checksum is either rejected or read as it would be written.
    #[test]
    fn changed_texts_with_a_valid_checksum_are_rejected_or_read_back() {
        let mut random = SplitMix64::new(0x1d);
        let mut accepted = 0;
        let text = file().to_text();
        let body = &text[..text.rfind("crc32c").expect("its last line")];
        let mut draw = |below: usize| random.below(below as u64 + 1) as usize;
        for _ in 0..100_000 {
            let mut lines: Vec<Vec<u8>> =
                body.lines().map(|line| line.as_bytes().to_vec()).collect();
            for _ in 0..draw(3) {
                let from = draw(lines.len() - 1);
                let to = draw(lines.len() - 1);
                match draw(3) {
                    0 => lines.swap(from, to),
                    1 => lines[to] = lines[from].clone(),
                    2 => lines[from].truncate(draw(12)),
                    _ => lines[from].insert(0, draw(127) as u8),
                }
            }
            let body = String::from_utf8_lossy(&lines.join(&b'\n')).into_owned() + "\n";
            let text = format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()));
            if let Ok(read) = IdentityFile::from_text(&text, Path::new("IDENTITY")) {
                accepted += 1;
                let again = IdentityFile::from_text(&read.to_text(), Path::new("IDENTITY"));
                assert_eq!(again.expect("own text"), read, "{text}");
            }
        }
        assert!(accepted > 10_000, "only {accepted} were read");
    }

    #[test]
    fn newer_version_is_no_damage() {
        let text = file().to_text().replace("identity 2", "identity 7");
        let error = IdentityFile::from_text(&text, Path::new("IDENTITY")).expect_err("newer");
        assert!(matches!(error, OpenError::NewerFormat { found: 7, supported: 4, .. }), "{error}");
    }
}
