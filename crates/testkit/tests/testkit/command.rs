//! Tests of the command `simulate`, run as a user would.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use quorate_testkit::recipes::together;
use quorate_testkit::{Options, Plan};
use tempfile::TempDir;

fn simulate(words: &[&str]) -> Output {
    let program = env!("CARGO_BIN_EXE_simulate");
    Command::new(program).args(words).output().expect("the program was built")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("only text is printed")
}

fn check_refused(words: &[&str], expected: &str) {
    let output = simulate(words);
    let complaint = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{words:?}: {complaint}");
    let first = complaint.lines().next().unwrap_or_default();
    assert_eq!(first, expected, "{words:?}");
    assert!(output.stdout.is_empty(), "{words:?}");
}

#[test]
fn invalid_command_lines_are_reported() {
    check_refused(&[], "no command was given");
    check_refused(&["walk"], "there is no command walk");
    check_refused(&["run", "--sedes", "1"], "--sedes is unknown");
    check_refused(&["run", "--seeds"], "--seeds needs a value");
    check_refused(&["run", "--seeds", "9..3"], "--seeds cannot be 9..3");
    check_refused(&["run", "--members", "3..9"], "--members cannot be 3..9");
    check_refused(&["run", "--time", "soon"], "--time cannot be soon");
    check_refused(&["run", "--threads", "0"], "--threads cannot be 0");
    check_refused(&["run", "--shrink-runs", "0"], "--shrink-runs cannot be 0");
    check_refused(&["run", "--sabotage", "Everything"], "--sabotage cannot be Everything");
    check_refused(&["run", "--workload", "all"], "--workload cannot be all");
    let unknown = "--faults: storms in swarm,storms is unknown";
    check_refused(&["run", "--faults", "swarm,storms"], unknown);
    check_refused(&["replay"], "replay needs the file of a plan");
    check_refused(&["replay", "a", "b"], "b is one file too many, after a");
    check_refused(&["replay", "--what"], "--what is unknown");
    check_refused(&["shrink"], "shrink needs the file of a plan");
    check_refused(&["shrink", "a", "--runs", "none"], "--runs cannot be none");
    check_refused(&["determinism", "--sabotage", "SkipApply"], "--sabotage is unknown");
}

#[test]
fn help_prints_the_usage() {
    for words in [&["--help"][..], &["-h"], &["run", "--help"], &["check", "--model", "kv", "-h"]] {
        let output = simulate(words);
        assert_eq!(output.status.code(), Some(0), "{words:?}");
        assert!(text(&output.stdout).starts_with("simulate run --seeds "), "{words:?}");
        assert!(output.stderr.is_empty(), "{words:?}");
    }
}

#[test]
fn unreadable_plans_are_rejected() {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("plan.json");
    let name = file.display().to_string();
    for command in ["replay", "shrink"] {
        let output = simulate(&[command, "/no/such/plan.json"]);
        assert_eq!(output.status.code(), Some(2));
        assert!(text(&output.stderr).starts_with("/no/such/plan.json: "));
    }
    for content in ["", "no plan", "{}", "{\"format\": 99}", "[1, 2]", "\u{feff}{}"] {
        std::fs::write(&file, content).expect("the folder can be written");
        let output = simulate(&["replay", &name]);
        assert_eq!(output.status.code(), Some(2), "{content}");
        assert!(text(&output.stderr).starts_with(&format!("{name}: ")), "{content}");
    }
    std::fs::write(&file, [0xff, 0xfe, 0]).expect("the folder can be written");
    assert_eq!(simulate(&["replay", &name]).status.code(), Some(2));
}

#[test]
fn seeds_without_a_violation_succeed() {
    let output = simulate(&["run", "--seeds", "0..3", "--time", "2s", "--members", "3..4"]);
    let reported = text(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{reported}");
    assert!(reported.contains(" elections") && reported.contains("3 seeds in "), "{reported}");
    let quiet = simulate(&["run", "--seeds", "5", "--time", "2s", "--faults", "none"]);
    assert!(text(&quiet.stdout).contains("           0 pauses\n"));
}

#[test]
fn the_usual_mix_has_all_features_and_their_plans_are_replayed() {
    let reported = |words: &[&str]| text(&simulate(words).stdout);
    let has_locks = |reported: String| {
        reported.contains(" locks held\n") && !reported.contains(" 0 locks held")
    };
    assert!(has_locks(reported(&["run", "--seeds", "9", "--faults", "none"])));
    assert!(!has_locks(reported(&["run", "--seeds", "9", "--workload", "operations"])));
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("plan.json");
    let options = Options::default();
    let plan = together::plan(9, &options);
    std::fs::write(&file, plan.to_json()).expect("the folder can be written");
    let hash = together::run(&plan, &options).expect("no promise is broken").trace_hash;
    let replayed = reported(&["replay", &file.display().to_string()]);
    assert!(replayed.contains(&format!("trace hash {hash:016x}")), "{replayed}");
}

/// Runs a seed with a built-in bug; returns the folder with the findings and the output.
fn find_bug() -> (TempDir, String) {
    let folder = TempDir::new().expect("a folder");
    let out = folder.path().display().to_string();
    let bug = ["--sabotage", "ReadAsLeader"];
    let words = ["run", "--seeds", "0..200", "--out", &out, "--shrink-runs", SHRINK_RUNS];
    let output = simulate(&[&words, &bug[..]].concat());
    assert_eq!(output.status.code(), Some(1));
    (folder, text(&output.stdout))
}

/// Enough to remove faults and operations from the plan of that seed.
const SHRINK_RUNS: &str = "100";

fn read_plan(file: &Path) -> Plan {
    Plan::from_json(&std::fs::read_to_string(file).expect("it was written")).expect("a plan")
}

#[test]
fn a_violation_is_saved_shown_replayed_and_shrunk_from_its_file() {
    let (folder, reported) = find_bug();
    check_report_and_replay(&folder, &reported);
    check_shrinking(&folder);
}

fn check_report_and_replay(folder: &TempDir, reported: &str) {
    let file = |name: &str| folder.path().join(name);
    // What went wrong, the details, the location, and how to reproduce it.
    let report: Vec<&str> =
        reported.lines().skip_while(|line| !line.starts_with("VIOLATION ")).collect();
    assert_eq!(
        report[0],
        "VIOLATION A call did not see a write that had been acknowledged before it began."
    );
    assert!(
        report[1].starts_with("found revision ") && report[1].contains(", expected "),
        "{reported}"
    );
    assert!(report[2].starts_with("Found by `real-time-order`, "), "{reported}");
    assert!(report[3].starts_with("Run again with simulate replay "), "{reported}");
    let small = read_plan(&file("plan.json"));
    let full = read_plan(&file("plan-full.json"));
    assert!(small.operations.len() < full.operations.len());
    assert_eq!(small.origin(), full.seed);
    let timeline = std::fs::read_to_string(file("timeline.txt")).expect("it was written");
    assert!(reported.contains(timeline.trim_end()), "the timeline is printed");
    assert!(
        timeline.lines().count() <= 30 && timeline.contains("  VIOLATION  A call did not see ")
    );
    assert!(timeline.starts_with(&format!("seed {}, ", full.seed)), "{timeline}");
    check_page(&file("timeline.html"), small.members);
    // The last line is the command that reproduces it.
    let last = reported.trim_end().lines().last().expect("something was printed");
    let plan = file("plan.json").display().to_string();
    assert_eq!(last, format!("simulate replay {plan} --sabotage ReadAsLeader"));
    let words: Vec<&str> = last.split(' ').skip(1).collect();
    let again = simulate(&words);
    assert_eq!(again.status.code(), Some(1));
    assert!(text(&again.stdout).contains(timeline.trim_end()));
    // Without the bug the same plan succeeds.
    let page = file("replayed.html");
    let page_name = page.display().to_string();
    let sound = simulate(&["replay", &plan, "--trace", "--html", &page_name]);
    assert_eq!(sound.status.code(), Some(0));
    let reported = text(&sound.stdout);
    let has_message = |from: usize| reported.contains(&format!("message {from} -> 2: "));
    assert!(reported.contains("no promise was broken: "), "{reported}");
    assert!((1..=small.members).any(has_message), "{reported}");
    check_page(&page, small.members);
}

/// Checks that a page is complete, contains the run, and loads nothing from elsewhere.
fn check_page(file: &PathBuf, members: usize) {
    let page = std::fs::read_to_string(file).expect("it was written");
    assert!(page.starts_with("<!DOCTYPE html>") && page.trim_end().ends_with("</html>"));
    for tag in ["html", "head", "body", "title", "style", "noscript", "header", "pre"] {
        let count = |mark: String| page.matches(&mark).count();
        let opened = count(format!("<{tag}>")) + count(format!("<{tag} "));
        assert_eq!(opened, count(format!("</{tag}>")), "{tag}");
        assert!(opened > 0, "{tag}");
    }
    let marker = "<script type=\"application/json\" id=\"timeline\">";
    let start = page.find(marker).expect("the data") + marker.len();
    let data = &page[start..start + page[start..].find("</script>").expect("their end")];
    assert!(!data.contains(['<', '>', '&']));
    let data: serde_json::Value = serde_json::from_str(data).expect("JSON");
    assert_eq!(data["members"], members);
    let states = data["states"].as_array().expect("a list");
    for member in 1..=members {
        assert!(states.iter().any(|state| state["member"] == member), "member {member}");
    }
    assert!(!page.contains("{{") && !page.contains("://"));
}

fn check_shrinking(folder: &TempDir) {
    let full = folder.path().join("plan-full.json").display().to_string();
    let small = folder.path().join("small.json").display().to_string();
    let bug = ["--sabotage", "ReadAsLeader"];
    let words = ["shrink", &full, "--out", &small, "--runs", SHRINK_RUNS];
    let output = simulate(&[&words, &bug[..]].concat());
    let reported = text(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{reported}");
    assert!(reported.contains(&format!(" were left after {SHRINK_RUNS} runs, in ")), "{reported}");
    let full = read_plan(full.as_ref());
    let small = read_plan(small.as_ref());
    assert!(small.operations.len() + small.faults.len() < full.operations.len());
    assert!(small == read_plan(&folder.path().join("plan.json")), "the commands shrink alike");
    // A plan that does not fail cannot be shrunk.
    let sound = folder.path().join("plan.json").display().to_string();
    assert_eq!(simulate(&["shrink", &sound]).status.code(), Some(1));
}

#[test]
fn runs_are_compared_with_those_of_a_second_process() {
    let output = simulate(&["determinism", "--seeds", "0..2", "--time", "2s", "--members", "3"]);
    let reported = text(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{reported}");
    assert_eq!(reported, "2 seeds ran the same twice, the second time in another process\n");
}
