//! One loop that runs in one replica, and settings that all replicas read from their memory. It is
//! the program of the guide's page "A leader and shared settings".
//!
//! ```text
//! QUORATE_ALONE=memory cargo run --no-default-features --example leader
//! QUORATE_ALONE=memory quorate put limits/free 10
//! curl 127.0.0.1:8080/limits/free
//! ```

use axum::{Router, extract::Path, extract::State, routing::get};
use quorate::{Cached, Error, Replica, add, recipes::Shard};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    run().await
}

/// Runs the service, in production and in a simulation.
pub(crate) async fn run() -> Result<(), Box<dyn std::error::Error>> {
    let replica = Replica::from_env()?;
    let db = replica.client();
    let limits = db.typed::<u32>("limits/").cache();
    replica.spawn(db.singleton("reports").run(write_reports));
    let app = Router::new().route("/limits/{name}", get(limit)).with_state(limits);
    Ok(replica.serve_http("0.0.0.0:8080", app).await?)
}

async fn write_reports(lead: &Shard) -> Result<(), Error> {
    loop {
        lead.txn().then(add("reports/count", 1)).commit().await?;
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}

async fn limit(limits: State<Cached<u32>>, Path(name): Path<String>) -> Result<String, Error> {
    Ok(limits.get(&name)?.map_or(0, |limit| *limit).to_string())
}
