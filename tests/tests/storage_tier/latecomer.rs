//! Test of a member that joins when the start of the log has been purged, and loses power while it
//! installs a snapshot of the others. Opened again, it must reach the same state as they have.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::api::PutRequest;
use quorate::hub::Hub;
use quorate::{ByteSize, Cluster, Config, Node, Range};
use quorate_types::SplitMix64;

use super::disk::{Change, FileTree, RecordedFolder, Recording, folder_in_memory};
use super::moments::{self, Findings, Moment};
use super::process::{end_after, is_child, planned, say};

#[test]
fn a_member_that_loses_power_while_catching_up_recovers() {
    if is_child(NAME) {
        return live();
    }
    let others = folder_in_memory();
    let plan = [("OTHERS", others.path().display().to_string())];
    let disk = RecordedFolder::run(NAME, &plan, &FileTree::empty(), None);
    disk.check_recording();
    let recording = &disk.recording;
    let (others, _) = FileTree::read(others.path()).expect("readable");
    let mut random = SplitMix64::new(SEED);
    let moments = moments::draw(recording, &phases(recording), moments::count(IMAGES), &mut random);
    let mut findings = Findings::new();
    findings.add(recording, &moments, |moment: &Moment| {
        let folder = folder_in_memory();
        others.write(folder.path()).expect("writable");
        let late = folder.path().join(LATE);
        std::fs::create_dir(&late).expect("a new folder");
        recording.image(moment.outage).write(&late).expect("writable");
        let is_opened = recording.notes(moment.outage.after).any(|note| note == "opened");
        judge(folder.path(), is_opened)
    });
    let mut by_phase: BTreeMap<_, usize> = BTreeMap::new();
    findings.good.iter().for_each(|(phase, ())| *by_phase.entry(phase).or_default() += 1);
    println!("{by_phase:?} images of a latecomer, {} were wrong", findings.bad.len());
    findings.check(&["foundation", "snapshot", "following"]);
}

/// Returns what the new member was doing at each change. It writes the name of a generation for its
/// first one, and once it has installed a snapshot.
fn phases(recording: &Recording) -> Vec<&'static str> {
    let mut phase = "foundation";
    let phase_at = |change: &Change| {
        match change {
            Change::Note(note) if note == "opened" => phase = "snapshot",
            Change::Synced { path, .. }
                if phase == "snapshot" && path.ends_with("CURRENT-GENERATION.new") =>
            {
                phase = "following";
            }
            _ => {}
        }
        phase
    };
    recording.changes.iter().map(phase_at).collect()
}

/// Opens all members, and compares the content of the new one with that of the others.
fn judge(folder: &Path, is_opened: bool) -> Result<(), String> {
    if is_opened && !folder.join(LATE).join("IDENTITY").exists() {
        return Err("the member is gone".to_owned());
    }
    let hub = Hub::new();
    let others = OTHERS.map(|name| Node::open(config(folder, name, &hub)).expect("opens"));
    let late = Node::open(config(folder, LATE, &hub)).map_err(|error| format!("{error:?}"))?;
    let found = match late.range(Range::all()).wait().map_err(|error| format!("{error:?}")) {
        // The others are in their final state. They have recorded a folder of this member by then,
        // and reject the one that remains after a power failure before its first opening.
        Err(error) if !is_opened && error.contains("DataLost") => return Ok(()),
        found => found?,
    };
    let revision = found.header.revision;
    let hash = |node: &Node| node.hash(revision).wait().map_err(|error| format!("{error:?}"));
    let expected = hash(&others[0])?;
    let hash = hash(&late)?;
    if found.count != i64::try_from(NUMBERS).expect("small") || hash.hash != expected.hash {
        return Err(format!("{} keys, {hash:?} instead of {expected:?}", found.count));
    }
    Ok(())
}

/// Runs the child: two members write until the start of their logs is purged; then the third one
/// joins.
fn live() {
    end_after(RUN_TIME_MAX);
    let folder = PathBuf::from(planned("FOLDER"));
    let others = PathBuf::from(planned("OTHERS"));
    let hub = Hub::new();
    let others = OTHERS.map(|name| Node::open(config(&others, name, &hub)).expect("opens"));
    let write = |numbers: std::ops::Range<u64>| {
        for number in numbers {
            let put = PutRequest::new(format!("{number:08}"), vec![b'v'; VALUE_SIZE]);
            others[0].put_with(put).wait().expect("two of three are there");
        }
    };
    write(0..NUMBERS / 2);
    say("");
    // Its folder is the recorded one itself.
    let mut config = config(&folder, LATE, &hub);
    config = config.data(folder);
    let late = Node::open(config).expect("opens");
    say("opened");
    write(NUMBERS / 2..NUMBERS);
    late.range(Range::all().count_only()).wait().expect("it catches up");
    for node in [late].into_iter().chain(others) {
        node.close().wait().expect("closes");
    }
    say("end");
}

/// Returns the configuration of a member that flushes and purges often.
fn config(folder: &Path, name: &str, hub: &Hub) -> Config {
    let cluster = Cluster::of_names("late", [OTHERS[0], OTHERS[1], LATE]);
    Config::new(folder.join(name))
        .named(name)
        .cluster(cluster)
        .in_process(hub)
        .heartbeat_interval(Duration::from_millis(20))
        .election_timeout(Duration::from_millis(200))
        .request_timeout(Duration::from_secs(30))
        .flush_after_size(ByteSize::kib(64))
        .log_keep_entries(10)
}

const NAME: &str = "storage_tier::latecomer::a_member_that_loses_power_while_catching_up_recovers";
const OTHERS: [&str; 2] = ["a", "b"];
const LATE: &str = "late";
const SEED: u64 = 0x1a7e;
const NUMBERS: u64 = 200;
const VALUE_SIZE: usize = 2_000;
const IMAGES: usize = 60;
const RUN_TIME_MAX: Duration = Duration::from_secs(60);
