//! Tests of every kind of file in a data folder, damaged in every way: the member either reports
//! the file, or returns the same data as before. It never returns less, panics, or hangs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use quorate::{Config, Node, OpenError, Range};
use tempfile::TempDir;

/// Damage of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Damage {
    /// One bit is flipped, this many sixteenths into the file.
    Flipped(usize),
    /// Only this many sixteenths are left.
    Cut(usize),
    /// The last byte is missing.
    Clipped,
    Emptied,
    Missing,
    /// It is replaced by its content after an earlier run.
    Older,
}

const DAMAGES: [Damage; 11] = [
    Damage::Flipped(0),
    Damage::Flipped(5),
    Damage::Flipped(11),
    Damage::Flipped(16),
    Damage::Cut(3),
    Damage::Cut(8),
    Damage::Cut(15),
    Damage::Clipped,
    Damage::Emptied,
    Damage::Missing,
    Damage::Older,
];

/// All data that a member returns.
#[derive(PartialEq, Debug)]
struct Responses {
    revision: i64,
    hash: u32,
    pairs: BTreeMap<Vec<u8>, Vec<u8>>,
}

fn open(folder: &Path) -> Result<Node, OpenError> {
    loop {
        let mut config = Config::new(folder);
        // A member that was open before waits this long until it leads again.
        config = config
            .heartbeat_interval(Duration::from_millis(10))
            .election_timeout(Duration::from_millis(100))
            .request_timeout(TIMEOUT);
        match Node::open(config) {
            // A child that another test is starting has copies of locks for a moment.
            Err(error) if error.is_retryable() => thread::yield_now(),
            result => return result,
        }
    }
}

/// Opens the member and reads everything; returns the error with all causes if that fails.
fn ask(folder: &Path) -> Result<Responses, String> {
    fn explain(error: &dyn std::error::Error) -> String {
        let cause = error.source().map(explain);
        error.to_string() + &cause.map(|cause| format!(": {cause}")).unwrap_or_default()
    }
    let node = open(folder).map_err(|error| explain(&error))?;
    let found = node.range(Range::all()).wait().map_err(|error| explain(&error))?;
    let revision = found.header.revision;
    let hash = node.hash(revision).wait().map_err(|error| explain(&error))?.hash;
    let pairs = found.kvs.into_iter().map(|kv| (kv.key.to_vec(), kv.value.to_vec()));
    Ok(Responses { revision, hash, pairs: pairs.collect() })
}

/// A member's folder after two runs, and after the first one.
struct Sample {
    base: TempDir,
    responses: Responses,
}

impl Sample {
    fn new() -> Self {
        let base = TempDir::new().expect("a temporary folder");
        let folder = base.path().join("newest");
        for run in 0..2 {
            let node = open(&folder).expect("opens");
            for i in 0..PUTS {
                let key = format!("key/{:03}", (i * 7 + run * 100) % 400);
                node.put(key, format!("{run} {i}").repeat(20)).wait().expect("written");
            }
            node.delete(format!("key/{run:03}")).wait().expect("deleted");
            node.close().wait().expect("closes");
            if run == 0 {
                copy(&folder, &base.path().join("older"));
            }
        }
        // A file that the log keeps for reuse.
        let log = folder.join("log");
        let file = log.join("0000000000000001.raftlog");
        fs::copy(file, log.join("0000000000000001.raftlog.reserved")).expect("copied");
        copy(&folder, &base.path().join("asked"));
        let responses = ask(&base.path().join("asked")).expect("answers");
        assert!(responses.pairs.len() > PUTS, "{}", responses.pairs.len());
        Self { base, responses }
    }

    /// Opens a copy of the newest folder in which `file` is damaged. Returns `None` if there is
    /// nothing to damage; otherwise whether the member refused it, or what is wrong.
    fn judge(&self, file: &Path, damage: Damage) -> Option<Result<bool, String>> {
        let content = fs::read(self.base.path().join("newest").join(file)).expect("readable");
        let damaged = damaged(&content, damage, &self.base.path().join("older").join(file))?;
        let base = TempDir::new().expect("a temporary folder");
        let folder = base.path().join("data");
        copy(&self.base.path().join("newest"), &folder);
        let path = folder.join(file);
        match damaged {
            Some(content) => fs::write(&path, content).expect("writable"),
            None => fs::remove_file(&path).expect("removable"),
        }
        let (sender, response) = mpsc::channel();
        let asked = folder.clone();
        let thread = thread::spawn(move || sender.send(ask(&asked)));
        let result = match response.recv_timeout(TIMEOUT) {
            Ok(Ok(responses)) if responses == self.responses => Ok(false),
            Ok(Ok(responses)) => Err(format!("answers {} keys", responses.pairs.len())),
            Ok(Err(said)) if said.contains("panicked") => Err(said),
            Ok(Err(said)) if names(&said, &folder, &path, damage) => Ok(true),
            Ok(Err(said)) => Err(format!("does not name the file: {said}")),
            Err(mpsc::RecvTimeoutError::Timeout) => return Some(Err("no answer".to_owned())),
            Err(mpsc::RecvTimeoutError::Disconnected) => Err("a panic".to_owned()),
        };
        let _ended = thread.join();
        Some(result)
    }
}

/// Returns whether the error names the file, or the folder of the store with missing data.
fn names(said: &str, folder: &Path, path: &Path, damage: Damage) -> bool {
    let store = path.parent().filter(|store| *store != folder);
    let is_named = |path: &Path| said.contains(&path.display().to_string());
    // A cut between two records leaves a valid log that is too short.
    let is_short = said.contains("ends at record");
    let lacks = is_short || matches!(damage, Damage::Missing | Damage::Older);
    let is_vague = said.contains("one of the table files is damaged");
    let may_name_store = lacks || is_vague;
    is_named(path) || (may_name_store && store.is_some_and(is_named))
}

/// Returns the content after the damage, or inside `None` if the file is missing.
fn damaged(content: &[u8], damage: Damage, older: &Path) -> Option<Option<Vec<u8>>> {
    let mut damaged = content.to_vec();
    let offset = |part: usize| (content.len() * part / 16).min(content.len().saturating_sub(1));
    match damage {
        Damage::Missing => return Some(None),
        Damage::Older => damaged = fs::read(older).ok()?,
        Damage::Flipped(part) => *damaged.get_mut(offset(part))? ^= 4,
        Damage::Cut(part) => damaged.truncate(offset(part)),
        Damage::Clipped => damaged.truncate(content.len().saturating_sub(1)),
        Damage::Emptied => damaged.clear(),
    }
    (damaged != content).then_some(Some(damaged))
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a new folder");
    for path in entries(from) {
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy(&path, &target);
        } else if target.ends_with("RESERVE") {
            // It is long, and its content has no meaning.
            let size = fs::metadata(path).expect("readable").len();
            fs::File::create(target).and_then(|file| file.set_len(size)).expect("copied");
        } else {
            fs::copy(path, target).expect("copied");
        }
    }
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a readable folder");
    entries.map(|entry| entry.expect("a readable entry").path()).collect()
}

/// Returns the relative paths of all files below `folder`.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        let (inner, plain): (Vec<_>, Vec<_>) = entries(&next).into_iter().partition(|p| p.is_dir());
        folders.extend(inner);
        files.extend(plain.iter().map(|path| path.strip_prefix(folder).expect("in it").to_owned()));
    }
    files.sort();
    files
}

#[test]
fn every_damage_is_reported_or_has_no_effect() {
    let sample = Sample::new();
    let files = files(&sample.base.path().join("newest"));
    for kind in KINDS {
        let is_there = files.iter().any(|file| file.to_string_lossy().contains(kind));
        assert!(is_there, "no {kind} among {files:?}");
    }
    let cases: Vec<_> =
        files.iter().flat_map(|file| DAMAGES.map(|damage| (file, damage))).collect();
    let next = AtomicUsize::new(0);
    let refused = AtomicUsize::new(0);
    let wrong = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..WORKERS {
            let report = wrong.0.clone();
            let cases = &cases;
            let sample = &sample;
            let next = &next;
            let refused = &refused;
            scope.spawn(move || {
                while let Some((file, damage)) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
                    match sample.judge(file, *damage) {
                        Some(Ok(true)) => drop(refused.fetch_add(1, Ordering::Relaxed)),
                        Some(Err(said)) => {
                            let line = format!("{} {damage:?}: {said}", file.display());
                            report.send(line).expect("the test listens");
                        }
                        _ => {}
                    }
                }
            });
        }
    });
    drop(wrong.0);
    let wrong: Vec<String> = wrong.1.into_iter().collect();
    let refused = refused.into_inner();
    println!("{} cases, {refused} refused", cases.len());
    assert!(wrong.is_empty(), "{} wrong:\n{}", wrong.len(), wrong.join("\n"));
    assert!(refused > cases.len() / 4, "{refused} of {}", cases.len());
}

#[test]
fn a_replaced_store_is_reported_or_has_no_effect() {
    let sample = Sample::new();
    let other = Sample::new();
    let newest = |sample: &Sample| sample.base.path().join("newest");
    let check = |store: &str, replacement: Option<PathBuf>, expected: Option<&str>| {
        let base = TempDir::new().expect("a temporary folder");
        copy(&newest(&sample), base.path());
        let path = base.path().join(store);
        fs::remove_dir_all(&path).expect("removable");
        if let Some(replacement) = &replacement {
            copy(&replacement.join(store), &path);
        }
        let found = ask(base.path());
        match (&found, expected) {
            (Ok(responses), None) => {
                assert!(*responses == sample.responses, "{store} {replacement:?}")
            }
            (Err(said), Some(expected)) => assert!(said.contains(expected), "{store}: {said}"),
            _ => panic!("{store} {replacement:?}: {:?}", found.map(|found| found.pairs.len())),
        }
    };
    let older = || Some(sample.base.path().join("older"));
    check("log", None, Some("ends at record 0"));
    check("log", older(), Some("restore its newest copy"));
    check("log", Some(newest(&other)), Some("restore the original"));
    // The state is a function of the log, which still begins with the first entry.
    check("state", None, None);
    check("state", older(), None);
    check("state", Some(newest(&other)), Some("restore the original"));
}

/// A part of the path of each kind of file.
const KINDS: [&str; 16] = [
    "LOCK",
    "IDENTITY",
    "WATERMARK",
    "RESERVE",
    "log/LOCK",
    "log/OWNER-LOCK",
    ".raftlog",
    ".rewrite",
    ".reserved",
    "state/CURRENT-GENERATION",
    "1/CURRENT",
    "1/IDENTITY",
    "1/LOCK",
    "1/MANIFEST",
    "1/OPTIONS",
    ".sst",
];
const PUTS: usize = 150;
const WORKERS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(60);
