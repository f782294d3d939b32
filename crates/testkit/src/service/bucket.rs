//! The object store that all machines share, and its faults.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind, Read};
use std::time::Duration;

use quorate::simulation::machine::{ArchiveStore, ObjectContent};
use quorate_runtime::threads;

use super::executor::{self, SIMULATION, current, now};
use super::local::run_local;
use super::{journal, machines};
use crate::sim::{millis, secs};

#[derive(Default)]
pub(crate) struct Bucket {
    pub(crate) objects: BTreeMap<String, Vec<u8>>,
    pub(crate) is_down: bool,
    /// Whether it refuses backups.
    pub(crate) is_full: bool,
    /// Whether it refuses to delete backups, as with a retention lock.
    pub(crate) locks_backups: bool,
    /// What single machines lack the permission for.
    pub(crate) denied: Vec<(usize, Operation)>,
    /// The machines whose requests get no response for now.
    pub(crate) hanging: Vec<usize>,
    /// How many of the next create-only puts stall. Their client repeats them.
    pub(crate) stalled_puts: u32,
    /// When a request has last failed, or has waited.
    pub(crate) last_trouble: Duration,
    /// The chance that a request or its response is lost.
    pub(crate) failure_ppm: u64,
    /// The further time of a backup, in each direction.
    pub(crate) transfer_time: Duration,
    pub(crate) ignores_condition: bool,
    /// How many of the next downloads of a backup fail, at their start or half-way.
    pub(crate) broken_downloads: u32,
    /// The machine of each request and each response so far.
    pub(crate) callers: Vec<usize>,
    /// The machine and the name of each object so far.
    pub(crate) written: Vec<(usize, String)>,
}

/// What a permission is given for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    List,
    Read,
    Put,
    Delete,
}

impl Operation {
    pub(crate) const ALL: [Self; 4] = [Self::List, Self::Read, Self::Put, Self::Delete];
}

impl Bucket {
    /// Takes all permissions from some machines.
    pub(crate) fn deny_all(&mut self, machines: &[usize]) {
        for machine in machines {
            self.denied.extend(Operation::ALL.map(|operation| (*machine, operation)));
        }
    }

    fn insert(&mut self, machine: usize, name: String, content: Vec<u8>) {
        self.written.push((machine, name.clone()));
        self.objects.insert(name, content);
    }
}

run_local! {
    static BUCKET: RefCell<Bucket>;
}

pub(crate) fn bucket<T>(work: impl FnOnce(&mut Bucket) -> T) -> T {
    BUCKET.with_borrow_mut(work)
}

/// The client of the present process.
pub(super) struct BucketClient;

impl ArchiveStore for BucketClient {
    fn list(&self) -> io::Result<Vec<String>> {
        call(Operation::List, |it| it.objects.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        let content = call(Operation::Read, |it| it.objects.get(name).cloned())?;
        let content = content.ok_or(ErrorKind::NotFound)?;
        if name.ends_with(".backup") {
            threads::sleep(bucket(|it| it.transfer_time));
            if let Some(left) = bucket(|it| it.broken_downloads.checked_sub(1)) {
                bucket(|it| it.broken_downloads = left);
                let size = content.len() as u64 / 2 * u64::from(left % 2);
                return Ok(Box::new(Cursor::new(content).take(size).chain(BrokenDownload)));
            }
        }
        Ok(Box::new(Cursor::new(content)))
    }

    fn create(&self, name: &str, content: &[u8]) -> io::Result<bool> {
        let machine = current().machine;
        let object = (name.to_owned(), content.to_vec());
        let create = move |it: &mut Bucket| {
            let is_new = it.ignores_condition || !it.objects.contains_key(&object.0);
            if is_new {
                it.insert(machine, object.0, object.1);
            }
            is_new
        };
        let may_arrive = machines::is_running(current()) && !is_refused(Operation::Put);
        if may_arrive && fails() {
            apply_late(create);
            return Err(ErrorKind::TimedOut.into());
        }
        if may_arrive && let Some(left) = bucket(|it| it.stalled_puts.checked_sub(1)) {
            bucket(|it| it.stalled_puts = left);
            apply_late(create.clone());
            threads::sleep(REPEATED_AFTER);
        }
        let is_new = call(Operation::Put, create)?;
        if is_new && !name.ends_with(".probe") {
            journal::log(machine, format!("has created {name}"));
        }
        Ok(is_new)
    }

    fn write(&self, name: &str, content: &mut dyn ObjectContent) -> io::Result<()> {
        let mut bytes = Vec::new();
        let machine = current().machine;
        travel(Operation::Put)?;
        if bucket(|it| it.is_full) {
            return Err(ErrorKind::StorageFull.into());
        }
        content.fill(&mut bytes)?;
        threads::sleep(bucket(|it| it.transfer_time));
        call(Operation::Put, |it| it.insert(machine, name.to_owned(), bytes))?;
        journal::log(machine, format!("has uploaded {name}"));
        content.check(&mut self.read(name)?)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        if name.ends_with(".backup") && bucket(|it| it.locks_backups) {
            travel(Operation::Delete)?;
            return Err(ErrorKind::PermissionDenied.into());
        }
        call(Operation::Delete, |it| drop(it.objects.remove(name)))
    }
}

struct BrokenDownload;

impl Read for BrokenDownload {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::ConnectionReset.into())
    }
}

/// Lets a put arrive after its caller has given up.
fn apply_late(put: impl FnOnce(&mut Bucket) -> bool + 'static) {
    let delay = up_to(secs(3));
    bucket(|it| it.last_trouble = now() + REPEATED_AFTER);
    executor::spawn(SIMULATION, async move {
        executor::sleep(delay).await;
        bucket(put);
    });
}

fn call<T>(operation: Operation, work: impl FnOnce(&mut Bucket) -> T) -> io::Result<T> {
    travel(operation)?;
    let result = bucket(work);
    travel(operation).map(|()| result)
}

fn travel(operation: Operation) -> io::Result<()> {
    bucket(|it| it.callers.push(current().machine));
    threads::sleep(millis(2) + up_to(millis(30)));
    while machines::is_running(current()) && bucket(|it| it.hanging.contains(&current().machine)) {
        bucket(|it| it.last_trouble = now());
        threads::sleep(millis(100));
    }
    if !machines::is_running(current()) {
        return Err(ErrorKind::ConnectionReset.into());
    }
    if is_refused(operation) || fails() {
        bucket(|it| it.last_trouble = now());
        return Err(ErrorKind::ConnectionReset.into());
    }
    Ok(())
}

fn is_refused(operation: Operation) -> bool {
    bucket(|it| it.is_down || it.denied.contains(&(current().machine, operation)))
}

fn fails() -> bool {
    let ppm = bucket(|it| it.failure_ppm);
    executor::with_process(current(), |it| it.random.chance(ppm))
}

fn up_to(longest: Duration) -> Duration {
    executor::with_process(current(), |it| it.random.duration(Duration::ZERO, longest))
}

/// The time after which the client of a bucket repeats a request.
const REPEATED_AFTER: Duration = secs(2);
