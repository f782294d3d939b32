//! First steps with Quorate: open a member, write, read.
//!
//! ```text
//! cargo run --release --example first_steps
//! ```

use std::error::Error;

use quorate::{Config, Node, Range, put, value};

fn main() -> Result<(), Box<dyn Error>> {
    // An application uses a permanent folder and finds its data there the next time.
    let folder = tempfile::tempdir()?;

    // These three lines are enough. `wait` returns once the value is persisted; inside an async
    // function, use `.await` instead.
    let node = Node::open(Config::new(folder.path().join("data")))?;
    node.put("greeting", "hello").wait()?;
    let found = node.get("greeting").wait()?;

    let found = found.ok_or("greeting is absent")?;
    println!("greeting = {}", String::from_utf8_lossy(&found.value));

    // Several changes in one transaction, but only if the greeting has not changed in the meantime.
    let swapped = node
        .txn()
        .when(value("greeting").equals("hello"))
        .then(put("greeting", "good morning"))
        .then(put("greeted-by", "first_steps"))
        .commit()
        .wait()?;
    println!("swapped = {}", swapped.succeeded);

    // Reading several keys, in order.
    for entry in node.list(Range::prefix("greet")).wait()? {
        let key = String::from_utf8_lossy(&entry.key);
        let value = &entry.value;
        println!("{key} = {} (version {})", String::from_utf8_lossy(value), entry.version);
    }

    // Old values can be read at their revision until it is compacted.
    let before = node.get(Range::key("greeting").revision(found.mod_revision)).wait()?;
    println!("before = {}", String::from_utf8_lossy(&before.ok_or("it was there")?.value));

    // Closing is optional. A member that is dropped or killed keeps its data as well.
    node.close().wait()?;
    Ok(())
}
