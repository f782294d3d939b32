//! Measures the speed of writing, verifying and restoring backups, compared with a plain copy of
//! the same file: `cargo bench -p quorate-benches --bench backup [MIB]`.
//!
//! One durable member has this amount of data (1,024 MiB by default). Each step ends when its bytes
//! are on disk.

use std::error::Error;
use std::fs::File;
use std::time::Instant;

use quorate::backup::{self, Restore};
use quorate::{Config, Node};
use quorate_benches::keys::fill_size;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> Outcome {
    let size = std::env::args().skip(1).find_map(|argument| argument.parse::<u64>().ok());
    let size = size.unwrap_or(1_024) << 20;
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("backup");
    let copy = folder.path().join("copy");
    let node = Node::open(Config::new(folder.path().join("data")))?;
    fill_size(&node, size)?;

    measure("backup", size, || {
        let file = File::create_new(&path)?;
        node.backup(&file)?;
        Ok(file.sync_all()?)
    })?;
    drop(node);
    measure("copy", size, || {
        std::fs::copy(&path, &copy)?;
        Ok(File::open(&copy)?.sync_all()?)
    })?;
    measure("verify", size, || Ok(backup::verify(File::open(&path)?).map(drop)?))?;
    measure("restore", size, || {
        let config = Config::new(folder.path().join("restored"));
        backup::restore(File::open(&path)?, &config, &Restore::default())?;
        Ok(Node::open(config).map(drop)?)
    })
}

fn measure(step: &str, size: u64, work: impl FnOnce() -> Outcome) -> Outcome {
    let started = Instant::now();
    work()?;
    let rate = size as f64 / (1 << 20) as f64 / started.elapsed().as_secs_f64();
    println!("{step:<8} {rate:>6.0} MiB/s");
    Ok(())
}
