//! Generates requests of the v2 API from a seed.

use http::Method;

use crate::generate::Draw;

/// A request for both servers.
#[derive(Debug)]
pub(super) enum V2Call {
    /// A request with one response.
    Once { method: Method, uri: String, body: Option<String> },
    /// A request about members or users, with a JSON body.
    Json { method: Method, uri: &'static str, body: &'static str },
    /// Waits for this number of events while [`WAITED`] is changed as often.
    Wait { uri: String, lines: u32 },
}

/// Returns a request while the v2 store is at `index`; `first` is its index when it was empty.
pub(super) fn asked(draw: &mut Draw, index: u64, first: u64) -> V2Call {
    if draw.chance(6) {
        return wait(draw, index, first);
    }
    let method = draw.weighted(&[
        (&Method::GET, 20),
        (&Method::HEAD, 2),
        (&Method::PUT, 55),
        (&Method::POST, 8),
        (&Method::DELETE, 20),
        (&Method::PATCH, 1),
    ]);
    let mut query = Vec::new();
    let mut body = Vec::new();
    let writes = [Method::PUT, Method::POST].contains(method);
    for (name, values, percent) in PARAMETERS {
        let is_usual = match *name {
            "value" | "ttl" | "noValueOnSuccess" | "refresh" => writes,
            "prevExist" => *method == Method::PUT,
            "prevValue" | "prevIndex" => [Method::PUT, Method::DELETE].contains(method),
            "dir" => *method != Method::GET,
            "recursive" => !writes,
            _ => *method == Method::GET,
        };
        let percent = if is_usual { *percent } else { 1 };
        if !draw.chance(percent) {
            continue;
        }
        let value = match *name {
            "prevIndex" if draw.chance(80) => {
                (index - draw.below(6).min(index as usize) as u64).to_string()
            }
            _ => draw.pick(values).expect("each has some").to_string(),
        };
        let parameter = format!("{name}={value}");
        if writes && draw.chance(70) { body.push(parameter) } else { query.push(parameter) }
    }
    let path = draw.pick(&PATHS).expect("there are some");
    let body = (!body.is_empty()).then(|| body.join("&"));
    V2Call::Once { method: method.clone(), uri: uri(path, &query), body }
}

fn wait(draw: &mut Draw, index: u64, first: u64) -> V2Call {
    let mut query = vec!["wait=true".to_owned()];
    // For past events etcd also returns hidden nodes, and a stream only returns one event.
    let is_old = draw.chance(60);
    let lines = if draw.chance(30) { 2 } else { 1 };
    let path = match is_old {
        true => draw.weighted(&[(WAITED, 1), ("/v2/keys/w", 1)]),
        false => draw.weighted(&[(WAITED, 1), ("/v2/keys/w", 1), ("/v2/keys", 2)]),
    };
    if path != WAITED {
        query.push("recursive=true".to_owned());
    }
    let lines = if is_old { 1 } else { lines };
    if lines > 1 {
        query.push("stream=true".to_owned());
    }
    if is_old {
        // It does not go back to events that etcd created itself, because those are not compared.
        let back = if draw.chance(10) { index } else { draw.below(40) as u64 };
        query.push(format!("waitIndex={}", (index + 1).saturating_sub(back).max(first + 1)));
    }
    V2Call::Wait { uri: uri(path, &query), lines }
}

fn uri(path: &str, query: &[String]) -> String {
    if query.is_empty() { path.to_owned() } else { format!("{path}?{}", query.join("&")) }
}

/// Returns requests that are refused or have an empty result, whatever the state.
pub(super) fn others() -> Vec<V2Call> {
    let members = "/v2/members";
    let table = [
        (Method::POST, members, "{}"),
        (Method::POST, members, r#"{"peerURLs":["http://a b"]}"#),
        (Method::POST, members, r#"{"peerURLs":["127.0.0.1:1"]}"#),
        (Method::POST, members, r#"{"peerURLs":["http://127.0.0.1"]}"#),
        (Method::POST, members, r#"{"peerURLs":["http://127.0.0.1:1/x"]}"#),
        (Method::POST, members, r#"{"peerURLs":["ftp://127.0.0.1:1"]}"#),
        (Method::POST, "/v2/members/12", "{}"),
        (Method::PATCH, members, ""),
        (Method::DELETE, members, ""),
        (Method::PUT, "/v2/members/", ""),
        (Method::GET, "/v2/members/12", ""),
        (Method::DELETE, "/v2/members/zz", ""),
        (Method::DELETE, "/v2/members/12", ""),
        (Method::PUT, "/v2/members/12", "{}"),
        (Method::PUT, "/v2/members/12", r#"{"peerURLs":["http://127.0.0.1:9"]}"#),
        (Method::POST, "/v2/machines", ""),
        (Method::POST, "/v2/stats/self", ""),
        (Method::GET, "/v2/stats/x", ""),
        (Method::GET, "/v2/auth/enable", ""),
        (Method::PUT, "/v2/auth/enable", ""),
        (Method::DELETE, "/v2/auth/enable", ""),
        (Method::GET, "/v2/auth/users", ""),
        (Method::GET, "/v2/auth/users/x", ""),
        (Method::DELETE, "/v2/auth/users/x", ""),
        (Method::GET, "/v2/auth/roles", ""),
        (Method::GET, "/v2/auth/roles/root", ""),
        (Method::GET, "/v2/auth/roles/x", ""),
        (Method::DELETE, "/v2/auth/roles/x", ""),
        (Method::GET, "/v2/auth", ""),
        (Method::GET, "/v2/keysx", ""),
    ];
    table.into_iter().map(|(method, uri, body)| V2Call::Json { method, uri, body }).collect()
}

/// The file that waiting requests watch.
pub(super) const WAITED: &str = "/v2/keys/w/f";

/// Few paths, so that requests affect each other.
const PATHS: [&str; 22] = [
    "/v2/keys",
    "/v2/keys/",
    "/v2/keys/a",
    "/v2/keys/a",
    "/v2/keys/a/",
    "/v2/keys/a/b",
    "/v2/keys/a/b",
    "/v2/keys/a/b/c",
    "/v2/keys/a/_h",
    "/v2/keys/a/_h/x",
    "/v2/keys/a%20b",
    "/v2/keys/a%2Fb",
    "/v2/keys/d",
    "/v2/keys/d",
    "/v2/keys/d/e",
    "/v2/keys/d/f",
    "/v2/keys/d/%3C%26%C3%A4",
    "/v2/keys/_s",
    "/v2/keys/q",
    "/v2/keys/q",
    "/v2/keys/a//b",
    "/v2/keys/a/../d",
];

const FLAGS: &[&str] = &["true", "true", "true", "false", "1", "F", "", "yes"];

/// Each parameter with some of its values, and its frequency in requests that use it.
const PARAMETERS: &[(&str, &[&str], u64)] = &[
    ("value", &["", "1", "2", "2", "a+b%26c", "%3Cx%3E", "%zz"], 75),
    ("ttl", &["100", "1000", "5000", "5000", "", "-1", "x"], 20),
    ("dir", &["true", "true", "true", "true", "false", "x"], 25),
    ("prevExist", FLAGS, 25),
    ("prevValue", &["1", "2", "2", "x", ""], 15),
    ("prevIndex", &["0", "1", "7", "x", "-1"], 15),
    ("refresh", FLAGS, 5),
    ("recursive", FLAGS, 40),
    ("sorted", FLAGS, 10),
    ("quorum", FLAGS, 20),
    ("noValueOnSuccess", FLAGS, 5),
    ("wait", &["false", "0", "x"], 2),
    ("stream", FLAGS, 2),
    ("waitIndex", &["0", "3", "x"], 2),
];
