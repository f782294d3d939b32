//! The keys in which a job keeps its finished steps, and its result.

use bytes::Bytes;

use super::key;
use super::labels::{JobLabel, LABEL};
use crate::extended::SEQUENCE_SIZE;

/// The finished steps, by id, kind and name. They end with their job, whose label says that it has
/// some.
pub const STEP: &str = "step/";
/// The results of jobs that are done, by id. They have a time to live.
pub const RESULT: &str = "result/";

/// The most steps of one job. One command deletes them all.
pub const STEPS_MAX: usize = 1_000;
/// The longest name of a step. Its key for an outside system then has less than 200 bytes.
pub const NAME_SIZE_MAX: usize = 128;
/// The largest result of a step or of a job, as JSON.
pub const VALUE_SIZE_MAX: usize = 256 << 10;

/// What a step has stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepKind {
    /// The result of some work.
    Work = b'.' as isize,
    /// The end of a sleep, in milliseconds since 1970.
    Sleep = b':' as isize,
}

/// Returns the key of a step.
pub fn step_key(folder: &[u8], id: &[u8], kind: StepKind, name: &str) -> Bytes {
    key(folder, STEP, &[id, &[kind as u8], name.as_bytes()].concat())
}

/// Returns the start and the end of the keys of a job's steps.
pub fn steps_range(folder: &[u8], id: &[u8]) -> (Bytes, Bytes) {
    (key(folder, STEP, id), key(folder, STEP, &[id, b";"].concat()))
}

/// Returns the folder, the id and the name, if a key has the form of a step.
pub fn split_step(key: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    (0..key.len()).find_map(|folder_size| {
        let (folder, rest) = key.split_at(folder_size);
        let (id, rest) = rest.strip_prefix(STEP.as_bytes())?.split_at_checked(SEQUENCE_SIZE)?;
        let (kind, name) = rest.split_first()?;
        let is_id = id.iter().all(|byte| byte.is_ascii_digit() || *byte == b'-');
        let is_kind = [StepKind::Work as u8, StepKind::Sleep as u8].contains(kind);
        (is_id && is_kind).then_some((folder, id, name))
    })
}

/// Returns the stored form of the value of a step, or of a result.
pub fn encode_value(json: &[u8]) -> Bytes {
    [MARK, json].concat().into()
}

/// Returns the JSON in such a stored form.
pub fn decode_value(stored: &[u8]) -> &[u8] {
    stored.strip_prefix(MARK).unwrap_or(stored)
}

/// Returns whether a pair is a step, a result, or the label that comes with the first step.
pub(crate) fn is_record(key: &[u8], value: &[u8]) -> bool {
    value.starts_with(MARK) || marks_first_step(key, value)
}

/// Returns whether a pair is a label that says that its job has steps.
pub fn marks_first_step(key: &[u8], value: &[u8]) -> bool {
    super::split(key, LABEL).is_some()
        && JobLabel::from_value(value).is_some_and(|label| label.has_steps)
}

/// Its first byte occurs in no UTF-8 text.
const MARK: &[u8] = b"\xffstep";
