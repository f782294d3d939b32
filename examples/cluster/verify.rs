//! Compares the content of the members with the expected content.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate::monitoring::StoreHash;
use quorate::{Client, Error, KeyValue, Range};

use crate::failure::Failure;
use crate::folder::NAMES;
use crate::members::NamedClient;
use crate::text;

/// The complete expected content of a cluster.
#[derive(Default)]
pub(crate) struct ExpectedContent {
    /// All acknowledged entries.
    pub(crate) entries: BTreeMap<Bytes, Bytes>,
    /// Writes with an unknown outcome: they may exist or not.
    pub(crate) uncertain: BTreeMap<Bytes, Bytes>,
}

/// A comparison of members at one revision.
pub(crate) struct Check {
    /// When it was made.
    pub(crate) moment: &'static str,
    /// The revision.
    pub(crate) revision: i64,
    /// Number of entries that each member must have.
    pub(crate) entry_count: u64,
    /// Results for the members in the order of [`NAMES`]; `None` for one that was down.
    pub(crate) found: [Option<MemberResult>; 3],
}

/// The result for one member.
pub(crate) struct MemberResult {
    /// Hash of its history up to the revision.
    pub(crate) hash: StoreHash,
    /// Missing and different entries.
    pub(crate) differences: Differences,
}

/// Differences between the content of a member and the expected content.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Differences {
    /// Number of missing keys.
    pub(crate) missing_count: u64,
    /// Number of keys with another value.
    pub(crate) wrong_count: u64,
    /// Number of keys that were never written.
    pub(crate) foreign_count: u64,
    /// Descriptions of the first few differences.
    pub(crate) first: Vec<String>,
}

impl Check {
    /// Returns whether all members have the expected content and the same history.
    pub(crate) fn is_passed(&self) -> bool {
        let found = || self.found.iter().flatten();
        let mut hashes = found().map(|found| found.hash);
        let first = hashes.next();
        first.is_some()
            && hashes.all(|hash| Some(hash) == first)
            && found().all(|found| found.differences.is_empty())
    }
}

impl Differences {
    /// Returns whether there are no differences.
    pub(crate) fn is_empty(&self) -> bool {
        self.missing_count + self.wrong_count + self.foreign_count == 0
    }

    fn add(&mut self, kind: Kind, key: &[u8]) {
        let (count, what) = match kind {
            Kind::Missing => (&mut self.missing_count, "is missing"),
            Kind::Wrong => (&mut self.wrong_count, "has another value"),
            Kind::Foreign => (&mut self.foreign_count, "was never written"),
        };
        *count += 1;
        if self.first.len() < SHOWN_MAX {
            let key = text::excerpt(&String::from_utf8_lossy(key), KEY_WIDTH);
            self.first.push(format!("{key} {what}"));
        }
    }
}

enum Kind {
    Missing,
    Wrong,
    Foreign,
}

/// Reads all entries of each member, in pages at one revision, and compares them.
///
/// # Errors
///
/// Returns [`Failure::Request`] if a member cannot be read.
pub(crate) fn check(
    moment: &'static str,
    members: &[NamedClient],
    expected: &ExpectedContent,
) -> Result<Check, Failure> {
    let failed = |source| Failure::Request { action: "read the members back", source };
    let revision = newest_revision(members).map_err(failed)?;
    let mut found = [None, None, None];
    for (index, name) in found.iter_mut().zip(NAMES) {
        let Some((_, client)) = members.iter().find(|(running, _)| *running == name) else {
            continue;
        };
        let differences = compare(client, revision, expected).map_err(failed)?;
        let hash = client.hash(revision).wait().map_err(failed)?;
        *index = Some(MemberResult { hash, differences });
    }
    Ok(Check { moment, revision, entry_count: expected.entries.len() as u64, found })
}

/// Returns all entries of a member.
///
/// # Errors
///
/// Returns [`Failure::Request`] if it cannot be read.
pub(crate) fn read_all(members: &[NamedClient]) -> Result<(i64, BTreeMap<Bytes, Bytes>), Failure> {
    let failed = |source| Failure::Request { action: "read the content of the folder", source };
    let revision = newest_revision(members).map_err(failed)?;
    let mut entries = BTreeMap::new();
    if let Some((_, client)) = members.first() {
        let add = |entry: KeyValue| drop(entries.insert(entry.key, entry.value));
        read_pages(client, revision, add).map_err(failed)?;
    }
    Ok((revision, entries))
}

/// Returns a revision that contains all writes acknowledged so far.
fn newest_revision(members: &[NamedClient]) -> Result<i64, Error> {
    let Some((_, client)) = members.first() else { return Ok(0) };
    let response = client.range(Range::all().count_only()).wait()?;
    Ok(response.header.revision)
}

fn compare(
    client: &Client,
    revision: i64,
    expected: &ExpectedContent,
) -> Result<Differences, Error> {
    let mut comparison = Comparison {
        expected: expected.entries.iter().peekable(),
        uncertain: &expected.uncertain,
        differences: Differences::default(),
    };
    read_pages(client, revision, |entry| comparison.meet(&entry.key, &entry.value))?;
    Ok(comparison.finish())
}

/// Passes all keys in order to `meet`. The reads are linearizable: the member first applies
/// everything that was acknowledged before, and then reads at `revision`, independent of concurrent
/// writes.
fn read_pages(client: &Client, revision: i64, mut meet: impl FnMut(KeyValue)) -> Result<(), Error> {
    let mut start = Bytes::from_static(b"\0");
    loop {
        let page = Range::between(start, &b"\0"[..]).limit(PAGE_COUNT).revision(revision);
        let page = client.range(page).wait()?;
        let Some(last) = page.kvs.last() else { return Ok(()) };
        // The smallest key after the last one.
        start = [&last.key[..], b"\0"].concat().into();
        page.kvs.into_iter().for_each(&mut meet);
        if !page.more {
            return Ok(());
        }
    }
}

/// Compares two ordered lists in one pass.
struct Comparison<'a, I: Iterator<Item = (&'a Bytes, &'a Bytes)>> {
    expected: std::iter::Peekable<I>,
    uncertain: &'a BTreeMap<Bytes, Bytes>,
    differences: Differences,
}

impl<'a, I: Iterator<Item = (&'a Bytes, &'a Bytes)>> Comparison<'a, I> {
    /// Compares the next entry that was read.
    fn meet(&mut self, key: &Bytes, value: &Bytes) {
        while let Some((missing, _)) = self.expected.next_if(|(expected, _)| *expected < key) {
            self.differences.add(Kind::Missing, missing);
        }
        let expected = self.expected.next_if(|(expected, _)| *expected == key);
        if self.uncertain.get(key) == Some(value) {
            return;
        }
        match expected {
            Some((_, expected)) if expected == value => {}
            Some(_) => self.differences.add(Kind::Wrong, key),
            None => self.differences.add(Kind::Foreign, key),
        }
    }

    /// Ends the comparison: the remaining expected entries are missing.
    fn finish(mut self) -> Differences {
        for (missing, _) in self.expected {
            self.differences.add(Kind::Missing, missing);
        }
        self.differences
    }
}

/// Number of entries in a page.
const PAGE_COUNT: i64 = 1_000;

/// Number of differences that are described; the others are only counted.
const SHOWN_MAX: usize = 3;

/// Space for a key within 80 columns.
const KEY_WIDTH: usize = 50;

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(text: &str) -> BTreeMap<Bytes, Bytes> {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned().into(), value.to_owned().into())).collect()
    }

    fn check(expected: &str, uncertain: &str, found: &str) -> (u64, u64, u64) {
        let expected = entries(expected);
        let uncertain = entries(uncertain);
        let differences = Differences::default();
        let mut comparison =
            Comparison { expected: expected.iter().peekable(), uncertain: &uncertain, differences };
        for (key, value) in &entries(found) {
            comparison.meet(key, value);
        }
        let Differences { missing_count, wrong_count, foreign_count, first } = comparison.finish();
        let count = missing_count + wrong_count + foreign_count;
        assert_eq!(first.len() as u64, count.min(SHOWN_MAX as u64));
        (missing_count, wrong_count, foreign_count)
    }

    #[test]
    fn each_difference_is_counted_once() {
        assert_eq!(check("a=1 b=2 c=3", "", "a=1 b=2 c=3"), (0, 0, 0));
        assert_eq!(check("a=1 b=2 c=3", "", "b=2"), (2, 0, 0));
        assert_eq!(check("a=1 b=2", "", "a=2 b=2"), (0, 1, 0));
        assert_eq!(check("b=2", "", "a=1 b=2 c=3"), (0, 0, 2));
        assert_eq!(check("a=1 b=2 d=4", "", "b=3 c=3 d=4"), (1, 1, 1));
        assert_eq!(check("a=1 b=2 c=3 d=4", "", ""), (4, 0, 0));
    }

    #[test]
    fn uncertain_entries_may_exist_or_not() {
        assert_eq!(check("a=1", "b=2", "a=1"), (0, 0, 0));
        assert_eq!(check("a=1", "b=2", "a=1 b=2"), (0, 0, 0));
        assert_eq!(check("a=1", "b=2", "a=1 b=3"), (0, 0, 1));
        assert_eq!(check("a=1", "a=2", "a=2"), (0, 0, 0));
    }
}
