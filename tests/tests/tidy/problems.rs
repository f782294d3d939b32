//! Makes the page of problems and the alerts from the table of problems, and compares them with the
//! files. With `QUORATE_REWRITE=1` it writes those.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate::monitoring::{ProblemKind, ProblemRow, Severity};

#[test]
fn the_page_of_problems_has_the_table() {
    let mut table = "| problem | severity | alert after | meaning | remedy |\n".to_owned();
    table += "|---|---|---|---|---|\n";
    for row in rows() {
        let ProblemRow { name, severity, meaning, remedy, .. } = row;
        let after = alert_delay(row).map_or("never".to_owned(), |it| format!("{it} min"));
        table += &format!("| `{name}` | {} | {after} | {meaning} | {remedy} |\n", severity.name());
    }
    check_end("docs/problems.md", "| problem |", &table);
}

#[test]
fn each_problem_that_needs_a_person_has_an_alert() {
    let mut rules = String::new();
    for row in rows() {
        let Some(minutes) = alert_delay(row) else { continue };
        let words = row.name.split('_').map(|word| word[..1].to_uppercase() + &word[1..]);
        let remedy = row.remedy[..1].to_uppercase() + &row.remedy[1..];
        rules += &[
            format!("      - alert: Quorate{}", String::from_iter(words)),
            format!("        expr: quorate_problem{{problem=\"{}\"}} == 1", row.name),
            format!("        for: {minutes}m"),
            "        annotations:".to_owned(),
            format!("          summary: {:?}", format!("{}.", row.meaning)),
            format!("          description: {:?}\n", format!("{remedy}.")),
        ]
        .join("\n");
    }
    check_end("examples/deploy/alerts.yaml", "      - alert: QuorateNoLeader", &rules);
}

#[test]
fn names_are_unique_and_no_remedy_names_a_method() {
    for kind in ProblemKind::ALL {
        let ProblemRow { name, remedy, .. } = kind.row();
        assert_eq!(ProblemKind::named(name), Some(*kind));
        assert!(!remedy.contains("::") && !remedy.contains("()"), "{remedy}");
    }
}

fn rows() -> impl Iterator<Item = &'static ProblemRow> {
    ProblemKind::ALL.iter().map(|kind| kind.row())
}

/// Returns the minutes for which a problem lasts until its alert fires.
fn alert_delay(row: &ProblemRow) -> Option<u64> {
    let delay = row.after.max(Duration::from_secs(60));
    (row.severity != Severity::Notice).then_some(delay.as_secs().div_ceil(60))
}

/// Checks that a file has `expected` from the text `start` on.
fn check_end(path: &str, start: &str, expected: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    let found = fs::read_to_string(&file).expect("the file exists");
    let whole = found.split(start).next().expect("one part").to_owned() + expected;
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        return fs::write(file, whole).expect("the file can be written");
    }
    assert!(found == whole, "{path} is outdated; run this test with QUORATE_REWRITE=1");
}
