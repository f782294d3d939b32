//! The bad day: a script deletes a prefix of 100,000 keys. The history shows its user and time. An
//! undo brings the keys back in one revision while the service goes on, and a mirror that is fed
//! by a delivery misses nothing.
//!
//! ```sh
//! cargo run --release --example undo
//! ```

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::auth::{Access, Permission};
use quorate::history::ChangeKind;
use quorate::hub::Hub;
use quorate::recipes::Delivery;
use quorate::{ByteSize, Client, Cluster, Config, Error, Event, MemoryData, Node, Range, put};

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A copy of the products outside the cluster, such as a search index.
#[derive(Default)]
struct Mirror {
    products: BTreeMap<Bytes, Bytes>,
    events: usize,
}

fn main() -> Result<(), Failure> {
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let open = |name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        let config = config.cluster(Cluster::of_names("shop", names));
        let config = config.request_timeout(Duration::from_secs(60));
        Node::open(config.keep_history(Duration::from_secs(7 * 86_400), ByteSize::gib(1)))
    };
    let [a, b, c] = [open("a")?, open("b")?, open("c")?];

    let delivery = Delivery::new(&c, "deliveries/mirror", PRODUCTS);
    delivery.create().wait()?;
    let mirror = Arc::new(Mutex::new(Mirror::default()));
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let fed = mirror.clone();
    let consumer = delivery.runner().until(stopped).run(async move |event| feed(&fed, event));
    let consumer = std::thread::spawn(|| consumer.wait());

    fill(&a)?;
    let is_closed = Arc::new(AtomicBool::new(false));
    let service = std::thread::spawn(take_orders(b.client(), is_closed.clone()));

    // The script was meant to delete "products/old/".
    let deleted = script_user(&a)?.delete_prefix(PRODUCTS).wait()?.deleted;
    println!("{deleted} products are gone");
    undo(&a)?;

    is_closed.store(true, Ordering::Relaxed);
    let orders = service.join().map_err(|_| "the service panicked")??;
    println!("the service took {orders} orders meanwhile");
    while delivery.lag().wait()?.changes > 0 && !consumer.is_finished() {
        std::thread::sleep(Duration::from_millis(100));
    }
    drop(stop);
    consumer.join().map_err(|_| "the consumer panicked")??;

    let mirror = mirror.lock();
    let stored = a.list(Range::prefix(PRODUCTS)).wait()?;
    assert_eq!(stored.len(), COUNT);
    assert!(stored.iter().map(|kv| (&kv.key, &kv.value)).eq(&mirror.products));
    assert!(mirror.events >= 3 * COUNT);
    println!("the mirror received {} changes, and equals the store", mirror.events);
    Ok(())
}

/// Finds the deletion, shows what an undo would do, and does it.
fn undo(client: &Client) -> Result<(), Failure> {
    let last_change = || client.history(PRODUCTS).newest_first().next().ok_or("no history");
    // The leader notes the time within about a second.
    let mut culprit = last_change()??;
    while culprit.time.is_none() {
        std::thread::sleep(Duration::from_millis(100));
        culprit = last_change()??;
    }
    assert_eq!(culprit.kind(), ChangeKind::Deleted);
    let ago = culprit.time.and_then(|time| time.elapsed().ok()).unwrap_or_default();
    let user = culprit.user.unwrap_or_default();
    println!("user {user:?} deleted them at revision {}, {ago:.1?} ago", culprit.revision);

    let undo = client.undo(PRODUCTS, culprit.revision);
    let plan = undo.plan().wait()?;
    println!("an undo puts back {} keys; changed again since: {:?}", plan.put, plan.conflicts);

    let begun = Instant::now();
    let restored = undo.skip_conflicts().commit().wait()?;
    let took = begun.elapsed();
    println!("{} keys are back in revision {}, after {took:.1?}", restored.put, restored.revision);
    Ok(())
}

fn fill(client: &Client) -> Result<(), Error> {
    for first in (0..COUNT).step_by(100) {
        let puts =
            (first..first + 100).map(|n| put(format!("{PRODUCTS}{n:06}"), format!("teapot {n}")));
        puts.fold(client.txn(), |txn, put| txn.then(put)).commit().wait()?;
    }
    Ok(())
}

fn script_user(client: &Client) -> Result<Client, Error> {
    let auth = client.auth();
    auth.add_role("catalog").wait()?;
    auth.grant("catalog", Permission::prefix(PRODUCTS, Access::ReadWrite)).wait()?;
    auth.add_user("cleanup-script", None).wait()?;
    auth.grant_role("cleanup-script", "catalog").wait()?;
    Ok(client.as_user("cleanup-script"))
}

/// Returns the handler of the delivery. A repeated change does no harm.
fn feed(mirror: &Mutex<Mirror>, event: &Event) -> Result<(), Infallible> {
    let mut mirror = mirror.lock();
    mirror.events += 1;
    match event.is_delete() {
        true => mirror.products.remove(&event.kv.key),
        false => mirror.products.insert(event.kv.key.clone(), event.kv.value.clone()),
    };
    Ok(())
}

/// Returns the work of the service, which writes other keys all the time.
fn take_orders(client: Client, is_closed: Arc<AtomicBool>) -> impl FnOnce() -> Result<u64, Error> {
    move || {
        let mut orders = 0;
        while !is_closed.load(Ordering::Relaxed) {
            client.put(format!("orders/{orders}"), "one teapot").wait()?;
            orders += 1;
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(orders)
    }
}

const PRODUCTS: &str = "products/";
const COUNT: usize = 100_000;
