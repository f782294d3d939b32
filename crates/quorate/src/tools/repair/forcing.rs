//! A new cluster of one member, created from the data of that member.

use std::fmt;

use quorate_types::{ClusterId, LogPosition, MemberId};

use super::survivor::Survivor;
use super::{RepairError, RunningMember};
use crate::config::cluster::Cluster;
use crate::config::identity::Predecessor;
use crate::config::seal::Seal;
use crate::config::{Config, Data};
use crate::data::{OpenData, given_addresses};
use crate::error::OpenError;
use crate::ids::draw_data_id;
use crate::tools::successor::{self, Succession};
use quorate_supervisor::internal::Continuation;

/// Inspects the data of one member, and prepares a new cluster of that member alone. Nothing is
/// changed before [`ForcedCluster::carry_out`]. Print the plan first: its `Display` says what will
/// happen and what will be lost.
///
/// The member must not be running, and no former member may ever be opened with its old data again:
/// a quorum of them would continue as the old cluster. [`ForcedCluster::running_members`] finds
/// running members. Use [`force_new_cluster_once`] for a flag or setting that may still be there at
/// the next start.
///
/// ```
/// use quorate::{Config, MemoryData, Node, repair};
/// let data = MemoryData::new();
/// Node::open(Config::in_memory(&data))?.put("k", "v").wait()?;
///
/// let plan = repair::force_new_cluster(&data)?;
/// println!("{plan}");
/// plan.carry_out()?;
/// let node = Node::open(Config::in_memory(&data))?;
/// assert!(node.get("k").wait()?.is_some());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// [`RepairError`] if the data do not exist, are in use or cannot be read. After an interruption,
/// repeat the same call.
pub fn force_new_cluster(data: impl Into<Data>) -> Result<ForcedCluster, RepairError> {
    Ok(plan(Survivor::look(&Config::with_data(data.into()))?))
}

/// Plans as [`force_new_cluster`] does, but opens the folder itself, so that a repair needs no room
/// for a copy. Applications must not use it.
///
/// # Errors
///
/// As [`force_new_cluster`].
#[doc(hidden)]
pub fn force_new_cluster_here(data: impl Into<Data>) -> Result<ForcedCluster, RepairError> {
    Ok(plan(Survivor::open(&Config::with_data(data.into()))?))
}

fn plan(survivor: Survivor) -> ForcedCluster {
    let identity = &survivor.data.identity;
    let members = survivor.store.reader().members();
    let mut others: Vec<(MemberId, String)> = members
        .list()
        .filter_map(|member| Some((MemberId::from_u64(member.id)?, member.name.clone())))
        .collect();
    if !members.are_kept() {
        others =
            identity.membership().members().into_iter().map(|id| (id, String::new())).collect();
    }
    others.retain(|(id, _)| *id != identity.member_id);
    ForcedCluster { survivor, others, is_copy: false }
}

/// Prepares to make a copy of a member's data a cluster of its own, for example for a test system.
/// The original cluster may go on running: the new one has other ids, and forgets all addresses.
/// Nothing is changed before [`ForcedCluster::carry_out`].
///
/// Open the copy under its former name, at an address of its own. Further members
/// [join](Config::join) it with empty data.
///
/// ```
/// use quorate::{Config, MemoryData, Node, repair};
/// let copy = MemoryData::new();
/// let original = Node::open(Config::in_memory(&copy))?.cluster_id();
///
/// repair::detach_copy(&copy)?.carry_out()?;
/// assert_ne!(Node::open(Config::in_memory(&copy))?.cluster_id(), original);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// As [`force_new_cluster`].
pub fn detach_copy(data: impl Into<Data>) -> Result<ForcedCluster, RepairError> {
    Ok(ForcedCluster { is_copy: true, ..force_new_cluster(data)? })
}

/// Forces a new cluster as [`force_new_cluster`] does, for programs that are started with a flag or
/// setting which may stay in place. A second new cluster at the next start would expel the members
/// that have joined since, and there would be two clusters.
///
/// With `cluster`, a new cluster is forced only if the data belong to that cluster. Without it,
/// only if the data do not belong to a forced cluster yet. (Data that version 0.1.0 restored from a
/// backup as a cluster of one member count as forced.) An interrupted attempt is repeated in either
/// case.
///
/// The data are those of `config`, which is also used to check whether other members are running.
/// That takes 10 s if an address does not respond. A transport of the application must implement
/// [`contact`](crate::transport::Transport::contact), or the check is skipped with a warning.
///
/// ```
/// use quorate::repair::{Forcing, force_new_cluster_once};
/// use quorate::{Config, MemoryData, Node};
/// let config = Config::in_memory(&MemoryData::new());
/// drop(Node::open(config.clone())?);
///
/// for _ in 0..2 {
///     match force_new_cluster_once(&config, None)? {
///         Forcing::Planned(plan) => {
///             println!("{plan}");
///             println!("The new cluster is {}.", plan.carry_out()?);
///         }
///         Forcing::Done { cluster } => println!("{cluster} was forced before."),
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// - [`RepairError::OthersRun`] if other members of the cluster are running.
/// - [`RepairError::Open`] with [`OpenError::ForeignData`] if the data do not belong to the member
///   in `config`.
/// - Otherwise as [`force_new_cluster`].
pub fn force_new_cluster_once(
    config: &Config,
    cluster: Option<ClusterId>,
) -> Result<Forcing, RepairError> {
    let (identity, seal) = OpenData::owner(&config.data)?;
    if identity.name != config.name {
        let path = config.data.path();
        let found = identity.describe();
        let expected = format!("member {:?}", config.name);
        return Err(OpenError::ForeignData { path, found, expected }.into());
    }
    let is_due = match cluster {
        Some(cluster) => cluster == identity.cluster_id,
        None => !identity.was_forced(),
    };
    if !is_due && seal != Some(Seal::NewCluster) {
        return Ok(Forcing::Done { cluster: identity.cluster_id });
    }
    let plan = force_new_cluster_here(config)?;
    let running = plan.running_members(config)?;
    if !running.is_empty() {
        return Err(RepairError::OthersRun { running });
    }
    Ok(Forcing::Planned(plan))
}

/// The result of [`force_new_cluster_once`].
#[derive(Debug)]
#[must_use = "nothing is changed before the plan is carried out"]
pub enum Forcing {
    /// A new cluster can be forced.
    Planned(ForcedCluster),
    /// There is nothing to do: the new cluster was forced before, or the data belong to another
    /// cluster than the given one.
    Done {
        /// The cluster to which the data belong.
        cluster: ClusterId,
    },
}

/// The plan of [`force_new_cluster`] or [`detach_copy`]. Dropping it changes nothing.
#[must_use = "nothing is changed before the plan is carried out"]
pub struct ForcedCluster {
    survivor: Survivor,
    others: Vec<(MemberId, String)>,
    /// Whether the original of the data goes on, and keeps its address.
    is_copy: bool,
}

impl ForcedCluster {
    /// Returns the id of the old cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.survivor.data.identity.cluster_id
    }

    /// Returns the last log entry of the member. All later ones are lost.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, repair};
    /// let data = MemoryData::new();
    /// Node::open(Config::in_memory(&data))?.put("k", "v").wait()?;
    /// let plan = repair::force_new_cluster(&data)?;
    /// println!("the log ends at {}", plan.last());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn last(&self) -> LogPosition {
        self.survivor.last
    }

    /// Returns how many entries at the end of the log are kept although this member does not know
    /// whether they were committed. Their callers may have got
    /// [`Error::OutcomeUnknown`](crate::Error::OutcomeUnknown).
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, repair};
    /// let data = MemoryData::new();
    /// Node::open(Config::in_memory(&data))?.put("k", "v").wait()?;
    /// let plan = repair::force_new_cluster(&data)?;
    /// println!("{} entries may not have been committed", plan.unconfirmed());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn unconfirmed(&self) -> u64 {
        self.survivor.last.index.get().saturating_sub(self.survivor.commit.get())
    }

    /// Returns the other members, which are removed permanently.
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node, repair};
    /// let config = Config::in_memory(&MemoryData::new());
    /// Node::open(config.clone())?.put("k", "v").wait()?;
    /// let plan = repair::force_new_cluster(&config)?;
    /// assert_eq!((plan.others().count(), plan.unconfirmed()), (0, 0));
    /// assert!(plan.running_members(&config)?.is_empty());
    /// println!("cluster {} ends at {}", plan.cluster_id(), plan.last());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn others(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.others.iter().map(|(id, _)| *id)
    }

    /// Returns the running members of the old cluster: a new cluster would exist beside theirs.
    /// `config` says how members are reached. The call takes 10 s if an address does not respond.
    /// A transport without [`contact`](crate::transport::Transport::contact) finds none.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, repair};
    /// let data = MemoryData::new();
    /// Node::open(Config::in_memory(&data))?.put("k", "v").wait()?;
    /// let plan = repair::force_new_cluster(&data)?;
    /// assert!(plan.running_members(&Config::in_memory(&data))?.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`OpenError::Transport`] if the TLS configuration cannot be used; [`RepairError::Log`] or
    /// [`RepairError::DamagedEntry`] if the log cannot be read.
    pub fn running_members(&self, config: &Config) -> Result<Vec<RunningMember>, RepairError> {
        self.survivor.running_members(config)
    }

    /// Creates the new cluster durably, and returns its id. The member gets a new id, too. Open it
    /// as before; other members can [join](Config::join) it with empty data.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, repair};
    /// let data = MemoryData::new();
    /// Node::open(Config::in_memory(&data))?.put("k", "v").wait()?;
    /// let plan = repair::force_new_cluster(&data)?;
    /// let cluster = plan.carry_out()?;
    /// assert_eq!(Node::open(Config::in_memory(&data))?.cluster_id(), cluster);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RepairError`] if the data cannot be read or written. They cannot be opened until this has
    /// succeeded: start again with [`force_new_cluster`].
    pub fn carry_out(self) -> Result<ClusterId, RepairError> {
        let how = if self.is_copy { Continuation::default() } else { Continuation::after_loss() };
        self.carry_out_as(Succession::by_hand(how))
    }

    pub(crate) fn carry_out_as(self, succession: Succession) -> Result<ClusterId, RepairError> {
        let is_copy = self.is_copy;
        let mut survivor = self.survivor.into_original()?;
        let address = if is_copy { String::new() } else { survivor.address() };
        // From here on, the data cannot be opened as a member of the old cluster, in which some
        // entries may turn out not to be committed.
        survivor.data.folder.seal(Some(Seal::NewCluster))?;
        survivor.apply_through(survivor.last.index)?;
        let Survivor { mut data, store, last, .. } = survivor;
        let name = data.identity.name.clone();
        let cluster = Cluster::new("").member(&name, address);
        let difference = format!("alone since {last}, {}", draw_data_id());
        let identity = successor::identity(&name, cluster, &difference).expect("it is a member");
        let applied = store.applied();
        let successor = succession.new_cluster(&identity, store.reader().revision());
        store.into_generation(&successor, succession.how.generation)?;
        let start = quorate_mvcc::NewCluster::start(applied);
        successor::begin_log(&mut *data.log, data.data_id, start)?;
        let cluster_id = identity.cluster_id;
        match is_copy {
            true => data.folder.note_advertised("")?,
            false => given_addresses::keep_first(&data.folder, &data.identity),
        }
        let predecessor = Predecessor::Forced(data.identity.cluster_id);
        data.folder.give_to(identity.succeeding(predecessor), data.data_id)?;
        data.folder.seal(None)?;
        Ok(cluster_id)
    }
}

impl Survivor {
    /// Returns the address at which the other members reached this one. After an interrupted
    /// attempt, the state may have this member under a new id.
    fn address(&self) -> String {
        let identity = &self.data.identity;
        let members = self.store.reader().members();
        let kept = members.get(identity.member_id.get());
        let kept = kept.or_else(|| members.list().find(|member| member.name == identity.name));
        let kept =
            kept.map(|member| member.peer_urls.join(",")).filter(|address| !address.is_empty());
        kept.or_else(|| identity.own_address().map(str::to_owned)).unwrap_or_default()
    }
}

impl fmt::Display for ForcedCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Survivor { data, store, last, .. } = &self.survivor;
        let revision = store.reader().revision();
        writeln!(f, "{} becomes a new cluster of one member.", data.identity.describe())?;
        writeln!(f, "Kept: revision {revision}, and all log entries up to {last}.")?;
        match self.unconfirmed() {
            0 => {}
            count => writeln!(
                f,
                "The last {count} of them may be uncommitted. They are kept: writes that failed \
                 with an unknown outcome may take effect."
            )?,
        }
        if self.is_copy {
            return writeln!(f, "Dropped: all other members, addresses and alarms, in this copy.");
        }
        writeln!(f, "Lost: all later entries of other members. Compare all data folders first.")?;
        writeln!(f, "New revisions are above all that those can have had.")?;
        let alarms = store.reader().alarms();
        if !alarms.is_empty() {
            writeln!(f, "Dropped: {} alarms. Check why they were raised.", alarms.len())?;
        }
        let name = |(id, name): &(MemberId, String)| format!("{id} {name}").trim_end().to_owned();
        let others: Vec<String> = self.others.iter().map(name).collect();
        if !others.is_empty() {
            writeln!(f, "Removed permanently: {}.", others.join(", "))?;
            writeln!(
                f,
                "WARNING: never open their old data folders again. A quorum of them would continue \
                 as the old cluster, beside the new one."
            )?;
        }
        Ok(())
    }
}

impl fmt::Debug for ForcedCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ForcedCluster({})", self.survivor.data.identity.describe())
    }
}
