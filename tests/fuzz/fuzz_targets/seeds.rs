//! Writes real messages, rows, blocks and files to `FOLDER/TARGET`, one folder for each fuzz
//! target, as initial inputs of the fuzzer.
//!
//! Usage: `seeds FOLDER`. It is built with the same flags as the targets, so it is linked with
//! libFuzzer, and exits before that begins to fuzz.
#![no_main]

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io, process};

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use prost::Message;
use quorate_client::Error;
use quorate_client::protocol::{ClientMessage, MemberMessage, RequestHead, WriteBody};
use quorate_fuzz::{dump, engine, join, open};
use quorate_kv_api::{
    AlarmAction, AlarmRequest, Command, CompactionRequest, Compare, CompareResult,
    DeleteRangeRequest, HashMarkRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseRevokeRequest, PutRequest, RangeRequest, TargetUnion, TxnRequest,
};
use quorate_mvcc::TABLES;
use quorate_types::codec::Record;
use quorate_types::positional::encode;
use quorate_types::{ClusterId, MemberId, codec};

#[path = "../../../crates/raft-node/tests/core/cluster.rs"]
mod cluster;
#[path = "../../../crates/raft-node/tests/core/peer_message.rs"]
mod peer_message;
#[path = "../../../crates/transport/src/tcp/wire.rs"]
mod wire;

use cluster::{Cluster, LONG};
use peer_message::{Command as PeerCommand, CommandBatch, PeerBody};

fuzz_target!(
    init: {
        let folder = env::args_os().nth(1).expect("usage: seeds FOLDER");
        write_all(&PathBuf::from(folder)).expect("the folder can be written to");
        leave();
    },
    |_input: &[u8]| {}
);

fn leave() {
    process::exit(0)
}

fn write_all(folder: &Path) -> io::Result<()> {
    write(&folder.join("frames"), frames())?;
    write(&folder.join("peer_messages"), peer_messages())?;
    write(&folder.join("client_messages"), client_messages())?;
    write(&folder.join("commands"), commands())?;
    write(&folder.join("rows"), rows())?;
    write(&folder.join("snapshots"), [snapshot()])?;
    write(&folder.join("log_files"), log_files()?)
}

fn write(folder: &Path, inputs: impl IntoIterator<Item = Vec<u8>>) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    for (number, input) in inputs.into_iter().enumerate() {
        fs::write(folder.join(format!("seed-{number}")), input)?;
    }
    Ok(())
}

fn frames() -> Vec<Vec<u8>> {
    let cluster = ClusterId::new(7);
    let from = MemberId::new(1);
    let to = MemberId::new(2);
    let hello = wire::Hello { cluster, from, to, kind: wire::StreamKind::Message };
    let code = wire::ReplyCode::Welcome;
    let version = wire::WIRE_VERSION;
    let response = wire::HelloReply { code, version };
    let given = wire::ContactResponse::Given(Bytes::from_static(b"answer"));
    let frame = |kind, payload: &[u8]| [&wire::frame_header(kind, payload), payload].concat();
    vec![
        hello.encode().to_vec(),
        response.encode().to_vec(),
        frame(wire::FrameKind::Message, b"message"),
        frame(wire::FrameKind::KeepAlive, b""),
        frame(wire::FrameKind::BulkHead, &wire::BulkHead::encode(1 << 20, b"head")),
        frame(wire::FrameKind::BulkEnd, &wire::BulkEnd::default().encode()),
        wire::encode_verdict(&Err("no".to_owned())),
        wire::contact_hello().to_vec(),
        frame(wire::FrameKind::ContactRequest, b"request"),
        frame(wire::FrameKind::ContactResponse, &given.encode()),
        given.encode(),
        wire::ContactResponse::Busy.encode(),
    ]
}

/// Returns one input for each kind of message that a cluster sends in an eventful minute.
fn peer_messages() -> Vec<Vec<u8>> {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let other = (leader + 1) % 3;
    cluster.propose(other, "forwarded");
    cluster.read(other, "read");
    cluster.settle();
    cluster.cut(other);
    for _ in 0..60 {
        cluster.propose(leader, "many");
        cluster.settle();
    }
    cluster.heal();
    cluster.run_for(LONG);
    cluster.transfer(other, other);
    cluster.settle();
    let mut kinds = Vec::new();
    let mut inputs = Vec::new();
    for sent in cluster.sent() {
        let message = PeerBody::from_member(&sent.message);
        let kind = match &message {
            PeerBody::Raft(raft) => (raft.kind, raft.entries.is_empty(), raft.reject),
            _ => (sent.message[0].into(), false, 0),
        };
        if !kinds.contains(&kind) {
            kinds.push(kind);
            for role in [0, 1] {
                let mut message = message.clone();
                message.readdress(2, 1);
                let piece = [&[0][..], &message.into_bytes()].concat();
                inputs.push([&[role][..], &join([&piece[..]])].concat());
            }
        }
    }
    inputs
}

/// Returns the pinned bytes of queries, responses and refusals within their messages, in one
/// frame and in two parts.
fn client_messages() -> Vec<Vec<u8>> {
    let head = RequestHead { id: 1, timeout: Duration::from_secs(1), caller: None };
    let payload = Command::from(PutRequest::new("a", "1")).to_payload();
    let write = WriteBody { tag: Some((1, 1, 1)), payload };
    let mut requests = vec![ClientMessage::Ping, ClientMessage::Write(head.clone(), write)];
    let mut replies = vec![MemberMessage::Heartbeat(Default::default())];
    let golden = include_str!("../../../crates/kv-api/src/codec/fields.txt");
    for line in golden.lines() {
        let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).expect("it is hexadecimal");
        let bytes: Bytes = (0..line.len()).step_by(2).map(byte).collect();
        requests.extend(
            Record::read_fields(bytes.clone()).map(|it| ClientMessage::Query(head.clone(), 0, it)),
        );
        let results = [
            Record::read_fields(bytes.clone()).map(Ok),
            Record::read_fields(bytes).map(Error::Refused).map(Err),
        ];
        replies.extend(results.into_iter().flatten().map(|it| MemberMessage::Reply(1, it)));
    }
    let mut messages: Vec<Bytes> = Vec::new();
    messages.extend(requests.iter().map(codec::encode));
    messages.extend(replies.iter().map(codec::encode));
    let input = |pieces: &[Vec<u8>]| [vec![16], join(pieces.iter().map(Vec::as_slice))].concat();
    let inputs = |message: &Bytes| {
        let (first, last) = message.split_at(message.len() / 2);
        let whole = [&[0], &encode(message)[..]].concat();
        [input(&[whole]), input(&[[&[1], first].concat(), [&[2], last].concat()])]
    };
    messages.iter().flat_map(inputs).collect()
}

fn commands() -> Vec<Vec<u8>> {
    let txn = TxnRequest {
        compare: vec![Compare::key("a", CompareResult::Equal, TargetUnion::Version(0))],
        success: vec![PutRequest::new("t", "1").into()],
        failure: vec![RangeRequest::key("a").into(), DeleteRangeRequest::key("a").into()],
    };
    let commands: Vec<Command> = vec![
        PutRequest { prev_kv: true, ..PutRequest::new("a", "4") }.into(),
        PutRequest { lease: 7, ..PutRequest::new("c", "5") }.into(),
        DeleteRangeRequest { prev_kv: true, ..DeleteRangeRequest::key("a") }.into(),
        txn.into(),
        CompactionRequest { revision: 4, ..CompactionRequest::default() }.into(),
        LeaseGrantRequest { id: 8, ttl: 5 }.into(),
        LeaseKeepAliveRequest { id: 7 }.into(),
        LeaseRevokeRequest { id: 7 }.into(),
        AlarmRequest { action: AlarmAction::Activate.into(), ..AlarmRequest::default() }.into(),
        HashMarkRequest::default().into(),
    ];
    let data = |(sequence, command): (u64, &Command)| {
        let payload = command.to_payload();
        let command = PeerCommand { origin: 1, incarnation: 1, sequence, floor: 1, payload };
        CommandBatch { commands: vec![command], term: 0 }.encode_to_vec()
    };
    let data: Vec<Vec<u8>> = (7..).zip(&commands).map(data).collect();
    let mut inputs: Vec<Vec<u8>> = data.iter().map(|data| join([&data[..]])).collect();
    inputs.push(join(data.iter().map(Vec::as_slice)));
    inputs
}

fn rows() -> Vec<Vec<u8>> {
    let rows = dump(&engine());
    let row = |(table, key, value): &(&str, Bytes, Bytes)| {
        let index = TABLES.iter().position(|known| known.0 == *table).unwrap_or(0) as u8;
        join([&[index][..], key, value])
    };
    rows.iter().map(row).collect()
}

fn snapshot() -> Vec<u8> {
    let mut snapshot = open(&engine()).snapshot().expect("a sound store");
    let mut blocks = Vec::new();
    while let Some(block) = snapshot.next_block().expect("a sound store") {
        blocks.push(block);
    }
    join(blocks.iter().map(|block| &block[..]))
}

/// Returns the logs in data folders that earlier versions wrote.
fn log_files() -> io::Result<Vec<Vec<u8>>> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden");
    let mut inputs = Vec::new();
    for format in ["format-1", "format-2"] {
        let log = golden.join(format).join("log");
        let appended = fs::read(log.join("0000000000000001.raftlog"))?;
        let rewritten = fs::read(log.join("0000000000000001.rewrite"))?;
        inputs.push(join([&appended[..], &[], &rewritten]));
    }
    Ok(inputs)
}
