//! Two tenants share a store. One exceeds its limits, and the other does not notice. The service
//! reads their plans from memory.
//!
//! ```sh
//! cargo run --release --example tenants
//! ```

use std::time::Duration;

use quorate::limits::PrefixLimits;
use quorate::{Config, MemoryData, Node, Range};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::open(Config::in_memory(&MemoryData::new()))?;

    // The plan of a tenant is the number of keys that it may store.
    let plans = node.typed::<u64>("plans/");
    let cached = plans.cached().wait()?;
    plans.put("blog", &10).wait()?;
    let revision = plans.put("shop", &1_000).wait()?.header.revision;
    for plan in cached.at_least(revision).wait()?.iter() {
        let (tenant, keys) = plan?;
        let prefix = [b"tenants/", &tenant[..], b"/"].concat();
        let limits = PrefixLimits::default().keys(*keys).writes_per_second(500);
        node.set_limits(prefix, limits).wait()?;
    }
    let plan = cached.get("blog")?.ok_or("the blog has no plan")?;
    println!("the blog may store {plan} keys; the cache is at most {:.1?} behind", cached.age());

    for tenant in ["blog", "shop"] {
        let own = node.namespaced(format!("tenants/{tenant}/"));
        let stored =
            (0..50).try_for_each(|n| own.put(format!("item/{n}"), "text").wait().map(drop));
        match &stored {
            Ok(()) => println!("{tenant}: stored everything"),
            Err(refused) => println!("{tenant}: {refused}"),
        }
        assert_eq!(stored.is_ok(), tenant == "shop");
    }
    for usage in node.list_usage("tenants/").wait()? {
        println!("{}: {} keys, {} bytes", usage.prefix.escape_ascii(), usage.keys, usage.bytes);
    }

    // A page that may be two seconds old rarely waits for the other members.
    let recent = Range::prefix("tenants/shop/").max_staleness(Duration::from_secs(2));
    println!("the shop's page lists {} items", node.list(recent).wait()?.len());
    Ok(())
}
