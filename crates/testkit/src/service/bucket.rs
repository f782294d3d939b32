//! The object store that all machines share, and its faults.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind, Read};
use std::time::Duration;

use quorate::simulation::machine::{ArchiveStore, ObjectContent};
use quorate_runtime::threads;

use super::executor::{self, SIMULATION, current};
use super::local::run_local;
use super::{journal, machines};
use crate::sim::{millis, secs};

#[derive(Default)]
pub(crate) struct Bucket {
    pub(crate) objects: BTreeMap<String, Vec<u8>>,
    pub(crate) is_down: bool,
    /// Whether it refuses backups.
    pub(crate) is_full: bool,
    /// The machines whose requests all fail.
    pub(crate) denied: Vec<usize>,
    /// The chance that a request or its response is lost.
    pub(crate) failure_ppm: u64,
    /// The further time of a backup, in each direction.
    pub(crate) transfer_time: Duration,
    pub(crate) ignores_condition: bool,
    /// How many of the next downloads of a backup fail, at their start or half-way.
    pub(crate) broken_downloads: u32,
    /// The machine of each request and each response so far.
    pub(crate) callers: Vec<usize>,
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
        call(|it| it.objects.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        let content = call(|it| it.objects.get(name).cloned())?.ok_or(ErrorKind::NotFound)?;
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
        let object = (name.to_owned(), content.to_vec());
        let create = move |it: &mut Bucket| {
            let is_new = it.ignores_condition || !it.objects.contains_key(&object.0);
            it.objects.extend(is_new.then_some(object));
            is_new
        };
        if !fails() || !machines::is_running(current()) {
            return call(create);
        }
        // It arrives after its caller has given up.
        let delay = up_to(secs(3));
        executor::spawn(SIMULATION, async move {
            executor::sleep(delay).await;
            bucket(create);
        });
        Err(ErrorKind::TimedOut.into())
    }

    fn write(&self, name: &str, content: &mut dyn ObjectContent) -> io::Result<()> {
        let mut bytes = Vec::new();
        travel()?;
        if bucket(|it| it.is_full) {
            return Err(ErrorKind::StorageFull.into());
        }
        content.fill(&mut bytes)?;
        threads::sleep(bucket(|it| it.transfer_time));
        call(|it| it.objects.insert(name.to_owned(), bytes))?;
        journal::log(current().machine, format!("has uploaded {name}"));
        content.check(&mut self.read(name)?)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        call(|it| drop(it.objects.remove(name)))
    }
}

struct BrokenDownload;

impl Read for BrokenDownload {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::ConnectionReset.into())
    }
}

fn call<T>(work: impl FnOnce(&mut Bucket) -> T) -> io::Result<T> {
    travel()?;
    let result = bucket(work);
    travel().map(|()| result)
}

fn travel() -> io::Result<()> {
    bucket(|it| it.callers.push(current().machine));
    threads::sleep(millis(2) + up_to(millis(30)));
    let is_down = bucket(|it| it.is_down || it.denied.contains(&current().machine));
    let is_lost = !machines::is_running(current()) || is_down || fails();
    if is_lost { Err(ErrorKind::ConnectionReset.into()) } else { Ok(()) }
}

fn fails() -> bool {
    let ppm = bucket(|it| it.failure_ppm);
    executor::with_process(current(), |it| it.random.chance(ppm))
}

fn up_to(longest: Duration) -> Duration {
    executor::with_process(current(), |it| it.random.duration(Duration::ZERO, longest))
}
