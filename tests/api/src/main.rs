//! Compares the API of the crates for applications with its listing, or writes the listing.
//!
//! The check also fails for a public error without `is_retryable` or `is_outcome_unknown`.
//!
//! The listing cannot show whether a future is `Send`, which feature an item needs, or which of two
//! types with one name is meant.

mod errors;
mod exports;
mod lines;

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

use exports::Crates;

type Outcome<T> = Result<T, Box<dyn Error>>;

const USAGE: &str = "usage: quorate-api-listing check|list JSON_FOLDER LISTING";

fn main() -> Outcome<ExitCode> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [command, folder, listing] = &arguments[..] else { return Err(USAGE.into()) };
    let crates = Crates::read(Path::new(folder))?;
    let present = lines::lines_of(&crates);
    if command == "list" {
        fs::write(listing, present.iter().map(|line| format!("{line}\n")).collect::<String>())?;
        return Ok(ExitCode::SUCCESS);
    }

    let mut status = ExitCode::SUCCESS;
    for method in errors::missing_methods(&crates) {
        println!("a public error lacks a method: {method}");
        status = ExitCode::FAILURE;
    }
    let listed: BTreeSet<String> = fs::read_to_string(listing)?.lines().map(Into::into).collect();
    if listed != present {
        present.difference(&listed).for_each(|line| println!("new: {line}"));
        listed.difference(&present).for_each(|line| println!("gone: {line}"));
        println!("if applications need this change, record it: tests/api/run list");
        status = ExitCode::FAILURE;
    }
    Ok(status)
}
