//! The first runner of an application, with payloads in JSON.

use std::pin::Pin;

use quorate::recipes::Jobs;
use quorate::{Client, Error};

/// Returns a trait object, so that this crate compiles the future, and shows that it is `Send`.
pub fn ship(db: Client) -> Pin<Box<dyn Future<Output = Result<(), Error>> + Send>> {
    Box::pin(async move {
        let runner = Jobs::<String>::json(&db, "shipping").runner();
        runner.run(async |job| db.put("shipped", job.payload().clone()).await.map(drop)).await
    })
}
