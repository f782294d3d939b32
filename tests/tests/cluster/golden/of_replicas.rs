//! Tests of the golden folders of replicas.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use quorate::replicas::{Readiness, ReplicaRole, WaitCause};
use quorate::{Replicas, STATE_FORMAT};
use quorate_client::protocol::{
    ClientMessage, FrameQueue, Hello, Lane, PROTOCOL_VERSION, RequestHead, WriteBody,
};
use quorate_types::positional::Wire;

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
                let reply = repeat(&addresses[1], &workers.join(write), format).unwrap();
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
fn repeat(address: &str, stem: &Path, format: u32) -> io::Result<String> {
    const WELCOME: u8 = 2;
    const REPLY: u8 = 4;
    let mut hello = fs::read(stem.with_extension("hello"))?;
    let mut write = fs::read(stem.with_extension("write"))?;
    if format == 9 {
        (hello, write) = in_present_protocol(&hello, &write).expect("they are of version 1");
    }
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(90)))?;
    stream.write_all(&hello)?;
    stream.read_exact(&mut [0])?;
    receive(&mut stream, WELCOME)?;
    stream.write_all(&write)?;
    Ok(receive(&mut stream, REPLY)?.escape_ascii().to_string())
}

/// Returns the hello and the write of a worker of release 0.1.2 with the same client id and tag, as
/// this release sends them. So they find the receipt that the old release has stored.
fn in_present_protocol(hello: &[u8], write: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    // The head of a frame, the length of its only message, and the kind of that.
    const BEFORE_FIELDS: usize = 14;
    let (preamble, hello) = hello.split_at(8);
    let mut fields = Bytes::copy_from_slice(&hello[BEFORE_FIELDS..]);
    let (_version, client): (u32, _) = Wire::take(&mut fields)?;
    let hello = ClientMessage::Hello(Hello { version: PROTOCOL_VERSION, client, login: None });

    let mut fields = Bytes::copy_from_slice(&write[BEFORE_FIELDS..]);
    let (id, seconds, _nanos, _has_caller): (u64, u64, u32, bool) = Wire::take(&mut fields)?;
    let (_has_tag, sequence, floor, after_index): (bool, _, _, _) = Wire::take(&mut fields)?;
    let head = RequestHead { id, timeout: Duration::from_secs(seconds), caller: None };
    let tag = Some((sequence, floor, after_index));
    let write = ClientMessage::Write(head, WriteBody { tag, payload: Wire::take(&mut fields)? });

    let frame = |message: &ClientMessage, mut bytes: Vec<u8>| {
        let mut queue = FrameQueue::default();
        queue.push(Lane::Quick, message);
        queue.drain(&mut bytes, usize::MAX);
        bytes
    };
    Some((frame(&hello, preamble.to_vec()), frame(&write, Vec::new())))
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
            if rest[0] == kind << 3 | 2 {
                return Ok(rest[..size].to_vec());
            }
            rest = &rest[size..];
        }
    }
}
