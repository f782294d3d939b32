//! Random requests of the v3 API.
//!
//! They leave out what the compared versions get wrong and later ones have fixed: nested
//! transactions, options of puts in transactions, leases, maintenance without a user, invalid
//! ranges, and the permissions of the role root. Permissions of one role start at different keys,
//! because etcd otherwise adds a grant a second time instead of replacing it.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Method;
use serde_json::{Value, json};

use super::{AuthCall, Both, pick, without};
use crate::etcd::Version;
use crate::generate::Draw;

pub(super) fn compare(
    both: &mut Both<'_>,
    draw: &mut Draw,
    operations: u64,
    version: Version,
) -> Result<(), String> {
    let mut tokens: BTreeMap<&str, [String; 2]> = BTreeMap::new();
    let mut ask = |path: &str, body: Value, authorization| {
        both.ask(
            &AuthCall { method: Method::POST, uri: format!("/v3/{path}"), body, authorization },
            plain,
        )
    };
    for _ in 0..operations {
        let manages = draw.below(2) == 0;
        let user = if manages && draw.below(8) > 0 { "root" } else { pick(draw, &NAMES) };
        if !tokens.contains_key(user) {
            let login = json!({ "name": user, "password": pick(draw, &PASSWORDS) });
            let issued = ask("auth/authenticate", login, None)?;
            if let [Some(theirs), Some(ours)] = issued.each_ref().map(|it| it["token"].as_str()) {
                tokens.insert(user, [theirs.to_owned(), ours.to_owned()]);
            }
        }
        let (path, body) = if manages { management(draw) } else { keys(draw) };
        let [response, _] = ask(path, body, tokens.get(user).cloned())?;
        if response["code"] == UNAUTHENTICATED {
            tokens.remove(user);
        } else if path == "auth/disable" && response["code"].is_null() {
            // etcd before 3.5.10 refuses tokens while authentication is disabled.
            tokens.clear();
            if version >= Version(3, 5, 0) {
                ask("auth/status", json!({}), None)?;
            }
        }
    }
    Ok(())
}

fn management(draw: &mut Draw) -> (&'static str, Value) {
    let user = pick(draw, &NAMES);
    let role = if draw.below(8) == 0 { user } else { pick(draw, &NAMES[1..]) };
    let login = json!({ "name": user, "password": pick(draw, &PASSWORDS) });
    let (key, end) = pick(draw, &GRANTED);
    let mut range = range(key, end);
    match draw.below(40) {
        0 => ("auth/disable", json!({})),
        1..6 => ("auth/enable", json!({})),
        6..10 => ("auth/user/add", login),
        10 => ("auth/user/changepw", login),
        11 => ("auth/user/delete", json!({ "name": user })),
        12..17 => ("auth/user/grant", json!({ "user": user, "role": role })),
        17 => ("auth/user/grant", json!({ "user": "root", "role": "root" })),
        18 | 19 => ("auth/user/revoke", json!({ "name": user, "role": role })),
        20 | 21 => ("auth/user/get", json!({ "name": pick(draw, &NAMES[..3]) })),
        22 => (pick(draw, &["auth/user/list", "auth/role/list"]), json!({})),
        23..27 => ("auth/role/add", json!({ "name": role })),
        27 => ("auth/role/delete", json!({ "role": role })),
        28 | 29 => ("auth/role/get", json!({ "role": pick(draw, &NAMES[1..]) })),
        30..33 => {
            range["role"] = json!(role);
            ("auth/role/revoke", range)
        }
        _ => {
            range["permType"] = json!(pick(draw, &["READ", "WRITE", "READWRITE"]));
            ("auth/role/grant", json!({ "name": role, "perm": range }))
        }
    }
}

fn keys(draw: &mut Draw) -> (&'static str, Value) {
    let mut any = |ends| range(pick(draw, &["a", "b", "b1", "c"]), pick(draw, ends));
    let [mut one, other] = [(); 2].map(|()| any(&["", "", "d", "e", "g", "\0"]));
    let mut put = any(&[""]);
    match draw.below(4) {
        0 => ("kv/range", one),
        1 => {
            put["prev_kv"] = json!(draw.below(2) == 0);
            ("kv/put", put)
        }
        2 => {
            one["prev_kv"] = json!(draw.below(2) == 0);
            ("kv/deleterange", one)
        }
        _ => {
            let success = json!([{ "request_put": put }]);
            let failure = json!([{ "request_range": other }]);
            ("kv/txn", json!({ "compare": [one], "success": success, "failure": failure }))
        }
    }
}

fn range(key: &str, end: &str) -> Value {
    let mut range = json!({ "key": BASE64_STANDARD.encode(key) });
    if !end.is_empty() {
        range["range_end"] = json!(BASE64_STANDARD.encode(end));
    }
    range
}

/// The HTTP status of a gRPC code differs between versions.
fn plain(_status: u16, body: Value) -> Value {
    without(body, &["cluster_id", "member_id", "raft_term", "token", "error"])
}

const NAMES: [&str; 4] = ["root", "one", "two", ""];
const PASSWORDS: [&str; 2] = ["first", "second"];
const GRANTED: [(&str, &str); 6] =
    [("a", "c"), ("b", ""), ("b1", "d"), ("c", "e"), ("e", "\0"), ("\0", "\0")];
const UNAUTHENTICATED: u64 = 16;
