//! A program that fills its store, and then makes room as the guide shows.
//!
//! The platform begins each *turn* of it, and says when the load ends. Every process runs
//! [`serve`]. The other functions are single calls, and need no runtime.

mod loads;
mod nuisances;
mod ways_out;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::time::Duration;

use quorate::recipes::Delivery;
use quorate::{Client, Error, Range};
use quorate_kv_api::KvError;
use tokio::time::sleep;

pub use self::loads::{TIME_TO_LIVE, check_items};
pub use self::nuisances::Nuisance;
pub use self::ways_out::is_emptied;
use crate::caller::Tried;
use crate::platform::{ensure, millis};

/// What fills the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Load {
    /// Keys that the task of a schedule deletes.
    Values,
    /// Jobs that a runner acknowledges together with a counter.
    Jobs,
    /// New keys with a time to live.
    ExpiringKeys,
    /// New keys on a lease.
    LeasedKeys,
    /// A few keys again and again, so that only their history grows.
    Overwrites,
}

impl Load {
    /// Returns whether its items end after [`TIME_TO_LIVE`].
    pub fn expires(self) -> bool {
        matches!(self, Self::ExpiringKeys | Self::LeasedKeys)
    }
}

/// The choices of one turn.
#[derive(Clone, Copy, Debug)]
pub struct TurnShape {
    /// What fills the store.
    pub load: Load,
    /// The bytes of each value.
    pub value_size: usize,
    /// Whether the schedule of the cleanup is created only when the store is full.
    pub is_schedule_late: bool,
    /// What tries to use up the reserve.
    pub nuisances: &'static [Nuisance],
}

/// How far a turn has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum TurnPhase {
    /// No turn is running.
    #[default]
    Idle,
    /// The load runs until a write is refused.
    Filling,
    /// The load goes on, and the nuisances begin.
    Full,
    /// The load has ended, and the program makes room.
    Emptying,
}

/// What all processes know of the present turn.
#[derive(Default)]
pub struct Turn {
    /// How far the turn has come.
    pub phase: TurnPhase,
    shape: Option<TurnShape>,
    /// How many processes write the load.
    pub writer_count: u32,
    /// Since when no fault has happened; `None` during one.
    pub undisturbed_since: Option<Duration>,
    /// When a write of the load was last acknowledged, and when one was last refused.
    pub last_write: Duration,
    /// When a write of the load was last refused.
    pub last_refusal: Duration,
    /// The bytes of all acknowledged values.
    pub written_size: u64,
    item_count: u64,
    /// The acknowledged items, and until when each must exist unless the program deletes it.
    acknowledged: BTreeMap<u64, Duration>,
    /// The items whose write has failed for certain.
    refused: BTreeSet<u64>,
    /// The jobs that a handler has got.
    handled: BTreeSet<u64>,
    /// How many nuisances have tried to leave something behind.
    lasting_count: u32,
    /// Whether a call has begun to empty the store.
    has_made_room: bool,
    /// The last error of a call that was to make room.
    pub last_error: Option<String>,
}

thread_local! {
    static TURN: RefCell<Turn> = RefCell::default();
}

/// Calls `work` with the turn that all processes of the simulation share.
pub fn turn<T>(work: impl FnOnce(&mut Turn) -> T) -> T {
    TURN.with_borrow_mut(work)
}

/// Lets all processes begin to fill the store.
pub fn begin(shape: TurnShape) {
    TURN.set(Turn { phase: TurnPhase::Filling, shape: Some(shape), ..Turn::default() });
}

/// Takes part in each turn, and never ends.
pub async fn serve(db: Client, is_ready: impl Fn() -> bool) {
    let db = db.namespaced(NAMESPACE);
    loop {
        until(|| phase() != TurnPhase::Idle && is_ready()).await;
        let shape = turn(|it| it.shape).expect("a turn has begun");
        let working = async {
            let nuisances = nuisances::keep_calling(&db, shape.nuisances);
            tokio::join!(loads::fill(&db, shape), nuisances, ways_out::make_room(&db, shape));
            pending().await
        };
        tokio::select! {
            biased;
            () = until(|| phase() == TurnPhase::Idle) => {}
            () = working => {}
        }
    }
}

/// Deletes all that the turns have left.
pub async fn clean_up(db: Client) -> Tried {
    db.delete_prefix(NAMESPACE).await.map(drop)
}

/// Writes what only a store with room takes.
pub async fn write_new_key(db: Client) -> Tried {
    let key = format!("{NAMESPACE}probes/{}", crate::caller::unique());
    db.put(key, vec![0; 2_000]).await.map(drop)
}

/// Creates a delivery without a consumer, and changes for it.
pub async fn hold_changes(db: Client) -> Tried {
    let db = db.namespaced(NAMESPACE);
    held_delivery(&db).create().await?;
    for _ in 0..HELD_COUNT {
        db.put("events/last", vec![0; 8_000]).await?;
    }
    Ok(())
}

/// Checks that the delivery of [`hold_changes`] still has its changes, and removes it.
pub async fn check_held_changes(db: Client) -> Tried {
    let db = db.namespaced(NAMESPACE);
    let delivery = held_delivery(&db);
    let lag = match delivery.lag().await {
        Err(error) if error.is_retryable() => return Err(error),
        lag => lag,
    };
    let is_whole = lag.as_ref().is_ok_and(|it| it.changes >= HELD_COUNT);
    ensure(is_whole, "a peak of the application releases no hold", lag);
    delivery.remove().await
}

fn held_delivery(db: &Client) -> Delivery {
    Delivery::new(db, "delivery", "events/")
}

/// Returns the numbers of the items that are keys.
async fn stored_items(db: &Client) -> Tried<BTreeSet<u64>> {
    let found = db.list(Range::prefix(ITEMS).keys_only()).await?;
    let number = |key: &[u8]| str::from_utf8(&key[ITEMS.len()..]).ok()?.parse().ok();
    Ok(found.iter().filter_map(|it| number(&it.key)).collect())
}

fn phase() -> TurnPhase {
    turn(|it| it.phase)
}

async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(millis(200)).await;
    }
}

fn lacks_room<T>(result: &Tried<T>) -> bool {
    matches!(result, Err(Error::Refused(KvError::NoSpace)))
}

const NAMESPACE: &str = "filling/";
const ITEMS: &str = "items/";
const QUEUE: &str = "jobs";
const HELD_COUNT: u64 = 20;
