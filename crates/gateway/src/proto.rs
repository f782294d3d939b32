//! The services and messages that `tests/generate` generates from `proto`.

use std::sync::LazyLock;

/// The protobuf descriptors of all services and messages, used at run time.
pub(crate) const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

use prost_reflect::DescriptorPool;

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

/// The decoded [`DESCRIPTORS`].
pub(crate) static DESCRIPTIONS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("it was written by the build"));
