//! Tests whether a store does for this process what an archive needs.

use std::io::Read as _;
use std::sync::atomic::Ordering;

use crate::error::ArchiveError;
use crate::open::{OpenArchive, seconds_since_1970};

impl OpenArchive {
    /// Writes, reads and deletes an object. `token` is random.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], [`ArchiveError::IgnoresCondition`], [`ArchiveError::Damaged`].
    pub fn probe(&self, token: u64) -> Result<(), ArchiveError> {
        let name = self.race(token)?;
        let mut content = Vec::new();
        let size_max = CONTENT.len() as u64 + 1;
        let read = self.store.read(&name);
        let read = read.and_then(|reader| reader.take(size_max).read_to_end(&mut content));
        let deleted = self.store.delete(&name);
        read.map_err(|error| ArchiveError::store("read", PROBE, error))?;
        if content != CONTENT {
            return Err(ArchiveError::damaged(PROBE, "it differs from what was written"));
        }
        deleted.map_err(|error| ArchiveError::store("delete", PROBE, error))
    }

    /// Tests only the permission to create an object. `token` is random.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`].
    pub fn test_put(&self, token: u64) -> Result<(), ArchiveError> {
        let name = probe_name(token);
        self.store.create(&name, CONTENT).map_err(|it| ArchiveError::store("create", PROBE, it))?;
        let _only_untidy = self.store.delete(&name);
        Ok(())
    }

    /// Tests only the condition of a put, on which all claims rest.
    pub(crate) fn test_condition(&self, token: u64) -> Result<(), ArchiveError> {
        let _only_untidy = self.store.delete(&self.race(token)?);
        Ok(())
    }

    /// Lets create-only puts of one name race, and returns that name.
    ///
    /// Some stores test the condition when a request arrives, and create the object later. They may
    /// pass one race by luck, so a store that has failed once has to pass many.
    fn race(&self, token: u64) -> Result<String, ArchiveError> {
        if self.is_suspect.load(Ordering::Relaxed) {
            for round in 1..RACES_AFTER_FAILURE {
                let _only_untidy = self.store.delete(&self.race_once(token.wrapping_add(round))?);
            }
        }
        let name = self.race_once(token)?;
        self.is_suspect.store(false, Ordering::Relaxed);
        Ok(name)
    }

    fn race_once(&self, token: u64) -> Result<String, ArchiveError> {
        let name = probe_name(token);
        let winners = self.store.create_in_race(&name, CONTENT, RACERS);
        if winners.map_err(|error| ArchiveError::store("create", PROBE, error))? > 1 {
            self.is_suspect.store(true, Ordering::Relaxed);
            let _only_untidy = self.store.delete(&name);
            return Err(ArchiveError::IgnoresCondition);
        }
        Ok(name)
    }
}

fn probe_name(token: u64) -> String {
    format!("{}-{token:016x}.probe", seconds_since_1970())
}

/// Returns whether an object is a probe that was left behind well before `now`.
pub(crate) fn is_stale_probe(name: &str, now: u64) -> bool {
    let parts = name.strip_suffix(".probe").and_then(|stem| stem.split_once('-'));
    let time = parts.and_then(|(time, _)| time.parse::<u64>().ok());
    time.is_some_and(|time| time.abs_diff(now) > PROBE_SECONDS_MAX)
}

/// How errors name the object. Its own name differs at each attempt, and theirs should not.
const PROBE: &str = "an object for a test";
const CONTENT: &[u8] = b"probe";
const RACERS: usize = 3;
const RACES_AFTER_FAILURE: u64 = 16;
const PROBE_SECONDS_MAX: u64 = 3_600;
