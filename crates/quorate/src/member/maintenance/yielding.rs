//! When garbage collection and periodic hashes yield to writes.

use quorate_raft_node::driver::Pacer;
use quorate_types::Instant;

use super::Maintenance;
use crate::member::Member;

#[derive(Default)]
pub(super) struct GcThrottle {
    /// It exists while there is work.
    pacer: Option<Pacer>,
    /// The compaction with which the running garbage collection began.
    first_target: Option<i64>,
}

impl GcThrottle {
    /// Returns the end of the pause that is due.
    pub(super) fn paused_until(&mut self, member: &Member, work: &Maintenance) -> Option<Instant> {
        let reader = &work.reader;
        let mut due = member.collection_due.lock();
        let target = reader.compact_revision();
        let may_yield = if reader.collected() < target {
            // Garbage must not grow faster than it is removed.
            let is_overtaken = *self.first_target.get_or_insert(target) < target;
            let is_due = due.is_some_and(|due| due <= member.driver.now());
            !is_overtaken && !is_due && !member.is_short_of_space()
        } else {
            self.first_target = None;
            *due = None;
            work.comparer.may_yield(member.driver.now())
        };
        if !may_yield {
            self.pacer = None;
            return None;
        }
        self.pacer.get_or_insert_with(|| member.driver.pacer()).paused_until()
    }
}
