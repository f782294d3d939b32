//! Checks that every call of the public API is simulated: plans generate it, or actors make it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorate_testkit::coverage::{EXEMPT, PLAYED_EXEMPT, SURFACE};
use quorate_testkit::{FaultClass, Faults, Level, Options, run_seed};

/// Returns the code of a source file below `crates`, or of all files below a folder, by their paths
/// within that folder. Comments and the tests at the end of a file are left out.
fn sources(path: &str) -> BTreeMap<String, String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    let mut found = BTreeMap::new();
    let mut paths = vec![root.clone()];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            let entries = std::fs::read_dir(&path).expect("the folder can be listed");
            paths.extend(entries.map(|entry| entry.expect("the folder can be listed").path()));
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("source files are text");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().lines();
        let code: Vec<&str> = code.filter(|line| !line.trim_start().starts_with("//")).collect();
        let name = path.strip_prefix(&root).expect("it is below").to_string_lossy().into_owned();
        found.insert(name, code.join("\n"));
    }
    found
}

fn source(path: &str) -> String {
    sources(path).into_values().collect()
}

/// A public function of the crate `quorate`.
#[derive(Debug)]
struct Function {
    /// The part of the crate and the name, as the tables have them.
    call: String,
    name: String,
    /// The type of a method; empty for other functions.
    owner: String,
    /// The words of its return type.
    returns: BTreeSet<String>,
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// Returns the name that the tables have for a file: its module in a layer of `client`, or its own
/// name.
fn part(file: &str) -> String {
    let file = file.trim_end_matches(".rs");
    let modules: Vec<&str> = file.split('/').collect();
    match modules[..] {
        ["client", "keys", "calls"] => "keys".to_owned(),
        ["client", "keys", "namespace", ..] => "recipes/namespace".to_owned(),
        ["client", "work", "stop"] => "work_stop".to_owned(),
        ["client", "locks" | "transactions" | "work", recipe, ..] => format!("recipes/{recipe}"),
        ["client", "base" | "keys" | "cluster", module, ..] => module.to_owned(),
        ["client", module, ..] | [.., module] => module.to_owned(),
        [] => String::new(),
    }
}

/// Returns the type of the block that a line with `impl` begins.
fn implemented(line: &str) -> &str {
    let mut depth = 0;
    let outside = line.split(|c| {
        depth += i32::from(c == '<') - i32::from(c == '>');
        depth > 0 || c == '>'
    });
    outside.flat_map(words).take_while(|word| *word != "where").last().unwrap_or_default()
}

/// Returns the public functions of a file.
fn functions(file: &str, code: &str) -> Vec<Function> {
    let mut found = Vec::new();
    let mut owner = "";
    let lines: Vec<&str> = code.lines().collect();
    for (number, line) in lines.iter().enumerate() {
        if line.starts_with("impl") {
            owner = implemented(line);
        } else if line.starts_with('}') {
            owner = "";
        }
        let Some((before, rest)) = line.split_once("fn ") else { continue };
        if !before.trim_start().starts_with("pub ") {
            continue;
        }
        let name = words(rest).next().expect("a function has a name").to_owned();
        let end = lines[number..].iter().position(|line| line.ends_with('{')).unwrap_or(0);
        let signature = lines[number..=number + end].concat();
        let returns = signature.rsplit_once(") -> ").map_or("", |(_, returns)| returns);
        let returns = words(returns).map(str::to_owned).collect();
        let call = format!("{}::{name}", part(file));
        found.push(Function { call, name, owner: owner.to_owned(), returns });
    }
    found
}

/// Returns the API: all methods of `Client` and `Node`, wherever they are, and every public
/// function of the module `client` and of the files that add to `Client`. Its backend, and what it
/// shares only with members, the gateway and simulations, are below it.
fn api() -> Vec<Function> {
    let mut api = Vec::new();
    for (file, code) in sources("quorate/src").into_iter().chain(sources("client/src")) {
        let found = functions(&file, &code);
        let below = [
            "client/base/backend.rs",
            "client/base/background.rs",
            "client/cluster/liveness.rs",
            "client/base/observer.rs",
            "client/locks/queue_key.rs",
        ];
        let is_below = below.contains(&&*file);
        let is_whole = (file.starts_with("client") && !is_below)
            || found.iter().any(|function| function.owner == "Client");
        api.extend(found.into_iter().filter(|function| is_whole || function.owner == "Node"));
    }
    api
}

/// Returns whether the code of a simulation calls a function. Many types have methods of one name,
/// so the receiver must be a client, or the code must name or obtain a value of the type.
fn calls(code: &str, function: &Function, api: &[Function]) -> bool {
    let Function { name, owner, .. } = function;
    let has_call = |before: &str, name: &str| {
        ["(", "::<"].iter().any(|after| code.contains(&format!("{before}{name}{after}")))
    };
    match owner.as_str() {
        "" => words(code).any(|word| word == name),
        "Client" => ["db.", "db().", "client()."].iter().any(|receiver| has_call(receiver, name)),
        _ if code.contains(&format!("{owner}::{name}")) => true,
        _ => {
            let mut makers = api.iter().filter(|it| it.returns.contains(owner));
            let has_value = words(code).any(|word| word == owner)
                || makers.any(|maker| has_call(".", &maker.name) || has_call("::", &maker.name));
            has_value && has_call(".", name)
        }
    }
}

/// Returns the calls that no table has and that no simulation makes.
fn unsimulated(api: &[Function]) -> Vec<String> {
    let exempt = EXEMPT.iter().chain(PLAYED_EXEMPT).map(|exempt| exempt.call);
    let known: BTreeSet<&str> = SURFACE.iter().map(|covered| covered.call).chain(exempt).collect();
    let mut simulations: Vec<String> =
        sources("testkit/src/scenarios/recipes").into_values().collect();
    simulations.push(source("testkit/src/scenarios/recipes.rs"));
    simulations.push(source("testkit/src/actors/background_tests.rs"));
    simulations.push(source("testkit/src/scenarios/platform/skipped_release.rs"));
    simulations.push(source("testkit/src/scenarios/leadership.rs"));
    simulations.extend(sources("workloads/src").into_values());
    let is_simulated = |function: &&Function| {
        known.contains(function.call.as_str())
            || simulations.iter().any(|code| calls(code, function, api))
    };
    let missing = api.iter().filter(|function| !is_simulated(function));
    missing.map(|function| format!("{} of {}", function.call, function.owner)).collect()
}

#[test]
fn every_public_call_is_simulated() {
    let api = api();
    let of_client = api.iter().filter(|function| function.owner == "Client").count();
    assert!(of_client >= 55 && api.len() >= 300, "{of_client} of {} were found", api.len());
    assert_eq!(unsimulated(&api), [""; 0], "use these in `recipes`, or add them to a table");
}

#[test]
fn a_new_call_is_missed_wherever_it_is() {
    let code = "impl Client {\n    pub fn count(&self) {\n    }\n}\n\
                impl<T: Into<Bytes>> Novel<T> {\n    pub async fn get(&self) {\n    }\n}\n";
    let missed = unsimulated(&functions("tools/novel.rs", code));
    assert_eq!(missed, ["novel::count of Client", "novel::get of Novel"]);
}

#[test]
fn every_row_of_the_table_refers_to_existing_code() {
    let api = api();
    let all = source("quorate/src") + &source("client/src");
    let exempt = || EXEMPT.iter().chain(PLAYED_EXEMPT);
    for call in SURFACE.iter().map(|covered| covered.call).chain(exempt().map(|it| it.call)) {
        let (_, name) = call.split_once("::").expect("a file and a name");
        let exists = match name.starts_with("impl ") {
            true => all.contains(name),
            false => api.iter().any(|function| function.call == call),
        };
        assert!(exists, "{call} does not exist");
    }
    let draw = ["draw", "watches", "faults", "v2"]
        .map(|file| source(&format!("testkit/src/plan/{file}.rs")))
        .concat();
    let checkers =
        ["oracle", "world"].map(|folder| source(&format!("testkit/src/{folder}"))).concat();
    for covered in SURFACE {
        let generator = format!("fn {}(", covered.generator);
        assert!(draw.contains(&generator), "no {generator}) draws {}", covered.call);
        for checker in covered.checkers {
            let name = format!("\"{checker}\"");
            assert!(checkers.contains(&name), "no {name} judges {}", covered.call);
        }
    }
    assert!(exempt().all(|exempt| !exempt.reason.is_empty()));
}

#[test]
fn every_feature_is_used_and_checked_in_forty_seeds() {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 0..40 {
        let mut options = Options::default();
        if seed % 10 == 0 {
            options.faults = Faults::none().with(FaultClass::Memberships, Level::High);
        }
        let report = run_seed(seed, &options).unwrap_or_else(|error| panic!("{error}"));
        for (name, count) in report.features {
            *counts.entry(name).or_default() += count;
        }
    }
    let listed: BTreeSet<&str> =
        SURFACE.iter().flat_map(|covered| covered.features).copied().collect();
    for feature in &listed {
        let count = counts.get(feature).copied().unwrap_or(0);
        assert!(count > 0, "{feature} was never used: {counts:#?}");
    }
    for feature in counts.keys() {
        assert!(listed.contains(feature), "{feature} is used and not in the table");
    }
}
