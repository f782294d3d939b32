//! Reports the data that a replica has put aside, if they fill its volume or have unique writes.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_storage::StorageError;
use quorate_storage::space::free_space;
use quorate_types::ByteSize;

use super::{ASIDE, KEPT, ReplicaFolder, UNIQUE, size_of_files};
use crate::member::monitoring::problems::Problem;

/// What the last look at those data has found.
#[derive(Default)]
pub(super) struct DataAside {
    looked: Option<Instant>,
    folders: Vec<PathBuf>,
    /// The bytes of their files, and when those were counted.
    size: u64,
    counted: Option<Instant>,
    problems: Vec<Problem>,
}

impl ReplicaFolder {
    /// Returns the problems of data that were put aside. Most calls repeat the last result.
    pub(in crate::replica::process) fn problems_of_data_aside(&mut self) -> Vec<Problem> {
        if is_due(self.aside.looked, LOOK_INTERVAL) {
            self.aside.looked = Some(Instant::now());
            // The member reports a folder that cannot be read.
            self.aside.problems = self.look_at_data_aside().unwrap_or_default();
        }
        self.aside.problems.clone()
    }

    fn look_at_data_aside(&mut self) -> Result<Vec<Problem>, StorageError> {
        let mut folders = Vec::new();
        for kind in [ASIDE, KEPT] {
            for number in self.numbers(kind)? {
                folders.push(self.path.join(format!("{kind}-{number}")));
            }
        }
        folders.sort();
        let aside = &mut self.aside;
        if folders != aside.folders || is_due(aside.counted, COUNT_INTERVAL) {
            aside.size = folders.iter().map(|folder| size_of_files(folder)).sum();
            aside.counted = Some(Instant::now());
            aside.folders.clone_from(&folders);
        }
        let (free, capacity) = free_space(&self.path)?;
        let mut problems = Vec::new();
        if fills_disk(aside.size, free, capacity) {
            let size = ByteSize::new(aside.size);
            problems.push(Problem::DataAsideFillsDisk { folders: folders.clone(), size });
        }
        folders.retain(|folder| folder.join(UNIQUE).exists());
        if !folders.is_empty() {
            problems.push(Problem::UniqueDataAside { folders });
        }
        Ok(problems)
    }
}

fn is_due(last: Option<Instant>, interval: Duration) -> bool {
    last.is_none_or(|last| last.elapsed() >= interval)
}

/// Returns whether so many bytes take a quarter of the disk, or more than is left of it.
fn fills_disk(size: u64, free: u64, capacity: u64) -> bool {
    size > free.min(capacity / 4)
}

/// A look lists one folder, and asks for the free space.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// The files in those folders change only by the hand of a person.
const COUNT_INTERVAL: Duration = Duration::from_mins(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_fill_a_disk_if_they_are_large_or_it_is_short() {
        assert!(fills_disk(26, 70, 100) && fills_disk(10, 9, 100));
        assert!(!fills_disk(24, 70, 100) && !fills_disk(10, 11, 100) && !fills_disk(0, 0, 100));
    }
}
