//! Indexes that must not be trusted: incomplete ones, and those of another function.

#![cfg(feature = "serde")]

use std::assert_matches;

use quorate::recipes::RecipeError;
use quorate::typed::Indexed;
use quorate::{Client, Error};

use super::{eventually, open};

type Outcome = Result<(), Box<dyn std::error::Error>>;

fn users(db: &Client) -> Indexed<String> {
    db.typed("users/").indexed("by/").expect("the prefixes differ")
}

fn fill(db: &Client, count: usize) -> Result<(), Error> {
    let plain = db.typed::<String>("users/");
    let puts =
        Vec::from_iter((0..count).map(|it| plain.put(&format!("{it:05}"), &format!("User{it}"))));
    puts.into_iter().try_for_each(|put| put.wait().map(drop))
}

#[test]
fn a_unique_index_admits_no_duplicate_during_its_first_build() -> Outcome {
    let node = open();
    fill(&node, 2_000)?;
    node.typed::<String>("users/").put("twin", &"User0".to_owned()).wait()?;
    let users = users(&node).sorted_unique("mail", String::clone);
    let taken = "User1999".to_owned();
    let inserted = node.txn().then_insert(&users, "a", &taken).commit();
    for result in [users.put("b", &taken).wait().map(drop), inserted.wait().map(drop)] {
        let error = result.unwrap_err();
        assert_matches!(error, Error::Recipe(RecipeError::NotUnique { .. }));
        assert!(!error.to_string().contains("1999"), "{error}");
    }
    users.put("c", &"free".to_owned()).wait()?;
    let dropped = users.drop_index("mail").wait();
    assert_matches!(dropped, Err(Error::Recipe(RecipeError::InvalidSetting { .. })));
    Ok(())
}

#[test]
fn a_changed_function_fails_queries_and_unique_checks_until_the_rebuild() -> Outcome {
    let node = open();
    fill(&node, 300)?;
    let before = users(&node).sorted_unique("mail", String::clone);
    before.ready().wait()?;
    let after = users(&node).sorted_unique("mail", |mail| mail.to_lowercase());
    after.ready().wait()?;
    let mail = "user150".to_owned();
    for result in
        [after.find_one("mail", &mail).wait().map(drop), after.put("new", &mail).wait().map(drop)]
    {
        assert_matches!(result, Err(Error::Recipe(RecipeError::IndexDiffers { .. })));
    }
    assert!(after.get("00150").wait()?.is_some());
    assert!(before.find_one("mail", "User150").wait()?.is_some());
    eventually(|| node.problems().iter().find(|it| it.to_string().contains("reindex")).map(drop));
    after.reindex().wait()?;
    assert!(after.find_one("mail", &mail).wait()?.is_some());
    assert_matches!(
        after.put("new", &mail).wait(),
        Err(Error::Recipe(RecipeError::NotUnique { .. }))
    );
    Ok(())
}

#[test]
fn a_put_finds_a_difference_that_the_sample_has_missed() -> Outcome {
    let node = open();
    fill(&node, 300)?;
    users(&node).index("mail", String::clone).ready().wait()?;
    let after = users(&node).index("mail", |mail| mail.replace("User150", "User150a"));
    assert!(after.find_one("mail", "User7").wait()?.is_some());
    after.put("00150", &"User150".to_owned()).wait()?;
    let found = after.find_one("mail", "User7").wait();
    assert_matches!(found, Err(Error::Recipe(RecipeError::IndexDiffers { .. })));
    Ok(())
}

#[test]
fn entries_that_are_pending_are_no_difference() -> Outcome {
    let node = open();
    users(&node).unique("mail", String::clone).ready().wait()?;
    fill(&node, 300)?;
    let same = users(&node).unique("mail", |mail| mail.clone());
    assert!(same.find_one("mail", "User299").wait()?.is_some());
    Ok(())
}
