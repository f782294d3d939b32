//! Runs tests in their own namespaces: with mounts and networks that no other process sees, and
//! that disappear with their last process.

use std::env;
use std::process::Command;

use crate::cluster::skip;

/// Returns whether the caller must run the test called `name`. Otherwise this function has run it
/// in another process, or it cannot run here.
pub(crate) fn is_alone(name: &str) -> bool {
    if env::var_os(ALONE).is_some() {
        return true;
    }
    let can = Command::new("unshare").args(["--net", "--mount", "true"]).output();
    if !can.is_ok_and(|output| output.status.success()) {
        skip(&format!("{name} needs root"));
        return false;
    }
    // The files in /run are only needed by programs that manage networks.
    let prepared = "mount -t tmpfs run /run && ip link set lo up && exec \"$0\" \"$@\"";
    let status = Command::new("unshare")
        .args(["--net", "--mount", "sh", "-c", prepared])
        .arg(env::current_exe().expect("a test has a program"))
        .args([name, "--exact", "--nocapture"])
        .env(ALONE, "1")
        .status()
        .expect("it has just run");
    assert!(status.success(), "it failed in its own namespaces");
    false
}

const ALONE: &str = "QUORATE_TEST_ALONE";
