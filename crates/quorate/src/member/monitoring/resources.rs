//! The disk and memory that the members use.

use std::time::{Duration, UNIX_EPOCH};

use quorate_raft_node::core::MemberResources;
use quorate_types::{ByteSize, Instant};

use crate::Operator;
use crate::member::Member;

impl Operator {
    /// Returns applied position, disk, memory and round-trip time of the members, from the leader's
    /// last report. Never blocks.
    ///
    /// The figures are up to two seconds old. A silent member keeps its last ones;
    /// [`Client::health`](crate::Client::health) says which members are silent.
    ///
    /// A member is missing until it has responded to the present leader. Members of version 0.1.0
    /// are always missing, and the list is empty while one of them leads.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// for used in node.operator().resources() {
    ///     println!("{} has applied {} and stores {}", used.member, used.applied, used.disk);
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn resources(&self) -> Vec<MemberResources> {
        self.member.driver.resources()
    }
}

/// Measures what this member uses, and its time of day, for the reports of the leader.
#[derive(Default)]
pub(crate) struct ResourceMeter {
    next: Instant,
}

impl ResourceMeter {
    /// Measures if that is due.
    pub(crate) fn look(&mut self, member: &Member, now: Instant) {
        if now >= self.next {
            self.next = now + INTERVAL;
            member.driver.set_resources(ByteSize::new(member.size()), resident_memory());
            member.driver.set_time_of_day(UNIX_EPOCH.elapsed().unwrap_or_default());
        }
    }
}

/// Returns the resident memory of the process, on Linux.
pub(crate) fn resident_memory() -> Option<ByteSize> {
    if quorate_runtime::threads::is_simulated() {
        return None;
    }
    cfg_select! {
        target_os = "linux" => {
            let pages = procfs::process::Process::myself().ok()?.statm().ok()?;
            Some(ByteSize::new(pages.resident * procfs::page_size()))
        }
        _ => None,
    }
}

const INTERVAL: Duration = Duration::from_secs(1);
