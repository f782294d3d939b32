//! A test suite that every implementation of [`Transport`] must pass.
//!
//! Call [`run_all`] with a [`FactoryNetwork`], which uses a transport only as a member does. For
//! more control, implement [`Network`], or call the functions of [`cluster`], [`messages`],
//! [`bulk`], [`peers`], [`contact_requests`] and [`lifecycle`], each with a fresh network. They
//! panic with the reason if the transport fails. They assume a network without faults that loses
//! messages only where [`Transport`] allows it. So they repeat a message until it arrives, and
//! accept duplicates and any order.

pub mod bulk;
pub mod cluster;
pub mod contact_requests;
mod factory;
pub mod lifecycle;
pub mod messages;
pub mod peers;
mod recorder;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{ByteSize, ClusterId, MemberId};

pub use factory::FactoryNetwork;
pub use recorder::Recorder;
#[doc(hidden)]
pub use recorder::shorten_waits;

use crate::{Transport, TransportError};

/// Creates the members for one check. Every check needs a fresh network.
pub trait Network: Sync {
    /// Returns the cluster of this network's members, which no other network on this machine may
    /// use. Another network may take over the port of a stopped member at once, and must then be
    /// recognized as a foreign cluster. The next number is used, too, as the id of a foreign
    /// cluster.
    fn cluster(&self) -> ClusterId;

    /// Creates a transport for one run of `member`, not started yet, that can reach all members of
    /// this network, including later ones. Called again to restart a stopped member.
    fn join(&self, cluster: ClusterId, member: MemberId) -> Arc<dyn Transport>;

    /// Creates a transport in this network's cluster for a member that knows all members created so
    /// far, but is unknown to them.
    fn join_unknown(&self, member: MemberId) -> Arc<dyn Transport>;

    /// Creates a transport in this network's cluster as the application does for a member: not
    /// started, without peers, and with the limits of production. The default calls
    /// [`Self::join`], which suffices if that does not lower the limits.
    fn create(&self, member: MemberId) -> Arc<dyn Transport> {
        self.join(self.cluster(), member)
    }

    /// Returns the address of `member`, for which a transport was created before.
    fn address(&self, member: MemberId) -> String;

    /// Sends a request to the member at `address` without being a member of the network.
    ///
    /// # Errors
    ///
    /// The same as [`tcp::contact`](crate::tcp::contact).
    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError>;

    /// Returns the longest message that the transports accept: 64 KiB to 8 MiB for quick checks.
    fn message_size_max(&self) -> ByteSize;

    /// Returns the longest bulk stream that the transports accept: 16 MiB to 1 GiB for quick
    /// checks.
    fn bulk_size_max(&self) -> ByteSize;

    /// Returns the number of messages that all members together have refused as too long.
    fn refused_too_large(&self) -> u64;

    /// Returns whether the transports count for [`Self::refused_too_large`].
    fn counts_refused(&self) -> bool {
        true
    }
}

/// One check.
pub type Check = fn(&dyn Network);

/// All checks with their names.
pub const CHECKS: &[(&str, Check)] = &[
    ("cluster::starts_with_set_peers_alone", cluster::starts_with_set_peers_alone),
    ("cluster::follows_a_changed_address", cluster::follows_a_changed_address),
    ("cluster::carries_the_largest_command", cluster::carries_the_largest_command),
    ("cluster::never_blocks_a_sender", cluster::never_blocks_a_sender),
    ("cluster::lets_a_member_join", cluster::lets_a_member_join),
    ("cluster::finds_no_member_that_has_stopped", cluster::finds_no_member_that_has_stopped),
    ("messages::arrive_unaltered", messages::arrive_unaltered),
    ("messages::to_unknown_peers_are_dropped", messages::to_unknown_peers_are_dropped),
    ("messages::stay_in_their_cluster", messages::stay_in_their_cluster),
    ("messages::of_strangers_are_refused", messages::of_strangers_are_refused),
    ("messages::have_a_size_limit", messages::have_a_size_limit),
    ("messages::to_a_stalled_peer_are_bounded", messages::to_a_stalled_peer_are_bounded),
    ("bulk::carries_nothing", bulk::carries_nothing),
    ("bulk::carries_ten_mebibytes", bulk::carries_ten_mebibytes),
    ("bulk::several_at_once", bulk::several_at_once),
    ("bulk::the_newest_of_one_sender_wins", bulk::the_newest_of_one_sender_wins),
    ("bulk::longer_than_announced", bulk::longer_than_announced),
    ("bulk::announced_too_long", bulk::announced_too_long),
    ("bulk::broken_by_the_sender", bulk::broken_by_the_sender),
    ("bulk::refused_before_reading", bulk::refused_before_reading),
    ("bulk::refused_after_reading", bulk::refused_after_reading),
    ("bulk::left_early_by_the_receiver", bulk::left_early_by_the_receiver),
    ("bulk::needs_a_reachable_peer", bulk::needs_a_reachable_peer),
    ("bulk::needs_the_same_cluster", bulk::needs_the_same_cluster),
    ("peers::are_served_once_named", peers::are_served_once_named),
    ("peers::are_hung_up_on_once_left_out", peers::are_hung_up_on_once_left_out),
    ("peers::notice_nothing_of_others", peers::notice_nothing_of_others),
    ("peers::are_named_at_any_time", peers::are_named_at_any_time),
    ("contact_requests::get_responses", contact_requests::get_responses),
    ("contact_requests::are_refused", contact_requests::are_refused),
    ("contact_requests::are_given_up_in_time", contact_requests::are_given_up_in_time),
    ("contact_requests::keep_no_peer_out", contact_requests::keep_no_peer_out),
    ("contact_requests::end_when_the_member_stops", contact_requests::end_when_the_member_stops),
    ("contact_requests::of_members_who_are_unknown", contact_requests::of_members_who_are_unknown),
    ("lifecycle::starts_once", lifecycle::starts_once),
    ("lifecycle::stops_while_busy", lifecycle::stops_while_busy),
    ("lifecycle::stops_in_the_middle_of_bulk", lifecycle::stops_in_the_middle_of_bulk),
    ("lifecycle::stops_from_within_an_inbox_call", lifecycle::stops_from_within_an_inbox_call),
    ("lifecycle::rejoins_after_stop", lifecycle::rejoins_after_stop),
];

/// Runs every check on a fresh network.
///
/// # Panics
///
/// If the transport fails a check.
pub fn run_all(make: &dyn Fn() -> Box<dyn Network>) {
    for (name, check) in CHECKS {
        let outcome = catch_unwind(AssertUnwindSafe(|| check(make().as_ref())));
        assert!(outcome.is_ok(), "the transport fails {name}, for the reason given above");
    }
}

/// A started member.
struct TestMember {
    id: MemberId,
    transport: Arc<dyn Transport>,
    recorder: Arc<Recorder>,
}

impl TestMember {
    fn start(network: &dyn Network, cluster: ClusterId, id: u64) -> Self {
        let id = MemberId::new(id);
        Self::run(id, network.join(cluster, id))
    }

    fn run(id: MemberId, transport: Arc<dyn Transport>) -> Self {
        let recorder = Arc::new(Recorder::new());
        let started = transport.start(Arc::clone(&recorder) as Arc<dyn crate::Inbox>);
        assert!(started.is_ok(), "member {id} starts: {started:?}");
        Self { id, transport, recorder }
    }

    /// Sends `message` to `to` repeatedly until it arrives.
    fn send_until_arrived(&self, to: &TestMember, message: &Bytes) {
        let what = format!("a message of {} bytes from {} to {}", message.len(), self.id, to.id);
        let from = self.id;
        to.recorder.wait_while_doing(
            &what,
            || self.transport.send(to.id, message.clone()),
            |seen| seen.messages.iter().any(|(sender, m)| *sender == from && m == message),
        );
    }
}

impl Drop for TestMember {
    fn drop(&mut self) {
        self.recorder.open_gate();
        self.transport.stop();
    }
}

/// Returns a cluster from which the members of `network` must accept nothing.
fn foreign(network: &dyn Network) -> ClusterId {
    ClusterId::new(network.cluster().get() + 1)
}

/// Starts the members 1 to `count` of one cluster.
fn members(network: &dyn Network, count: u64) -> Vec<TestMember> {
    (1..=count).map(|id| TestMember::start(network, network.cluster(), id)).collect()
}

/// Returns `size` bytes that encode their position, so that reordered content is detected.
fn pattern(size: usize, seed: u8) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(size + 4);
    let mut number = 0_u32;
    while bytes.len() < size {
        bytes.extend_from_slice(&(number ^ (u32::from(seed) << 24)).to_be_bytes());
        number += 1;
    }
    bytes.truncate(size);
    bytes
}
