//! Intended differences between the output for members and for etcd.

use std::collections::BTreeSet;

use quorate_etcd_tests::etcd::Version;

use super::side::CommandOutput;

/// An intended difference from the output for etcd.
#[derive(Debug)]
struct Difference {
    /// Start of the command.
    command: &'static str,
    /// The output formats that differ.
    formats: &'static [&'static str],
    /// Whether only etcd 3.4 differs.
    only_in_3_4: bool,
    /// Part of the output for etcd.
    etcd: &'static str,
    /// Part of the output for members.
    here: &'static str,
    reason: &'static str,
}

// The words are in alphabetical order for clusters with several members.
const EVERY_FORM: &[&str] = &["simple", "json", "fields", "table"];

const DIFFERENCES: &[Difference] = &[
    Difference {
        command: "member add new --peer-urls",
        formats: &["json"],
        only_in_3_4: false,
        etcd: "",
        here: "isLearner",
        reason: "a new voter is a learner until it has caught up, and is then promoted \
                 automatically",
    },
    Difference {
        command: "member update",
        formats: &["json"],
        only_in_3_4: false,
        etcd: "",
        here: "isLearner",
        reason: "the same",
    },
    Difference {
        command: "member add other --learner",
        formats: EVERY_FORM,
        only_in_3_4: false,
        etcd: "Error:",
        here: "",
        reason: "there is no limit on learners",
    },
    Difference {
        command: "snapshot status",
        formats: EVERY_FORM,
        only_in_3_4: false,
        etcd: "[exit status: 0]",
        here: "[exit status: 0]",
        reason: "the hash, the count and the size include records of the cluster itself",
    },
    Difference {
        command: "alarm list",
        formats: &["json"],
        only_in_3_4: true,
        etcd: "{",
        here: "\"header\":",
        reason: "responses about alarms have headers since etcd 3.5",
    },
    Difference {
        command: "alarm list",
        formats: &["fields"],
        only_in_3_4: true,
        etcd: "panic",
        here: "\"ClusterID\"",
        reason: "without a header etcdctl 3.4 crashes",
    },
];

/// Compares the output of both clusters, and records the differences that were found.
#[derive(Default, Debug)]
pub(crate) struct Verdict {
    looked_at: BTreeSet<usize>,
    found: BTreeSet<usize>,
    unexpected: Vec<String>,
}

impl Verdict {
    pub(crate) fn compare(
        &mut self,
        version: Version,
        theirs: &[CommandOutput],
        ours: &[CommandOutput],
    ) {
        assert_eq!(theirs.len(), ours.len(), "both ran the same commands");
        for (theirs, ours) in theirs.iter().zip(ours) {
            let known = DIFFERENCES.iter().position(|it| it.is_about(version, &theirs.command));
            self.looked_at.extend(known);
            if theirs == ours {
                continue;
            }
            let expected = known.filter(|known| DIFFERENCES[*known].is(theirs, ours));
            self.found.extend(expected);
            if expected.is_none() {
                let CommandOutput { command, text } = theirs;
                let here = &ours.text;
                let report = format!("{command}\n--- etcd {version}\n{text}--- here\n{here}");
                self.unexpected.push(report);
            }
        }
    }

    /// Fails if there is an unintended difference, or if an intended one has disappeared.
    pub(crate) fn check(&self) {
        assert!(self.unexpected.is_empty(), "{}", self.unexpected.join("\n"));
        let gone = self.looked_at.difference(&self.found).map(|gone| &DIFFERENCES[*gone]);
        let gone: Vec<String> = gone
            .map(|it| {
                format!("{} {:?} no longer differs, though {}", it.command, it.formats, it.reason)
            })
            .collect();
        assert!(gone.is_empty(), "{}", gone.join("\n"));
    }
}

impl Difference {
    fn is_about(&self, version: Version, command: &str) -> bool {
        command.starts_with(self.command)
            && self.formats.iter().any(|format| command.ends_with(format))
            && (!self.only_in_3_4 || is_3_4(version))
    }

    fn is(&self, theirs: &CommandOutput, ours: &CommandOutput) -> bool {
        theirs.command == ours.command
            && theirs.text.contains(self.etcd)
            && ours.text.contains(self.here)
    }
}

fn is_3_4(version: Version) -> bool {
    version < Version(3, 5, 0)
}
