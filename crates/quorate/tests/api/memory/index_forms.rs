//! Indexes that share a name or a prefix.

#![cfg(feature = "serde")]

use std::time::Duration;

use quorate::api::AlarmType;
use quorate::limits::PrefixLimits;
use quorate::recipes::{RecipeError, Session};
use quorate::typed::{Indexed, PageQuery};
use quorate::{Client, Error, Range};

use super::{RESPONDS, open};

/// More values than one step of a build or a removal takes.
const COUNT: i64 = 300;

const FORMS: [&str; 4] = ["index", "unique", "sorted", "sorted unique"];

fn users(db: &Client, form: &str) -> Indexed<String> {
    let users = db.with_timeout(Duration::from_mins(2)).typed::<String>("app/users/");
    let users = users.indexed("app/by/").expect("the prefixes differ");
    match form {
        "index" => users.index("mail", String::clone),
        "unique" => users.unique("mail", String::clone),
        "sorted" => users.sorted_index("mail", String::clone),
        "sorted unique" => users.sorted_unique("mail", String::clone),
        _ => users,
    }
}

fn count(db: &Client, range: Range) -> i64 {
    db.range(range.count_only()).wait().expect(RESPONDS).count
}

/// Stores values, and builds two forms of their index.
fn change_form(db: &Client, old: &str, new: &str) -> Indexed<String> {
    let plain = db.typed::<String>("app/users/");
    let puts = Vec::from_iter((0..COUNT).map(|it| plain.put(&it.to_string(), &format!("{it}@"))));
    puts.into_iter().for_each(|put| drop(put.wait().expect(RESPONDS)));
    users(db, old).reindex().wait().expect(RESPONDS);
    users(db, new).reindex().wait().expect(RESPONDS);
    users(db, new)
}

#[test]
fn dropping_a_forgotten_form_leaves_the_declared_one_complete() {
    for (old, new) in FORMS.into_iter().flat_map(|old| FORMS.map(|new| (old, new))) {
        if old == new {
            continue;
        }
        let node = open();
        let live = change_form(&node, old, new);
        let declared = || {
            let all = live.index_status().wait().unwrap();
            Vec::from_iter(all.into_iter().map(|it| (it.is_declared, it.is_ready)))
        };
        assert_eq!(declared(), [(true, true), (false, false)]);
        // Each replica may have seen the forgotten form.
        for _ in 0..2 {
            live.drop_index("mail").wait().unwrap();
            assert_eq!(count(&node, Range::prefix("app/by/mail")), COUNT, "{old} to {new}");
            assert_eq!(count(&node, Range::prefix("app/by/%index/marks/")), 0, "{old} to {new}");
            assert_eq!(declared(), [(true, true)], "{old} to {new}");
        }
        let found = live.find("mail", "299@", PageQuery::all()).wait().unwrap();
        assert_eq!(found.entries.len(), 1);
        assert_eq!(live.put("copy", &"299@".to_owned()).wait().is_err(), new.contains("unique"));
        users(&node, "none").drop_index("mail").wait().unwrap();
        assert_eq!(count(&node, Range::prefix("app/by/")), 0, "{old} to {new}");
    }
}

#[test]
fn a_forgotten_form_can_be_dropped_at_the_limit_of_its_prefix() {
    let node = open();
    let live = change_form(&node, "index", "unique");
    node.set_limits("app/", PrefixLimits::default().keys(0)).wait().unwrap();
    for _ in 0..2 {
        live.drop_index("mail").wait().unwrap();
        assert_eq!(count(&node, Range::prefix("app/by/mail")), COUNT);
        assert_eq!(count(&node, Range::prefix("app/by/%index/marks/")), 0);
    }
}

#[test]
fn a_removal_in_a_full_store_never_costs_the_unique_form() {
    for has_record in [true, false] {
        let node = open();
        let live = change_form(&node, "index", "unique");
        if !has_record {
            node.delete_prefix("app/by/%index/state/mail/index-/").wait().unwrap();
        }
        node.raise_alarm(node.member_id(), AlarmType::NoSpace).wait().unwrap();
        // Sessions use up the reserve, of which the flags of a removal need a part.
        let open_session = || Session::start(&node, Duration::from_mins(5)).wait().ok();
        let sessions: Vec<Session> = std::iter::from_fn(open_session).collect();
        live.drop_index("mail").wait().unwrap();
        sessions.into_iter().for_each(|session| session.close().wait().unwrap());
        node.clear_alarm(node.member_id(), AlarmType::NoSpace).wait().unwrap();
        for _ in 0..2 {
            // There was no room to note the first call, so a repetition may be refused.
            if let Err(error) = live.drop_index("mail").wait() {
                assert!(matches!(error, Error::Recipe(RecipeError::InvalidSetting { .. })));
            }
            assert_eq!(count(&node, Range::prefix("app/by/mail")), COUNT);
            let copy = live.put("copy", &"299@".to_owned()).wait();
            assert_eq!(copy.unwrap_err().http_status(), 409);
        }
    }
}

#[test]
fn a_form_without_a_record_is_a_forgotten_form_too() {
    for new in ["unique", "sorted"] {
        let node = open();
        let live = change_form(&node, "index", new);
        node.delete_prefix("app/by/%index/state/mail/index-/").wait().unwrap();
        live.drop_index("mail").wait().unwrap();
        assert_eq!(count(&node, Range::prefix("app/by/mail")), COUNT, "{new}");
    }
}

#[test]
fn an_index_belongs_to_one_prefix_of_values_in_every_namespace() {
    let put = |db: &Client, values: &str, prefix: &str| {
        let users = db.typed::<u32>(values).indexed(prefix).unwrap().index("it", u32::to_string);
        users.put("a", &1).wait().map(drop).map_err(|error| error.to_string())
    };
    for (first, second, prefix) in [
        ("users/", "v2/users/", "by/"),
        ("v2/users/", "users/", "by/"),
        ("users/", "v2/users/", "v2/by/"),
        ("v2/users/", "users/", "v2/by/"),
    ] {
        let node = open();
        let tenant = node.namespaced("t/");
        put(&tenant, first, prefix).unwrap();
        assert!(put(&tenant, second, prefix).unwrap_err().contains("belongs to"), "{second}");
        let outside = |values| put(&node, &format!("t/{values}"), &format!("t/{prefix}"));
        assert!(outside(first).is_ok() && outside(second).is_err(), "{first} and {second}");
    }
}
