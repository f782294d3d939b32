//! Finds the job that a key belongs to, by the form of that key.

use super::labels::{BLOCKED, LABEL, SEAT, UNIQUE, split_named};
use super::steps::split_step;
use super::{DEAD, LATER, PAYLOAD, READY, TAKEN, split};
use crate::extended::SEQUENCE_SIZE;

/// Returns the folder and the id, if a key has the form of the payload or the state of a job.
pub fn job_of_key(changed: &[u8]) -> Option<(&[u8], &[u8])> {
    let (start, id) = split(changed, "")?;
    for kind in [PAYLOAD, READY, TAKEN, LATER, DEAD] {
        if let Some(folder) = start.strip_suffix(kind.as_bytes()) {
            return Some((folder, id));
        }
    }
    let (folder, _job_turn) = split(start, READY)?;
    Some((folder, id))
}

/// Returns the folder and the id, if a pair has the form of any part of a job.
pub fn owner_of<'a>(key: &'a [u8], value: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    if let Some((folder, id, _name)) = split_step(key) {
        return Some((folder, id));
    }
    if value.len() == SEQUENCE_SIZE
        && let Some((folder, _name)) = split_named(key, UNIQUE)
    {
        return Some((folder, value));
    }
    let (start, id) = split(key, "")?;
    let of_group = split_named(start, BLOCKED).or_else(|| split_named(start, SEAT));
    of_group.map(|(folder, _name)| (folder, id)).or(split(key, LABEL)).or(job_of_key(key))
}
