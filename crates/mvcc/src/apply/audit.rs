//! Records of what callers have changed, and of what they were refused.

use bytes::Bytes;
use quorate_kv_api::{AuthError, Caller, Command, CommandResponse, KvError, Login};

use crate::apply::execute::Execution;

/// A change or a refusal. It contains no value, password or token.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct AuditRecord {
    /// The caller.
    pub caller: Caller,
    /// The kind of the request, such as `Put`, `Range` or `Auth`.
    pub request: &'static str,
    /// The revision of the store after the request.
    pub revision: i64,
    /// What happened.
    pub outcome: AuditOutcome,
}

/// What an [`AuditRecord`] reports.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AuditOutcome {
    /// Keys were put or deleted.
    Changed {
        /// The keys, or the path in the v2 store. Beyond 64 KiB, some are left out; a watch from
        /// the revision returns all of them.
        keys: Vec<Bytes>,
        /// The number of changes.
        count: u64,
    },
    /// Users, roles, members, alarms, limits or the kept history were changed, as the text says.
    Administered(String),
    /// The caller has logged in.
    LoggedIn,
    /// The caller lacks valid credentials or a permission.
    Denied(AuthError),
}

/// What applied commands report besides their responses.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Journal {
    /// Whether changes of keys and refusals are recorded. Changes of users always are.
    pub is_auditing: bool,
    /// The records, in the order of the log.
    pub records: Vec<AuditRecord>,
    /// The tokens that members have issued.
    pub logins: Vec<Login>,
}

impl AuditRecord {
    /// Creates a record.
    #[doc(hidden)]
    pub fn new(
        caller: Caller,
        request: &'static str,
        revision: i64,
        outcome: AuditOutcome,
    ) -> Self {
        Self { caller, request, revision, outcome }
    }
}

impl Journal {
    /// Records a command after its execution.
    pub(crate) fn note(
        &mut self,
        execution: &Execution<'_, '_>,
        command: &Command,
        result: &Result<CommandResponse, KvError>,
    ) {
        let outcome = match (result, command) {
            (Ok(_), Command::Auth(change)) => {
                self.logins.extend(change.login.clone());
                let steps: Vec<String> = change.steps.iter().map(ToString::to_string).collect();
                let text = format!("{:?}: {}", change.api(), steps.join("; "));
                (!steps.is_empty()).then_some(AuditOutcome::Administered(text))
            }
            _ if !self.is_auditing => None,
            (Ok(_), _) => effect(execution, command),
            (Err(KvError::Auth(cause)), _) if cause.is_denial() => {
                Some(AuditOutcome::Denied(cause.clone()))
            }
            (Err(_), _) => None,
        };
        let Some(outcome) = outcome else { return };
        let caller = execution.caller.clone();
        self.records.push(AuditRecord::new(caller, command.name(), execution.revision(), outcome));
    }
}

fn effect(execution: &Execution<'_, '_>, command: &Command) -> Option<AuditOutcome> {
    match command {
        Command::Compaction(_)
        | Command::Alarm(_)
        | Command::MembersChange(_)
        | Command::SetLimits(_) => Some(AuditOutcome::Administered(format!("{command:?}"))),
        Command::V2(request) => {
            Some(AuditOutcome::Changed { keys: vec![request.path.clone().into()], count: 1 })
        }
        _ if execution.changes() == 0 => None,
        _ => {
            let history = execution.changeset.history();
            let first = history.partition_point(|(at, _)| at.main < execution.revision());
            let mut size = 0;
            let keys = history[first..].iter().map_while(|(_, record)| {
                size += record.key().len() + size_of::<Bytes>();
                // Copied, so that the key does not keep the value in memory.
                (size <= KEYS_SIZE_MAX).then(|| Bytes::copy_from_slice(record.key()))
            });
            let count = execution.changes().unsigned_abs();
            Some(AuditOutcome::Changed { keys: keys.collect(), count })
        }
    }
}

/// One deletion can remove millions of keys.
const KEYS_SIZE_MAX: usize = 64 << 10;
