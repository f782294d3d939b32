//! Shards that are spread over the living replicas.

mod health;
mod layout;
mod participant;
mod runner;
mod shard;
mod shift;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use self::participant::Participant;
pub use self::runner::ShardRunner;
pub use self::shard::Shard;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;

impl Client {
    /// Returns a runner for work that runs in one process at a time: leader election. Every replica
    /// runs it with the same name, and the one that has waited longest gets the work.
    ///
    /// It is an [`Assignment::singleton`] with the default times, whose keys are below
    /// `/quorate/singletons/NAME/`.
    ///
    /// ```
    /// # let db = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// # let signal = db.after(std::time::Duration::from_millis(100));
    /// let reports = db.singleton("reports").until(signal).run(async |lead| {
    ///     lead.txn().then(quorate::add("reports/count", 1)).commit().await.map(drop)
    /// });
    /// reports.wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn singleton(&self, name: impl AsRef<str>) -> ShardRunner {
        Assignment::singleton(self, format!("{SINGLETONS}{}", name.as_ref())).runner()
    }

    /// Sets the name under which runners own their shards. Applications must not use it.
    #[doc(hidden)]
    pub fn set_process_name(&self, name: String) {
        self.local.part::<ProcessName>().0.get_or_init(|| name);
    }
}

#[derive(Default)]
struct ProcessName(OnceLock<String>);

/// A fixed number of shards, each of which has at most one owner among the replicas that have
/// joined.
///
/// The replicas own equally many, or one more. A replica that joins gets only its share, and only
/// the shards of a replica that leaves or dies move.
///
/// ```
/// use quorate::recipes::Assignment;
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let shards = Assignment::singleton(&node, "importer").join("10.0.0.1:8080").wait()?;
/// let shard = shards.next().wait()?.expect("it has not left");
/// node.txn().fenced(&shard).then(quorate::put("imported", "7")).commit().wait()?;
/// assert_eq!(shards.owner_of("any key").as_deref(), Some("10.0.0.1:8080"));
/// drop(shard);
/// shards.leave().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Assignment {
    client: Client,
    name: String,
    count: u32,
    session_ttl: Duration,
    handover_timeout: Duration,
}

/// The part that this replica has in an [`Assignment`]. It joins again by itself after it has lost
/// its lease. Dropping the last clone leaves in the background.
#[derive(Clone)]
#[must_use = "dropping the last clone leaves the assignment"]
pub struct Shards(Arc<LeaveOnDrop>);

struct LeaveOnDrop(Arc<Participant>);

/// Where the requests for a key belong.
#[derive(Clone, Debug)]
pub enum ShardRoute {
    /// This replica owns the shard. Fence its writes with [`Shard::held`].
    Here(Shard),
    /// The replica with this name, which is never the own one, has owned it a moment ago.
    There(Arc<str>),
}

impl Assignment {
    /// Creates an assignment of 1 to 4,096 shards. All replicas must use the same count.
    pub fn new(client: &Client, name: impl Into<String>, count: u32) -> Self {
        let handover_timeout = Duration::from_secs(5);
        let session_ttl = Duration::from_secs(10);
        Self { client: client.clone(), name: name.into(), count, session_ttl, handover_timeout }
    }

    /// Creates an assignment of one shard, which stays with the replica that has joined first.
    pub fn singleton(client: &Client, name: impl Into<String>) -> Self {
        Self::new(client, name, 1)
    }

    /// Sets the time to live of the replica's [session](crate::recipes::Session::start). Default
    /// 10 s. The shards of a dead replica move after that time, and so do those of one that is cut
    /// off as long.
    #[must_use]
    pub fn session_ttl(self, ttl: Duration) -> Self {
        Self { session_ttl: ttl, ..self }
    }

    /// Sets how long a revoked [`Shard`] may be kept before it moves nevertheless. Default 5 s.
    /// With zero, only the fence keeps two owners apart.
    #[must_use]
    pub fn handover_timeout(self, handover_timeout: Duration) -> Self {
        Self { handover_timeout, ..self }
    }

    /// Returns a runner, which joins and runs a handler for each shard that this process gets. To
    /// [route](Shards::route) requests as well, use [`Self::join`] and [`Shards::runner`].
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::{Assignment, Shard};
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// # async fn poll_feeds(_: &Shard) -> Result<(), Error> { Ok(()) }
    /// Assignment::new(db, "feeds", 64).runner().run(poll_feeds).await?;
    /// # Ok(()) }
    /// ```
    pub fn runner(&self) -> ShardRunner {
        ShardRunner::new(self.clone(), None)
    }

    /// Joins under the name that [`Shards::owner_of`] returns, such as an address. The shards
    /// arrive moments later. Without a quorum it returns after the timeout of a request, and joins
    /// in the background.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Assignment;
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// let shards = Assignment::new(db, "carts", 64).join("10.0.0.1:8080").await?;
    /// let route = shards.route("cart-7").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] or [`RecipeError::CountsDiffer`] for the count, and those
    /// errors of [`Client::put`] that do not pass.
    pub fn join(&self, replica: impl Into<String>) -> LazyRequest<Shards> {
        self.join_as(replica.into())
    }

    fn join_as(&self, replica: String) -> LazyRequest<Shards> {
        let assignment = self.clone();
        LazyRequest::new(self.client.runtime(), async move {
            assignment.check()?;
            let participant = Participant::join(assignment, replica).await?;
            Ok(Shards(Arc::new(LeaveOnDrop(participant))))
        })
    }

    /// Joins in the background, under the name of the process.
    fn start(&self) -> Result<Shards, Error> {
        self.check()?;
        let known = self.client.local.part::<ProcessName>().0.get().cloned();
        let name = known.unwrap_or_else(|| self.client.runtime.unique().to_string());
        Ok(Shards(Arc::new(LeaveOnDrop(Participant::start(self.clone(), name)))))
    }

    fn check(&self) -> Result<(), Error> {
        if !(1..=SHARDS_MAX).contains(&self.count) {
            let reason = format!("it is {}, expected 1 to {SHARDS_MAX}", self.count);
            return Err(RecipeError::invalid("number of shards", reason));
        }
        Ok(())
    }

    /// Returns the prefix of a kind of keys, or one of them.
    fn key(&self, kind: &str, name: impl std::fmt::Display) -> String {
        format!("{}/{kind}{name}", self.name)
    }
}

impl Shards {
    /// Returns the shard of a key: its CRC-32C modulo the number of shards, in every release.
    pub fn shard_of(&self, key: impl AsRef<[u8]>) -> u32 {
        crc32c::crc32c(key.as_ref()) % self.0.0.assignment.count
    }

    /// Returns where a key belongs, and waits while its shard moves. It mostly reads from memory,
    /// and also works after this replica has left.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::{ShardRoute, Shards};
    /// # async fn example(shards: &Shards) -> Result<(), Error> {
    /// # async fn refresh(_: &quorate::recipes::Shard, _: &str) -> Result<(), Error> { Ok(()) }
    /// # async fn forward(_: &str, _: &str) -> Result<(), Error> { Ok(()) }
    /// match shards.route("feed-7").await? {
    ///     ShardRoute::Here(shard) => refresh(&shard, "feed-7").await?,
    ///     ShardRoute::There(address) => forward(&address, "feed-7").await?,
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::TimedOut`] if no replica takes the shard within the time to live, the handover
    /// timeout and the request timeout, and the [errors of every request](crate::Client#errors).
    pub fn route(&self, key: impl AsRef<[u8]>) -> LazyRequest<ShardRoute> {
        let participant = self.0.0.clone();
        let number = self.shard_of(key);
        LazyRequest::new(participant.assignment.client.runtime(), async move {
            participant.route(number).await
        })
    }

    /// Returns the owner of a key's shard, from memory; `None` while the shard moves, or while this
    /// replica has no lease. It names this replica only while [`Self::owned`] has the shard. That
    /// may change between two calls, so use [`Self::route`] to forward requests.
    pub fn owner_of(&self, key: impl AsRef<[u8]>) -> Option<Arc<str>> {
        self.0.0.owner(self.shard_of(key))
    }

    /// Returns the shard of a key if this replica owns it, from memory.
    pub fn owned(&self, key: impl AsRef<[u8]>) -> Option<Shard> {
        let number = self.shard_of(key);
        self.0.0.owned(number..number + 1).pop()
    }

    /// Returns all shards that this replica owns, by their numbers.
    pub fn all_owned(&self) -> Vec<Shard> {
        self.0.0.owned(0..SHARDS_MAX)
    }

    /// Returns why the replica cannot join again or take its share at present, such as a full
    /// quota.
    pub fn failure(&self) -> Option<Error> {
        self.0.0.failure()
    }

    /// Returns a runner for the shards that this replica gets. Its signal lets the replica leave.
    pub fn runner(&self) -> ShardRunner {
        ShardRunner::new(self.0.0.assignment.clone(), Some(self.clone()))
    }

    /// Waits for a shard that this replica owns and that no such call or runner has received.
    /// Returns `None` once the replica leaves or its member has stopped.
    ///
    /// Keep the shard until it is revoked. If its work fails, nothing starts that again, and the
    /// problem `shard_failing` follows a minute after the shard is dropped. So prefer
    /// [`Self::runner`].
    ///
    /// # Errors
    ///
    /// None. Failed requests are repeated in the background.
    pub fn next(&self) -> LazyRequest<Option<Shard>> {
        let participant = self.0.0.clone();
        let runtime = participant.assignment.client.runtime();
        LazyRequest::new(runtime, async move { Ok(participant.next().await) })
    }

    /// Revokes all shards, and hands them over as soon as they are dropped. The shutdown of a
    /// replica does the same if another one has joined. A worker calls it before its process ends.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors). The shards then move with the lease.
    pub fn leave(&self) -> Pending<()> {
        let participant = self.0.0.clone();
        participant.leave();
        let runtime = participant.assignment.client.runtime();
        Pending::steps(runtime, async move { participant.left().await })
    }
}

impl Drop for LeaveOnDrop {
    fn drop(&mut self) {
        self.0.leave();
    }
}

impl std::fmt::Debug for Shards {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Shards").field(&self.0.0.assignment).finish()
    }
}

const SINGLETONS: &str = "/quorate/singletons/";

/// The replicas, by their leases. The value is the number of shards.
const REPLICAS: &str = "replicas/";

/// The owned shards, by their numbers. The value is the name of the owner.
const OWNERS: &str = quorate_kv_api::room::SHARD_OWNERS;

/// Every replica reads all owners after a change.
const SHARDS_MAX: u32 = 4_096;
