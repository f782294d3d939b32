//! The other members and their addresses, for a member that has lost its state: `DATA/PEERS`, see
//! `docs/disk_format.md`.

use std::path::Path;

use prost::Message as _;
use quorate_storage::StorageError;
use quorate_storage::files::{read_file, replace_file};
use quorate_transport::PeerAddress;
use quorate_types::MemberId;

#[derive(Clone, PartialEq, prost::Message)]
struct Peers {
    #[prost(message, repeated, tag = "1")]
    peers: Vec<Peer>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Peer {
    #[prost(fixed64, tag = "1")]
    member: u64,
    #[prost(string, tag = "2")]
    address: String,
}

/// Reads the peers; `None` if there is no file, or if it is damaged.
pub(crate) fn load(folder: &Path) -> Option<Vec<PeerAddress>> {
    let content = read_file(&folder.join(NAME)).ok()??;
    let (body, checksum) = content.split_last_chunk()?;
    if crc32c::crc32c(body) != u32::from_be_bytes(*checksum) {
        return None;
    }
    let peers = Peers::decode(body.strip_prefix(&[VERSION])?).ok()?.peers;
    let convert = |Peer { member, address }| {
        Some(PeerAddress { member: MemberId::from_u64(member)?, address })
    };
    peers.into_iter().map(convert).collect()
}

/// Writes the file durably.
pub(crate) fn store(folder: &Path, peers: &[PeerAddress]) -> Result<(), StorageError> {
    let convert = |it: &PeerAddress| Peer { member: it.member.get(), address: it.address.clone() };
    let mut content = vec![VERSION];
    content.extend(Peers { peers: peers.iter().map(convert).collect() }.encode_to_vec());
    content.extend(crc32c::crc32c(&content).to_be_bytes());
    replace_file(folder, NAME, &content)
}

const NAME: &str = "PEERS";
const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_are_read_back_unless_a_bit_differs() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let folder = folder.path();
        assert_eq!(load(folder), None);
        let peer = PeerAddress { member: MemberId::new(7), address: "a:1,b:2".to_owned() };
        for peers in [vec![], vec![peer]] {
            store(folder, &peers).expect("it can be written");
            assert_eq!(load(folder), Some(peers));
        }
        let whole = std::fs::read(folder.join(NAME)).expect("readable");
        for place in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[place] ^= 1;
            std::fs::write(folder.join(NAME), damaged).expect("writable");
            assert_eq!(load(folder), None, "byte {place}");
        }
    }
}
