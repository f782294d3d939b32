//! Descriptions of the promises that the checkers watch over, for users of a cluster.

/// Returns the description of a broken promise by the name of its checker; `None` for a checker of
/// a test.
pub(super) fn broken(checker: &str) -> Option<&'static str> {
    BROKEN.iter().find(|(name, _)| *name == checker).map(|(_, text)| *text)
}

/// The checkers by subject: calls, watches, data, the log, elections, the run.
const BROKEN: &[(&str, &str)] = &[
    ("real-time-order", "A call did not see a write that had been acknowledged before it began."),
    ("read-index", "A read was served before the member had applied all acknowledged writes."),
    ("read-replay", "A read returned a state that never existed."),
    ("read-revision", "A read was served at the wrong revision."),
    ("read-hash", "A hash over the store does not match its content."),
    ("member-order", "Reads at one member went back in time."),
    ("remote-once", "A write of a remote client was executed twice."),
    ("remote-result", "A remote client reported a wrong outcome of a write."),
    ("remote-unknown", "A remote client gave up the outcome of a write before its deadline."),
    ("remote-order", "Reads of a remote client went back in time."),
    ("remote-state", "Members kept the state of a remote client long after it had left."),
    ("refusal", "A valid request was rejected, or an invalid one was accepted."),
    ("permission", "A read was served without the permission, or refused in spite of it."),
    ("answer-true", "A call returned a wrong outcome."),
    ("answered-once", "A call got two responses."),
    ("answered-late", "A call timed out although its member knew the outcome."),
    ("answer-lost", "A write was acknowledged but not applied."),
    ("acknowledged-durable", "A write was acknowledged although a crash can still undo it."),
    ("own-data", "A member runs although its cluster has recorded another data folder for it."),
    (
        "registered-first",
        "A write was acknowledged before the cluster had recorded the data folders of its members.",
    ),
    ("nothing-invented", "A write took effect more often than it was requested."),
    ("failed-without-effect", "A write took effect although it was reported as failed."),
    ("disk-room", "A member accepted a write on a full disk, or made no room for a snapshot."),
    ("lease-early", "A lease expired before its time."),
    ("lease-time", "The reported remaining time of a lease is wrong."),
    ("effect-after-call", "A response contains a write that was only requested later."),
    ("chores-due", "A member did not do its background work in time."),
    ("incarnation-durable", "A member ran without having recorded its start."),
    ("led-chores", "A follower did something that only a leader may do."),
    ("compaction-early", "An automatic compaction removed revisions that had to be retained."),
    ("hash-comparison", "The members' own comparison of hashes found different data."),
    ("watch-filter", "A watch returned events that were not requested."),
    ("watch-order", "A watch returned events in the wrong order."),
    ("watch-unique", "A watch returned an event twice."),
    ("watch-reliable", "A watch missed an event."),
    ("watch-event", "A watch returned an event that did not happen, or not like this."),
    ("watch-prev-kv", "A watch returned a wrong previous value."),
    ("watch-atomic", "A watch split the events of one revision."),
    ("watch-progress", "A watch reported wrong progress."),
    ("watch-resume", "A resumed watch skipped or repeated events."),
    ("watch-from-now", "A watch from the current revision missed later events."),
    ("watch-end", "A watch ended without a cause."),
    ("watch-compacted", "A watch ended because of a compaction that did not affect it."),
    ("watch-catch-up", "A watch did not reach the newest events after all faults had ended."),
    ("apply-model", "A command had a wrong effect."),
    ("apply-agreement", "Two members applied different commands at the same log index."),
    ("apply-gap", "A member skipped a part of the log."),
    ("state-agreement", "Two members that applied the same commands have different data."),
    ("state-model", "The final data does not match the writes."),
    ("state-readable", "A member cannot read its own data."),
    ("durable-state", "A member lost persisted data in a restart."),
    ("revision-monotonic", "A revision was used twice, or went back."),
    ("swept", "Garbage collection after compactions removed too much or too little."),
    ("flush-due", "A member did not flush its data when its limits required it."),
    ("install", "A snapshot was installed at the wrong position."),
    ("snapshot-position", "A snapshot contains another position than it claims."),
    ("snapshot-complete", "A complete snapshot was rejected."),
    ("snapshot-size", "A snapshot is larger than its sender announced."),
    ("snapshots-bounded", "A member keeps too many snapshots, or keeps them for too long."),
    ("snapshot-one-picture", "A snapshot was assembled from two different states."),
    (
        "snapshot-followed",
        "A member purged log entries that the receiver of a snapshot needs next.",
    ),
    ("log-matching", "Two logs have different entries at the same position."),
    ("log-gap", "A member wrote to its log with a gap."),
    ("log-kept", "A member lost a committed entry in a restart."),
    ("log-readable", "A member cannot read its own log."),
    ("entry-readable", "An entry of the log cannot be decoded."),
    ("logged-once", "A leader wrote one command into its log twice."),
    (
        "urgent-first",
        "A leader made an urgent command, such as the renewal of a lease, wait behind others.",
    ),
    ("purge-durable", "A member purged log entries that its persisted state does not contain."),
    ("start-monotonic", "The start of a member's log went back."),
    ("position-order", "The positions of a member's log contradict each other."),
    ("majorities-meet", "Two successive memberships have disjoint quorums."),
    ("one-change", "A membership change began before the previous one had ended."),
    ("living-quorum", "The voters changed although too few of the new ones were alive."),
    ("change-durable", "An acknowledged membership change would not survive a crash of all."),
    ("replacement-early", "A leader replaced a member that was not silent for long enough."),
    ("native-query", "A history, a difference or a usage does not match the writes."),
    ("leader-membership", "A leader lacks more than the last membership change."),
    ("tree-read", "A response of the v2 store is not right at any point of the log."),
    ("tree-wait", "A watch of the v2 store returned a wrong event, or none."),
    ("tree-wait-late", "A watch of the v2 store was not woken by its event."),
    ("members-model", "The final members do not match the membership changes."),
    ("commit-durable", "An entry was committed without being persisted on a quorum."),
    ("commit-in-log", "A member committed an entry that its log lacks."),
    ("commit-agreement", "Two members committed different entries at the same log index."),
    ("commit-monotonic", "The commit index of a member went back."),
    ("commit-own-term", "A leader committed an entry of an earlier term directly."),
    ("applied-after-commit", "A member applied an entry that was not committed."),
    ("applied-monotonic", "The applied index of a member went back."),
    ("answer-durable", "A member acknowledged log entries that are not persisted."),
    ("one-leader", "Two members led in one term."),
    ("one-author", "Two members created log entries of one term."),
    ("one-vote", "A member voted twice in one term."),
    ("vote-durable", "A member sent its vote before it was persisted."),
    ("vote-kept", "A member lost its vote in a restart."),
    ("term-durable", "A member lost its term in a restart."),
    ("term-sent-durable", "A member sent a term before it was persisted."),
    ("term-monotonic", "The term of a member went back."),
    ("leader-complete", "A leader was elected that lacks committed entries."),
    ("leader-elected", "A member led without the votes of a quorum."),
    ("leader-append-only", "A leader replaced entries of its own log."),
    ("stalled-leader", "A leader with a stalled disk did not step down."),
    ("steady-calls", "Calls did not end under steady conditions."),
    ("steady-term", "Under steady conditions, a leader was replaced by one that does no better."),
    ("membership", "A member has a wrong list of members."),
    ("message-honest", "A member sent a message with the id of another one."),
    ("stopped-silent", "A member sent messages although it does not run."),
    ("space-quota", "A member accepted a write although its quota was used up."),
    ("queue-bounds", "More requests wait at a member than its limits allow."),
    ("storage", "A member stopped because of a disk error that did not happen."),
    ("core-error", "The consensus of a member failed."),
    ("panic", "The code of a member panicked."),
    ("liveness", "The cluster made no progress."),
    ("liveness-elect", "No leader was elected in time after the faults had ended."),
    ("liveness-serve", "Clients were not served in time after the faults had ended."),
    ("liveness-vote", "A new member that had caught up did not get its vote."),
    (
        "liveness-converge",
        "Members did not reach the same data in time after the faults had ended.",
    ),
    ("convergence", "Members ended with different data."),
    ("actors-finish", "The code of the test did not end after the faults had ended."),
    ("actor-stuck", "The code of the test waits for something outside the simulation."),
    ("open", "The members could not be opened."),
    ("threads", "The operating system could not create a thread."),
    ("plan", "The plan is invalid."),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    /// Collects all quoted names with a hyphen in the source files below a folder.
    fn collect_names(folder: &Path, names: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(folder).expect("a folder of the crate") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                collect_names(&path, names);
                continue;
            }
            let text = std::fs::read_to_string(&path).expect("source is text");
            let is_name = |text: &&str| {
                text.contains('-') && text.chars().all(|c| c.is_ascii_lowercase() || c == '-')
            };
            names.extend(text.split('"').filter(is_name).map(str::to_owned));
        }
    }

    #[test]
    fn every_checker_of_the_simulator_has_a_description() {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        let mut names = BTreeSet::new();
        ["oracle", "world"].iter().for_each(|part| collect_names(&source.join(part), &mut names));
        assert!(names.len() > 60, "{names:?}");
        let of_tests = ["actor-panicked", "user-check"];
        let without: Vec<&String> = names
            .iter()
            .filter(|name| broken(name).is_none() && !of_tests.contains(&name.as_str()))
            .collect();
        assert!(without.is_empty(), "{without:?}");
        let distinct: BTreeSet<&str> = BROKEN.iter().map(|(name, _)| *name).collect();
        assert_eq!(distinct.len(), BROKEN.len(), "a checker stands there twice");
    }
}
