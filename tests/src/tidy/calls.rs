//! Calls, types and attributes that the code may not use.

use syn::visit::{self, Visit};
use syn::{ItemUse, UseTree};

use super::project::{Project, Violation};
use super::rust_file::RustFile;
use super::tokens::{Pattern, Token};

/// Finds calls that would make the consensus core, the state machine or the supervisor depend on
/// anything but its inputs: clocks, threads, random numbers, hash order, environment, files,
/// sockets, output.
///
/// Test code may use them.
#[must_use]
pub fn pure_core_calls(project: &Project) -> Vec<Violation> {
    let (files, mut violations) = project.parsed_below(&PURE_PATHS);
    let patterns: Vec<(Pattern, String)> = IMPURE
        .iter()
        .map(|(code, effect)| {
            (Pattern::new(code), format!("`{code}` ({effect}) is banned in code without I/O"))
        })
        .collect();
    for file in &files {
        let mut found = Vec::new();
        for (pattern, rule) in &patterns {
            let lines = lines_with(pattern, file);
            let lines = lines.into_iter().filter(|line| !file.test_code.contains(*line));
            found.extend(lines.map(|line| file.violation(line, rule)));
        }
        violations.append(&mut found);
    }
    violations.sort();
    violations.dedup();
    violations
}

/// Finds code that is forbidden everywhere: unfinished code, ignored tests, silenced warnings,
/// panicking shortcuts outside tests, and output from the library's crates.
#[must_use]
pub fn forbidden_calls(project: &Project) -> Vec<Violation> {
    let (files, mut violations) = project.parsed();
    for file in &files {
        for forbidden in &FORBIDDEN {
            if !file.is_below(forbidden.folders) {
                continue;
            }
            let rule = format!("`{}` is banned: {}", forbidden.code, forbidden.instead);
            let lines = Pattern::new(forbidden.code).lines_in(&file.tokens);
            let counts = |line: &usize| forbidden.in_tests || !file.test_code.contains(*line);
            let lines = lines.into_iter().filter(counts);
            violations.extend(lines.map(|line| file.violation(line, &rule)));
        }
        for (word, instead) in FORBIDDEN_ATTRIBUTES {
            let lines = attribute_lines(word, &file.tokens);
            let rule = format!("`#[{word}]` is banned: {instead}");
            violations.extend(lines.into_iter().map(|line| file.violation(line, &rule)));
        }
    }
    violations.sort();
    violations
}

/// A piece of code that is forbidden in some folders.
struct ForbiddenCode {
    code: &'static str,
    folders: &'static [&'static str],
    in_tests: bool,
    instead: &'static str,
}

/// Returns the lines of a file with a pattern, in its code or in an import such as `use std::{fs,
/// io};`.
fn lines_with(pattern: &Pattern, file: &RustFile<'_>) -> Vec<usize> {
    let mut lines = pattern.lines_in(&file.tokens);
    let mut imports = Imports::default();
    imports.visit_file(&file.syntax);
    for import in &imports.found {
        lines.extend(pattern.lines_in(import));
    }
    lines
}

/// Collects every imported path in full.
#[derive(Default)]
struct Imports {
    found: Vec<Vec<Token>>,
}

impl Imports {
    fn add(&mut self, node: &UseTree, prefix: &[Token]) {
        let mut path = prefix.to_vec();
        match node {
            UseTree::Path(part) => {
                push_part(&mut path, &part.ident);
                for _ in 0..2 {
                    path.push(token(":", part.ident.span().start().line));
                }
                self.add(&part.tree, &path);
                return;
            }
            UseTree::Group(group) => {
                for inner in &group.items {
                    self.add(inner, prefix);
                }
                return;
            }
            UseTree::Name(name) => push_part(&mut path, &name.ident),
            UseTree::Rename(rename) => push_part(&mut path, &rename.ident),
            UseTree::Glob(glob) => {
                path.push(token("*", glob.star_token.spans[0].start().line));
            }
        }
        // A multi-line import is reported at the line of the last part of the path.
        let line = path.last().map_or(1, |last| last.line);
        path.iter_mut().for_each(|token| token.line = line);
        self.found.push(path);
    }
}

impl<'ast> Visit<'ast> for Imports {
    fn visit_item_use(&mut self, import: &'ast ItemUse) {
        self.add(&import.tree, &[]);
        visit::visit_item_use(self, import);
    }
}

fn push_part(path: &mut Vec<Token>, part: &syn::Ident) {
    path.push(token(&part.to_string(), part.span().start().line));
}

fn token(text: &str, line: usize) -> Token {
    Token { text: text.to_owned(), line }
}

/// Returns the lines with an attribute that begins with a word, also within `cfg_attr`.
fn attribute_lines(word: &str, tokens: &[Token]) -> Vec<usize> {
    let mut lines = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let rest = tokens[index + 1..].iter().map(|token| token.text.as_str());
        let mut rest = rest.skip_while(|text| *text == "!");
        if token.text != "#" || rest.next() != Some("[") {
            continue;
        }
        let first = rest.next();
        let applies = first == Some(word)
            || (first == Some("cfg_attr")
                && rest.take_while(|text| *text != "]").any(|text| text == word));
        if applies {
            lines.push(token.line);
        }
    }
    lines
}

const PURE_PATHS: [&str; 4] = [
    "crates/raft-node/src/core/",
    "crates/raft-node/src/core.rs",
    "crates/mvcc/src/",
    "crates/supervisor/src/",
];

const IMPURE: [(&str, &str); 26] = [
    ("Instant::now", "clock"),
    ("SystemTime", "clock"),
    ("std::time::Instant", "clock"),
    ("std::time::*", "clock"),
    ("std::thread", "thread"),
    ("thread::", "thread"),
    ("thread_local!", "thread"),
    ("rand::", "random number"),
    ("random()", "random number"),
    ("random::<", "random number"),
    ("thread_rng", "random number"),
    ("getrandom", "random number"),
    ("HashMap", "hash order"),
    ("HashSet", "hash order"),
    ("RandomState", "hash order"),
    ("std::collections::*", "hash order"),
    ("std::env", "environment"),
    ("env::", "environment"),
    ("std::fs", "file"),
    ("fs::", "file"),
    ("std::net", "socket"),
    ("std::*", "anything"),
    ("println!", "output"),
    ("eprintln!", "output"),
    ("print!", "output"),
    ("eprint!", "output"),
];

const EVERYWHERE: &[&str] = &["crates/", "examples/", "tests/", "benches/"];
const LIBRARY: &[&str] = &["crates/"];
const KIT: &[&str] = &["crates/testkit/"];
const ASSERT_IT: &str = "the tests build this crate without debug assertions, so use `assert!`";
const RETURN_IT: &str = "a library does not print; return or record it";
const FINISH_IT: &str = "unfinished code is not committed";

const FORBIDDEN: [ForbiddenCode; 12] = [
    ForbiddenCode { code: "debug_assert!", folders: KIT, in_tests: true, instead: ASSERT_IT },
    ForbiddenCode { code: "debug_assert_eq!", folders: KIT, in_tests: true, instead: ASSERT_IT },
    ForbiddenCode { code: "debug_assert_ne!", folders: KIT, in_tests: true, instead: ASSERT_IT },
    ForbiddenCode {
        code: "client.backend.cluster_version()",
        folders: &[
            "crates/client/src/client/cluster/",
            "crates/client/src/client/keys/",
            "crates/client/src/client/locks/",
            "crates/client/src/client/transactions/",
            "crates/client/src/client/typed/",
            "crates/client/src/client/work/",
        ],
        in_tests: false,
        instead: "it may not be known yet, so let the write wait at the gate of versions",
    },
    ForbiddenCode { code: "todo!", folders: EVERYWHERE, in_tests: true, instead: FINISH_IT },
    ForbiddenCode {
        code: "unimplemented!",
        folders: EVERYWHERE,
        in_tests: true,
        instead: FINISH_IT,
    },
    ForbiddenCode {
        code: ".unwrap()",
        folders: EVERYWHERE,
        in_tests: false,
        instead: "return an error, or `expect` with the reason why it holds",
    },
    ForbiddenCode { code: "println!", folders: LIBRARY, in_tests: true, instead: RETURN_IT },
    ForbiddenCode { code: "print!", folders: LIBRARY, in_tests: true, instead: RETURN_IT },
    ForbiddenCode { code: "dbg!", folders: EVERYWHERE, in_tests: true, instead: FINISH_IT },
    ForbiddenCode { code: "eprintln!", folders: LIBRARY, in_tests: false, instead: RETURN_IT },
    ForbiddenCode { code: "eprint!", folders: LIBRARY, in_tests: false, instead: RETURN_IT },
];

const FORBIDDEN_ATTRIBUTES: [(&str, &str); 2] = [
    ("ignore", "a test that does not run proves nothing"),
    ("allow", "fix the cause, or use `#[expect(…, reason = \"…\")]`"),
];

#[cfg(test)]
mod tests {
    use super::super::SourceFile;
    use super::*;

    type Rule = fn(&Project) -> Vec<Violation>;

    const CORE: &str = "crates/raft-node/src/core/node.rs";

    /// Checks the lines that a rule reports; each message must contain `expected`.
    fn check(rule: Rule, path: &str, text: &str, lines: &[usize], expected: &str) {
        let file = SourceFile { path: path.to_owned(), text: text.to_owned() };
        let found = rule(&Project::from_files(vec![file]));
        let found_lines: Vec<usize> = found.iter().map(|violation| violation.line).collect();
        assert_eq!(found_lines, lines, "{text}: {found:?}");
        assert!(found.iter().all(|found| found.rule.contains(expected)), "{text}: {found:?}");
    }

    #[test]
    fn each_side_effect_is_forbidden_in_the_core() {
        let check = |text: &str, effect: &str| check(pure_core_calls, CORE, text, &[2], effect);
        check("fn f() {\nlet now = Instant::now(); }", "clock");
        check("fn f(\nat: SystemTime) {}", "clock");
        check("\nuse std::time::{Duration, Instant};", "clock");
        check("\nuse std::time::Instant as Clock;", "clock");
        check("fn f() {\nthread::sleep(a); }", "thread");
        check("\nuse std::thread;", "thread");
        check("\nuse rand::Rng;", "random number");
        check("fn f() {\nlet a: u64 = random(); }", "random number");
        check("fn f() {\nlet a = random::<u64>(); }", "random number");
        check("\nuse std::collections::HashMap;", "hash order");
        check("\nuse std::collections::{BTreeMap, hash_map::RandomState};", "hash order");
        check("\nuse std::collections::*;", "hash order");
        check("struct A {\nb: HashSet<u64> }", "hash order");
        check("\nuse std::env;", "environment");
        check("\nuse std::fs;", "file");
        check("\nuse std::net::SocketAddr;", "socket");
        check("fn f() {\nprintln!(\"a\"); }", "output");
        check("fn f() { vec![\neprintln!(\"a\")]; }", "output");
    }

    #[test]
    fn an_import_over_several_lines_is_reported_at_its_part() {
        let text = "use std::{\n    collections::BTreeMap,\n    fs,\n};\n";
        check(pure_core_calls, CORE, text, &[3], "file");
    }

    #[test]
    fn every_pure_file_is_checked_and_no_other() {
        let check = |path: &str, lines: &[usize]| {
            check(pure_core_calls, path, "use std::net::SocketAddr;", lines, "socket");
        };
        check("crates/mvcc/src/lib.rs", &[1]);
        check("crates/mvcc/src/watch/group.rs", &[1]);
        check("crates/raft-node/src/core.rs", &[1]);
        check("crates/raft-node/src/core/read.rs", &[1]);
        check("crates/raft-node/src/driver/consensus.rs", &[]);
        check("crates/mvcc/tests/long.rs", &[]);
    }

    #[test]
    fn pure_code_and_tests_pass() {
        let check = |text: &str| check(pure_core_calls, CORE, text, &[], "");
        check("use std::collections::BTreeMap;\nuse std::time::Duration;\n");
        check("use quorate_types::Instant;\nfn f(now: Instant) -> Instant { now }\n");
        check("mod random;\nuse random::Seeded;\nstruct A { random: Seeded }\n");
        check("/// Never calls `Instant::now()`.\nfn f() { a(\"HashMap\"); } // std::fs\n");
        check("#[cfg(test)]\nmod tests {\nuse std::collections::HashMap;\n}\n");
    }

    #[test]
    fn a_test_module_in_its_own_file_is_test_code() {
        let files = [
            (CORE, "#[cfg(test)]\nmod tests;\nmod more;\n"),
            ("crates/raft-node/src/core/node/tests.rs", "use std::thread;"),
            ("crates/raft-node/src/core/node/more.rs", "use std::thread;"),
        ];
        let files =
            files.map(|(path, text)| SourceFile { path: path.to_owned(), text: text.to_owned() });
        let found = pure_core_calls(&Project::from_files(files.to_vec()));
        let paths: Vec<&str> = found.iter().map(|violation| violation.path.as_str()).collect();
        assert_eq!(paths, ["crates/raft-node/src/core/node/more.rs"]);
    }

    #[test]
    fn unfinished_and_careless_code_is_forbidden() {
        let check = |text: &str, lines: &[usize], word: &str| {
            check(forbidden_calls, "crates/quorate/src/member/node.rs", text, lines, word);
        };
        check("fn f() {\ntodo!() }", &[2], "`todo!`");
        check("fn f() {\nunimplemented!(\"later\") }", &[2], "`unimplemented!`");
        check("fn f() {\na\n.unwrap(); }", &[3], "`.unwrap()`");
        check("fn f() {\nprintln!(\"a\") }", &[2], "`println!`");
        check("fn f() {\neprintln!(\"a\") }", &[2], "`eprintln!`");
        check("fn f() {\ndbg!(a); }", &[2], "`dbg!`");
        check("#![allow(missing_docs)]", &[1], "`#[allow]`");
        check("\n#[allow(dead_code)]\nfn f() {}", &[2], "`#[allow]`");
        check("\n#[cfg_attr(unix, allow(dead_code))]\nfn f() {}", &[2], "`#[allow]`");
        check("#[test]\n#[ignore]\nfn f() {}", &[2], "`#[ignore]`");
        check("#[test]\n#[ignore = \"slow\"]\nfn f() {}", &[2], "`#[ignore]`");
    }

    #[test]
    fn only_tests_may_unwrap_and_only_programs_may_print() {
        let check = |path: &str, text: &str, lines: &[usize]| {
            check(forbidden_calls, path, text, lines, "");
        };
        check("crates/types/src/ids.rs", "#[test]\nfn f() { a.unwrap(); }", &[]);
        check("crates/types/src/ids.rs", "#[test]\nfn f() { println!(); }", &[2]);
        check("tests/tests/cluster.rs", "fn f() { a.unwrap(); println!(); }", &[]);
        check("examples/cluster.rs", "fn main() { println!(); }", &[]);
        check("examples/cluster.rs", "fn main() { a.unwrap(); }", &[1]);
        check("benches/src/lib.rs", "fn f() { todo!(); }", &[1]);
    }

    #[test]
    fn expectations_and_harmless_words_pass() {
        let text = "#[expect(dead_code, reason = \"x\")]\nfn f(ignore: u64) { allow(ignore); }";
        check(forbidden_calls, "crates/types/src/ids.rs", text, &[], "");
    }
}
