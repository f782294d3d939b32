//! Typed values that follow a key.

use std::time::Duration;

use quorate::Error;
use quorate::recipes::{LiveConfig, LiveState, RecipeError};

use super::{Node, open};
use crate::memory::RESPONDS;

fn put(node: &Node, value: &str) -> i64 {
    node.put("size", value.to_owned()).wait().expect(RESPONDS).header.revision
}

fn live(node: &Node) -> LiveConfig<u32> {
    LiveConfig::from_text(node, "size", 7).wait().expect(RESPONDS)
}

/// Waits until the state has this revision.
fn until(config: &LiveConfig<u32>, revision: i64) -> LiveState<u32> {
    let mut state = config.state().expect(RESPONDS);
    while state.revision < revision {
        state = config.changed(state.revision).wait().expect(RESPONDS);
    }
    assert_eq!(state.revision, revision);
    state
}

#[test]
fn live_value_follows_its_key() {
    let node = open();
    let config = live(&node);
    assert_eq!((*config.get().unwrap(), config.state().unwrap().problem), (7, None));
    let revision = put(&node, " 8\n");
    assert_eq!(*until(&config, revision).value, 8);
    assert_eq!(*config.get().unwrap(), 8);
    let opened_later = live(&node);
    assert_eq!(
        (*opened_later.get().unwrap(), opened_later.state().unwrap().revision),
        (8, revision)
    );
    let revision = node.delete("size").wait().unwrap().header.revision;
    assert_eq!(*until(&config, revision).value, 7, "without a key the default holds");
    node.put("size2", "1").wait().unwrap();
    let mut changed = config.changed(revision);
    assert!(changed.wait_timeout(Duration::from_millis(1)).is_none());
    let revision = put(&node, "9");
    // One wait is resumed, another one is dropped.
    drop(config.clone().changed(revision));
    assert_eq!(*changed.wait().unwrap().value, 9);
}

#[test]
fn invalid_value_keeps_the_last_valid_one() {
    let node = open();
    let config = live(&node);
    put(&node, "8");
    let bad = put(&node, "many");
    let state = until(&config, bad);
    assert_eq!(*state.value, 8);
    let Some(RecipeError::BadValue { key, revision, reason }) = state.problem else {
        panic!("{state:?}");
    };
    assert_eq!((&key[..], revision), ("size", bad));
    assert!(reason.contains("invalid digit"), "{reason}");
    let good = put(&node, "10");
    let state = until(&config, good);
    assert_eq!((*state.value, state.problem), (10, None));

    put(&node, "worse");
    let opened_later = live(&node).state().unwrap();
    assert_eq!(*opened_later.value, 10, "the history has the last valid value");
    assert!(opened_later.problem.is_some());

    let worst = put(&node, "worst");
    node.compact(worst).wait().unwrap();
    let without_history = live(&node);
    assert!(matches!(without_history.get(), Err(Error::Recipe(RecipeError::BadValue { .. }))));
    let repaired = without_history.changed(0);
    put(&node, "11");
    assert_eq!(*repaired.wait().unwrap().value, 11);
}

#[test]
fn panicking_parser_is_an_invalid_value() {
    let node = open();
    let parse = |value: &[u8]| -> Result<usize, String> {
        assert!(value.len() < 5, "too long for this test");
        Ok(value.len())
    };
    put(&node, "abcd");
    let config = LiveConfig::open(&node, "size", 0, parse).wait().unwrap();
    assert_eq!(*config.get().unwrap(), 4);
    let before = config.state().unwrap().revision;
    put(&node, "abcdef");
    let state = config.changed(before).wait().unwrap();
    assert_eq!(*state.value, 4);
    assert!(matches!(state.problem, Some(RecipeError::BadValue { .. })));
    let before = state.revision;
    put(&node, "abc");
    assert_eq!(*config.changed(before).wait().unwrap().value, 3);
}

#[test]
fn compaction_loses_no_change() {
    let node = open();
    let config = live(&node);
    for i in 0..100 {
        let revision = put(&node, &i.to_string());
        node.compact(revision).wait().unwrap();
    }
    let revision = put(&node, "123");
    assert_eq!(*until(&config, revision).value, 123);
}

#[test]
fn empty_key_is_rejected() {
    let node = open();
    assert!(matches!(LiveConfig::from_text(&node, "", 7).wait(), Err(Error::Refused(_))));
}
