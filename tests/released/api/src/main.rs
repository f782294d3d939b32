//! Compares the public API of crates with that of their released version.
//!
//! Signatures are compared here, without the modules in their paths, so that code can move. The
//! compiler checks the paths: this program writes a file that imports each of them.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

const USAGE: &str = "usage: quorate-released-api PRESENT_FOLDER (RELEASED.json IMPORTS.rs)...";

const ACCEPTED: &str = include_str!("../../accepted.txt");
const RENAMED: &str = include_str!("../../renamed.txt");

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (present, crates) = arguments.split_first().ok_or(USAGE)?;
    let (crates @ [_, ..], []) = crates.as_chunks::<2>() else {
        return Err(USAGE.into());
    };
    let renamed = RENAMED.lines().filter(|line| !line.starts_with('#'));
    let renamed: BTreeMap<&str, &str> = renamed.filter_map(|line| line.split_once(' ')).collect();
    let mut signatures = BTreeSet::new();
    for file in fs::read_dir(present)? {
        let items = public_items(&file?.path())?;
        signatures.extend(items.iter().map(|item| signature(item, &renamed)));
    }
    let mut status = ExitCode::SUCCESS;
    for [released, imports] in crates {
        let released = public_items(Path::new(released))?;
        fs::write(imports, imports_of(&released))?;
        for item in &released {
            let is_only_path = item.starts_with("pub mod ") || item.starts_with("pub use ");
            let is_accepted = ACCEPTED.lines().any(|line| line.trim() == item);
            if !is_only_path && !is_accepted && !signatures.contains(&signature(item, &renamed)) {
                println!("missing or changed: {item}");
                status = ExitCode::FAILURE;
            }
        }
    }
    Ok(status)
}

/// Returns a file that imports each of the items that has a path.
fn imports_of(items: &BTreeSet<String>) -> String {
    let paths: BTreeSet<&str> = items.iter().filter_map(|item| importable_path(item)).collect();
    let imports: String = paths.iter().map(|path| format!("use {path} as _;\n")).collect();
    let head = "//! The public paths of the release.\n#![allow(deprecated, unused_imports)]\n";
    format!("{head}{imports}")
}

/// Returns everything that a program can name or rely on, one line each. Names of arguments are
/// omitted, and so is whether a type is unwind safe: that follows from its private fields, and is
/// not guaranteed.
fn public_items(path: &Path) -> Result<BTreeSet<String>, Box<dyn Error>> {
    let api = public_api::Builder::from_rustdoc_json(path).omit_blanket_impls(true).build()?;
    let items = api.items().map(ToString::to_string);
    Ok(items.filter(|item| !item.contains("core::panic::unwind_safe::")).collect())
}

/// Returns the path of an item that stands directly in a module.
fn importable_path(item: &str) -> Option<&str> {
    let (_, declaration) = item.split_once("pub ")?;
    let mut words = declaration.split(|c| !is_in_path(c));
    let path = words.find(|word| !KEYWORDS.contains(word))?.trim_end_matches(':');
    let (modules, _) = path.rsplit_once("::")?;
    (path.starts_with("quorate") && !modules.contains(char::is_uppercase)).then_some(path)
}

const KEYWORDS: [&str; 11] =
    ["async", "const", "enum", "fn", "macro", "mod", "static", "struct", "trait", "type", "use"];

/// Returns an item with the present names of Quorate's types, and without their modules.
fn signature(item: &str, renamed: &BTreeMap<&str, &str>) -> String {
    let mut signature = String::new();
    for piece in item.split_inclusive(|c| !is_in_path(c)) {
        let path = piece.trim_end_matches(|c| !is_in_path(c) || c == ':');
        signature += &short_path(path, renamed);
        signature += &piece[path.len()..];
    }
    signature
}

/// Converts `quorate::module::Type::method` into `quorate::Type::method`.
fn short_path(path: &str, renamed: &BTreeMap<&str, &str>) -> String {
    let segments: Vec<&str> = path.split("::").collect();
    if segments.len() == 1 || !path.starts_with("quorate") {
        return path.to_owned();
    }
    let first = segments.iter().position(|segment| segment.starts_with(char::is_uppercase));
    let first = first.unwrap_or(segments.len() - 1);
    // `quorate` exports what it has given to the crate for workers.
    let package = if segments[0] == "quorate_client" { "quorate" } else { segments[0] };
    let name = format!("{package}::{}", segments[first]);
    let name = renamed.get(&name[..]).copied().unwrap_or(&name);
    [&[name], &segments[first + 1..]].concat().join("::")
}

fn is_in_path(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | ':')
}
