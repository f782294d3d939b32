//! The arguments of the command `archive`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate::history::At;

use super::NewMember;
use super::RestoreArguments;
use super::running::at;

#[derive(Args)]
pub(crate) struct ArchiveArguments {
    #[command(subcommand)]
    pub(crate) action: ArchiveAction,
    /// The file of age-keygen. Its text can also be in $QUORATE_ARCHIVE_KEY.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
}

#[derive(Subcommand)]
pub(crate) enum ArchiveAction {
    /// List the backups from the oldest, and say whether replicas can start by themselves.
    List {
        /// s3://BUCKET/PREFIX, gs://…, az://… or a folder.
        archive: String,
    },
    /// Check every byte of all backups, and of the log after the newest.
    Verify {
        /// s3://BUCKET/PREFIX, gs://…, az://… or a folder.
        archive: String,
        /// Check only the backup with this name.
        #[arg(long, value_name = "NAME")]
        backup: Option<String>,
    },
    /// Create the data folder of a new cluster from the newest data. The archive is only read.
    Restore {
        /// s3://BUCKET/PREFIX, gs://…, az://… or a folder.
        archive: String,
        /// The folder to create.
        data: PathBuf,
        /// Take the backup with this name, and none of the log after it.
        #[arg(long, value_name = "NAME", conflicts_with = "until")]
        backup: Option<String>,
        /// Stop at a revision, at a time such as 2027-01-04T09:30:00Z, or at an age such as 10m.
        #[arg(long, value_name = "POINT", value_parser = at)]
        until: Option<At>,
        #[command(flatten)]
        member: NewMember,
        #[command(flatten)]
        options: RestoreArguments,
    },
    /// Give up the cluster of a crashed service, so that new replicas start from the archive.
    Continue {
        /// s3://BUCKET/PREFIX, gs://…, az://… or a folder.
        archive: String,
        /// Do it. Otherwise only the last sign of life and the loss are printed.
        #[arg(long)]
        yes: bool,
    },
}
