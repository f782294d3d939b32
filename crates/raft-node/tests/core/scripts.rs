//! Tests that play scripts: text files with commands to three members, and the expected results.
//!
//! A line that begins with `>` is a command, and the lines after it are the expected results. Lines
//! that begin with `#` are comments. With `QUORATE_WRITE_SCRIPTS=1` the files are rewritten with
//! the actual results; review the difference before you commit it.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use crate::cluster::{Cluster, Detail};

#[test]
fn scripts_match_what_happens() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/core/scripts");
    let writes = std::env::var_os("QUORATE_WRITE_SCRIPTS").is_some();
    let entries = std::fs::read_dir(&folder).expect("the folder is part of the sources");
    let mut files: Vec<_> = entries.map(|entry| entry.expect("readable").path()).collect();
    files.sort();
    assert!(!files.is_empty(), "there are scripts in {}", folder.display());
    for file in files {
        let text = std::fs::read_to_string(&file).expect("scripts are text");
        let happened = play(&text);
        if writes {
            std::fs::write(&file, happened).expect("the folder can be written");
            continue;
        }
        let differs =
            text.lines().zip(happened.lines()).position(|(reported, seen)| reported != seen);
        if text != happened {
            let line =
                differs.unwrap_or_else(|| text.lines().count().min(happened.lines().count()));
            panic!("{}:{}: what happened was\n\n{happened}", file.display(), line + 1);
        }
    }
}

/// Returns the script with the actual results after each command.
fn play(script: &str) -> String {
    let mut cluster = Cluster::recorded(3);
    let mut reported = String::new();
    for line in script.lines() {
        let order = line.strip_prefix("> ");
        if order.is_some() || line.is_empty() || line.starts_with('#') {
            let _ = writeln!(reported, "{line}");
        }
        if let Some(order) = order {
            for happened in carry_out(&mut cluster, order) {
                let _ = writeln!(reported, "{happened}");
            }
        }
    }
    reported
}

fn carry_out(cluster: &mut Cluster, order: &str) -> Vec<String> {
    let words: Vec<&str> = order.split(' ').collect();
    let member = |word: &str| word.parse::<usize>().expect("members have numbers") - 1;
    let mut detail = Detail::Steps;
    match words[..] {
        ["wait"] => cluster.wait(),
        ["deliver"] => cluster.deliver_present(),
        ["lose", from, to] => drop(cluster.take_messages(member(from), member(to))),
        ["elect"] => {
            detail = Detail::Results;
            cluster.elect();
        }
        ["settle"] => {
            detail = Detail::Results;
            cluster.settle();
        }
        ["run", time] => {
            detail = Detail::Results;
            cluster.run_for(Duration::from_millis(time.parse().expect("milliseconds")));
        }
        ["propose", to, ..] => cluster.propose(member(to), &words[2..].join(" ")),
        ["join"] => {
            cluster.join();
        }
        ["fill", to, count] => {
            detail = Detail::Results;
            for command in 1..=count.parse::<u32>().expect("a number") {
                cluster.propose(member(to), &command.to_string());
                cluster.settle();
            }
        }
        ["read", on, name] => cluster.read(member(on), name),
        ["read-by-clock", on, name] => cluster.read_by_clock(member(on), name),
        ["transfer", from, to] => cluster.transfer(member(from), member(to)),
        ["slow-snapshots", time] => {
            let time = time.parse().expect("milliseconds");
            cluster.slow_snapshots(Duration::from_millis(time));
        }
        ["break-streams"] => {
            detail = Detail::Results;
            cluster.break_streams();
        }
        ["cut-off", who] => cluster.cut(member(who)),
        ["heal"] => cluster.heal(),
        ["stall-disk", who] => cluster.hold_disk(member(who)),
        ["free-disk", who] => cluster.release_disk(member(who)),
        ["crash", who] => cluster.restart(member(who)),
        ["show"] => return cluster.standings(),
        _ => panic!("no such order: {order}"),
    }
    cluster.take_transcript(detail)
}
