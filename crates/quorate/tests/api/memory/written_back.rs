//! What was read is written back whole, what is written can be read, and errors show neither.

#![cfg(feature = "serde")]

use std::assert_matches;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate::hub::Hub;
use quorate::recipes::{Jobs, RecipeError};
use quorate::typed::{Encoding, Malformed, PageQuery};
use quorate::{Cluster, Config, Error, MemoryData, Node};
use serde::de::DeserializeOwned;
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
fn no_write_of_its_key_overtakes_a_put_that_reads_first() -> Outcome {
    let node = open();
    let tenant = node.namespaced("a/");
    tenant.typed("users/").put("1", &json!({"logins": 1, "is_blocked": true})).wait()?;
    let old = tenant.typed::<OldUser>("users/");
    old.get("1").wait()?;
    for form in 0..30 {
        let _unawaited = old.put("2", &COUNTED);
        let deletion = match form % 3 {
            0 => tenant.txn().then(old.deleting("2")).commit(),
            1 => node.txn().then(quorate::delete("a/users/2")).commit(),
            _ => node.txn().then(quorate::delete_prefix("a/")).commit(),
        };
        // It must not overtake the deletion of a range either.
        let last = tenant.put("users/3", "{}");
        deletion.wait()?;
        last.wait()?;
        old.put("4", &COUNTED).wait()?;
        assert!(old.get("2").wait()?.is_none(), "{form}");
        assert!(tenant.get("users/3").wait()?.is_some(), "{form}");
    }
    Ok(())
}

#[test]
fn a_member_that_ends_sends_the_puts_that_read_first() -> Outcome {
    for is_dropped in [false, true] {
        let data = MemoryData::new();
        let node = Node::open(Config::in_memory(&data))?;
        let users = node.typed::<OldUser>("users/").keep_unknown_fields();
        users.put("0", &COUNTED).wait()?;
        (0..20).for_each(|name| drop(users.put(&name.to_string(), &COUNTED)));
        if is_dropped {
            drop(node)
        } else {
            node.close().wait()?
        }
        let node = Node::open(Config::in_memory(&data))?;
        assert_eq!(node.typed::<OldUser>("users/").list().wait()?.len(), 20);
    }
    Ok(())
}

#[test]
fn puts_that_read_first_time_out_together() -> Outcome {
    let alone = Config::in_memory(&MemoryData::new()).named("a").in_process(&Hub::new());
    let node = Node::open(alone.cluster(Cluster::of_names("test", ["a", "b", "c"])))?;
    let users = node.with_timeout(Duration::from_millis(200)).typed("users/").keep_unknown_fields();
    // One after the other, they would take ten minutes.
    let puts = Vec::from_iter((0..3_000).map(|_| users.put("1", &COUNTED)));
    for put in puts {
        assert_matches!(put.wait(), Err(Error::TimedOut));
    }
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

/// Reads a stored value in a transaction, changes it, and returns what is stored then.
fn updated<T>(stored: Value, change: fn(&mut T)) -> Result<Option<Value>, Error>
where
    T: Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let node = open();
    node.typed("users/").put("1", &stored).wait()?;
    let users = node.typed::<T>("users/");
    let updating = node.transact(async |tx| {
        let Some(mut user) = tx.get(&users, "1").await? else { return Ok(()) };
        change(&mut user);
        tx.put(&users, "1", &user).await
    });
    updating.wait()?;
    self::stored(&node, "1")
}

#[test]
fn a_field_that_is_read_and_not_written_is_not_unknown() -> Outcome {
    #[derive(Serialize, Deserialize)]
    struct Account {
        cents: u32,
        #[serde(default, skip_serializing)]
        euros: u32,
    }
    let convert = |it: &mut Account| it.cents += 100 * it.euros;
    assert_eq!(updated(json!({"cents": 0, "euros": 5}), convert)?, Some(json!({"cents": 500})));
    let found = updated(json!({"cents": 0, "euros": 5, "x": 1}), convert)?;
    assert_eq!(found, Some(json!({"cents": 500, "x": 1})));
    Ok(())
}

#[test]
fn a_type_that_writes_other_bytes_each_time_keeps_unknown_fields() -> Outcome {
    static NONCE: AtomicU32 = AtomicU32::new(1);
    #[derive(Serialize, Deserialize)]
    struct Sealed {
        #[serde(serialize_with = "fresh")]
        nonce: u32,
    }
    fn fresh<S: serde::Serializer>(_: &u32, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_u32(NONCE.fetch_add(1, Ordering::Relaxed))
    }
    let found = updated(json!({"nonce": 0, "x": 1}), |_: &mut Sealed| {})?;
    assert_eq!(found.ok_or("it was put")?["x"], 1);
    Ok(())
}

#[test]
fn items_without_ids_never_get_the_fields_of_their_neighbours() -> Outcome {
    let list = json!([{"logins": 1}, {"logins": 2, "x": 1}]);
    let count = |all: &mut Vec<OldUser>| all.iter_mut().for_each(|it| it.logins += 1);
    assert_matches!(updated(list.clone(), count), Err(Error::Malformed { .. }));
    // A put that has not read its value does not begin to fail.
    let node = open();
    for name in ["1", "2"] {
        node.typed("users/").put(name, &list).wait()?;
    }
    let lists = node.typed::<Vec<OldUser>>("users/");
    lists.get("2").wait()?;
    let changed = vec![OldUser { logins: 7 }];
    lists.put("1", &changed).wait()?;
    assert_matches!(lists.put("2", &changed).wait(), Err(Error::Malformed { .. }));
    Ok(())
}

#[test]
fn the_wrapper_of_another_encoding_is_no_unknown_field() -> Outcome {
    #[derive(Clone)]
    struct Wrapped;
    impl Encoding for Wrapped {
        fn encode<T: Serialize>(&self, value: &T) -> Result<Vec<u8>, Malformed> {
            Ok(serde_json::to_vec(&json!({ "data": value }))?)
        }

        fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, Malformed> {
            Ok(T::deserialize(&serde_json::from_slice::<Value>(bytes)?["data"])?)
        }
    }
    #[derive(Serialize, Deserialize, Default)]
    #[serde(default)]
    struct Roles {
        #[serde(skip_serializing_if = "Option::is_none")]
        admin: Option<bool>,
    }
    let node = open();
    let roles = node.typed::<Roles>("users/").encoded(Wrapped);
    roles.put("1", &Roles { admin: Some(true) }).wait()?;
    let removing = node.transact(async |tx| {
        tx.get(&roles, "1").await?;
        tx.put(&roles, "1", &Roles::default()).await
    });
    removing.wait()?;
    assert_eq!(stored(&node, "1")?, Some(json!({"data": {}})));
    Ok(())
}

#[test]
fn an_entry_belongs_to_its_namespace() -> Outcome {
    let node = with_blocked_users()?;
    let entry = node.typed::<OldUser>("users/").get("1").wait()?.ok_or("it was put")?;
    let tenant = node.namespaced("tenant/");
    let users = tenant.typed::<OldUser>("users/");
    let compared = tenant.txn().when(users.unchanged(&entry)).commit().wait();
    for result in [users.putting(&entry, &COUNTED).map(drop), compared.map(drop)] {
        assert_matches!(result, Err(Error::Recipe(RecipeError::OtherNamespace)));
    }
    Ok(())
}

#[test]
fn a_value_that_its_type_cannot_read_is_refused() {
    #[derive(Serialize, Deserialize)]
    struct Tags {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        all: Vec<u8>,
    }
    let refused = open().typed("v/").put("1", &Tags { all: Vec::new() }).wait();
    assert_matches!(refused, Err(Error::Malformed { .. }));
}
