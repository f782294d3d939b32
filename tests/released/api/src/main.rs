//! Compares the public API with the listings of all versions, or writes a listing.
//!
//! The listing of a version has what that version documents and no earlier one did. Each listed
//! item must still exist, documented or hidden. An item that was always hidden is in no listing.
//!
//! The check also fails for a documented error without `is_retryable` or `is_outcome_unknown`.
//!
//! Listings cannot show whether a future is `Send`, which feature an item needs, or which of two
//! types with one name is meant. Only the programs of the releases check that.

mod errors;
mod exports;
mod lines;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

use exports::{Crates, Scope};
use lines::{hidden_types, lines_of, type_with_auto_trait, with_present_names};

type Outcome<T> = Result<T, Box<dyn Error>>;

const USAGE: &str =
    "usage: quorate-released-api check|list JSON_FOLDER LISTING [EARLIER_LISTING...]";

const ACCEPTED: &str = include_str!("../../accepted.txt");
const AUTO_TRAITS: &str = include_str!("../../../../crates/testkit/tests/testkit/auto_traits.rs");
const RENAMED: &str = include_str!("../../renamed.txt");

fn main() -> Outcome<ExitCode> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [command, folder, listing, earlier @ ..] = &arguments[..] else {
        return Err(USAGE.into());
    };
    let renamed = RENAMED.lines().filter(|line| !line.starts_with('#'));
    let renamed: BTreeMap<&str, &str> = renamed.filter_map(|line| line.split_once(' ')).collect();
    let rename = |line: &str| with_present_names(line, &renamed);

    let crates = Crates::read(Path::new(folder))?;
    let released: String = earlier.iter().map(fs::read_to_string).collect::<Result<_, _>>()?;
    let known: BTreeSet<String> = released.lines().map(rename).collect();
    let mut added = lines_of(&crates, Scope::Documented);
    added.retain(|line| !known.contains(&rename(line)));
    if command == "list" {
        fs::write(listing, added.iter().map(|line| format!("{line}\n")).collect::<String>())?;
        return Ok(ExitCode::SUCCESS);
    }

    let mut status = ExitCode::SUCCESS;
    let present: BTreeSet<String> =
        lines_of(&crates, Scope::All).iter().map(|it| rename(it)).collect();
    let hidden: BTreeSet<String> = hidden_types(&crates).iter().map(|it| rename(it)).collect();
    for line in released.lines() {
        // Rustdoc derives no auto traits for a hidden type, so a test must assert them.
        if let Some(name) = type_with_auto_trait(line).map(rename)
            && hidden.contains(&name)
            && is_asserted(&name)
        {
            continue;
        }
        if !present.contains(&rename(line)) && !ACCEPTED.lines().any(|accepted| accepted == line) {
            println!("released, but missing or changed: {line}");
            status = ExitCode::FAILURE;
        }
    }
    for method in errors::missing_methods(&crates) {
        println!("a documented error lacks a method: {method}");
        status = ExitCode::FAILURE;
    }
    let listed = fs::read_to_string(listing).unwrap_or_default();
    let listed: BTreeSet<String> = listed.lines().map(str::to_owned).collect();
    if listed != added {
        added.difference(&listed).for_each(|line| println!("new: {line}"));
        listed.difference(&added).for_each(|line| println!("unreleased, and gone: {line}"));
        println!("if applications need this change, record it: tests/released/run list");
        status = ExitCode::FAILURE;
    }
    Ok(status)
}

/// Returns whether the test of auto traits names a type, which is given as `package::Name`.
fn is_asserted(name: &str) -> bool {
    let Some((package, name)) = name.split_once("::") else { return false };
    let mut paths = AUTO_TRAITS.lines().filter_map(|line| line.split(['<', '>']).nth(1));
    paths.any(|path| {
        path.split("::").next() == Some(package) && path.rsplit("::").next() == Some(name)
    })
}
