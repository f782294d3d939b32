//! The first transaction of an application: an order with an idempotency key, an index and a job.

use std::pin::Pin;

use quorate::recipes::Jobs;
use quorate::{Client, Error, add};

/// Returns a trait object, so that this crate compiles the future, and shows that it is `Send`.
pub fn order(db: Client, id: String) -> Pin<Box<dyn Future<Output = Result<i64, Error>> + Send>> {
    Box::pin(async move {
        let orders = db.typed::<String>("orders/").indexed("by/")?.unique("it", String::clone);
        let shipping = Jobs::<String>::json(&db, "shipping");
        let sale = db.transact_once(id.as_str(), &id, async |tx| {
            let earlier = tx.get(&orders, &id).await?;
            let left = tx.read_and_add(add("stock", -1)).await?;
            tx.put(&orders, &id, earlier.as_ref().unwrap_or(&id)).await?;
            tx.enqueue(&shipping, &id)?;
            Ok::<_, Error>(left)
        });
        Ok(sale.await?.value)
    })
}
