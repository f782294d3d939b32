//! The texts of problems: what has happened here, and then the remedy of their row.

use std::fmt;

use quorate_kv_api::{AlarmMember, AlarmType};
use quorate_mvcc::StoreError;
use quorate_types::MemberId;

use super::{Problem, room};
use crate::data::last_backup;

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.remedy() {
            Some(remedy) => write!(f, "{}; {remedy}", self.cause_text()),
            None => f.write_str(&self.cause_text()),
        }
    }
}

impl Problem {
    /// Returns what a person does, unless the cause says that. Not for applications.
    #[doc(hidden)]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Waiting { .. } | Self::NeedsBackup { .. } | Self::EngineNotChanged { .. } => None,
            Self::MemoryShort { .. } | Self::SpaceShort { .. } => Some(room::remedy(self)),
            _ => Some(self.kind().row().remedy),
        }
    }

    /// Returns its text without the remedy. Not for applications.
    #[doc(hidden)]
    pub fn cause_text(&self) -> String {
        match self {
            Self::Stopped(cause) => format!("the member has stopped: {cause}"),
            Self::NoLeader => "no leader is known; writes and linearizable reads wait".to_owned(),
            Self::OldVersion { version, member } => {
                let holder =
                    member.as_ref().map_or("a member".to_owned(), |it| format!("member {it}"));
                format!(
                    "{holder} keeps the cluster at version {version}, at which this release \
                     takes no writes"
                )
            }
            Self::Waiting { cause, .. } => format!("the replica is waiting: {cause}"),
            Self::Behind { entries } => format!("the member is {entries} log entries behind"),
            Self::Alarm(alarm) => describe_alarm(alarm),
            Self::DiskStuck { time } => {
                format!("a write to the member's disk has not ended for {} s", time.as_secs())
            }
            Self::Damage(error @ StoreError::Repairing { .. }) => error.to_string(),
            Self::Damage(error) => format!("the member's disk is damaged: {error}"),
            Self::Repaired(repair) => repair.to_string(),
            Self::NeedsBackup { newest } => {
                let advice = last_backup::advice(newest.as_ref());
                format!("no running member has an intact state; start one, or {advice}")
            }
            Self::ArchiveBehind { cause, .. } => {
                format!("the archive needs attention: {cause}; the end of all pods may lose writes")
            }
            Self::ArchiveGrows { cause } => {
                format!("the archive gets the writes, but old objects are not deleted: {cause}")
            }
            Self::BackupOverdue { age: Some(age), cause } => {
                format!("the newest backup is {} min old: {cause}", age.as_secs() / 60)
            }
            Self::BackupOverdue { age: None, cause } => format!("no backup is known: {cause}"),
            Self::FolderFailed { cause } => format!("cannot use the data folder: {cause}"),
            Self::UniqueDataAside { folders } => {
                let names = Vec::from_iter(folders.iter().map(|it| it.display().to_string()));
                format!("{} may have acknowledged writes that the cluster lacks", names.join(", "))
            }
            Self::PlainText => {
                "every process that reaches the port of the replicas can join them".to_owned()
            }
            Self::V2Open => "authentication is enabled, but guests may use the v2 API".to_owned(),
            Self::EngineNotChanged { wanted, cause } => format!(
                "the state was not converted to the engine {wanted}: {cause}, and restart the \
                 replica"
            ),
            Self::Work(problem) => problem.cause_text(),
            Self::MemoryShort { .. }
            | Self::SpaceShort { .. }
            | Self::DiskFull
            | Self::NoRoomForSnapshot
            | Self::HistoryGrows { .. }
            | Self::HistoryShortened { .. }
            | Self::HoldsReleased { .. }
            | Self::DataAsideFillsDisk { .. } => room::describe(self),
            Self::VoterMissing { .. }
            | Self::MemberDown { .. }
            | Self::MemberLostData { .. }
            | Self::MemberCopied { .. }
            | Self::HistoryForked { .. }
            | Self::OtherCluster { .. }
            | Self::ClockDiffers { .. } => describe_other_member(self),
        }
    }
}

fn describe_other_member(problem: &Problem) -> String {
    match problem {
        Problem::VoterMissing { member, name, silent, can_fail } => {
            let outlook = match can_fail {
                0 => "the next failure of a voter stops the service".to_owned(),
                count => format!("{count} more can fail"),
            };
            let seconds = silent.as_secs();
            format!("voter {name} ({member}) has not responded for {seconds} s, and {outlook}")
        }
        Problem::MemberDown { member, successor: Some(learner), replaced_in } => format!(
            "member {member} does not respond; learner {learner} replaces it in {} s",
            replaced_in.as_secs()
        ),
        Problem::MemberDown { member, successor: None, .. } => {
            format!("member {member} does not respond, and no learner can replace it")
        }
        Problem::MemberLostData { member } => {
            format!("member {member} was opened without its data")
        }
        Problem::MemberCopied { member } => {
            format!("a copy of the data folder of member {member} was opened and refused")
        }
        Problem::HistoryForked { member, first } => {
            format!("member {member} has other entries from index {first} on")
        }
        Problem::OtherCluster { cluster } => {
            format!("cluster {cluster} uses an address of this cluster's members")
        }
        Problem::ClockDiffers { member, by, is_ahead } => {
            let side = if *is_ahead { "ahead of" } else { "behind" };
            format!("the clock of member {member} is {} s {side} the others", by.as_secs())
        }
        _ => unreachable!("the other problems are not about other members"),
    }
}

fn describe_alarm(alarm: &AlarmMember) -> String {
    let what = match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::NoSpace) => "has no space left",
        Ok(AlarmType::Corrupt) => "has different data than the other members, or damage",
        _ => "has an unknown alarm",
    };
    match MemberId::from_u64(alarm.member_id) {
        Some(member) => format!("member {member} {what}; writes are rejected"),
        None => format!("an unknown member {what}; writes are rejected"),
    }
}
