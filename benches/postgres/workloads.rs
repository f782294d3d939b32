//! The calls of a service. The tests `allocations` and `storage_tier` count what they cost.

use std::fmt;

use quorate::recipes::Jobs;
use quorate::{Client, Error, add};

#[derive(Clone, Copy)]
pub(crate) enum Workload {
    /// One of 10,000 values of 256 bytes is overwritten.
    Put,
    /// Two of 100 accounts are read and written.
    Transfer,
    /// An idempotency key, one of so many counters, a value with two indexes, and a job.
    Order(u64),
    /// A job is enqueued, claimed and acknowledged.
    Job,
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
            Self::Put | Self::Job => 10_000,
            Self::Transfer => 100,
            Self::Order(counters) => counters,
        }
    }

    /// Makes one call, which a random number selects.
    pub(crate) async fn call(
        self,
        db: &Client,
        jobs: &Jobs<String>,
        random: u64,
    ) -> Result<(), Error> {
        let count = self.key_count();
        let key = random % count;
        match self {
            Self::Put => db.put(format!("k/{key}"), format!("{random:0256}")).await.map(drop),
            Self::Transfer => {
                transfer(db, [key, (key + 1 + (random >> 32) % (count - 1)) % count]).await
            }
            Self::Order(_) => order(db, jobs, format!("stock/{key}"), random).await,
            Self::Job => {
                jobs.enqueue(&random.to_string()).await?;
                jobs.claim().await?.acknowledge().await
            }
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

async fn order(db: &Client, jobs: &Jobs<String>, stock: String, random: u64) -> Result<(), Error> {
    let orders = db.typed::<Order>("orders/").indexed("by/")?;
    let orders = orders.index("customer", |order| order.customer.clone());
    let orders = orders.unique("reference", |order| order.reference.clone());
    let id = random.to_string();
    let customer = (random % 9_973).to_string();
    let order = Order { customer, reference: id.clone(), note: format!("{random:0200}") };
    let sale = db.transact_once(id.as_str(), &order, async |tx| {
        let left = tx.read_and_add(add(stock.clone(), -1)).await?;
        tx.put(&orders, &id, &order).await?;
        tx.enqueue(jobs, &id)?;
        Ok::<_, Error>(left)
    });
    sale.await.map(drop)
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put => write!(f, "put"),
            Self::Transfer => write!(f, "transfer"),
            Self::Order(counters) => write!(f, "order, {counters} counters"),
            Self::Job => write!(f, "job"),
        }
    }
}
