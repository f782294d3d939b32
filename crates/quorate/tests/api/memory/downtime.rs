//! The time in which no member runs.

use std::thread::sleep;
use std::time::Duration;

use quorate::backup::{self, Restore, RestoreOptions};
use quorate::recipes::{JobOptions, Jobs};
use quorate::{Config, MemoryData, Node, add, put, version};

type Outcome = Result<(), Box<dyn std::error::Error>>;

const TTL: Duration = Duration::from_secs(2);
/// The time of the last tick is known to within a second.
const NIGHT: Duration = Duration::from_millis(3_500);

fn fill(node: &Node) -> Outcome {
    node.put_with_ttl("lasting", "", Duration::from_hours(1)).wait()?;
    let delayed = JobOptions::default().delay(TTL);
    Jobs::new(node, "reminders").enqueue_with(&"call".into(), &delayed).wait()?;
    node.put_with_ttl("code", "1", TTL).wait()?;
    Ok(())
}

#[test]
fn it_counts_before_the_first_request_of_any_kind() -> Outcome {
    let all = [(); 4].map(|()| Config::in_memory(&MemoryData::new()));
    for (position, config) in all.iter().enumerate() {
        let node = Node::open(config.clone())?;
        fill(&node)?;
        if position == 0 { node.kill() } else { node.close().wait()? }
    }
    sleep(NIGHT);
    for (position, config) in all.into_iter().enumerate() {
        let node = Node::open(config)?;
        let is_over = match position {
            0 => node.get("code").wait()?.is_none(),
            1 => node.txn().when(version("code").equals(0)).commit().wait()?.succeeded,
            2 => node.add_with(add("code", 1)).wait()? == 1,
            _ => Jobs::new(&node, "reminders").counts().wait()?.ready == 1,
        };
        assert!(is_over && node.get("lasting").wait()?.is_some(), "request {position}");
    }
    Ok(())
}

#[test]
fn leases_and_claims_begin_again() -> Outcome {
    let ttl = Duration::from_secs(3);
    let config = Config::in_memory(&MemoryData::new());
    let node = Node::open(config.clone())?;
    let jobs = Jobs::new(&node, "jobs").claim_ttl(ttl);
    jobs.enqueue(&"call".into()).wait()?;
    let _job = jobs.claim().wait()?;
    node.put_with(put("leased", "").lease(&node.lease(ttl).wait()?)).wait()?;
    node.kill();
    sleep(NIGHT + Duration::from_secs(1));
    let begun = std::time::Instant::now();
    let node = Node::open(config)?;
    let found =
        (node.get("leased").wait()?.is_some(), Jobs::new(&node, "jobs").counts().wait()?.ready);
    assert!(found == (true, 0) || begun.elapsed() > ttl / 2, "{found:?}");
    Ok(())
}

#[test]
fn a_restore_goes_on_from_its_backup_unless_asked() -> Outcome {
    let node = super::open();
    fill(&node)?;
    let mut saved = Vec::new();
    node.backup(&mut saved)?;
    let begun = std::time::Instant::now();
    let is_in_backup = node.get("code").wait()?.is_some();
    sleep(NIGHT);
    let has_code = |options: RestoreOptions| {
        let config = Config::in_memory(&MemoryData::new());
        backup::restore(&saved[..], &config, &options)?;
        Ok::<_, Box<dyn std::error::Error>>(Node::open(config)?.get("code").wait()?.is_some())
    };
    let is_kept = has_code(Restore::default().into())?;
    // A busy machine may take the rest of the time to live.
    assert!(is_kept || !is_in_backup || begun.elapsed() > NIGHT + TTL / 4);
    assert!(!has_code(Restore::default().counting_elapsed_time())?);
    Ok(())
}
