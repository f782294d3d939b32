//! The calls of a service. The tests `allocations` and `storage_tier` count what they cost.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate::recipes::Jobs;
use quorate::typed::Indexed;
use quorate::{Client, Error, IdempotencyKey, Txn, add, delete, put, put_with_ttl, version};

/// The default time to live of an idempotency key.
pub(crate) const KEPT_FOR: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, serde::Serialize, serde::Deserialize)]
pub(crate) enum Workload {
    /// One of 10,000 values of 256 bytes is overwritten.
    Put,
    /// Two of 100 accounts are read and written.
    Transfer,
    /// An idempotency key, one of so many counters, a value with two indexes, and a job.
    Order(u64),
    /// The same as one command, without a closure.
    CommandOrder(u64),
    /// A job is enqueued, claimed and acknowledged.
    Job,
    /// The seven keys of an order as plain puts, without reads, comparisons or a timer.
    BareOrder,
    /// A bare order with what no correct one can omit: three comparisons, an addition and a timer.
    CheckedOrder,
    /// The six changes of a job in three plain transactions, without a search or a timer.
    BareJob,
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Order {
    customer: String,
    reference: String,
    note: String,
}

impl Workload {
    /// Returns the number of keys from which a call picks.
    pub(crate) fn key_count(self) -> u64 {
        match self {
            Self::Put | Self::Job | Self::BareOrder | Self::CheckedOrder | Self::BareJob => 10_000,
            Self::Transfer => 100,
            Self::Order(counters) | Self::CommandOrder(counters) => counters,
        }
    }

    /// Makes one call, which a random number selects.
    pub(crate) async fn call(
        self,
        db: &Client,
        jobs: &Jobs<String>,
        random: u64,
        kept_for: Duration,
    ) -> Result<(), Error> {
        let count = self.key_count();
        let key = random % count;
        match self {
            Self::Put => db.put(format!("k/{key}"), format!("{random:0256}")).await.map(drop),
            Self::Transfer => {
                transfer(db, [key, (key + 1 + (random >> 32) % (count - 1)) % count]).await
            }
            Self::Order(_) => Sale::new(db, key, random, kept_for)?.in_closure(db, jobs).await,
            Self::CommandOrder(_) => {
                Sale::new(db, key, random, kept_for)?.in_command(db, jobs).await
            }
            Self::Job => {
                jobs.enqueue(&random.to_string()).await?;
                jobs.claim().await?.acknowledge().await
            }
            Self::BareOrder => bare_order(db, key, random).await,
            Self::CheckedOrder => checked_order(db, key, random).await,
            Self::BareJob => bare_job(db, random).await,
        }
    }
}

async fn transfer(db: &Client, numbers: [u64; 2]) -> Result<(), Error> {
    let accounts = db.typed::<i64>("accounts/");
    let [from, to] = numbers.map(|it| it.to_string());
    let transfer = db.transact(async |tx| {
        let payer = tx.get(&accounts, &from).await?.unwrap_or(0);
        let payee = tx.get(&accounts, &to).await?.unwrap_or(0);
        tx.put(&accounts, &from, &(payer - 1)).await?;
        tx.put(&accounts, &to, &(payee + 1)).await
    });
    transfer.await.map(drop)
}

/// What both forms of an order begin with.
struct Sale {
    orders: Indexed<Order>,
    id: String,
    order: Order,
    stock: String,
    key: IdempotencyKey,
}

impl Sale {
    fn new(db: &Client, stock: u64, random: u64, kept_for: Duration) -> Result<Self, Error> {
        let orders = db.typed::<Order>("orders/").indexed("by/")?;
        let orders = orders.index("customer", |order| order.customer.clone());
        let orders = orders.unique("reference", |order| order.reference.clone());
        let id = random.to_string();
        let customer = (random % 9_973).to_string();
        let order = Order { customer, reference: id.clone(), note: format!("{random:0200}") };
        let key = IdempotencyKey::new(&id).kept_for(kept_for);
        Ok(Self { orders, id, order, stock: format!("stock/{stock}"), key })
    }

    async fn in_closure(self, db: &Client, jobs: &Jobs<String>) -> Result<(), Error> {
        let Self { orders, id, order, stock, key } = self;
        let sale = db.transact_once(key, &order, async |tx| {
            let left = tx.read_and_add(add(stock.clone(), -1)).await?;
            tx.put(&orders, &id, &order).await?;
            tx.enqueue(jobs, &id)?;
            Ok::<_, Error>(left)
        });
        sale.await.map(drop)
    }

    async fn in_command(self, db: &Client, jobs: &Jobs<String>) -> Result<(), Error> {
        let Self { orders, id, order, stock, key } = self;
        let txn = db.txn().then(add(stock, -1)).then_insert(&orders, &id, &order);
        txn.then_enqueue(jobs, &id)?.run_once(key).await.map(drop)
    }
}

async fn bare_order(db: &Client, stock: u64, random: u64) -> Result<(), Error> {
    let [result, order, reference] = new_keys(random);
    let txn = db
        .txn()
        .then(put(result, format!("{random:040}")))
        .then(put(format!("bare/{stock}"), "-1"));
    with_order(txn, [order, reference], random).commit().await.map(drop)
}

async fn checked_order(db: &Client, stock: u64, random: u64) -> Result<(), Error> {
    let keys = new_keys(random);
    let absent = keys.iter().map(|key| version(key.clone()).equals(0));
    let txn = db.txn().when_all(absent);
    let [result, order, reference] = keys;
    let txn = txn.then(put_with_ttl(result, format!("{random:040}"), KEPT_FOR));
    let txn = with_order(txn.then(add(format!("bare/{stock}"), -1)), [order, reference], random);
    txn.commit().await.map(drop)
}

/// Returns the keys that no other order may have: those of its result, its value and its reference.
fn new_keys(id: u64) -> [String; 3] {
    [format!("bare/kept/result/{id}"), format!("bare/o/{id}"), format!("bare/referer/{id}/")]
}

/// Adds the value, its two index entries and the job to a transaction.
fn with_order<Kind>(txn: Txn<Kind>, [key, reference]: [String; 2], random: u64) -> Txn<Kind> {
    let id = random.to_string();
    let customer = random % 9_973;
    let order = format!(r#"{{"customer":"{customer}","reference":"{id}","note":"{random:0200}"}}"#);
    let [payload, ready] = job_keys(["job", "ready"]);
    let puts = [
        put(key, order),
        put(format!("bare/client/{customer}/{id}"), id.clone()),
        put(reference, id.clone()),
        put(payload, id),
        put(ready, "000000"),
    ];
    puts.into_iter().fold(txn, Txn::then)
}

async fn bare_job(db: &Client, random: u64) -> Result<(), Error> {
    let [payload, ready, taken] = job_keys(["job", "ready", "taken"]);
    let enqueue = db.txn().then(put(payload.clone(), random.to_string()));
    enqueue.then(put(ready.clone(), "000000")).commit().await?;
    db.txn().then(delete(ready)).then(put(taken.clone(), "000001")).commit().await?;
    db.txn().then(delete(taken)).then(delete(payload)).commit().await.map(drop)
}

/// Returns keys that ascend like those of jobs and are as long, but mean nothing to the store.
fn job_keys<const COUNT: usize>(kinds: [&str; COUNT]) -> [String; COUNT] {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    kinds.map(|kind| format!("bare/{kind}-{number:027}"))
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put => write!(f, "put"),
            Self::Transfer => write!(f, "transfer"),
            Self::Order(1) => write!(f, "order, one counter"),
            Self::Order(counters) => write!(f, "order, {counters} counters"),
            Self::CommandOrder(counters) => write!(f, "order as a command, {counters} counters"),
            Self::Job => write!(f, "job"),
            Self::BareOrder => write!(f, "bare order"),
            Self::CheckedOrder => write!(f, "checked order"),
            Self::BareJob => write!(f, "bare job"),
        }
    }
}
