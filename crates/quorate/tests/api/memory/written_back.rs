//! What was read is written back whole, what is written can be read, and errors show neither.

#![cfg(feature = "serde")]

use std::assert_matches;

use quorate::recipes::Jobs;
use quorate::typed::PageQuery;
use quorate::{Error, Node};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::open;

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
struct OldUser {
    logins: u32,
}

const COUNTED: OldUser = OldUser { logins: 2 };

/// Returns a member with two users that a later version has blocked.
fn with_blocked_users() -> Result<Node, Error> {
    let node = open();
    for name in ["1", "2"] {
        node.typed("users/").put(name, &json!({"logins": 1, "is_blocked": true})).wait()?;
    }
    Ok(node)
}

fn stored(node: &Node, name: &str) -> Result<Option<Value>, Error> {
    Ok(node.typed("users/").get(name).wait()?.map(|it| it.value))
}

#[test]
fn unknown_fields_are_kept_wherever_the_value_is_read() -> Outcome {
    for form in 0..5 {
        let node = with_blocked_users()?;
        let old = node.typed::<OldUser>("users/");
        match form {
            0 => {
                let counting = node.transact(async |tx| {
                    tx.get(&old, "1").await?;
                    tx.put(&old, "1", &COUNTED).await
                });
                counting.wait()?;
            }
            1 => {
                _ = old
                    .indexed("by/")?
                    .sorted_index("n", |it| it.logins)
                    .put("1", &COUNTED)
                    .wait()?
            }
            2 => {
                let entry = old.page(PageQuery::first(1)).wait()?.entries.remove(0);
                node.txn().then(old.putting(&entry, &COUNTED)?).commit().wait()?;
            }
            // Another handle has met the field, in this value or in another one.
            _ => {
                node.typed::<OldUser>("users/").get(["1", "2"][form - 3]).wait()?;
                old.put("1", &COUNTED).wait()?;
            }
        }
        assert_eq!(stored(&node, "1")?, Some(json!({"logins": 2, "is_blocked": true})), "{form}");
    }
    Ok(())
}

#[test]
fn puts_keep_their_order_replace_undecodable_values_and_erase_on_request() -> Outcome {
    let node = with_blocked_users()?;
    let old = node.typed::<OldUser>("users/");
    old.get("1").wait()?;
    let puts = Vec::from_iter((0..50).map(|logins| old.put("1", &OldUser { logins })));
    puts.into_iter().try_for_each(|put| put.wait().map(drop))?;
    assert_eq!(stored(&node, "1")?, Some(json!({"logins": 49, "is_blocked": true})));
    let (_put, deleted) = (old.put("3", &COUNTED), old.delete("3"));
    assert!(deleted.wait()? && stored(&node, "3")?.is_none());
    node.put("users/3", "no JSON").wait()?;
    old.put("3", &COUNTED).wait()?;
    node.txn().then(old.overwriting("2", &COUNTED)?).commit().wait()?;
    assert_eq!(
        [stored(&node, "2")?, stored(&node, "3")?],
        [(); 2].map(|()| Some(json!({"logins": 2})))
    );
    Ok(())
}

#[test]
fn some_of_nothing_is_refused() -> Outcome {
    let node = open();
    let cleared = vec![Some(None::<u8>)];
    let results = [
        node.typed("v/").put("1", &cleared).wait().map(drop),
        node.typed("v/").put("1", &Some(())).wait().map(drop),
        node.typed("v/").put("1", &Some(Value::Null)).wait().map(drop),
        Jobs::json(&node, "jobs").enqueue(&cleared).wait().map(drop),
        node.transact_once("once", 1, async |_| Ok::<_, Error>(Some(()))).wait().map(drop),
    ];
    for result in results {
        assert_matches!(result, Err(Error::Malformed { .. }));
    }
    node.typed("v/").put("1", &vec![None, Some(Some(1))]).wait()?;
    Ok(())
}

#[test]
fn the_text_of_an_error_has_no_stored_value() -> Outcome {
    #[derive(Serialize, Deserialize, Debug)]
    #[serde(deny_unknown_fields)]
    enum Payment {
        Card(u8),
        Transfer { account: bool },
    }
    let node = open();
    for value in [
        r#"{"Card":"4111"}"#,
        r#"{"Card":4111}"#,
        r#"{"Card":4111.5}"#,
        r#""4111""#,
        r#"{"Transfer":{"4111":1}}"#,
        r#"{"Card":"x\", expected 4111"}"#,
    ] {
        node.put("payments/7", value).wait()?;
        let error = node.typed::<Payment>("payments/").get("7").wait().unwrap_err();
        let text = error.to_string();
        assert!(
            text.contains("payments/7") && text.contains("column") && !text.contains("4111"),
            "{text}"
        );
    }
    Ok(())
}
