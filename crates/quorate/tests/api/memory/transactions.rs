//! Transactions that read, decide and write.

use std::cell::Cell;

use quorate::error::KvError;
use quorate::recipes::{AsyncTransaction, RecipeError};
use quorate::{Client, Error, Range, delete, put};

use super::{Node, open};
use crate::memory::RESPONDS;

async fn number(tx: &AsyncTransaction, key: &str) -> Result<i64, Error> {
    let found = tx.read(key).await?;
    Ok(found.map_or(0, |text| std::str::from_utf8(&text).expect(RESPONDS).parse().expect(RESPONDS)))
}

/// Moves an amount if the balance suffices. Returns whether it did.
fn transfer(client: &Client, from: &str, to: &str, amount: i64) -> bool {
    let moved = client.transact(async |tx| -> Result<bool, Error> {
        let left = number(tx, from).await?;
        let right = number(tx, to).await?;
        if left < amount {
            return Ok(false);
        }
        tx.write(put(from.to_owned(), (left - amount).to_string()));
        tx.write(put(to.to_owned(), (right + amount).to_string()));
        Ok(true)
    });
    moved.wait().expect(RESPONDS).value
}

#[test]
fn transfers_keep_the_sum() {
    let node = open();
    let accounts = ["account/a", "account/b", "account/c"];
    for account in accounts {
        node.put(account, "100").wait().unwrap();
    }
    let threads = [1, 2].map(|thread| {
        let client = node.client();
        std::thread::spawn(move || {
            let mut moved = 0;
            for i in 0..200 {
                let from = accounts[i % 3];
                let to = accounts[(i + thread) % 3];
                moved += i64::from(transfer(&client, from, to, 7 + i as i64 % 5));
            }
            moved
        })
    });
    // While they run, every consistent view has the same sum.
    while threads.iter().any(|thread| !thread.is_finished()) {
        let sum = node.transact(async |tx| -> Result<i64, Error> {
            assert_eq!(tx.read_prefix("account/").await?.len(), 3);
            let [a, b, c] = accounts;
            Ok(number(tx, a).await? + number(tx, b).await? + number(tx, c).await?)
        });
        assert_eq!(sum.wait().unwrap().value, 300);
    }
    for thread in threads {
        assert!(thread.join().unwrap() > 0);
    }
    let balances = accounts.map(|account| {
        let found = node.get(account).wait().unwrap().unwrap();
        std::str::from_utf8(&found.value).unwrap().parse::<i64>().unwrap()
    });
    assert_eq!(balances.iter().sum::<i64>(), 300);
    assert!(balances.iter().all(|balance| *balance >= 0));
}

/// Runs a transaction, and `between` after the reads of its first attempt. Returns whether that
/// attempt was committed.
fn interrupted(
    node: &Node,
    read: impl AsyncFn(&AsyncTransaction) -> Result<(), Error>,
    between: impl Fn(&Node),
) -> bool {
    let attempts = Cell::new(0);
    let done = node.transact(async |tx| -> Result<(), Error> {
        attempts.update(|count| count + 1);
        if attempts.get() == 1 {
            read(tx).await?;
            between(node);
        }
        tx.write(put("result", "written"));
        Ok(())
    });
    let done = done.wait().expect(RESPONDS);
    let written = node.get("result").wait().expect(RESPONDS).expect(RESPONDS);
    assert_eq!(written.mod_revision, done.revision);
    attempts.get() == 1
}

#[test]
fn changed_reads_conflict() {
    let node = open();
    for key in ["r/a", "r/b", "r/c", "other"] {
        node.put(key, "0").wait().unwrap();
    }
    let put = |key: &'static str| move |node: &Node| drop(node.put(key, "1").wait().unwrap());
    let delete = |key: &'static str| move |node: &Node| drop(node.delete(key).wait().unwrap());
    let key = async |tx: &AsyncTransaction| tx.read("r/b").await.map(drop);
    let absent = async |tx: &AsyncTransaction| tx.read("r/x").await.map(drop);
    let range = async |tx: &AsyncTransaction| tx.read_prefix("r/").await.map(drop);

    assert!(interrupted(&node, key, put("other")));
    assert!(!interrupted(&node, key, put("r/b")));
    assert!(!interrupted(&node, key, delete("r/b")));
    assert!(interrupted(&node, absent, put("other")));
    assert!(!interrupted(&node, absent, put("r/x")));
    node.delete("r/x").wait().unwrap();

    assert!(interrupted(&node, range, put("other")), "keys outside do not matter");
    assert!(!interrupted(&node, range, put("r/a")), "a key of the range changed");
    assert!(!interrupted(&node, range, put("r/z")), "a phantom came");
    assert!(!interrupted(&node, range, delete("r/z")), "a key went");
    assert!(!interrupted(&node, range, |node| {
        delete("r/c")(node);
        put("r/c")(node);
    }));
    assert!(interrupted(&node, range, |node| {
        put("r/y")(node);
        delete("r/y")(node);
    }));
    let none = async |tx: &AsyncTransaction| {
        tx.read_prefix("none/").await.map(|found| assert!(found.is_empty()))
    };
    assert!(interrupted(&node, none, put("other")));
    assert!(!interrupted(&node, none, put("none/1")), "a phantom in an empty range");
}

#[test]
fn conflicting_transaction_is_retried_with_new_reads() {
    let node = open();
    node.put("k", "1").wait().unwrap();
    let attempts = Cell::new(0);
    let done = node.transact(async |tx| -> Result<i64, Error> {
        attempts.update(|count| count + 1);
        let found = number(tx, "k").await?;
        if attempts.get() < 4 {
            node.put("k", (10 * attempts.get()).to_string()).await?;
        }
        tx.write(put("k", (found + 1).to_string()));
        Ok(found)
    });
    assert_eq!((done.wait().unwrap().value, attempts.get()), (30, 4));
    let error = node.transact(async |tx| -> Result<(), Error> {
        tx.read("k").await?;
        node.put("k", "0").await?;
        tx.write(put("k", "1"));
        Ok(())
    });
    let error = error.wait();
    let Err(Error::Recipe(cause)) = error else { panic!("{error:?}") };
    assert_eq!(cause, RecipeError::TooManyConflicts { attempts: 100 });
    assert_eq!(&node.get("k").wait().unwrap().unwrap().value[..], b"0");
}

#[test]
fn reads_are_of_one_revision_and_see_own_writes() {
    let node = open();
    for key in ["k/a", "k/b", "k/c"] {
        node.put(key, "old").wait().unwrap();
    }
    let read = node.transact(async |tx| -> Result<_, Error> {
        let first = tx.read("k/a").await?.unwrap();
        node.put("k/b", "new").await?;
        Ok((first, tx.read("k/b").await?.unwrap()))
    });
    let read = read.wait().unwrap();
    assert_eq!(read.value, ("old".into(), "old".into()), "nothing is written: nothing conflicts");
    assert_eq!(read.revision, 4);

    let written = node.transact(async |tx| -> Result<_, Error> {
        tx.write(put("k/d", "mine"));
        tx.write(put("k/a", "mine"));
        tx.write(delete("k/b"));
        tx.write(put("l", "outside"));
        assert_eq!(tx.read("k/a").await?.unwrap(), "mine");
        assert_eq!(tx.read("k/b").await?, None);
        tx.read_prefix("k/").await
    });
    let written = written.wait().unwrap();
    let expected = [("k/a", "mine"), ("k/c", "old"), ("k/d", "mine")];
    let found = written.value.iter().map(|(key, value)| (&key[..], &value[..]));
    assert!(found.eq(expected.map(|(key, value)| (key.as_bytes(), value.as_bytes()))));
    assert_eq!(written.revision, 6);
    let all = node.range(Range::all().keys_only()).wait().unwrap();
    assert!(all.kvs.iter().map(|kv| &kv.key[..]).eq([b"k/a", b"k/c", b"k/d", &b"l"[..]]));
    assert_eq!(node.transact(async |_| Ok::<_, Error>(())).wait().unwrap().revision, 6);
}

#[test]
fn compaction_restarts_a_transaction() {
    let node = open();
    node.put("k", "1").wait().unwrap();
    let attempts = Cell::new(0);
    let done = node.transact(async |tx| -> Result<_, Error> {
        attempts.update(|count| count + 1);
        tx.read("k").await?;
        if attempts.get() == 1 {
            node.put("k", "2").await?;
            node.compact(3).await?;
        }
        tx.read("other").await?;
        Ok(tx.read("k").await?.unwrap())
    });
    assert_eq!((&done.wait().unwrap().value[..], attempts.get()), (&b"2"[..], 2));
}

#[test]
fn errors_are_returned() {
    let node = open();
    #[derive(Debug)]
    enum Mine {
        TooPoor,
        Failed(Error),
    }
    impl From<Error> for Mine {
        fn from(error: Error) -> Self {
            Self::Failed(error)
        }
    }
    let result = node.transact(async |tx| -> Result<(), Mine> {
        tx.write(put("k", "never"));
        Err(Mine::TooPoor)
    });
    assert!(matches!(result.wait(), Err(Mine::TooPoor)));
    assert!(node.get("k").wait().unwrap().is_none());
    for (key, reads, expected) in [
        ("", 0, KvError::EmptyKey),
        ("k", 10_001, KvError::TooManyOperations { count: 10_001, limit: 10_000 }),
    ] {
        let result = node.transact(async |tx| -> Result<(), Mine> {
            for i in 0..reads {
                tx.read(format!("{i}")).await?;
            }
            tx.write(put(key, "never"));
            Ok(())
        });
        let result = result.wait();
        let Err(Mine::Failed(Error::Refused(cause))) = result else { panic!("{result:?}") };
        assert_eq!(cause, expected);
    }
}
