//! Every plan that once broke a promise is saved as a file in `plans` and must run without a
//! violation.

use std::path::Path;

use quorate_testkit::{Options, Plan, run_plan};

#[test]
fn saved_plans_break_no_promise() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/plans");
    let mut files: Vec<_> = std::fs::read_dir(&folder)
        .expect("the folder is part of the sources")
        .map(|entry| entry.expect("its entries can be read").path())
        .filter(|file| file.extension().is_some_and(|extension| extension == "json"))
        .collect();
    files.sort();
    assert!(!files.is_empty(), "no plan was found in {}", folder.display());
    for file in files {
        let name = file.display();
        let text = std::fs::read_to_string(&file).unwrap_or_else(|error| panic!("{name}: {error}"));
        let plan = Plan::from_json(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        if let Err(failure) = run_plan(&plan, &Options::default()) {
            panic!("{name}: {failure}");
        }
    }
}

#[test]
fn a_new_member_that_moved_before_its_first_start_reaches_a_later_leader() {
    quorate_testkit::run_seed(2_011_631, &Options::default()).unwrap_or_else(|it| panic!("{it}"));
}

#[test]
fn a_new_member_whose_only_leader_is_gone_finds_the_next_one() {
    quorate_testkit::run_seed(3_011_471, &Options::default()).unwrap_or_else(|it| panic!("{it}"));
}
