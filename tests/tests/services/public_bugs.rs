//! Bugs that public programs have had in their use of etcd. Each test has a small program with the
//! same mistake, and its corrected form.

mod caches;
mod leaders;
mod registrations;

use quorate_testkit::service::ServiceSim;
use quorate_testkit::{FaultClass, Faults, Level};

use crate::sampling;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Reported,
    Corrected,
}

/// Checks that default settings find the bug, and nothing in the corrected form. A sample takes
/// only the `needed` faults for the bug, and the first seeds with an outage and a single class.
#[track_caller]
fn check(sim: impl Fn(Form) -> ServiceSim, needed: &[FaultClass], symptom: &str) {
    let mut reported = sim(Form::Reported);
    let mut corrected = sim(Form::Corrected);
    if !sampling::is_whole() {
        let with = |faults: Faults, class: &FaultClass| faults.with(*class, Level::High);
        reported = reported.faults(needed.iter().fold(Faults::none(), with));
        corrected = corrected.seeds(3..5);
    }
    let finding = reported.try_run().expect_err(symptom);
    println!("{finding}");
    assert!(finding.violation.detail.contains(symptom), "{finding}");
    println!("{}", corrected.run());
}
