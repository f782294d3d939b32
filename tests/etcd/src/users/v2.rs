//! Random requests of the v2 API.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Method;
use serde_json::{Value, json};

use super::{AuthCall, Both, pick, without};
use crate::generate::Draw;

pub(super) fn compare(both: &mut Both<'_>, draw: &mut Draw, operations: u64) -> Result<(), String> {
    for _ in 0..operations {
        let manages = draw.below(3) > 0;
        let login = if manages && draw.below(8) > 0 { LOGINS[0] } else { pick(draw, &LOGINS) };
        let method = pick(draw, &["GET", "GET", "DELETE", "PUT", "PUT", "PUT", "PUT", "PUT"]);
        let (uri, body) = match manages {
            true => management(draw),
            // etcd checks every request of a guest as if it were not recursive.
            false if login.is_empty() => (format!("keys{}", pick(draw, &PATHS)), json!({})),
            false => {
                (format!("keys{}?recursive={}", pick(draw, &PATHS), draw.below(2) == 0), json!({}))
            }
        };
        let basic = format!("Basic {}", BASE64_STANDARD.encode(login));
        let authorization = (!login.is_empty()).then(|| [basic.clone(), basic]);
        let method: Method = method.parse().map_err(|_| method)?;
        both.ask(&AuthCall { method, uri: format!("/v2/{uri}"), body, authorization }, plain)?;
    }
    Ok(())
}

fn management(draw: &mut Draw) -> (String, Value) {
    let user = pick(draw, &["root", "one"]);
    let role = pick(draw, &["guest", "a", "b"]);
    match draw.below(12) {
        0 | 1 => ("auth/enable".to_owned(), json!({})),
        2 => (format!("auth/{}", pick(draw, &["users", "roles", "roles/root"])), json!({})),
        3..7 => {
            let mut body = json!({ "user": user, "password": pick(draw, &["", "right"]) });
            body[pick(draw, &["roles", "grant", "grant", "revoke", "other"])] = json!([role]);
            (format!("auth/users/{user}"), body)
        }
        _ => {
            let kv = json!({ "read": [pick(draw, &PATTERNS)], "write": [pick(draw, &PATTERNS)] });
            let field = pick(draw, &["permissions", "grant", "revoke"]);
            (format!("auth/roles/{role}"), json!({ "role": role, field: { "kv": kv } }))
        }
    }
}

/// etcd keeps its users in the v2 store, which moves the index. Its lists of nodes have no order.
fn plain(status: u16, body: Value) -> Value {
    json!([status, without(body, &["index", "createdIndex", "modifiedIndex", "nodes"])])
}

const LOGINS: [&str; 6] = ["root:right", "one:right", "one:right", "one:wrong", "", ""];
const PATHS: [&str; 5] = ["/a", "/a/", "/a/b", "/ab", "/c"];
const PATTERNS: [&str; 5] = ["/*", "/a", "/a*", "/a/*", "/c"];
