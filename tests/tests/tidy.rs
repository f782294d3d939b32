//! Tests of the project's own source code: layers, lengths, forbidden calls, clean text.
//!
//! Each failure lists every violation as `file:line: rule`. The rules and their own tests are in
//! `tests/src/tidy`.

#[path = "tidy/problems.rs"]
mod problems;
#[path = "tidy/settings.rs"]
mod settings;

use std::path::Path;

use quorate_tests::tidy::{self, Project, Violation};

#[test]
fn crates_depend_only_on_lower_layers() {
    check(tidy::layers);
}

#[test]
fn parts_of_a_crate_use_only_earlier_parts() {
    check(tidy::part_order);
}

#[test]
fn functions_fit_on_a_screen() {
    check(tidy::function_lengths);
}

#[test]
fn files_have_one_subject() {
    check(tidy::file_lengths);
}

#[test]
fn lines_have_at_most_100_columns() {
    check(tidy::line_widths);
}

#[test]
fn conditions_that_mix_and_with_or_have_brackets() {
    check(tidy::mixed_conditions);
}

#[test]
fn the_core_the_state_machine_and_the_supervisor_are_pure() {
    check(tidy::pure_core_calls);
}

#[test]
fn code_is_finished_and_quiet() {
    check(tidy::forbidden_calls);
}

#[test]
fn seeded_bugs_are_separate_and_in_the_file_of_their_table() {
    check(tidy::mutants);
}

#[test]
fn crates_begin_with_their_documentation() {
    check(tidy::crate_docs);
}

#[test]
fn files_contain_no_paths_of_a_developers_machine() {
    check(tidy::machine_paths);
}

#[test]
fn text_uses_plain_words() {
    check(tidy::plain_words);
}

#[test]
fn code_in_pages_has_no_hidden_lines() {
    check(tidy::hidden_doctest_lines);
}

#[test]
fn the_first_program_of_the_readme_is_that_of_the_guide_and_of_the_simulation() {
    let readme = include_str!("../../README.md");
    let program = readme.split("```").nth(1).expect("the page has code");
    assert!(include_str!("../../docs/guide/src/leader.md").contains(program), "{program}");
    let lines = Vec::from_iter(program.lines().skip(1).filter(|line| !line.is_empty()));
    let simulated = include_str!("../../examples/leader.rs");
    assert!(lines.len() <= 20 && lines.iter().all(|line| simulated.contains(line)), "{program}");
}

#[test]
fn each_rule_of_replicas_without_volumes_is_a_function_of_the_supervisor() {
    let project = load_project();
    let sources =
        || project.rust_sources().filter(|file| file.path.starts_with("crates/supervisor/"));
    let page = include_str!("../../docs/without_volumes.md");
    let last_cells = page.lines().filter_map(|row| row.strip_suffix("` |")?.rsplit_once("| `"));
    let names: Vec<&str> = last_cells.map(|(_, name)| name).collect();
    assert!(names.len() > 30, "{names:?}");
    for name in names {
        let definition = format!("fn {name}(");
        assert!(sources().any(|file| file.text.contains(&definition)), "{name} is no function");
    }
}

#[test]
fn names_use_the_words_of_the_glossary() {
    check(tidy::vocabulary);
}

#[test]
fn public_calls_say_how_they_fail() {
    check(tidy::errors_sections);
}

/// Prints all messages, to be read on one page:
/// `tests/run --test tidy messages -- --nocapture`.
#[test]
fn messages_have_one_form() {
    check(tidy::message_forms);
    let project = load_project();
    let messages = tidy::messages(&project);
    assert!(messages.len() > 100, "only {} messages were found", messages.len());
    for message in messages {
        println!("{}:{}: {}", message.path, message.line, message.text);
    }
}

fn check(rule: fn(&Project) -> Vec<Violation>) {
    let project = load_project();
    let violations: Vec<String> = rule(&project).iter().map(ToString::to_string).collect();
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

fn load_project() -> Project {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let project = Project::load(&root).expect("every text file of the checkout is readable");
    assert!(project.rust_sources().count() > 0, "no Rust files below {}", root.display());
    project
}
