//! The names in the root of a crate: which of them a file uses, and to which part they lead.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use syn::visit::{self, Visit};
use syn::{Ident, Item, ItemMod, UseTree};

use crate::tidy::rust_file::RustFile;
use crate::tidy::tokens::Token;

/// The parts of a crate, and what its root declares or re-exports.
pub(super) struct RootNames {
    parts: Vec<String>,
    /// The names that each item of the root is made from.
    sources: BTreeMap<String, Vec<String>>,
    /// The structs that the root itself defines. All parts may use them.
    structs: Vec<String>,
}

impl RootNames {
    pub(super) fn new(order: &[&str]) -> Self {
        let parts = order.iter().map(ToString::to_string).collect();
        Self { parts, sources: BTreeMap::new(), structs: Vec::new() }
    }

    /// Adds the items of the root.
    pub(super) fn add(&mut self, root: &syn::File) {
        for item in &root.items {
            let name = match item {
                Item::Use(item) => {
                    self.add_import(&item.tree, None);
                    continue;
                }
                Item::Struct(item) => {
                    self.structs.push(item.ident.to_string());
                    self.sources.insert(item.ident.to_string(), Vec::new());
                    continue;
                }
                Item::Const(item) => &item.ident,
                Item::Mod(item) => &item.ident,
                Item::Type(item) => &item.ident,
                _ => continue,
            };
            let mut words = Words::default();
            words.visit_item(item);
            self.sources.insert(name.to_string(), words.0);
        }
    }

    pub(super) fn defines(&self, name: &str) -> bool {
        self.structs.iter().any(|defined| defined == name)
    }

    /// Returns the rank of the latest part to which a name leads; `None` for an unknown name.
    pub(super) fn rank(&self, name: &str) -> Option<usize> {
        self.rank_within(name, ALIASES_MAX)
    }

    fn rank_within(&self, name: &str, aliases_max: usize) -> Option<usize> {
        self.parts.iter().position(|part| part == name).or_else(|| {
            let aliases_max = aliases_max.checked_sub(1)?;
            let sources = self.sources.get(name)?.iter().filter(|source| *source != name);
            Some(sources.filter_map(|it| self.rank_within(it, aliases_max)).max().unwrap_or(0))
        })
    }

    fn add_import(&mut self, token: &UseTree, first: Option<&Ident>) {
        let (name, source) = match token {
            UseTree::Path(path) => {
                let is_root = path.ident == "crate" || path.ident == "self";
                return self.add_import(&path.tree, first.or((!is_root).then_some(&path.ident)));
            }
            UseTree::Group(group) => {
                return group.items.iter().for_each(|token| self.add_import(token, first));
            }
            UseTree::Name(name) => (&name.ident, &name.ident),
            UseTree::Rename(rename) => (&rename.rename, &rename.ident),
            UseTree::Glob(_) => return,
        };
        self.sources.insert(name.to_string(), vec![first.unwrap_or(source).to_string()]);
    }
}

/// The length of a chain of names that is followed. Names of the root may refer to each other.
const ALIASES_MAX: usize = 4;

/// Collects the identifiers of an item.
#[derive(Default)]
struct Words(Vec<String>);

impl Visit<'_> for Words {
    fn visit_ident(&mut self, ident: &Ident) {
        self.0.push(ident.to_string());
    }
}

/// Returns the names in the root through which the paths of a file lead. The root is the crate, or
/// its `module`, and the file is `depth` modules below that.
pub(super) fn paths_from_root<'a>(
    file: &'a RustFile<'_>,
    module: Option<&str>,
    depth: usize,
) -> Vec<&'a Token> {
    let mut inline = InlineModules::default();
    inline.visit_file(&file.syntax);
    let mut names = Vec::new();
    let mut rest = &file.tokens[..];
    while let [token, after @ ..] = rest {
        let is_path = matches!(token.text.as_str(), "crate" | "super" | "self");
        let nested = inline.0.iter().filter(|lines| lines.contains(&token.line)).count();
        rest = match rest {
            // Behind `crate::MODULE`, a path goes on as it would behind `self` in the root.
            [first, _, _, second, colon, _, after @ ..]
                if first.text == "crate" && Some(&*second.text) == module && colon.text == ":" =>
            {
                follow(after, 0, &mut names)
            }
            _ if is_path => follow(rest, depth + nested, &mut names),
            _ => after,
        };
    }
    names
}

/// Follows a path or a group of imports from a module at `depth`, and collects the names that it
/// takes from the root. Returns the tokens after it.
fn follow<'a>(tokens: &'a [Token], depth: usize, names: &mut Vec<&'a Token>) -> &'a [Token] {
    let [token, rest @ ..] = tokens else { return tokens };
    let begins = |tokens: &[Token], text: &str| tokens.first().is_some_and(|it| it.text == text);
    let next_depth = match token.text.as_str() {
        "crate" => 0,
        "super" => depth.saturating_sub(1),
        "self" => depth,
        "{" => {
            let mut rest = rest;
            while !rest.is_empty() && !begins(rest, "}") {
                rest = match rest[0].text.as_str() {
                    "," => &rest[1..],
                    "as" => rest.get(2..).unwrap_or_default(),
                    _ => follow(rest, depth, names),
                };
            }
            return rest.get(1..).unwrap_or_default();
        }
        _ => {
            names.extend((depth == 0).then_some(token));
            depth + 1
        }
    };
    match rest {
        [one, other, rest @ ..] if one.text == ":" && other.text == ":" => {
            follow(rest, next_depth, names)
        }
        _ => {
            names.extend((next_depth == 0 && begins(rest, "as")).then_some(token));
            rest
        }
    }
}

/// Collects the lines of the modules that have no file of their own.
#[derive(Default)]
struct InlineModules(Vec<RangeInclusive<usize>>);

impl Visit<'_> for InlineModules {
    fn visit_item_mod(&mut self, module: &ItemMod) {
        if let Some((braces, _)) = &module.content {
            self.0.push(braces.span.open().start().line..=braces.span.close().end().line);
        }
        visit::visit_item_mod(self, module);
    }
}
