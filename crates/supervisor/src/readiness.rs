//! The role of a replica, and whether it serves.

use std::fmt;
use std::path::PathBuf;

/// The role of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ReplicaRole {
    /// It holds the data and votes.
    Voter,
    /// It holds the data, and is ready to take a vote.
    Standby,
    /// It holds no data, and is a remote client.
    Client,
}

/// Whether a replica serves requests. Its `Display` is one line for a probe or a log.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Readiness {
    /// It serves requests.
    Ready(ReplicaRole),
    /// It should get no requests. A restart does not help.
    Waiting(WaitCause),
    /// Its shutdown has begun.
    Stopping,
    /// It has stopped, and serves again only if it is started again.
    Stopped,
}

/// What a replica waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum WaitCause {
    /// The addresses of the replicas, or its own one, are not known.
    Source {
        /// The cause, for people.
        cause: String,
    },
    /// It knows no cluster, and not all of the first replicas have agreed to create one.
    Bootstrap {
        /// What is missing, for people.
        missing: Vec<String>,
    },
    /// It knows no cluster, and may not create one.
    CreationForbidden,
    /// No replica that it reaches knows a leader.
    NoQuorum {
        /// The names of the voters that do not run.
        missing: Vec<String>,
        /// Whether so many voters have come back without their data that a quorum cannot return.
        is_lost: bool,
        /// The name of the replica with the newest data among those that it reaches.
        survivor: Option<String>,
        /// The file whose creation lets the cluster continue from that replica; `None` in memory.
        order: Option<PathBuf>,
    },
    /// Other replicas may run, but they refuse this one, their names do not resolve, or its
    /// requests do not reach them.
    #[non_exhaustive]
    Unreachable {
        /// The cause, for people.
        cause: String,
    },
    /// It is fetching the data, or is about to.
    Joining,
    /// Its member cannot be opened, or its folder cannot be written.
    Folder {
        /// The cause, for people.
        cause: String,
    },
    /// It holds no data, and cannot be a remote client.
    NoRemoteAccess,
    /// The replicas have formed two clusters. Requests wait until one of them has gone.
    TwoClusters {
        /// The name of a replica of the other one.
        rival: String,
    },
    /// A replica has acknowledged writes that the leader lacks: a quorum was set back.
    Diverged {
        /// The name of that replica.
        survivor: String,
        /// The file whose creation lets the cluster continue from that replica; `None` in memory.
        order: Option<PathBuf>,
    },
    /// The data are on their way to or from the archive, or that cannot be used.
    #[non_exhaustive]
    Archive {
        /// The cause, for people.
        cause: String,
    },
    /// The cluster has the version of a release before 0.1.4, so the replica takes no writes.
    #[non_exhaustive]
    OldVersion {
        /// The cause and its remedy, for people.
        cause: String,
    },
    /// No replica knows a cluster, but there are backups of one, or their folder cannot be read.
    #[non_exhaustive]
    Backups {
        /// What was found, for people.
        found: String,
        /// The file whose creation starts an empty cluster all the same; `None` in memory.
        order: Option<PathBuf>,
    },
    /// No replica knows a cluster, and the settings do not suit a new one.
    #[non_exhaustive]
    Settings {
        /// The cause and its remedy, for people.
        cause: String,
    },
    /// It reaches no replica with data, and the archive may lack the last writes.
    #[non_exhaustive]
    NoFinalBackup {
        /// What a start from the archive would lose, for people.
        loss: String,
        /// The file whose creation accepts that; `None` in memory.
        order: Option<PathBuf>,
    },
    /// The cluster has no leader. If its voters are gone, the replicas go on by themselves.
    #[non_exhaustive]
    Recovering {
        /// What they wait for, for people.
        cause: String,
    },
    /// A cache of the application is not loaded yet.
    #[non_exhaustive]
    Cache {
        /// The prefix of its keys.
        prefix: String,
    },
}

impl Readiness {
    /// Returns whether the replica serves requests.
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Ready(_))
    }
}

/// Constructors for the process of a replica. Applications must not use them.
#[doc(hidden)]
impl WaitCause {
    pub fn of_backups(found: String, order: Option<PathBuf>) -> Self {
        Self::Backups { found, order }
    }

    pub fn of_cache(prefix: String) -> Self {
        Self::Cache { prefix }
    }

    pub fn of_settings(cause: String) -> Self {
        Self::Settings { cause }
    }
}

impl fmt::Display for ReplicaRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Voter => "voter",
            Self::Standby => "stand-by",
            Self::Client => "client",
        })
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready(role) => write!(f, "ready: {role}"),
            Self::Waiting(cause) => write!(f, "waiting: {cause}"),
            Self::Stopping => f.write_str("stopping"),
            Self::Stopped => f.write_str("stopped"),
        }
    }
}

impl fmt::Display for WaitCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source { cause }
            | Self::Unreachable { cause }
            | Self::Archive { cause }
            | Self::Settings { cause }
            | Self::OldVersion { cause } => f.write_str(cause),
            Self::Recovering { cause } => {
                write!(f, "no leader; the replicas go on by themselves once {cause}")
            }
            Self::Cache { prefix } => write!(f, "loading the cache of {prefix:?}"),
            Self::Backups { found, order } => {
                write!(f, "no replica has data, but {found}; mount their volumes, or ")?;
                write_new_start(f, order)
            }
            Self::NoFinalBackup { loss, order } => {
                f.write_str("no replica has data, and the archive may lack the last writes; ")?;
                write!(f, "only if the former replicas are gone for good, give up {loss}")?;
                order.iter().try_for_each(|path| {
                    write!(f, ": run `touch {}` on one replica", path.display())
                })?;
                f.write_str("; without damage, `quorate archive continue` does that from outside")
            }
            Self::Bootstrap { missing } => {
                write!(f, "there is no cluster yet: {}", missing.join("; "))
            }
            Self::CreationForbidden => {
                f.write_str("no replica knows a cluster, and the settings forbid creating one")
            }
            Self::NoQuorum { missing, is_lost, survivor, order } => {
                f.write_str(if *is_lost { "a quorum of the data is lost" } else { "no leader" })?;
                if missing.is_empty() && survivor.is_some() {
                    return f.write_str(": the voters run, and have not elected one yet");
                }
                match &missing[..] {
                    [] => f.write_str(" (no voter is found)")?,
                    names => write!(f, " (missing: {})", names.join(", "))?,
                }
                // Voters that merely do not respond are no reason to give up all data.
                if survivor.is_none() && !is_lost && !missing.is_empty() {
                    return Ok(());
                }
                f.write_str("; only if their data are gone for good, ")?;
                match survivor {
                    Some(survivor) => {
                        f.write_str("give up the writes that only they have, and ")?;
                        write_advice(f, survivor, order)
                    }
                    None => write_new_start(f, order),
                }
            }
            Self::Joining => f.write_str("joining the cluster"),
            Self::Folder { cause } => write!(f, "cannot use the data folder: {cause}"),
            Self::NoRemoteAccess => f.write_str(
                "the cluster needs no further member, and a replica without data needs TCP and \
                 client credentials",
            ),
            Self::TwoClusters { rival } => write!(
                f,
                "{rival} belongs to a second cluster: stop the replicas of one of the two, and \
                 start them with empty folders"
            ),
            Self::Diverged { survivor, order } => write_divergence(f, survivor, order),
        }
    }
}

fn write_divergence(
    f: &mut fmt::Formatter<'_>,
    survivor: &str,
    order: &Option<PathBuf>,
) -> fmt::Result {
    // The named replica may be the old copy, if that has led for a moment.
    write!(f, "a quorum was set back to older data, and {survivor} has writes that ")?;
    f.write_str("the others lack; keep the side whose volumes were not set back. To ")?;
    write!(f, "keep theirs, wipe {survivor} and each replica that is named next; or ")?;
    write!(f, "lose what only they have, and continue from the data of {survivor}")?;
    write_order(f, order)
}

fn write_advice(f: &mut fmt::Formatter<'_>, name: &str, order: &Option<PathBuf>) -> fmt::Result {
    write!(f, "continue from the newest data, those of {name}")?;
    write_order(f, order)
}

fn write_order(f: &mut fmt::Formatter<'_>, order: &Option<PathBuf>) -> fmt::Result {
    order.iter().try_for_each(|path| write!(f, ": run `touch {}` there", path.display()))
}

fn write_new_start(f: &mut fmt::Formatter<'_>, order: &Option<PathBuf>) -> fmt::Result {
    f.write_str("restore a backup into one replica")?;
    let write =
        |path: &PathBuf| write!(f, ", or run `touch {}` on one to start empty", path.display());
    order.iter().try_for_each(write)
}
