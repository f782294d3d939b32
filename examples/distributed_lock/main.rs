//! A lock shared by three members, and the use of its fencing token: an isolated holder loses the
//! lock without knowing it, so the protected resource must reject its requests.
//!
//! ```text
//! cargo run --release --example distributed_lock
//! ```

use std::error::Error;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::recipes::RecipeError::RequirementFailed;
use quorate::recipes::{Guard, Mutex, Session};
use quorate::{Cluster, Config, Node, put};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("locks", names);
    let open = |name| {
        let config = Config::new(folder.path().join(name)).named(name).cluster(cluster.clone());
        Node::open(config.in_process(&hub))
    };
    let nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
    let mut printer = Printer::default();

    // A session renews a lease in the background; everything it holds lives as long as the lease.
    let first = Session::start(&nodes[0], Duration::from_secs(5)).wait()?;
    let held_by_a = Mutex::new(&first, "locks/printer").lock().wait()?;
    println!("a holds the lock with token {}", held_by_a.token());
    printer.print("page 1 of a", &held_by_a)?;

    let second = Session::start(&nodes[1], Duration::from_secs(5)).wait()?;
    let lock = Mutex::new(&second, "locks/printer");
    check(lock.try_lock().wait()?.is_none(), "b must not hold the lock as well")?;

    // Member a is isolated. Its lease expires, and b gets the lock.
    println!("a is isolated, b waits for the lock");
    hub.isolate(nodes[0].member_id());
    let held_by_b = lock.lock().wait()?;
    println!("b holds the lock with token {}", held_by_b.token());
    printer.print("page 1 of b", &held_by_b)?;

    // The holder can check whether it has lost the lock. But a process may be paused for any time
    // between the check and its next action.
    check(held_by_a.is_lost(), "a must know that it has lost the lock")?;
    let refused = printer.print("page 2 of a", &held_by_a);
    let refused = refused.err().ok_or("the printer accepted a page of a")?;
    println!("the printer rejects a: {refused}");

    // Data in the store is protected by a fence of the transaction instead.
    hub.heal();
    let late = nodes[0].txn().fenced(&held_by_a).then(put("printed", "2 pages")).commit();
    let is_rejected = matches!(late.wait(), Err(quorate::Error::Recipe(RequirementFailed { .. })));
    check(is_rejected, "the store rejects a")?;
    println!("the store rejects a");
    nodes[1].txn().fenced(&held_by_b).then(put("printed", "1 page")).commit().wait()?;

    held_by_b.unlock().wait()?;
    let third = Session::start(&nodes[2], Duration::from_secs(5)).wait()?;
    let next = Mutex::new(&third, "locks/printer").try_lock().wait()?;
    println!("c holds the lock with token {}", next.ok_or("the lock is free")?.token());
    Ok(())
}

/// A resource outside of the store. All it knows about the lock is the greatest token that it has
/// seen.
#[derive(Default)]
struct Printer {
    newest_token: i64,
}

impl Printer {
    fn print(&mut self, page: &str, guard: &Guard) -> Result<(), String> {
        let token = guard.token();
        if token < self.newest_token {
            return Err(format!("token {token} is older than {}", self.newest_token));
        }
        self.newest_token = token;
        println!("  printed: {page}");
        Ok(())
    }
}

fn check(holds: bool, what: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("this does not hold: {what}")) }
}
