//! Generates the Rust code in `src/generated` of the gateway from the services in its folder
//! `proto`. The result is committed, so that building the gateway needs no further compilers.
//!
//! ```sh
//! cargo run --manifest-path tests/generate/Cargo.toml
//! ```
//!
//! An argument names another folder for the result.

use std::error::Error;
use std::path::{Path, PathBuf};

use prost::Message as _;

fn main() -> Result<(), Box<dyn Error>> {
    let gateway = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/gateway");
    let mut descriptors = protox::compile(FILES, [gateway.join("proto")])?;
    let out = std::env::args_os().nth(1).map_or(gateway.join("src/generated"), PathBuf::from);
    std::fs::create_dir_all(&out)?;
    std::fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    // Comments stay in the proto files.
    descriptors.file.iter_mut().for_each(|file| file.source_code_info = None);
    let mut builder = tonic_prost_build::configure().build_client(false).bytes(".").out_dir(out);
    for message in KNOWN {
        let own = message.replace("KV", "Kv");
        let path = format!(".etcdserverpb.{message}");
        builder = builder.extern_path(path, format!("::quorate_kv_api::{own}"));
    }
    builder = builder.extern_path(".authpb.Permission", "::quorate_kv_api::Permission");
    builder = builder.extern_path(".etcdserverpb.RangeStreamResponse", "crate::proto::RangePart");
    builder.extern_path(".mvccpb", "::quorate_kv_api").compile_fds(descriptors)?;
    Ok(())
}

const FILES: [&str; 6] =
    ["auth.proto", "election.proto", "health.proto", "lock.proto", "mvcc.proto", "rpc.proto"];

/// The messages of `etcdserverpb` that `quorate-kv-api` has, with the same field numbers: requests
/// of clients are passed on unchanged.
const KNOWN: [&str; 31] = [
    "AlarmMember",
    "AlarmRequest",
    "AlarmResponse",
    "AlarmType",
    "Compare",
    "CompactionRequest",
    "CompactionResponse",
    "DeleteRangeRequest",
    "DeleteRangeResponse",
    "HashKVRequest",
    "HashKVResponse",
    "LeaseGrantRequest",
    "LeaseGrantResponse",
    "LeaseKeepAliveRequest",
    "LeaseKeepAliveResponse",
    "LeaseLeasesResponse",
    "LeaseRevokeRequest",
    "LeaseRevokeResponse",
    "LeaseStatus",
    "LeaseTimeToLiveRequest",
    "LeaseTimeToLiveResponse",
    "Member",
    "PutRequest",
    "PutResponse",
    "RangeRequest",
    "RangeResponse",
    "RequestOp",
    "ResponseHeader",
    "ResponseOp",
    "TxnRequest",
    "TxnResponse",
];
