//! What a replica finds wrong with itself, beside what its supervisor and its member report.

use std::sync::atomic::Ordering;

use quorate_supervisor::internal::Supervisor;
use quorate_supervisor::{Readiness, WaitCause};

use super::Runner;
use super::host::ProcessHost;
use crate::member::monitoring::problems::{Problem, ReplicaHealth};
use crate::member::node::Node;

impl Runner {
    /// Returns why the replica must not create a cluster without an order.
    pub(super) fn objection_to_creation(
        &mut self,
        host: &ProcessHost,
        supervisor: &Supervisor,
    ) -> Option<WaitCause> {
        if host.node.is_some() || supervisor.note().cluster != 0 {
            return None;
        }
        if self.replicas.has_unchosen_plain_text {
            let cause = format!("no cluster is created: {}", Problem::PlainText);
            return Some(WaitCause::of_settings(cause));
        }
        self.backups.as_mut()?.objection_to_creation(&self.config, self.order.as_deref())
    }

    /// Publishes the problems that the replica has in any role.
    pub(super) fn look_for_problems(&self, host: &mut ProcessHost, supervisor: &Supervisor) {
        let mut problems = host.folder_problems();
        let fault = supervisor.folder_fault();
        problems.extend(fault.map(|cause| Problem::FolderFailed { cause: cause.to_owned() }));
        if self.replicas.has_unchosen_plain_text {
            problems.push(Problem::PlainText);
        }
        self.shared.state.lock().folder_problems = problems;
    }

    pub(super) fn log_problems(&mut self, host: &ProcessHost) {
        let member = host.node.as_ref().map(|node| &**node.member());
        self.problem_log.look(member, || self.shared.problems(), self.shared.client.now());
    }

    /// Gives the member what it shows of its replica to the console and in its metrics.
    pub(super) fn inform_member(
        &mut self,
        host: &ProcessHost,
        supervisor: &Supervisor,
        readiness: &Readiness,
    ) {
        let Some(node) = &host.node else { return };
        let inquiries = &node.member().inquiries;
        *inquiries.outlook.lock() = Some(supervisor.outlook(readiness, self.shared.client.now()));
        let mut health = self.look_at_backups(supervisor, node);
        health.problems.extend_from_slice(&self.shared.state.lock().folder_problems);
        *inquiries.health.lock() = health;
        let serves_v2 = self.shared.gateway.serves_v2.load(Ordering::Relaxed);
        inquiries.serves_v2.store(serves_v2, Ordering::Relaxed);
    }

    /// Writes the backups that are due, and returns how they and the archive are.
    fn look_at_backups(&mut self, supervisor: &Supervisor, node: &Node) -> ReplicaHealth {
        let now = self.shared.client.now();
        let age = supervisor.archive_age_at_leader(now);
        let mut health = ReplicaHealth { archive_age: age, ..ReplicaHealth::default() };
        if let Some(cause) = supervisor.archive_problem(now) {
            health.problems.push(Problem::ArchiveBehind { age, cause });
        } else if let Some(cause) = supervisor.rotation_fault_at_leader(now) {
            health.problems.push(Problem::ArchiveGrows { cause });
        }
        if let Some(backups) = &mut self.backups {
            backups.look(&self.config, node);
            health.backup_age = backups.age();
            health.problems.extend(backups.problem());
        }
        health
    }
}
