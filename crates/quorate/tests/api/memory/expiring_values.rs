//! Changes of values that expire.

#![cfg(feature = "serde")]

use std::assert_matches;
use std::time::Duration;

use quorate::error::KvError;
use quorate::history::Keys;
use quorate::{Config, Error, MemoryData, Node, TestClock};

use super::refusal;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const TTL: Duration = Duration::from_mins(5);

fn open() -> Result<(Node, TestClock), quorate::OpenError> {
    let clock = TestClock::new();
    Ok((Node::open(Config::in_memory(&MemoryData::new()).test_clock(&clock))?, clock))
}

#[test]
fn a_put_of_a_value_that_was_read_says_what_becomes_of_its_expiry() -> Outcome {
    let (node, clock) = open()?;
    let plain = node.typed::<u32>("codes/");
    let codes = plain.clone().indexed("by/")?.sorted_index("guesses", |it| *it);
    let lease = node.lease(TTL).wait()?;
    for name in ["ended", "kept", "put back", "unread"] {
        codes.put_with_ttl(name, &0, TTL).wait()?;
    }
    node.txn().then(plain.overwriting("leased", &0)?.lease(&lease)).commit().wait()?;
    clock.advance(TTL / 2).wait()?;
    for name in ["kept", "leased"] {
        let plain_put = node.transact(async |tx| {
            tx.get(&codes, name).await?;
            tx.put(&codes, name, &1).await
        });
        assert_matches!(refusal(plain_put.wait()), KvError::WouldEndExpiry { .. });
    }
    let stated = node.transact(async |tx| {
        tx.put(&codes, "unread", &1).await?;
        tx.get(&codes, "ended").await?;
        tx.put_permanent(&codes, "ended", &1).await?;
        tx.put_keeping_expiry(&codes, "kept", &1).await?;
        tx.put_keeping_expiry(&codes, "leased", &1).await
    });
    stated.wait()?;
    let entry = plain.get("put back").wait()?.ok_or("it has time left")?;
    node.txn().then(plain.putting(&entry, &1)?).commit().wait()?;
    assert_eq!(plain.list().wait()?.len(), 5);
    clock.advance(TTL * 2 / 3).wait()?;
    let names = Vec::from_iter(plain.list().wait()?.into_iter().map(|it| it.name));
    assert_eq!(names, ["ended", "unread"]);
    let late = node.txn().then(plain.putting(&entry, &2)?).commit().wait();
    assert_matches!(refusal(late), KvError::KeyNotFound);
    Ok(())
}

#[test]
fn a_page_and_an_own_write_count_as_reads() -> Outcome {
    let (node, _) = open()?;
    let codes = node.typed::<u32>("codes/");
    codes.put_with_ttl("a", &0, TTL).wait()?;
    let paged = node.transact(async |tx| {
        tx.page(&codes, quorate::typed::PageQuery::first(1)).await?;
        tx.put(&codes, "a", &1).await
    });
    let own = node.transact(async |tx| {
        tx.put_with_ttl(&codes, "b", &0, TTL).await?;
        tx.get(&codes, "b").await?;
        tx.put(&codes, "b", &1).await
    });
    for result in [paged.wait(), own.wait()] {
        assert_matches!(result, Err(Error::Refused(KvError::WouldEndExpiry { .. })));
    }
    Ok(())
}

#[test]
fn an_undo_and_a_restore_bring_back_the_length_of_a_time_to_live() -> Outcome {
    let (node, clock) = open()?;
    let month = Duration::from_hours(30 * 24);
    let put = |key, ttl| node.put_with_ttl(key, "tea", ttl).wait().map(|it| it.header.revision);
    let good = put("restored", month)?;
    put("undone", TTL)?;
    put("restored", TTL)?;
    let bad = put("undone", month)?;
    assert_eq!(node.restore(Keys::key("restored"), good).wait()?.put, 1);
    assert_eq!(node.undo(Keys::key("undone"), bad).commit().wait()?.put, 1);
    clock.advance(TTL * 2).wait()?;
    assert!(node.get("restored").wait()?.is_some() && node.get("undone").wait()?.is_none());
    Ok(())
}
