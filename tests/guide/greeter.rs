use quorate::{Config, Replica, Replicas, Security};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (security, peers) = (Security::Insecure, Replicas::list(["127.0.0.1:4380"]).voters(1));
    // In production, where one DNS name leads to all replicas, that line is:
    // let (security, peers) = (Security::shared_secret(secret), Replicas::dns("app-peers:4380"));
    let replica = Replica::start(Config::new("data").over_tcp(security), peers)?;
    replica.on_ready().await?;

    let db = replica.client();
    db.put("greeting", "hello").await?; // returns when a majority has it on disk
    let entry = db.get("greeting").await?.ok_or("the greeting is missing")?;
    println!("{}", String::from_utf8_lossy(&entry.value));
    Ok(replica.shutdown().await?)
}
