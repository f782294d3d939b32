//! Barriers at which a number of participants enter and leave together.

use std::time::Duration;

use quorate_kv_api::bookkeeping::{marked, unmarked};
use quorate_kv_api::{Compare, KeyValue, OpResponse, SortOrder, SortTarget};

use super::agreement::CountAgreement;
use super::changes::ChangeFeed;
use super::limit::TimeLimit;
use super::queue_entry::QueueEntry;
use super::session::Session;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{Range, create_revision, delete, mod_revision, put, range};
use crate::client::keys::watch::Watch;

/// A double barrier: participants enter together and leave together. No participant enters before
/// `count` of them are present at the same time, and none leaves before all that entered want to
/// leave.
///
/// The barrier can be reused. A participant that arrives during a round takes part in a later one.
/// With more than `count` participants, those that arrived first form the next round.
///
/// A participant is present as long as its session lives:
///
/// - A participant that crashes before the round begins is no longer counted; the others wait for
///   another one.
/// - A participant that crashes or drops its [`Participation`] during the round has left. The
///   others are not notified, and can leave.
/// - If all participants of a round crash, the next round begins as if they had left.
///
/// All participants must give the same `count`. A different one is rejected with
/// [`RecipeError::CountsDiffer`] while a participant is present.
///
/// ```
/// use quorate::recipes::{DoubleBarrier, Session};
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let session = Session::start(&node, std::time::Duration::from_secs(5)).wait()?;
/// let round = DoubleBarrier::new(&session, "barriers/round", 2);
/// let other = std::thread::spawn({
///     let round = round.clone();
///     move || round.enter().wait()?.leave().wait()
/// });
/// let participation = round.enter().wait()?; // Both are there.
/// participation.leave().wait()?; // Both have left.
/// other.join().expect("no panic")?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct DoubleBarrier {
    session: Session,
    name: String,
    count: u32,
}

impl DoubleBarrier {
    /// Creates a double barrier with this name. Nothing is sent yet.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{DoubleBarrier, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let of_three_workers = DoubleBarrier::new(&session, "round", 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(session: &Session, name: impl Into<String>, count: u32) -> Self {
        Self { session: session.clone(), name: name.into(), count }
    }

    /// Arrives at the barrier and waits until `count` participants are present, as long as
    /// necessary. Dropping the handle halfway withdraws the participant.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{DoubleBarrier, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let participation = DoubleBarrier::new(&session, "round", 1).enter().wait()?;
    /// participation.leave().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The caller does not take part in a round after an error.
    ///
    /// - [`RecipeError::SessionLost`] if the session has ended.
    /// - [`RecipeError::CountsDiffer`] if the barrier is in use with another `count`.
    /// - [`RecipeError::ZeroCount`] if `count` is 0.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn enter(&self) -> LazyRequest<Participation> {
        self.come(None).then(|inside| Ok(inside.expect("there is no time limit")))
    }

    /// Arrives at the barrier, or returns `None` if fewer than `count` participants are present
    /// within `timeout`. The call may take longer by the duration of its requests: when it returns
    /// `None`, the caller is no longer counted and never took part in a round.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::{DoubleBarrier, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let round = DoubleBarrier::new(&session, "barriers/round", 2);
    /// assert!(round.enter_timeout(Duration::from_millis(1)).wait()?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::enter`].
    pub fn enter_timeout(&self, timeout: Duration) -> LazyRequest<Option<Participation>> {
        self.come(Some(timeout))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M111))]
    fn come(&self, timeout: Option<Duration>) -> LazyRequest<Option<Participation>> {
        let barrier = self.clone();
        LazyRequest::new(self.session.client().runtime(), async move {
            let limit = TimeLimit::new(barrier.client(), timeout);
            let mut entry = barrier.enqueue().await?;
            loop {
                let seen = barrier.look().await?;
                let watch = match seen.outlook(entry.revision(), barrier.count as usize) {
                    BarrierVerdict::Inside { round } => {
                        return Ok(Some(Participation { barrier, entry, round }));
                    }
                    BarrierVerdict::Gone => return Err(barrier.session.lost_error()),
                    BarrierVerdict::Begin => {
                        barrier.begin(&entry, seen.revision).await?;
                        continue;
                    }
                    BarrierVerdict::End { round } => {
                        barrier.end(round).await?;
                        continue;
                    }
                    BarrierVerdict::Wait => Watch::key(barrier.round_key()),
                    BarrierVerdict::WaitForDepartures => {
                        Watch::prefix(format!("{}/", barrier.name)).without_puts()
                    }
                };
                let change = barrier.wait(watch.from_revision(seen.revision + 1));
                if limit.wait(barrier.client(), change).await?.is_none() {
                    let no_other_round = barrier.no_round_but(seen.round);
                    match entry
                        .give_up_if(no_other_round, put(barrier.left_key(), marked("")).into())
                        .await?
                    {
                        Some(still) => entry = still,
                        None => return Ok(None),
                    }
                }
            }
        })
    }

    fn client(&self) -> &Client {
        self.session.client()
    }

    async fn enqueue(&self) -> Result<QueueEntry, Error> {
        let name = self.name.clone();
        if self.count == 0 {
            return Err(RecipeError::ZeroCount { name }.into());
        }
        let agreement = CountAgreement::new(&self.participants(), self.count);
        let entry = agreement.enter(&self.session).await?;
        entry.ok_or_else(|| RecipeError::CountsDiffer { name, count: self.count }.into())
    }

    /// Reads the participants that are present and the state of the round.
    async fn look(&self) -> Result<BarrierState, Error> {
        let all = Range::prefix(self.participants())
            .sort(SortTarget::Create, SortOrder::Ascend)
            .keys_only();
        let round = range(Range::key(self.round_key()));
        let txn = self.client().txn().then(range(all)).then(round).commit().await?;
        let revision = txn.header.revision;
        let mut parts = txn.responses.into_iter().map(|part| match part.response {
            Some(OpResponse::Range(found)) => found.kvs,
            _ => Vec::new(),
        });
        let participants = parts.next().unwrap_or_default();
        let round = parts.next().unwrap_or_default().into_iter().next();
        Ok(BarrierState { participants, round: round.as_ref().map(BarrierRound::of), revision })
    }

    /// Begins a round of the first `count` participants, the last of which is `entry`, as they were
    /// read at revision `seen`. Does nothing if one of them has given up since, because that one
    /// reported a timeout.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M110))]
    async fn begin(&self, entry: &QueueEntry, seen: i64) -> Result<(), Error> {
        let is_over = create_revision(self.round_key()).equals(0);
        let nobody_left = mod_revision(self.left_key()).less(seen + 1);
        let last = put(self.round_key(), marked(entry.revision().to_string()));
        let txn =
            self.client().txn().comparing(entry.held()).comparing(is_over).comparing(nobody_left);
        txn.then(last).commit().await?;
        Ok(())
    }

    /// Ends a round after all its participants have left.
    async fn end(&self, round: BarrierRound) -> Result<(), Error> {
        let is_same = self.no_round_but(Some(round));
        self.client().txn().comparing(is_same).then(delete(self.round_key())).commit().await?;
        Ok(())
    }

    /// Returns a comparison that holds while this round lasts; with `None`, while there is no
    /// round.
    fn no_round_but(&self, round: Option<BarrierRound>) -> Compare {
        create_revision(self.round_key()).equals(round.map_or(0, |round| round.revision))
    }

    async fn wait(&self, watch: Watch) -> Result<(), Error> {
        ChangeFeed::during(&self.session, watch).await?.next().await?;
        Ok(())
    }

    /// Waits until all participants of a round have left, and ends it.
    async fn wait_end(&self, round: BarrierRound) -> Result<(), Error> {
        loop {
            let newest = Range::prefix(self.participants())
                .max_create_revision(round.last)
                .sort(SortTarget::Create, SortOrder::Descend)
                .limit(1)
                .keys_only();
            let found = self.client().range(newest).await?;
            let Some(newest) = found.kvs.into_iter().next() else {
                return self.end(round).await;
            };
            let from = found.header.revision + 1;
            let watch = Watch::key(newest.key).from_revision(from).without_puts();
            ChangeFeed::of(self.client(), watch).await?.next().await?;
        }
    }

    fn participants(&self) -> String {
        format!("{}/in/", self.name)
    }

    /// The key that is written when a participant gives up before a round begins.
    fn left_key(&self) -> String {
        format!("{}/left", self.name)
    }

    /// The key that exists during a round. Its value is the revision at which the last participant
    /// arrived.
    fn round_key(&self) -> String {
        format!("{}/round", self.name)
    }
}

/// A round in progress.
#[derive(Clone, Copy)]
struct BarrierRound {
    /// The revision at which it began.
    revision: i64,
    /// The last revision of an arrival that belongs to this round.
    last: i64,
}

impl BarrierRound {
    /// Reads a round from its key. An invalid value becomes a round without participants.
    fn of(kv: &KeyValue) -> Self {
        let text = std::str::from_utf8(unmarked(&kv.value)).ok();
        let last = text.and_then(|text| text.parse().ok()).unwrap_or(0);
        Self { revision: kv.create_revision, last }
    }
}

/// The state of the barrier at one revision.
struct BarrierState {
    /// The participants in the order of their arrival.
    participants: Vec<KeyValue>,
    /// `None` if there is no round.
    round: Option<BarrierRound>,
    revision: i64,
}

/// What the state of the barrier means for one participant.
enum BarrierVerdict {
    /// It takes part in the round.
    Inside { round: BarrierRound },
    /// It is no longer present.
    Gone,
    /// It is the last participant needed, and begins the round.
    Begin,
    /// It ends the round, because all participants have left.
    End { round: BarrierRound },
    /// It waits until another participant begins the round.
    Wait,
    /// It waits until a round ends or a participant before it leaves.
    WaitForDepartures,
}

impl BarrierState {
    /// Returns the outlook of the participant that arrived at `revision`.
    fn outlook(&self, revision: i64, count: usize) -> BarrierVerdict {
        let find = |kv: &KeyValue| kv.create_revision == revision;
        let Some(before) = self.participants.iter().position(find) else {
            return BarrierVerdict::Gone;
        };
        match self.round {
            Some(round) if revision <= round.last => return BarrierVerdict::Inside { round },
            Some(round) if self.participants[0].create_revision > round.last => {
                return BarrierVerdict::End { round };
            }
            Some(_) => return BarrierVerdict::WaitForDepartures,
            None => {}
        }
        match (before + 1).cmp(&count) {
            std::cmp::Ordering::Less => BarrierVerdict::Wait,
            std::cmp::Ordering::Equal => BarrierVerdict::Begin,
            std::cmp::Ordering::Greater => BarrierVerdict::WaitForDepartures,
        }
    }
}

/// The participation in a round of a [`DoubleBarrier`]. Dropping it leaves the round, without
/// waiting for the others.
#[must_use = "dropping this leaves the round"]
pub struct Participation {
    barrier: DoubleBarrier,
    entry: QueueEntry,
    round: BarrierRound,
}

impl Participation {
    /// Returns the number of the round: equal for all its participants, and greater in every later
    /// round.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::{DoubleBarrier, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let barrier = DoubleBarrier::new(&session, "barriers/round", 1);
    /// let first = barrier.enter().wait()?;
    /// assert!(!first.is_lost() && first.lost().wait_timeout(Duration::ZERO).is_none());
    /// let round = first.round();
    /// first.leave().wait()?;
    /// assert!(barrier.enter().wait()?.round() > round);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn round(&self) -> i64 {
        self.round.revision
    }

    /// Returns whether the participation may have ended with the session or its key; see
    /// [`Guard::is_lost`](crate::recipes::Guard::is_lost).
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{DoubleBarrier, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let participation = DoubleBarrier::new(&session, "round", 1).enter().wait()?;
    /// assert!(!participation.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// At a worker or a replica without data, this blocks for a round trip. In a task, await
    /// [`Self::check_lost`].
    pub fn is_lost(&self) -> bool {
        self.check_lost().wait().unwrap_or(true)
    }

    /// Returns what [`Self::is_lost`] does, as a request that can be awaited.
    ///
    /// # Errors
    ///
    /// None: without a response within a second, only the session counts.
    pub fn check_lost(&self) -> Pending<bool> {
        self.entry.check_lost()
    }

    /// Returns a future that completes when the participation [is lost](Self::is_lost).
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{DoubleBarrier, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let participation = DoubleBarrier::new(&session, "round", 1).enter().wait()?;
    /// session.close().wait()?;
    /// participation.lost().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None: the loss is the result.
    pub fn lost(&self) -> Pending<()> {
        self.entry.lost()
    }

    /// Leaves the round and waits until all its participants have left, as long as necessary. The
    /// caller has left even if the call fails or the handle is dropped halfway.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{DoubleBarrier, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let participation = DoubleBarrier::new(&session, "round", 1).enter().wait()?;
    /// participation.leave().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn leave(self) -> LazyRequest<()> {
        let Self { barrier, entry, round } = self;
        LazyRequest::new(barrier.client().runtime(), async move {
            entry.give_up().await?;
            barrier.wait_end(round).await
        })
    }
}

impl std::fmt::Debug for Participation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Participation({}, round {})", self.barrier.name, self.round())
    }
}
