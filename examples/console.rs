//! Five replicas with jobs, a schedule, shards, deliveries, limits and users, and the console to
//! look at them. Type the name of a replica to kill it. The end of the input ends the program.
//!
//! ```text
//! cargo run --release --example console
//! ```

use std::convert::Infallible;
use std::net::TcpListener;
use std::time::Duration;

use quorate::auth::{Access, Permission};
use quorate::limits::PrefixLimits;
use quorate::recipes::{Assignment, Delivery, JobOptions, Jobs, Schedule};
use quorate::{Client, Config, Error, MemoryData, RemoteClients, Replica, Replicas, Security};
use quorate_gateway::{ConsoleSettings, Gateway};

type Failure = Box<dyn std::error::Error>;

const NAMES: [&str; 5] = ["shop-0", "shop-1", "shop-2", "shop-3", "shop-4"];
const ZONES: [&str; 5] = ["east", "west", "north", "east", "west"];

// A real service reads these from its secret store.
const MEMBER_SECRET: &str = "only the replicas of the shop know all of these words";
const CLIENT_SECRET: &str = "the replicas and the workers of the shop know these";

fn main() -> Result<(), Failure> {
    let replicas = start_replicas()?;
    let mut shards = Vec::new();
    for (name, replica) in NAMES.into_iter().zip(&replicas) {
        let assignment = Assignment::new(&replica.client(), "shop/carts", 16);
        shards.push(assignment.handover_timeout(Duration::from_secs(1)).join(name).wait()?);
    }
    let db = replicas[0].client();
    add_tenant(&db)?;
    start_work(&db)?;

    let gateway = Gateway::for_replica(&replicas[0]).listen("http://127.0.0.1:0");
    let gateway = gateway.with_console(ConsoleSettings::default().writable()).serve()?;
    println!("open {}/console", gateway.urls()[0]);
    for line in std::io::stdin().lines() {
        let line = line?;
        match NAMES.iter().position(|name| *name == line.trim()) {
            Some(index) => replicas[index].kill(),
            None => println!("the replicas are {}", NAMES.join(", ")),
        }
    }
    gateway.close();
    replicas.iter().for_each(Replica::kill);
    Ok(())
}

/// Starts three voters, a stand-by, and a replica without data.
fn start_replicas() -> Result<Vec<Replica>, Failure> {
    let mut listeners = Vec::new();
    let mut addresses = Vec::new();
    for _ in NAMES {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        addresses.push(listener.local_addr()?.to_string());
        listeners.push(listener);
    }
    let mut replicas = Vec::new();
    for (index, listener) in listeners.into_iter().enumerate() {
        let config = Config::in_memory(&MemoryData::new())
            .named(NAMES[index])
            .zone(ZONES[index])
            .at(&addresses[index])
            .without_listener()
            .over_tcp(Security::shared_secret(MEMBER_SECRET))
            .remote_clients(RemoteClients::secret(CLIENT_SECRET));
        let settings = Replicas::list(&addresses[..3]).standbys(1);
        let replica = Replica::start(config, settings.replace_after(Duration::from_mins(5)))?;
        replicas.push(replica.clone());
        std::thread::spawn(move || {
            // A caller that is refused tries again.
            listener.incoming().flatten().for_each(|stream| drop(replica.accept(stream)));
        });
        // The first three create the cluster together.
        if index >= 2 {
            replicas.iter().try_for_each(|replica| replica.on_ready().wait())?;
        }
    }
    Ok(replicas)
}

fn add_tenant(db: &Client) -> Result<(), Error> {
    let auth = db.auth();
    auth.add_role("clerk").wait()?;
    auth.grant("clerk", Permission::prefix("shop/", Access::ReadWrite)).wait()?;
    auth.grant("clerk", Permission::key("config/currency", Access::Read)).wait()?;
    auth.add_user("checkout", None).wait()?;
    auth.grant_role("checkout", "clerk").wait()?;
    let limits = PrefixLimits::default();
    db.set_limits("shop/orders/", limits.keys(50).bytes(1 << 20).writes_per_second(500)).wait()?;
    db.set_limits("billing/", limits.keys(1000).watches(20)).wait()
}

fn start_work(db: &Client) -> Result<(), Error> {
    // Only one of the deliveries gets a consumer.
    let search = Delivery::new(db, "shop/to-search", "shop/orders/");
    search.create().wait()?;
    Delivery::new(db, "billing/to-archive", "shop/orders/").create().wait()?;
    std::thread::spawn(move || search.runner().run(async |_| Ok::<(), Infallible>(())).wait());

    let report = Schedule::every(db, "shop/report", Duration::from_secs(2));
    std::thread::spawn(move || report.runner().run(async |_| Ok::<(), Infallible>(())).wait());

    let shipping = Jobs::new(db, "shop/shipping").attempts_max(1);
    for order in 1..=40 {
        db.as_user("checkout").put(format!("shop/orders/{order}"), "one teapot").wait()?;
        shipping.enqueue(&format!("order {order}").into()).wait()?;
    }
    for _ in 0..3 {
        shipping.claim().wait()?.fail("the carrier does not respond").wait()?;
    }
    let tomorrow = JobOptions::default().delay(DAY);
    Jobs::new(db, "billing/reminders").enqueue_with(&"order 7".into(), &tomorrow).wait().map(drop)
}

const DAY: Duration = Duration::from_hours(24);
