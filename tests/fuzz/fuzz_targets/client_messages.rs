//! Fuzzes the bytes between a remote client and a member, in both directions. A message that is
//! accepted must be encoded stably, and a store must serve or refuse every valid query.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_client::protocol::{ClientMessage, MemberMessage, Message, MessageReader};
use quorate_fuzz::{engine, open, pieces};
use quorate_kv_api::{Limits, Proposal, Query};
use quorate_mvcc::{Reader, RequestError};
use quorate_storage::memory::MemoryEngine;
use quorate_types::Instant;
use quorate_types::codec::encode;

/// Small, so that inputs on both sides of the limit are found.
const SIZE_MAX: usize = 1000;

// The first byte is the size of the chunks that arrive. Each piece is the kind of a frame, and its
// payload.
fuzz_target!(|input: &[u8]| {
    let Some((chunk_size, input)) = input.split_first() else { return };
    let chunk_size = usize::from(*chunk_size) + 1;
    let sealed: Vec<u8> = pieces(input).into_iter().flat_map(frame).collect();
    for stream in [input, &sealed] {
        read::<ClientMessage>(stream, chunk_size).into_iter().for_each(serve);
        for message in read::<MemberMessage>(stream, chunk_size) {
            if let MemberMessage::Reply(_, Err(error)) = message {
                drop(error.to_string());
            }
        }
    }
});

/// Returns a frame with the right checksums, which no fuzzer would guess.
fn frame(piece: &[u8]) -> Vec<u8> {
    let Some((kind, payload)) = piece.split_first() else { return Vec::new() };
    let start = u32::from(*kind) << 24 | payload.len() as u32;
    let header = [start, crc32c::crc32c(payload)].map(u32::to_be_bytes).concat();
    [&header, &crc32c::crc32c(&header).to_be_bytes()[..], payload].concat()
}

/// Returns the messages before the first error.
fn read<M: Message>(stream: &[u8], chunk_size: usize) -> Vec<M> {
    let mut reader = MessageReader::default();
    let mut messages = Vec::new();
    for chunk in stream.chunks(chunk_size) {
        reader.receive(chunk);
        while let Some(next) = reader.read::<M>(SIZE_MAX).transpose() {
            let Ok(message) = next else { return messages };
            let once = encode(&message);
            assert_eq!(M::decode(once.clone()).as_ref().map(encode), Some(once));
            messages.push(message);
        }
    }
    messages
}

fn serve(message: ClientMessage) {
    static ENGINE: LazyLock<MemoryEngine> = LazyLock::new(engine);
    let limits = Limits::default();
    match message {
        ClientMessage::Write(_, body) => {
            let command = Proposal::from_payload(&body.payload).ok().and_then(|it| it.command);
            drop(command.map(|command| command.validate(&limits)));
        }
        ClientMessage::Query(_, _, query) if query.validate(&limits).is_ok() => {
            let result = run(&open(&ENGINE).reader(), &query);
            assert!(!matches!(result, Err(RequestError::Failed(_))), "{query:?}: {result:?}");
        }
        _ => {}
    }
}

/// Serves the queries that read tables, in steps of one record.
fn run(reader: &Reader, query: &Query) -> Result<(), RequestError> {
    match query {
        Query::Range(read) => {
            let mut ranging = reader.ranging(&read.range, read.is_part)?;
            while ranging.step(1)?.is_none() {}
        }
        Query::ReadTxn(txn) => {
            let mut reading = reader.reading(txn)?;
            while reading.step(1)?.is_none() {}
        }
        Query::V2(read) => {
            let mut reading = reader.v2_reading(read, Instant::ZERO)?;
            while reading.step(1)?.is_none() {}
        }
        Query::Hash(revision) => reader.hash(*revision).map(|_| ())?,
        Query::Watch(watch) => drop(reader.watch(watch, Box::new(|| ()))?),
        Query::WatchNow(watch) => drop(reader.watch_now(watch)?),
        Query::V2Wait(wait) => drop(reader.v2_update(wait, 1)?),
        Query::View(view) => drop(reader.query_view()?.read(view)?),
        Query::Known(query) => run(reader, query)?,
        _ => {}
    }
    Ok(())
}
