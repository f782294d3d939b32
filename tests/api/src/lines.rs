//! The lines of a listing. Each path has one, so declarations omit modules, and code can move.

use std::collections::BTreeSet;

use crate::exports::{Crates, ItemId, ids, name};

/// Stable Rust cannot name these traits, or they follow from private fields and are not promised.
const UNPROMISED: [&str; 3] =
    ["core::panic::unwind_safe::", "core::marker::Freeze", "core::marker::UnsafeUnpin"];

/// Returns everything that a program can name or rely on.
pub(crate) fn lines_of(crates: &Crates) -> BTreeSet<String> {
    let exports = crates.exports();
    let mut lines: BTreeSet<String> = exports.paths.iter().map(|it| format!("use {it}")).collect();
    for (id, declaration) in &crates.declarations {
        let (kind, details) = crates.details(*id);
        // The head of an inherent implementation matters only for its bounds.
        let is_plain_impl =
            kind == "impl" && details["trait"].is_null() && !declaration.contains('<');
        let says_nothing = kind == "module" || details["is_negative"] == true || is_plain_impl;
        if says_nothing
            || !exports.items.contains(id)
            || UNPROMISED.iter().any(|it| declaration.contains(it))
        {
            continue;
        }
        let line = map_paths(declaration, without_modules);
        if let Some(members) = closed_members(crates, *id) {
            lines.insert(format!("{line} {{ {} }}", members.join(", ")));
        }
        if details["is_dyn_compatible"] == true {
            lines.insert(format!("{line} as dyn"));
        }
        lines.insert(line);
    }
    lines
}

/// Returns the members of an item if a further one would break programs: in a `match`, a literal or
/// an implementation.
fn closed_members(crates: &Crates, id: ItemId) -> Option<Vec<&str>> {
    let mut members = match crates.details(id) {
        _ if crates.has_attribute(id, "non_exhaustive") => return None,
        ("enum" | "trait", details) => ids(id, details, &["variants", "items"]),
        ("struct" | "variant", details) if details["kind"].is_string() => Vec::new(),
        ("struct" | "variant", details) => {
            let fields = details["kind"].as_object()?.values().next()?;
            (fields["has_stripped_fields"] == false).then(|| ids(id, fields, &["fields"]))?
        }
        _ => return None,
    };
    members.retain(|member| crates.details(*member).1["has_body"] != true);
    let mut names: Vec<&str> = members.into_iter().map(|it| name(crates.item(it))).collect();
    names.sort_unstable();
    Some(names)
}

fn map_paths(line: &str, change: impl Fn(&str) -> String) -> String {
    let is_in_path = |it: char| it.is_alphanumeric() || matches!(it, '_' | ':');
    let mut changed = String::new();
    for piece in line.split_inclusive(|it| !is_in_path(it)) {
        let path = piece.trim_end_matches(|it| !is_in_path(it) || it == ':');
        changed += &change(path);
        changed += &piece[path.len()..];
    }
    changed
}

/// Converts `quorate::module::Type::method` into `quorate::Type::method`.
fn without_modules(path: &str) -> String {
    let segments: Vec<&str> = path.split("::").collect();
    let first = segments.iter().position(|segment| segment.starts_with(char::is_uppercase));
    let first = first.unwrap_or(segments.len() - 1);
    let package = match segments[0] {
        "quorate_gateway" | "quorate_testkit" => segments[0],
        // `quorate` exports what applications need of the inner crates.
        package if package.starts_with("quorate") && first > 0 => "quorate",
        _ => return path.to_owned(),
    };
    [&[package], &segments[first..]].concat().join("::")
}
