//! The order of the parts of a crate, or of one of its modules. A part is a module directly below
//! that root, and may use only the parts before it. Test code may use all of them.

mod names;

use std::collections::BTreeSet;

use syn::{ImplItem, Item, Type, Visibility};

use self::names::{RootNames, paths_from_root};
use super::project::{Project, Violation};
use super::rust_file::RustFile;
use super::tokens::Pattern;

/// The parts below one root.
struct PartOrder {
    /// The source folder of the crate.
    sources: &'static str,
    /// The module that is the root; `None` for the crate itself.
    module: Option<&'static str>,
    /// Lowest first.
    parts: &'static str,
}

const ORDERS: [PartOrder; 4] = [
    PartOrder {
        sources: "crates/mvcc/src/",
        module: None,
        parts: "error budget tables lease keys expiry watch members usage history auth v2 \
                snapshot read apply store transfer mutations",
    },
    PartOrder {
        sources: "crates/quorate/src/",
        module: None,
        parts: "address ids client error config data member tools replica simulation \
                mutations",
    },
    PartOrder {
        sources: CLIENT_SOURCES,
        module: None,
        parts: "metrics client protocol dispatch remote mutations",
    },
    PartOrder { sources: CLIENT_SOURCES, module: Some("client"), parts: CLIENT_LAYERS },
];

const CLIENT_SOURCES: &str = "crates/client/src/";

/// The layers of a `Client`. `metrics` lies outside of its module, and below all of them.
const CLIENT_LAYERS: &str = "metrics base keys cluster locks transactions typed work recipes";

/// The parts that connect a `Client` to members elsewhere. They stand beside its layers, and use
/// only `base`.
const REMOTE_PARTS: [&str; 3] = ["protocol", "dispatch", "remote"];

/// The crates that only a member needs. The part `client` may not name them.
const MEMBER_CRATES: [&str; 4] =
    ["quorate_mvcc", "quorate_raft_node", "quorate_storage", "quorate_transport"];

/// Finds code that uses a later part of its crate: by a path, by a name that the root of the crate
/// re-exports, or by a method that the later part adds to a type.
#[must_use]
pub fn part_order(project: &Project) -> Vec<Violation> {
    let mut violations: Vec<Violation> =
        ORDERS.iter().flat_map(|order| order.violations(project)).collect();
    violations.sort();
    violations.dedup();
    violations
}

impl PartOrder {
    fn violations(&self, project: &Project) -> Vec<Violation> {
        let (folder, root_file) = match self.module {
            Some(module) => (format!("{}{module}/", self.sources), format!("{module}.rs")),
            None => (self.sources.to_owned(), "lib.rs".to_owned()),
        };
        let root_path = format!("{}{root_file}", self.sources);
        let is_concerned = |path: &str| path.starts_with(&folder) || path == root_path;
        let sources = project.rust_sources().filter(|file| is_concerned(&file.path));
        let sources = Project::from_files(sources.cloned().collect());
        let (files, mut violations) = sources.parsed();
        let order: Vec<&str> = self.parts.split_whitespace().collect();
        let mut root_names = RootNames::new(&order);
        let mut members = Vec::new();
        for file in &files {
            if file.source.path == root_path {
                root_names.add(&file.syntax);
                continue;
            }
            let path = &file.source.path[folder.len()..];
            let modules = path.trim_end_matches(".rs").trim_end_matches("/mod").split('/');
            let modules: Vec<&str> = modules.collect();
            match order.iter().position(|part| *part == modules[0]) {
                Some(rank) => {
                    let words = file.tokens.iter().map(|token| token.text.as_str()).collect();
                    members.push(PartFile { file, rank, depth: modules.len(), words });
                }
                None => violations.push(file.violation(1, "this part has no rank in `ORDERS`")),
            }
        }
        for member in &members {
            violations.extend(member.paths_to_later_parts(self.module, &root_names, &order));
            violations.extend(member.calls_by_earlier_parts(&members, &root_names, &order));
            if order[member.rank] == "client" {
                violations.extend(member.crates_of_members());
            }
            if self.sources == CLIENT_SOURCES && REMOTE_PARTS.contains(&order[member.rank]) {
                violations.extend(member.client_layers_above_base());
            }
        }
        violations
    }
}

/// A file of a part.
struct PartFile<'a> {
    file: &'a RustFile<'a>,
    /// The position of the part in the order.
    rank: usize,
    /// The number of modules from the root of the crate to the file.
    depth: usize,
    /// The texts of its tokens, so that a search can skip the file.
    words: BTreeSet<&'a str>,
}

impl PartFile<'_> {
    fn paths_to_later_parts(
        &self,
        module: Option<&str>,
        root_names: &RootNames,
        order: &[&str],
    ) -> Vec<Violation> {
        let mut violations = Vec::new();
        for name in paths_from_root(self.file, module, self.depth) {
            let rule = match root_names.rank(&name.text) {
                _ if self.file.test_code.contains(name.line) => continue,
                Some(rank) if rank <= self.rank => continue,
                Some(rank) => format!("`{}` may not use `{}`", order[self.rank], order[rank]),
                None => format!("`{}` hides which part is used", name.text),
            };
            violations.push(self.file.violation(name.line, &rule));
        }
        violations
    }

    fn crates_of_members(&self) -> Vec<Violation> {
        let names = self.file.tokens.iter().filter(|it| MEMBER_CRATES.contains(&it.text.as_str()));
        let names = names.filter(|name| !self.file.test_code.contains(name.line));
        let rule = |name: &str| format!("`client` may not use `{name}`");
        names.map(|name| self.file.violation(name.line, &rule(&name.text))).collect()
    }

    fn client_layers_above_base(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        for layer in CLIENT_LAYERS.split_whitespace().skip_while(|layer| *layer != "base").skip(1) {
            let lines = Pattern::new(&format!("client::{layer}")).lines_in(&self.file.tokens);
            let lines = lines.into_iter().filter(|line| !self.file.test_code.contains(*line));
            let rule = format!("remote clients may not use `{layer}`");
            violations.extend(lines.map(|line| self.file.violation(line, &rule)));
        }
        violations
    }

    /// Finds calls of the methods that this file adds to types of earlier parts. Tokens have no
    /// types, so a call without the name of the type counts only if no earlier function fits it.
    fn calls_by_earlier_parts(
        &self,
        all: &[Self],
        root_names: &RootNames,
        order: &[&str],
    ) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (owner, method) in self.shared_methods() {
            let homes = all.iter().filter(|it| it.rank <= self.rank && it.defines(&owner));
            let of_root = root_names.defines(&owner).then_some(0);
            let Some(home) = homes.map(|home| home.rank).max().or(of_root) else { continue };
            let naming = all.iter().filter(|it| it.words.contains(method.as_str()));
            for caller in naming.clone().filter(|it| (home..self.rank).contains(&it.rank)) {
                let (earlier, later) = (order[caller.rank], order[self.rank]);
                let rule = format!("`{earlier}` may not call `{owner}::{method}` of `{later}`");
                let tokens = &caller.file.tokens;
                let mut lines = Pattern::new(&format!("{owner}::{method}")).lines_in(tokens);
                let definition = Pattern::new(&format!("fn {method}"));
                let mut visible = naming.clone().filter(|it| it.rank <= caller.rank);
                if visible.all(|it| definition.lines_in(&it.file.tokens).is_empty()) {
                    lines.extend(caller.untyped_calls(&method));
                }
                let lines = lines.into_iter().filter(|it| !caller.file.test_code.contains(*it));
                violations.extend(lines.map(|line| caller.file.violation(line, &rule)));
            }
        }
        violations
    }

    /// Returns the types and the names of the inherent methods that are not private.
    fn shared_methods(&self) -> Vec<(String, String)> {
        let mut methods = Vec::new();
        for item in &self.file.syntax.items {
            let Item::Impl(block) = item else { continue };
            let Type::Path(owner) = &*block.self_ty else { continue };
            let Some(owner) = owner.path.segments.last() else { continue };
            for item in &block.items {
                if let ImplItem::Fn(method) = item
                    && !matches!(method.vis, Visibility::Inherited)
                {
                    methods.push((owner.ident.to_string(), method.sig.ident.to_string()));
                }
            }
        }
        methods
    }

    /// Returns the lines with `.method(` or `Self::method`.
    fn untyped_calls(&self, method: &str) -> Vec<usize> {
        let calls = self.file.tokens.windows(5).filter(|window| {
            let texts = [0, 1, 2, 3, 4].map(|at| window[at].text.as_str());
            matches!(texts, [_, _, ".", _, "(" | ":"] | ["Self", ":", ":", ..])
                && texts[3] == method
        });
        calls.map(|window| window[3].line).collect()
    }

    fn defines(&self, name: &str) -> bool {
        self.file.syntax.items.iter().any(|item| match item {
            Item::Struct(item) => item.ident == name,
            Item::Enum(item) => item.ident == name,
            _ => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::SourceFile;
    use super::*;

    const ROOT: &str = "mod member;
        pub use client::Client;
        pub use {config::Config, member::node::{Node, Owner as Holder}};
        pub use quorate_types::MemberId;
        pub type Server = Node;
        const SIZE: usize = 1;
        pub mod monitoring { pub use crate::member::Metrics; }";

    /// Returns the violations of a crate with [`ROOT`] and these files.
    fn violations(files: &[(&str, &str)]) -> Vec<String> {
        let folder = "crates/quorate/src/";
        let files = files.iter().chain(&[("lib.rs", ROOT)]).map(|(path, text)| SourceFile {
            path: format!("{folder}{path}"),
            text: (*text).to_owned(),
        });
        let found = part_order(&Project::from_files(files.collect()));
        found.iter().map(|violation| violation.to_string().replace(folder, "")).collect()
    }

    #[test]
    fn each_way_to_name_a_later_part_is_refused() {
        for (path, text) in [
            ("config.rs", "use crate::member::Member;"),
            ("config.rs", "pub use crate::{error::Error, {member::{A, B}}};"),
            ("config.rs", "struct A { b: crate::member::Member }"),
            ("config.rs", "fn f() { vec![crate::member::f()]; }"),
            ("config.rs", "use super::member;"),
            ("config.rs", "mod inner { use super::super::member; }"),
            ("config/mod.rs", "use self::super::member;"),
            ("config/file.rs", "use super::super::{client::Client, member::Member};"),
            ("config/file.rs", "use super::{Config, super::member::Member};"),
            ("config.rs", "use crate::Node;"),
            ("config.rs", "use crate::{Client, Holder as Other};"),
            ("config.rs", "use crate::Server;"),
            ("config.rs", "use crate::monitoring::Metrics;"),
        ] {
            let expected = format!("{path}:1: `config` may not use `member`");
            assert_eq!(violations(&[(path, text)]), [expected], "{text}");
        }
    }

    #[test]
    fn names_that_hide_their_part_and_unknown_parts_are_refused() {
        for text in ["use crate::*;", "use crate as root;", "use super::{self as root};"] {
            let found = violations(&[("config.rs", text)]);
            assert!(found.len() == 1 && found[0].contains("hides"), "{text}: {found:?}");
        }
        assert_eq!(
            violations(&[("new/a.rs", "")]),
            ["new/a.rs:1: this part has no rank in `ORDERS`"]
        );
    }

    #[test]
    fn calls_of_methods_that_a_later_part_adds_are_refused() {
        let added = ("member.rs", "impl Config { pub(crate) fn start(&self) {} fn own(&self) {} }");
        let check = |text: &str| {
            let config = format!("pub struct Config; fn f(config: Config) {{ {text}; }}");
            violations(&[added, ("config.rs", &config), ("tools.rs", "fn f() { a.start(); }")])
        };
        let expected = ["config.rs:1: `config` may not call `Config::start` of `member`"];
        assert_eq!(check("config.start()"), expected);
        assert_eq!(check("all.map(Config::start)"), expected);
        assert_eq!(check("Self::start(&config)"), expected);
        assert_eq!(check("fn start() {} Config::start(&config)"), expected);
        assert!(check("range.start; other.own(); Timer::start()").is_empty());
        assert!(check("impl Timer { fn start(&self) {} } timer.start()").is_empty());
    }

    #[test]
    fn the_layers_of_the_client_keep_their_order_and_remote_clients_use_only_the_base() {
        let check = |path: &str, text: &str| {
            let files = [
                ("client.rs", "pub struct Client { work: work::Board }"),
                ("client/work.rs", "impl Client { pub fn stop_work(&self) {} }"),
                (path, text),
            ];
            let files = files.map(|(path, text)| SourceFile {
                path: format!("{CLIENT_SOURCES}{path}"),
                text: text.to_owned(),
            });
            let found = part_order(&Project::from_files(files.into()));
            found.iter().map(|violation| violation.rule.clone()).collect::<Vec<_>>().join("; ")
        };
        let refused = "`keys` may not use `locks`";
        assert_eq!(check("client/keys/a.rs", "use crate::client::locks::Mutex;"), refused);
        assert_eq!(check("client/keys/a.rs", "use super::super::locks::Mutex;"), refused);
        assert_eq!(check("client/keys/a.rs", "use crate::client::{Client, base::Error};"), "");
        assert_eq!(
            check("client/keys/a.rs", "fn f() { client.stop_work(); }"),
            "`keys` may not call `Client::stop_work` of `work`"
        );
        assert_eq!(
            check("remote.rs", "use crate::client::keys::Range;"),
            "remote clients may not use `keys`"
        );
        assert_eq!(check("remote.rs", "use crate::client::base::Error;"), "");
    }

    #[test]
    fn only_the_client_may_not_name_the_crates_of_a_member() {
        let text = "use quorate_mvcc::Store;";
        let found = violations(&[("client/a.rs", text), ("member.rs", text)]);
        assert_eq!(found, ["client/a.rs:1: `client` may not use `quorate_mvcc`"]);
    }

    #[test]
    fn earlier_parts_comments_and_tests_pass() {
        for text in [
            "use crate::{Client, Config, MemberId, SIZE, client::member::Member};",
            "use super::member; pub(crate) fn f() {} pub(super) fn g() {}",
            "mod inner { use super::super::member; }",
            "/// [`crate::Node`]\nfn f() { g(\"crate::member\"); }",
            "#[cfg(test)]\nmod tests { use crate::Node; }",
        ] {
            assert_eq!(violations(&[("config/file.rs", text)]), [""; 0], "{text}");
        }
    }
}
