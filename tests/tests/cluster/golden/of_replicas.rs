//! Tests of the golden folders of replicas.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use quorate::replicas::{Readiness, ReplicaRole, WaitCause};
use quorate::{Replicas, STATE_FORMAT};

use super::{copy_of, replicas, services};
use crate::cluster::replicas::fleet::eventually;
use crate::ports::free_port;

#[test]
fn replicas_keep_their_roles_receipts_jobs_and_results() {
    for format in 9..=STATE_FORMAT {
        let folder = copy_of(&format!("format-{format}-replicas"));
        let addresses = [(); 4].map(|()| format!("127.0.0.1:{}", free_port()));
        let all = [0, 1, 2, 3].map(|pod| {
            replicas::start(folder.path(), pod, &addresses[pod], Replicas::list(&addresses))
                .unwrap()
        });
        let roles =
            [ReplicaRole::Voter, ReplicaRole::Voter, ReplicaRole::Voter, ReplicaRole::Client];
        let readiness = || all.each_ref().map(|replica| replica.readiness());
        eventually(readiness, |found| *found == roles.map(Readiness::Ready));

        for part in services::PARTS {
            let workers = folder.path().join("workers").join(part);
            for (write, result) in [("put", replicas::REPLACED), ("refusal", "stock")] {
                let reply = repeat(&addresses[1], &workers.join(write)).unwrap();
                assert!(reply.contains(result), "{part}{write}: {reply}");
            }
            let db = all[3].client().namespaced(part);
            assert_eq!(db.get("owner").wait().unwrap().unwrap().version, 2);
            assert_eq!(db.get("stock").wait().unwrap().unwrap().value, "5");
            assert_eq!(services::pay(&db).unwrap(), [Some(1), Some(3)]);
            let job = services::jobs(&db).claim().wait().unwrap();
            assert_eq!((job.attempt(), &job.payload()[..]), (2, &b"payload"[..]));
        }
        for (pod, entry) in (0..3).flat_map(|pod| [(pod, "aside-1"), (pod, "kept-1")]) {
            let path = folder.path().join(format!("shop-{pod}/{entry}"));
            assert!(!path.exists(), "the data were not accepted: {}", path.display());
        }
    }
}

#[test]
fn the_note_of_a_replica_without_data_prevents_a_second_cluster() {
    for format in 9..=STATE_FORMAT {
        let folder = copy_of(&format!("format-{format}-replicas"));
        let address = format!("127.0.0.1:{}", free_port());
        let alone =
            || replicas::start(folder.path(), 3, &address, Replicas::list([&address]).voters(1));
        let replica = alone().unwrap();
        let has_no_quorum =
            |it: &Readiness| matches!(it, Readiness::Waiting(WaitCause::NoQuorum { .. }));
        eventually(|| replica.readiness(), has_no_quorum);
        replica.shutdown().wait().unwrap();
        fs::remove_file(folder.path().join("shop-3/replica")).unwrap();
        alone().unwrap().on_ready().wait().unwrap();
    }
}

/// Sends the recorded bytes of a worker's write again, and returns the reply as text.
fn repeat(address: &str, stem: &Path) -> io::Result<String> {
    const WELCOME: u8 = 1;
    const REPLY: u8 = 3;
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(90)))?;
    stream.write_all(&fs::read(stem.with_extension("hello"))?)?;
    stream.read_exact(&mut [0])?;
    receive(&mut stream, WELCOME)?;
    stream.write_all(&fs::read(stem.with_extension("write"))?)?;
    Ok(receive(&mut stream, REPLY)?.escape_ascii().to_string())
}

/// Returns the next short message of a kind. It follows `docs/client_protocol.md`, not the code.
fn receive(stream: &mut TcpStream, kind: u8) -> io::Result<Vec<u8>> {
    loop {
        let mut head = [0; 12];
        stream.read_exact(&mut head)?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[1], head[2], head[3]]) as usize];
        stream.read_exact(&mut payload)?;
        let mut rest = &payload[..];
        while !rest.is_empty() {
            let size = prost::decode_length_delimiter(&mut rest)?;
            // Version 2 begins with the key of a field, whose number is one more.
            if [kind, (kind + 1) << 3 | 2].contains(&rest[0]) {
                return Ok(rest[..size].to_vec());
            }
            rest = &rest[size..];
        }
    }
}
