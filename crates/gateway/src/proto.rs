//! The services and messages that `tests/generate` generates from `proto`.

use std::sync::LazyLock;

/// The protobuf descriptors of all services and messages, used at run time.
pub(crate) const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

use prost_reflect::DescriptorPool;
use quorate_kv_api::{KeyValue, ResponseHeader};

/// The services of etcd's v3 API.
#[expect(
    clippy::allow_attributes,
    clippy::enum_variant_names,
    unreachable_pub,
    reason = "it is generated"
)]
pub(crate) mod etcdserverpb {
    include!("generated/etcdserverpb.rs");
}

/// Options of users.
#[expect(unreachable_pub, reason = "it is generated")]
pub(crate) mod authpb {
    include!("generated/authpb.rs");
}

/// The lock service.
#[expect(clippy::allow_attributes, unreachable_pub, reason = "it is generated")]
pub(crate) mod v3lockpb {
    include!("generated/v3lockpb.rs");
}

/// The election service.
#[expect(clippy::allow_attributes, unreachable_pub, reason = "it is generated")]
pub(crate) mod v3electionpb {
    include!("generated/v3electionpb.rs");
}

/// The health service.
#[expect(clippy::allow_attributes, unreachable_pub, reason = "it is generated")]
pub(crate) mod health {
    include!("generated/grpc.health.v1.rs");
}

/// etcd's `RangeStreamResponse`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RangePart {
    #[prost(message, required, tag = "1")]
    pub(crate) range_response: PartialRange,
}

/// A `RangeResponse` whose header can be absent. Clients take an empty one for revision 0.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PartialRange {
    #[prost(message, optional, tag = "1")]
    pub(crate) header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) kvs: Vec<KeyValue>,
    #[prost(bool, tag = "3")]
    pub(crate) more: bool,
    #[prost(int64, tag = "4")]
    pub(crate) count: i64,
}

/// The decoded [`DESCRIPTORS`].
pub(crate) static DESCRIPTIONS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("it was written by the build"));
