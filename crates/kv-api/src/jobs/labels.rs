//! The group and the unique key of a job, and the keys that these add to its queue.

use bytes::Bytes;
use prost::Message as _;

use super::{READY, key, turn_key};

/// The labels, by the ids of their jobs.
pub const LABEL: &str = "label/";
/// The states of jobs that wait for others of their group, by group and id.
pub const BLOCKED: &str = "blocked/";

/// The records of groups.
pub const GROUP: &str = "group/";
/// The admitted jobs that the record of their group does not list, by group and id.
pub const SEAT: &str = "seat/";
/// The ids of jobs, by their unique keys.
pub const UNIQUE: &str = "unique/";

/// The longest name of a group, and the longest unique key.
pub const NAME_SIZE_MAX: usize = 1_024;
/// A restore of a group reviews all its running jobs.
pub(crate) const CONCURRENCY_MAX: u32 = 1_000;
/// Each step in a group writes its record. So that lists only so many jobs, and others have seats.
pub const LISTED_MAX: usize = 4;

/// What a job has besides its payload. Only its first step changes it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct JobLabel {
    /// The name of its group.
    #[prost(string, optional, tag = "1")]
    pub group: Option<String>,
    /// It starts while fewer jobs of that group run.
    #[prost(uint32, tag = "2")]
    pub concurrency: u32,
    /// Its unique key.
    #[prost(string, optional, tag = "3")]
    pub unique: Option<String>,
    /// Whether it has stored a [step](super::steps).
    #[prost(bool, tag = "4")]
    pub has_steps: bool,
}

/// A group that has jobs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupRecord {
    /// The jobs that count for its concurrency, without those that have seats.
    #[prost(message, repeated, tag = "1")]
    pub admitted: Vec<AdmittedJob>,
    /// The id of its first blocked job. So no scan passes the deleted keys before that.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub front: Option<Bytes>,
    /// The number of its seats.
    #[prost(uint32, tag = "3")]
    pub seat_count: u32,
}

/// A job that is ready, claimed, or waits without letting the next one start.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AdmittedJob {
    /// Its id.
    #[prost(bytes = "bytes", tag = "1")]
    pub id: Bytes,
    /// The revision at which it ceased to be blocked; 0 if it never was.
    #[prost(int64, tag = "2")]
    pub turn: i64,
}

impl JobLabel {
    /// Returns the stored form.
    pub fn to_value(&self) -> Bytes {
        [MARK, &self.encode_to_vec()].concat().into()
    }

    /// Reads the stored form; `None` for any other value.
    pub fn from_value(value: &[u8]) -> Option<Self> {
        Self::decode(value.strip_prefix(MARK)?).ok().filter(|label| label.fault().is_none())
    }

    /// Returns the setting that is beyond its limit, with the reason.
    pub fn fault(&self) -> Option<(&'static str, String)> {
        for (setting, name) in [("group", &self.group), ("unique key", &self.unique)] {
            if let Some(size) = name.as_ref().map(String::len)
                && size > NAME_SIZE_MAX
            {
                return Some((
                    setting,
                    format!("it has {size} bytes, expected at most {NAME_SIZE_MAX}"),
                ));
            }
        }
        let count = self.concurrency;
        (self.group.is_some() && !(1..=CONCURRENCY_MAX).contains(&count)).then(|| {
            ("concurrency of a group", format!("it is {count}, expected 1 to {CONCURRENCY_MAX}"))
        })
    }
}

impl GroupRecord {
    /// Returns the stored form; `None` for a group without jobs.
    pub fn to_value(&self) -> Option<Bytes> {
        (*self != Self::default()).then(|| [MARK, &self.encode_to_vec()].concat().into())
    }

    /// Reads the stored form; `None` for any other value.
    pub fn from_value(value: &Bytes) -> Option<Self> {
        Self::decode(value.slice_ref(value.strip_prefix(MARK)?)).ok()
    }
}

impl AdmittedJob {
    /// Returns the key of its state until its next claim. It sorts behind the jobs that were ready
    /// before its turn, so groups alternate.
    pub fn turn_key(&self, folder: &[u8]) -> Bytes {
        turn_key(folder, self.turn, &self.id)
    }
}

/// Returns the key of a [`GroupRecord`].
pub fn group_key(folder: &[u8], group: &str) -> Bytes {
    named(folder, GROUP, group, b"")
}

/// Returns the folder and the name, if a key has the form of this kind, up to the end of that name.
pub fn split_named<'a>(key: &'a [u8], kind: &str) -> Option<(&'a [u8], &'a str)> {
    let key = key.strip_suffix(b".")?;
    // The longest name wins, because a name may itself look like such a key.
    (key.len().saturating_sub(NAME_SIZE_MAX)..=key.len()).find_map(|start| {
        let (before, name) = key.split_at(start);
        let folder =
            before.strip_suffix(b".")?.strip_suffix(format!("{kind}{}", name.len()).as_bytes())?;
        Some((folder, str::from_utf8(name).ok()?))
    })
}

/// Returns the key of the state of a blocked job.
pub fn blocked_key(folder: &[u8], group: &str, id: &[u8]) -> Bytes {
    named(folder, BLOCKED, group, id)
}

/// Returns the key of the seat of an admitted job. Its value is [`SEAT_VALUE`].
pub fn seat_key(folder: &[u8], group: &str, id: &[u8]) -> Bytes {
    named(folder, SEAT, group, id)
}

/// The value of each seat.
pub const SEAT_VALUE: Bytes = Bytes::from_static(MARK);

/// Returns the key that has the id of the job with a unique key.
pub fn unique_key(folder: &[u8], unique: &str) -> Bytes {
    named(folder, UNIQUE, unique, b"")
}

/// The length keeps names apart that begin alike, and the dot keeps one from ending like a kind.
fn named(folder: &[u8], kind: &str, name: &str, id: &[u8]) -> Bytes {
    key(folder, &format!("{kind}{}.{name}.", name.len()), id)
}

/// Its first byte occurs in no UTF-8 text.
const MARK: &[u8] = b"\xffjob";

// A label is put with the options of a state.
const _: () = assert!(LABEL.len() == READY.len());
