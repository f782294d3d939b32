//! The errors that end the program, and their exit statuses.

use std::error::Error;
use std::process::ExitCode;

use quorate::OpenError;
use quorate::error::{StartError, StopCause};
use quorate::repair::RepairError;
use quorate_gateway::ListenError;
use thiserror::Error;

use crate::given::BadValue;

/// An error that ends the program.
#[derive(Debug, Error)]
pub(crate) enum ExitError {
    #[error(transparent)]
    Unusable(#[from] BadValue),
    #[error("the member cannot start")]
    Open(#[from] OpenError),
    #[error("cannot serve clients")]
    Listen(#[from] ListenError),
    #[error("cannot create a new cluster from this member")]
    Repair(#[from] RepairError),
    #[error("the member has stopped")]
    Stopped(#[source] StopCause),
    #[error("the shutdown has failed")]
    Close(#[source] quorate::Error),
    #[error("the replica has stopped")]
    Replica(#[source] quorate::Error),
    #[error("{what}")]
    System {
        what: String,
        #[source]
        source: std::io::Error,
    },
}

impl ExitError {
    /// Returns the error and its causes, in one line.
    pub(crate) fn describe(&self) -> String {
        let mut text = self.to_string();
        let mut cause = self.source();
        while let Some(error) = cause {
            text += &format!(": {error}");
            cause = error.source();
        }
        text
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            Self::Unusable(_) | Self::Open(OpenError::Config(_)) => 2,
            Self::Repair(RepairError::OthersRun { .. }) => 2,
            Self::Repair(_) => 3,
            Self::Listen(_) => 4,
            Self::Open(OpenError::Transport(_) | OpenError::NotTakenIn { .. }) => 4,
            Self::Open(OpenError::Start(StartError::Transport(_))) => 4,
            Self::Open(OpenError::Refused { .. }) => 5,
            Self::Open(_) => 3,
            Self::Stopped(cause)
            | Self::Close(quorate::Error::Stopped(cause))
            | Self::Replica(quorate::Error::Stopped(cause)) => exit_status_of(cause),
            Self::Close(_) | Self::Replica(_) | Self::System { .. } => 1,
        })
    }
}

/// Returns the status for the cause that has ended the program, before or after a signal.
fn exit_status_of(cause: &StopCause) -> u8 {
    match cause {
        StopCause::Core(_) | StopCause::DataLost { .. } => 5,
        StopCause::Log(_) | StopCause::Flush(_) | StopCause::Machine(_) => 6,
        StopCause::Folder { .. } => 6,
        _ => 1,
    }
}

/// Description of the exit statuses in `--help`.
pub(crate) const EXIT_STATUS: &str = "\
Exit status:
  0  closed after a signal
  2  a flag, variable or file is invalid
  3  the data folder is in use, damaged, or belongs to another member
  4  an address cannot be used, or no member accepted the join request
  5  the cluster removed this member, or detected that its data was lost or has forked
  6  the disk failed
  1  anything else
  A second signal ends the program at once, as if it had been killed.
";
