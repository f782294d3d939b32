//! Three replicas of an axum service, each on a single port, and ten workers without data. That
//! port carries the service's requests, the traffic between members, and the workers. The leader
//! shuts down half-way, and no order is lost.
//!
//! ```text
//! cargo run --release --example one_port
//! ```
//!
//! A service needs the feature `axum` of `quorate`, and a worker only `quorate-client`.

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use quorate::recipes::{Mutex, Queue, Session};
use quorate::{Client, ClientCredentials, Cluster, Config, Node, RemoteClients, Security, put};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};

type Failure = Box<dyn Error + Send + Sync>;

const NAMES: [&str; 3] = ["shop-0", "shop-1", "shop-2"];
const WORKER_COUNT: usize = 10;
const ORDER_COUNT: u64 = 60;

// A real service reads these from its secret store. Workers get only the second one.
const MEMBER_SECRET: &str = "only the three replicas of the shop know these words";
const CLIENT_SECRET: &str = "the replicas and the workers of the shop know these";

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let folder = tempfile::tempdir()?;
    let mut replicas = start_replicas(folder.path()).await?;
    let (booked, mut bookings) = mpsc::channel(WORKER_COUNT);
    let mut workers = JoinSet::new();
    for number in 0..WORKER_COUNT {
        // One address is enough: a client finds the other members.
        let address = url(replicas[number % replicas.len()].address);
        let db = quorate::connect([address], ClientCredentials::secret(CLIENT_SECRET)).await?;
        workers.spawn(work(db, booked.clone()));
    }

    for amount in 1..=ORDER_COUNT {
        send_order(replicas[amount as usize % replicas.len()].address, amount).await?;
        if amount == ORDER_COUNT / 2 {
            let mut leader = 0;
            for (index, replica) in replicas.iter().enumerate() {
                if replica.db.status().await?.is_leader() {
                    leader = index;
                }
            }
            replicas.remove(leader).shut_down().await?;
            println!("{} has shut down", NAMES[leader]);
        }
        // Workers end only if they fail.
        tokio::select! {
            _ = bookings.recv() => {}
            Some(ended) = workers.join_next() => ended??,
        }
    }

    let total = read_total(&replicas[0].db).await?;
    println!("{WORKER_COUNT} workers have booked {ORDER_COUNT} orders with a total of {total}");
    workers.shutdown().await;
    for replica in replicas {
        replica.shut_down().await?;
    }
    if total != (1..=ORDER_COUNT).sum::<u64>() {
        return Err("an order was lost or booked twice".into());
    }
    Ok(())
}

/// One process of the service.
struct Replica {
    address: SocketAddr,
    db: Client,
    /// Stands for the signal that ends the process.
    signal: oneshot::Sender<()>,
    server: JoinHandle<Result<(), quorate::Error>>,
}

impl Replica {
    async fn shut_down(self) -> Result<(), Failure> {
        drop(self.signal);
        Ok(self.server.await??)
    }
}

async fn start_replicas(folder: &Path) -> Result<Vec<Replica>, Failure> {
    let mut cluster = Cluster::new("shop");
    let mut listeners = Vec::new();
    for name in NAMES {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        cluster = cluster.member(name, url(listener.local_addr()?));
        listeners.push(listener);
    }
    let mut replicas = Vec::new();
    for (name, listener) in NAMES.into_iter().zip(listeners) {
        let config = Config::new(folder.join(name))
            .named(name)
            .cluster(cluster.clone())
            .over_tcp(Security::shared_secret(MEMBER_SECRET))
            .remote_clients(RemoteClients::secret(CLIENT_SECRET));
        let node = tokio::task::spawn_blocking(|| Node::open(config)).await??;
        let db = node.client();
        let app = Router::new().route("/orders", post(take_order)).with_state(db.clone());
        let address = listener.local_addr()?;
        let (signal, signalled) = oneshot::channel();
        let server = tokio::spawn(node.serve(listener, app, async { drop(signalled.await) }));
        println!("{name} serves everything at {address}");
        replicas.push(Replica { address, db, signal, server });
    }
    Ok(replicas)
}

/// Returns the address of the member behind an HTTP server.
fn url(server: SocketAddr) -> String {
    format!("http://{server}/quorate")
}

/// The handler of the service: it queues the order for the workers.
async fn take_order(State(db): State<Client>, amount: String) -> StatusCode {
    match Queue::new(&db, "queues/orders").add(amount).await {
        Ok(()) => StatusCode::ACCEPTED,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// A worker: it takes orders, and adds each to the total while it holds the lock.
async fn work(db: Client, booked: mpsc::Sender<()>) -> Result<(), Failure> {
    let orders = Queue::new(&db, "queues/orders");
    let ledger = Mutex::new(&Session::start(&db, Duration::from_secs(30)).await?, "locks/ledger");
    loop {
        let amount: u64 = str::from_utf8(&orders.take().await?)?.parse()?;
        let guard = ledger.lock().await?;
        let total = read_total(&db).await? + amount;
        db.txn().fenced(&guard).then(put("total", total.to_string())).commit().await?;
        guard.unlock().await?;
        booked.send(()).await?;
    }
}

async fn read_total(db: &Client) -> Result<u64, Failure> {
    let Some(total) = db.get("total").await? else { return Ok(0) };
    Ok(str::from_utf8(&total.value)?.parse()?)
}

/// A customer: it sends an ordinary HTTP request.
async fn send_order(server: SocketAddr, amount: u64) -> Result<(), Failure> {
    let body = amount.to_string();
    let headers = format!("Host: shop\r\nConnection: close\r\nContent-Length: {}", body.len());
    let mut stream = TcpStream::connect(server).await?;
    stream
        .write_all(format!("POST /orders HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes())
        .await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    if !response.starts_with("HTTP/1.1 202") {
        return Err(format!("the order was refused: {response}").into());
    }
    Ok(())
}
