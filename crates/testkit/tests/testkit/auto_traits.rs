//! The auto traits of released types that are hidden. Rustdoc derives none for those, so the check
//! of the public API accepts such a type only if this file names it.

#![expect(deprecated, reason = "most of these types are")]

fn movable<T: Send + Unpin>() {}

fn shareable<T: Send + Sync + Unpin>() {}

/// The compiler makes the assertions.
#[test]
fn hidden_types_keep_their_auto_traits() {
    shareable::<quorate::recipes::Transaction>();
    shareable::<quorate::seam::KvMachine>();
    movable::<quorate::seam::Promise>();
    shareable::<quorate::seam::Request>();
    shareable::<quorate::seam::Response>();
    shareable::<quorate::simulation::MaintenanceWork>();
    shareable::<quorate_kv_api::Command>();
    shareable::<quorate_kv_api::CommandKind>();
    shareable::<quorate_kv_api::CommandResponse>();
    shareable::<quorate_kv_api::NativeCommand>();
    shareable::<quorate_kv_api::NativeQuery>();
    shareable::<quorate_kv_api::NativeResponse>();
    shareable::<quorate_kv_api::Proposal>();
    shareable::<quorate_mvcc::Outcome>();
    movable::<quorate_raft_node::core::Core<(), ()>>();
    movable::<quorate_raft_node::core::Recovered>();
    shareable::<quorate_raft_node::driver::Driver<()>>();
}
