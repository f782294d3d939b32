//! A program on `etcd-client` without an etcd: only the line that connects differs.
//!
//! ```text
//! cargo run --manifest-path tests/stock/Cargo.toml --example etcd_client
//! ```

use etcd_client::{Channel, Client, LockOptions};
use quorate::hub::Hub;
use quorate::{Config, MemoryData, Replica, Replicas};
use quorate_gateway::Gateway;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let config = Config::in_memory(&MemoryData::new()).named("a").in_process(&Hub::new());
    let replica = Replica::start(config, Replicas::list(["a"]).voters(1))?;
    replica.on_ready().await?;

    // Instead of `Client::connect(["etcd:2379"], None)`:
    let channel = Channel::Custom(Gateway::for_replica(&replica).into_channel());
    let mut etcd = Client::from_channel(channel, None).await?;

    let lease = etcd.lease_grant(10, None).await?.id();
    etcd.lock("lock", Some(LockOptions::new().with_lease(lease))).await?;
    etcd.put("greeting", "hello", None).await?;
    println!("{}", etcd.get("greeting", None).await?.kvs()[0].value_str()?);
    etcd.lease_revoke(lease).await?;
    Ok(replica.shutdown().await?)
}
