//! The cases in which a checker lets a broken promise pass, or a planned fault is left out.
//! Applications must not use this module.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Defines each exemption with its reason.
macro_rules! exemptions {
    ($($name:ident: $reason:literal,)*) => {
        /// A case to which a promise does not extend.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub(crate) enum Exemption {
            $(#[doc = $reason] $name,)*
        }

        const REASONS: &[(Exemption, &str)] = &[$((Exemption::$name, $reason),)*];
    };
}

exemptions! {
    QuorumChanged: "a change of the members needs one that is away, so all are healed",
    UnrecordedDisk: "a disk is not lost, because no quorum would remain or could recognize that",
    StalledActor: "a member does not crash, because its stalled actor could then do no harm",
    FormerVoters: "a change of the members is incomplete, so former voters are healed, too",
    RemovedUnnoticed: "a removed member has not learned of that, and is stopped as by an operator",
    NoRedundancy: "a replica is not removed or wiped, because other faults keep a voter away",
    RolesMoved: "a quorum is not set back, because other replicas vote meanwhile",
    EarlyLoss: "fixed members have lost a quorum of their disks, or one that was not recorded",
    GivenUp: "the operator has continued from data that lack an acknowledged write",
    Disturbed: "a fault has failed a call, or broken a promise that needs a healthy cluster",
    Repeated: "a write was lost on its way to the leader, and was repeated after a later one",
    Compacted: "a compaction has overtaken a reader",
    SecondHistory: "members disagree after a quorum has got old or empty volumes",
    KeptAside: "old copies have removed a member, and its write is found in the data that it keeps",
}

static USES: Mutex<BTreeMap<Exemption, u64>> = Mutex::new(BTreeMap::new());

impl Exemption {
    /// Returns `condition`, and counts a use if it holds. Call it only if a check would fail.
    pub(crate) fn applies(self, condition: bool) -> bool {
        if condition {
            *USES.lock().unwrap_or_else(PoisonError::into_inner).entry(self).or_default() += 1;
        }
        condition
    }
}

/// Returns a line for each exemption, with its uses by all runs of this process.
pub fn summary() -> String {
    let uses = USES.lock().unwrap_or_else(PoisonError::into_inner);
    let line =
        |(it, reason): &(Exemption, &str)| format!("\n{:>12} {reason}", uses.get(it).unwrap_or(&0));
    "Exemptions:".to_owned() + &REASONS.iter().map(line).collect::<String>()
}
