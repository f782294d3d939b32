//! Errors that end the program, each with advice.

use std::error::Error;
use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use quorate::OpenError;
use quorate::backup::BackupError;
use quorate::error::RemoteError;
use quorate::migration::FileError;
use quorate::repair::RepairError;
use quorate_kv_api::{AuthError, KvError};
use quorate_mvcc::{RequestError, StoreError};
use quorate_storage::StorageError;
use serde_json::{Value, json};

use crate::terminal::{json_line, without_controls};

/// What went wrong, and what to do about it.
#[derive(Debug)]
pub(crate) struct Failure {
    message: String,
    advice: Option<&'static str>,
    status: u8,
    /// Further fields of the error in JSON, as an object.
    details: Option<Box<Value>>,
}

impl Failure {
    pub(crate) fn new(message: impl Display) -> Self {
        Self { message: message.to_string(), advice: None, status: 1, details: None }
    }

    /// Creates the error for an invalid command line.
    pub(crate) fn usage(message: impl Display) -> Self {
        Self { status: 2, ..Self::new(message) }
    }

    pub(crate) fn io(action: &str, path: &Path, error: &io::Error) -> Self {
        let failure = Self::new(format!("cannot {action} {}: {error}", path.display()));
        Self { advice: advice_for_io(error), ..failure }
    }

    /// Creates the error of a write to standard output. A closed pipe ends the program quietly.
    pub(crate) fn output(error: io::Error) -> Self {
        let status = u8::from(error.kind() != io::ErrorKind::BrokenPipe);
        Self { status, ..Self::new(format!("cannot write the output: {error}")) }
    }

    #[must_use]
    pub(crate) fn advice(self, advice: &'static str) -> Self {
        Self { advice: Some(advice), ..self }
    }

    #[must_use]
    pub(crate) fn details(self, details: Value) -> Self {
        Self { details: Some(details.into()), ..self }
    }

    /// Joins the messages of an error and its causes.
    pub(crate) fn of(error: &dyn Error) -> Self {
        let mut message = error.to_string();
        for cause in std::iter::successors(error.source(), |cause| (*cause).source()) {
            if !message.contains(&cause.to_string()) {
                message += &format!(": {cause}");
            }
        }
        Self::new(message)
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Writes the error to standard error, and returns the exit status.
    pub(crate) fn show(&self, is_json: bool) -> ExitCode {
        let Self { message, advice, status, details } = self;
        // It may quote a key, or a server.
        let shown = message.lines().map(without_controls).collect::<Vec<_>>().join("\n");
        let text = match (is_json, advice) {
            _ if *status == 0 => String::new(),
            (true, _) => {
                let mut object = details.as_deref().cloned().unwrap_or_default();
                object["error"] = json!(message);
                object["advice"] = json!(advice);
                json_line(&object.to_string())
            }
            (false, Some(advice)) => format!("quorate: {shown}\n{advice}\n"),
            (false, None) => format!("quorate: {shown}\n"),
        };
        // There is no other place to report this error.
        let _ = io::stderr().write_all(text.as_bytes());
        ExitCode::from(*status)
    }
}

impl From<quorate::Error> for Failure {
    fn from(error: quorate::Error) -> Self {
        use quorate::Error::{Refused, Remote};
        let advice = match &error {
            Remote(RemoteError::Refused { reason, .. }) => Some(advice_for_refusal(reason)),
            Remote(RemoteError::Unreachable { .. })
                if error.to_string().contains("cannot serve") =>
            {
                Some("This replica does not serve, and its log says why. Try another one.")
            }
            Remote(RemoteError::Unreachable { .. }) => Some(
                "Give the port on which replicas talk to each other, of a replica that has the \
                 data. If all of them wait, their log says why.",
            ),
            Refused(KvError::Auth(AuthError::LoginFailed | AuthError::NoUser)) => Some(GIVE_USER),
            _ if error.is_permission_denied() => {
                Some("Give a prefix for which the user has rights, or another --user.")
            }
            Refused(KvError::NoSpace) => Some("`quorate delete` makes room, and always works."),
            Refused(KvError::Compacted { .. }) => {
                Some("Choose a later point. `quorate dump` reads earlier ones from an archive.")
            }
            _ if error.is_retryable() => Some(LOOK_AT_STATUS),
            _ => None,
        };
        Self { advice, ..Self::of(&error) }
    }
}

/// Members of all releases give the reason as a text. The first phrase that it has decides.
fn advice_for_refusal(reason: &str) -> &'static str {
    const GIVE_AUTHORITY: &str =
        "Give the authority of the members as --cacert, with --cert and --key or with --user.";
    const GIVE_SECRET: &str = "Give the secret of the replicas in --secret-file or \
        $QUORATE_SECRET; that of their workers, if those have one.";
    const ADVICE: [(&str, &str); 7] = [
        ("expects no encryption", "Leave out --secret-file and --cacert; unset QUORATE_SECRET."),
        ("expects TLS", GIVE_AUTHORITY),
        ("secret", GIVE_SECRET),
        ("cert", GIVE_AUTHORITY),
        ("user", GIVE_USER),
        ("authentication", GIVE_USER),
        ("serves no", "A member that is no replica needs the setting remote_clients."),
    ];
    let found = ADVICE.iter().find(|(phrase, _)| reason.contains(phrase));
    found.map_or("Give the port of the replicas, and use the `quorate` of their release.", |row| {
        row.1
    })
}

impl From<FileError> for Failure {
    fn from(error: FileError) -> Self {
        let advice = match &error {
            FileError::NotADatabase => Some(KNOWN_FILES),
            FileError::Newer { .. } => Some("Use a newer version of quorate."),
            FileError::Truncated { .. } => Some(COPY_AGAIN),
            FileError::LogGap { .. } | FileError::LogTooLong { .. } => {
                Some("Start that etcd once and stop it again, or use another member's folder.")
            }
            FileError::LogRead { .. } => Some("If that etcd had --wal-dir, give it here, too."),
            FileError::Read { .. } => None,
            _ => Some(USE_ANOTHER),
        };
        Self { advice, ..Self::of(&error) }
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Self {
        let advice = match &error {
            OpenError::Config(_) => {
                let failure = Self::usage(Self::of(&error).message);
                return failure.advice("Check --name, --member and --engine.");
            }
            OpenError::DataExists { .. } => Some("Choose a new folder. Data are never replaced."),
            OpenError::NoData { .. } => Some("Give the folder that contains the file IDENTITY."),
            OpenError::Storage(StorageError::Locked { .. }) => Some(STOP_IT),
            OpenError::Storage(StorageError::Io { action, .. })
                if action.ends_with("folder in") =>
            {
                Some("--scratch moves temporary copies.")
            }
            OpenError::Storage(StorageError::Io { cause, .. }) => advice_for_io(cause),
            _ => None,
        };
        Self { advice, ..Self::of(&error) }
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let advice = match &error {
            BackupError::Etcd(cause) => return cause.clone().into(),
            BackupError::Open(cause) => return cause.clone().into(),
            BackupError::NoBackup => Some(KNOWN_FILES),
            BackupError::CutOff { .. } => Some(COPY_AGAIN),
            BackupError::Damaged { .. } => Some(USE_ANOTHER),
            BackupError::Write { cause, .. } => advice_for_io(cause),
            BackupError::TemporaryFile { .. } => Some("Give the path of the file instead of -."),
            BackupError::TooLarge { .. } => Some("Use --engine rocksdb."),
            _ => None,
        };
        Self { advice, ..Self::of(&error) }
    }
}

impl From<RepairError> for Failure {
    fn from(error: RepairError) -> Self {
        match error {
            RepairError::Open(cause) => cause.into(),
            RepairError::Backup(cause) => cause.into(),
            other => Self::of(&other),
        }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused(
                it @ (KvError::Compacted { .. } | KvError::FutureRevision { .. }),
            ) => Self::of(&it).advice("`quorate inspect` without a subject shows the revisions."),
            other => Self::of(&other),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::of(&error)
    }
}

impl From<StorageError> for Failure {
    fn from(error: StorageError) -> Self {
        Self::of(&error)
    }
}

fn advice_for_io(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        io::ErrorKind::StorageFull => Some("Free some space. --scratch moves temporary copies."),
        io::ErrorKind::PermissionDenied => Some("Run this as the user that owns the data."),
        _ => None,
    }
}

pub(crate) const GIVE_USER: &str = "Give a valid --user, or a certificate.";
pub(crate) const LOOK_AT_STATUS: &str = "`quorate status ADDRESS` shows whether there is a quorum.";
pub(crate) const STOP_IT: &str = "Stop the process that uses the folder. \
    To copy the data of a running member: quorate export URL FILE";
const KNOWN_FILES: &str =
    "Give a file of `quorate backup` or `etcdctl snapshot save`. Unpack it if it is compressed.";
const COPY_AGAIN: &str = "Copy or save the file again, and check the free space of its disk.";
const USE_ANOTHER: &str = "Use another copy, or save a new one.";
