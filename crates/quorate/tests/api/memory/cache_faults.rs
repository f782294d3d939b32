//! Caches and live settings whose values cannot be read, or cannot be loaded.

use std::time::Duration;

use quorate::auth::{Access, Permission};
use quorate::hub::Hub;
use quorate::recipes::{LiveConfig, RecipeError};
use quorate::{Config, Error, MemoryData, Node, Replica, Replicas, put};

use super::{eventually, open};

fn problems(node: &Node) -> Vec<&'static str> {
    node.problems().iter().map(|problem| problem.name()).collect()
}

#[test]
fn a_value_that_cannot_be_read_is_never_taken_for_a_missing_one() {
    let node = open();
    let open = || node.typed::<u32>("n/").cached().wait().unwrap();
    // One search of the history serves many keys, and a search of its own each of a few.
    for count in [2, 100] {
        let write = |value: &'static str| {
            let puts = (0..count).map(|number| put(format!("n/{number}"), value));
            puts.fold(node.txn(), |txn, it| txn.then(it)).commit().wait().unwrap().header.revision
        };
        write("1");
        node.delete("n/0").wait().unwrap();
        let running = open();
        write("l");
        let last = write("I");
        for cache in [running.clone(), open()] {
            let view = eventually(|| cache.at_least(last).wait().ok());
            assert_eq!(view.iter().flatten().filter(|it| *it.1 == 1).count(), count - 1);
            let error = cache.get("0").unwrap_err();
            assert!(matches!(error, Error::Recipe(RecipeError::BadValue { .. })), "{error}");
            assert!(node.problems()[0].to_string().contains("n/0"));
        }
        node.compact(last).wait().unwrap();
        assert!(open().get("1").is_err() && running.get("1").is_ok());
        let repaired = node.delete_prefix("n/").wait().unwrap().header.revision;
        assert!(running.changed(repaired - 1).wait().unwrap().is_empty());
        eventually(|| problems(&node).is_empty().then_some(()));
    }
}

#[test]
fn a_cache_waits_for_its_cluster_and_holds_the_readiness_back() {
    let hub = Hub::new();
    let start = |name: &str| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        Replica::start(config, Replicas::list(["a", "b"]).voters(2)).unwrap()
    };
    let a = start("a");
    let (open_gate, gate) = std::sync::mpsc::channel::<()>();
    let cache = a.client().cache("p/");
    let error = cache.get("k").unwrap_err();
    assert!(matches!(error, Error::Recipe(RecipeError::CacheNotLoaded { .. })), "{error}");
    assert_eq!((error.http_status(), cache.age()), (503, Duration::MAX));
    let b = start("b");
    eventually(|| b.client().put("p/k", "v").wait().ok());
    cache.changed(0).wait().unwrap();

    let slow = b.client().cache_with("p/", move |_| gate.recv());
    eventually(|| b.readiness().to_string().contains("loading the cache").then_some(()));
    assert!(b.on_ready().wait_timeout(Duration::from_millis(50)).is_none());
    open_gate.send(()).unwrap();
    b.on_ready().wait().unwrap();
    assert!(slow.get("k").unwrap().is_some());
    [a, b].iter().for_each(Replica::kill);
}

#[test]
fn a_lost_permission_and_an_invalid_setting_are_problems_while_their_handles_exist() {
    let node = open();
    let auth = node.auth();
    auth.add_role("r").wait().unwrap();
    auth.grant("r", Permission::prefix("p/", Access::Read)).wait().unwrap();
    auth.add_user("u", None).wait().unwrap();
    auth.grant_role("u", "r").wait().unwrap();
    let cached = node.as_user("u").cached("p/").wait().unwrap();
    auth.revoke_role("u", "r").wait().unwrap();
    eventually(|| (problems(&node) == ["runner_ended"]).then_some(()));
    drop(cached);
    eventually(|| problems(&node).is_empty().then_some(()));

    node.put("size", "many").wait().unwrap();
    let _size = LiveConfig::from_text(&node, "size", 7).wait().unwrap();
    assert_eq!(problems(&node), ["bad_values"]);
    assert!(node.problems()[0].to_string().contains("\"size\""));
}
