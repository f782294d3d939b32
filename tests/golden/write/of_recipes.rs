//! Writes groups of jobs, and indexes in each of their states.

use std::path::Path;

use quorate::limits::PrefixLimits;
use quorate::recipes::RecipeError;
use quorate::settings::Engine;
use quorate::{Client, Error, Node};
use tempfile::TempDir;

use super::folders::{copy, one_member};
use super::recipes::{self, NUMBER_COUNT, NUMBER_ENTRIES, STEP_COUNT, Visits};
use super::services::PARTS;
use super::{Outcome, trim};

/// Writes one member. Each part takes two runs, so that no task of an index removes its marks.
pub(super) fn write(golden: &Path) -> Outcome {
    let live = TempDir::new()?;
    let open = || Node::open(one_member(live.path()).remove(0).engine(Engine::Checkpoint));
    for part in PARTS {
        let end = |node: Node| {
            if part == PARTS[0] {
                return node.close().wait();
            }
            node.kill();
            Ok(())
        };
        let node = open()?;
        build_indexes(&node.namespaced(part))?;
        begin_build(&node.namespaced(part))?;
        end(node)?;
        let node = open()?;
        leave_work(&node.namespaced(part))?;
        end(node)?;
    }
    copy(live.path(), golden);
    trim(golden)
}

/// Builds indexes over values with a duplicate. Later handles have forgotten one of the indexes.
pub(super) fn build_indexes(db: &Client) -> Outcome {
    let values = [
        ("ann", "ann@one.example"),
        ("bob", "bob@two.example"),
        ("carol", "carol@one.example"),
        ("twin", "bob@two.example"),
    ];
    for (name, mail) in values {
        recipes::plain_mails(db).put(name, &mail.to_owned()).wait()?;
    }
    let mails = recipes::mails(db, &Visits::default())?.index("forgotten", String::clone);
    // Unlike `ready`, it waits for the build of a small collection, too.
    let built = mails.reindex().wait();
    let is_duplicate = matches!(built, Err(Error::Recipe(RecipeError::NotUnique { .. })));
    assert!(is_duplicate, "{built:?}");
    Ok(())
}

/// Leaves a build after its first step.
fn begin_build(db: &Client) -> Outcome {
    for number in 0..NUMBER_COUNT {
        let text = format!("{number:03}");
        recipes::plain_numbers(db).put(&text, &text).wait()?;
    }
    db.set_limits(NUMBER_ENTRIES, PrefixLimits::default().keys(STEP_COUNT)).wait()?;
    let numbers = recipes::numbers(db, &Visits::default())?;
    assert!(numbers.ready().wait().is_err(), "the limit lets the build pass");
    assert_eq!(numbers.index_status().wait()?[0].visited, Some(STEP_COUNT));
    Ok(())
}

/// Leaves a marked value, and groups of jobs whose first job is claimed.
pub(super) fn leave_work(db: &Client) -> Outcome {
    recipes::plain_mails(db).put("marked", &"marked@two.example".to_owned()).wait()?;
    let hooks = recipes::hooks(db);
    for hook in ["a1", "a2", "b1", "a3", "b2"] {
        hooks.enqueue_with(&hook.to_owned(), &recipes::options(hook)).wait()?;
    }
    let _abandoned = hooks.claim().wait()?;
    Ok(())
}
