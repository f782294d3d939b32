//! Generates the Rust code in `src/generated` of the gateway from the services in its folder
//! `proto`. The result is committed, so that building the gateway needs no further compilers.
//!
//! ```sh
//! cargo run --release --manifest-path tests/generate/Cargo.toml
//! ```

use std::error::Error;
use std::path::Path;

use prost::Message as _;
use prost_types::FileDescriptorSet;

fn main() -> Result<(), Box<dyn Error>> {
    let gateway = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/gateway");
    let mut descriptors = protox::compile(FILES, [gateway.join("proto")])?;
    let out = gateway.join("src/generated");
    std::fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    leave_out_users(&mut descriptors);
    let mut builder = tonic_prost_build::configure().build_client(false).bytes(".").out_dir(out);
    for message in KNOWN {
        let own = message.replace("KV", "Kv");
        let path = format!(".etcdserverpb.{message}");
        builder = builder.extern_path(path, format!("::quorate_kv_api::{own}"));
    }
    builder.extern_path(".mvccpb", "::quorate_kv_api").compile_fds(descriptors)?;
    Ok(())
}

/// Removes the calls about users and roles, which are all refused in the same way.
fn leave_out_users(descriptors: &mut FileDescriptorSet) {
    descriptors.file.retain(|file| file.package() != "authpb");
    for file in &mut descriptors.file {
        // It refers to items by position, and the positions change.
        file.source_code_info = None;
        file.message_type.retain(|message| {
            let call = message.name().trim_end_matches("Request").trim_end_matches("Response");
            !call.starts_with("Auth") || AUTH.contains(&call)
        });
        for service in file.service.iter_mut().filter(|service| service.name() == "Auth") {
            service.method.retain(|method| AUTH.contains(&method.name()));
        }
    }
}

const FILES: [&str; 6] =
    ["auth.proto", "election.proto", "health.proto", "lock.proto", "mvcc.proto", "rpc.proto"];

/// The calls of the service `Auth` that work without users.
const AUTH: [&str; 3] = ["AuthDisable", "AuthStatus", "Authenticate"];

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
