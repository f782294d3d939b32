//! The calls for the segments of an archive. All of them block.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, Read as _};

use crate::catalog::{BackupName, Catalog, RestorePlan};
use crate::error::ArchiveError;
use crate::open::{OpenArchive, sorted};
use crate::segment::{ChainPart, SegmentHead, SegmentKind, SegmentName, checked_body};

/// A segment whose checksums are right.
#[derive(Debug)]
pub struct Segment {
    /// Its head.
    pub head: SegmentHead,
    /// Its entries, decrypted.
    pub body: Vec<u8>,
}

/// Reads segments of one chain in their order, and some of them ahead.
pub struct SegmentReader<'a> {
    archive: &'a OpenArchive,
    unread: VecDeque<SegmentName>,
    fetched: VecDeque<(SegmentName, io::Result<Vec<u8>>)>,
}

impl OpenArchive {
    /// Creates a segment, encrypted if there is a key. Returns the head that has its name then:
    /// this one, or that of a late put, of another replica, or of a successor.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], after which the segment may appear later. Those of reading the
    /// other segment.
    pub fn append(&self, mut head: SegmentHead, body: &[u8]) -> Result<SegmentHead, ArchiveError> {
        let name = head.name().to_string();
        let failed = |error| ArchiveError::store("create", &name, error);
        let is_seal = head.kind() == SegmentKind::Seal;
        if !is_seal {
            head.is_encrypted = self.encrypts;
            head.key_id = self.keys.ids().first().copied().filter(|_| self.encrypts).unwrap_or(0);
        }
        let content = if self.encrypts && !is_seal {
            let mut encrypted = Vec::new();
            let written = self.keys.encrypt(&mut |writer| writer.write_all(body), &mut encrypted);
            written.map_err(failed)?;
            head.to_bytes(&encrypted)
        } else {
            head.to_bytes(body)
        };
        if self.store.create(&name, &content).map_err(failed)? {
            return Ok(head);
        }
        self.read_head(head.name())
    }

    /// Seals the chain of a generation if it is open, also while its cluster still ships, or is
    /// about to begin with that.
    ///
    /// # Errors
    ///
    /// Those of [`Self::append`].
    pub fn seal(&self, generation: u64) -> Result<(), ArchiveError> {
        let catalog = self.catalog_with(generation)?;
        let unbegun = || catalog.chain_end().filter(|end| end.generation == generation);
        let mut last = catalog.heads.get(&generation).cloned().or_else(unbegun);
        // A cluster waits between its segments, so a seal soon comes first.
        while let Some(open) = last.filter(SegmentHead::is_open) {
            last = Some(self.append(open.sealed(false), &[])?);
        }
        Ok(())
    }

    /// Returns the segments of a generation, from the first one with an entry after `index`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], [`ArchiveError::NewerFormat`].
    pub fn segments_after(
        &self,
        generation: u64,
        index: u64,
    ) -> Result<SegmentReader<'_>, ArchiveError> {
        let mut names = sorted(&self.list()?, SegmentName::parse);
        names.retain(|name| name.generation == generation);
        let mut first = 0;
        let mut end = names.len();
        while first < end {
            let middle = first.midpoint(end);
            match repeated(self.read_head(names[middle]), || self.read_head(names[middle])) {
                Ok(head) if head.last() <= index => first = middle + 1,
                // An earlier start than necessary does no harm.
                Ok(_) => end = middle,
                Err(error) if error.is_loss() => end = middle,
                Err(error) => return Err(error),
            }
        }
        let unread = names.split_off(first).into();
        Ok(SegmentReader { archive: self, unread, fetched: VecDeque::new() })
    }

    /// Checks that the keys open the base and the last segment of a catalog.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::WrongKey`], and those of reading.
    pub fn check_keys(&self, catalog: &Catalog) -> Result<(), ArchiveError> {
        if let Some(plan) = catalog.plan(|_| true).filter(|plan| plan.backup.is_encrypted) {
            self.read(&plan.backup)?;
        }
        if let Some(head) = catalog.last_head().filter(|head| head.is_encrypted) {
            let unread = [head.name()].into();
            SegmentReader { archive: self, unread, fetched: VecDeque::new() }.next().transpose()?;
        }
        Ok(())
    }

    /// Returns the plan that takes a backup, and the last chain that leads on from it.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], [`ArchiveError::NewerFormat`].
    pub fn plan_from(&self, backup: BackupName) -> Result<RestorePlan, ArchiveError> {
        let mut segments = sorted(&self.list()?, SegmentName::parse);
        segments.retain(|name| name.generation > backup.generation);
        let alone = RestorePlan::of_backup(backup);
        for chain in chains_in(&segments).rev() {
            match self.read_head(chain[0]) {
                Ok(head) if head.number == 1 && head.may_continue(&backup) => {
                    return Ok(RestorePlan { generation: head.generation, ..alone });
                }
                Err(error) if !error.is_loss() => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(alone)
    }

    /// Adds the heads that decisions need: those of the last two chains, of the generation
    /// `wanted`, of that with the newest backup, and of that with the newest saved data.
    pub(crate) fn read_last_heads(
        &self,
        catalog: &mut Catalog,
        names: &[String],
        wanted: u64,
    ) -> Result<(), ArchiveError> {
        let segments = sorted(names, SegmentName::parse);
        let backed_up = catalog.backups.last().map_or(0, |backup| backup.generation);
        let mut needed = BTreeSet::from([wanted, backed_up]);
        needed.extend(chains_in(&segments).rev().take(2).map(|chain| chain[0].generation));
        for chain in chains_in(&segments).rev() {
            let last = chain[chain.len() - 1];
            if !needed.contains(&last.generation) {
                continue;
            }
            let mut head = match self.read_head(last) {
                Err(error @ ArchiveError::Damaged { .. }) => {
                    catalog.damage.get_or_insert(error.to_string());
                    self.stand_in_for(last, chain, catalog)?
                }
                read => read?,
            };
            if head.saved_index == 0 && head.saved_generation > backed_up {
                needed.insert(head.saved_generation);
            }
            let missing = first_missing(&segments, &head);
            let is_restored = head.generation >= backed_up
                && catalog.heads.values().all(|later| later.saved_index == 0);
            if let Some(missing) = missing.filter(|_| is_restored) {
                catalog.damage = Some(format!("{missing} is missing"));
            }
            let has_start = catalog.backups.iter().any(|backup| head.may_continue(backup));
            if is_restored && head.saved_index > 0 && !has_start {
                let generation = head.generation;
                catalog.damage = Some(format!("the backup for generation {generation} is missing"));
            }
            // The chain is not whole, so a cluster that runs writes a new base.
            let lacks_base = head.base().is_none_or(|base| !catalog.backups.contains(&base));
            if lacks_base || missing.is_some() || self.has_only_other_keys(&head) {
                head.base.clear();
            }
            catalog.heads.insert(head.generation, head);
        }
        Ok(())
    }

    fn has_only_other_keys(&self, head: &SegmentHead) -> bool {
        head.key_id != 0 && !self.keys.is_empty() && !self.keys.ids().contains(&head.key_id)
    }

    /// Returns a head for the damaged `last` segment of a chain, as if that had no entries.
    ///
    /// A running cluster then ships them again. The head promises nothing, so no other cluster
    /// continues without the operator.
    fn stand_in_for(
        &self,
        last: SegmentName,
        chain: &[SegmentName],
        catalog: &Catalog,
    ) -> Result<SegmentHead, ArchiveError> {
        let claim = catalog.claim.as_ref().filter(|claim| claim.generation == last.generation);
        let cluster = claim.map_or(0, |claim| claim.cluster);
        let mut head = SegmentHead { cluster, ..SegmentHead::default() };
        for name in chain.iter().rev().skip(1).take(DAMAGED_HEADS_MAX) {
            match self.read_head(*name) {
                Err(ArchiveError::Damaged { .. }) => {}
                read => {
                    head = read?;
                    break;
                }
            }
        }
        let SegmentName { generation, number } = last;
        Ok(SegmentHead { generation, number, lease_seconds: 0, ..head })
    }

    fn read_head(&self, name: SegmentName) -> Result<SegmentHead, ArchiveError> {
        let object = name.to_string();
        let reader = self.store.read(&object);
        let mut reader = reader.map_err(|error| ArchiveError::store("read", &object, error))?;
        SegmentHead::read(name, &mut reader)
    }

    fn decode(&self, name: SegmentName, mut content: &[u8]) -> Result<Segment, ArchiveError> {
        let object = name.to_string();
        let head = SegmentHead::read(name, &mut content)?;
        let stored = checked_body(content)
            .ok_or_else(|| ArchiveError::damaged(&object, "its checksum is wrong"))?;
        if !head.is_encrypted || head.kind() == SegmentKind::Seal {
            return Ok(Segment { head, body: stored.to_vec() });
        }
        let mut body = Vec::new();
        let read = self.keys.decrypt(&object, stored)?.read_to_end(&mut body);
        read.map_err(|error| ArchiveError::damaged(&object, error))?;
        Ok(Segment { head, body })
    }
}

impl Iterator for SegmentReader<'_> {
    type Item = Result<Segment, ArchiveError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.fetched.is_empty() {
            let next = Vec::from_iter(self.unread.drain(..self.unread.len().min(READ_AT_ONCE)));
            let objects = Vec::from_iter(next.iter().map(SegmentName::to_string));
            let contents = self.archive.store.read_all(&objects, SEGMENT_SIZE_MAX);
            self.fetched.extend(next.into_iter().zip(contents));
        }
        let (name, content) = self.fetched.pop_front()?;
        let decode = |content: io::Result<Vec<u8>>| match content {
            Ok(content) => self.archive.decode(name, &content),
            Err(error) => Err(ArchiveError::store("read", &name.to_string(), error)),
        };
        let fetch = || self.archive.store.read_all(&[name.to_string()], SEGMENT_SIZE_MAX).remove(0);
        Some(repeated(decode(content), || decode(fetch())))
    }
}

/// Repeats a read that has failed. A restore makes thousands, and one must not end it.
fn repeated<T>(
    mut result: Result<T, ArchiveError>,
    read: impl Fn() -> Result<T, ArchiveError>,
) -> Result<T, ArchiveError> {
    for _ in 0..READ_REPEATS_MAX {
        match &result {
            Err(error @ ArchiveError::Store { .. }) if !error.is_loss() => result = read(),
            _ => break,
        }
    }
    result
}

/// Returns the segments of each generation among sorted ones.
fn chains_in(segments: &[SegmentName]) -> impl DoubleEndedIterator<Item = &[SegmentName]> {
    segments.chunk_by(|one, next| one.generation == next.generation)
}

/// Returns a segment that a restore needs after the base, and that is not `listed`.
fn first_missing(listed: &[SegmentName], head: &SegmentHead) -> Option<SegmentName> {
    head.base()?;
    let mut needed = head.parts().into_iter().flat_map(ChainPart::segments);
    needed.find(|name| listed.binary_search(name).is_err())
}

/// A restore may need a thousand segments, and each takes a round trip. Most have a few kB, and
/// full ones 2 MiB.
const READ_AT_ONCE: usize = 12;
/// A segment may be as large as its one entry, which is far smaller than this.
const SEGMENT_SIZE_MAX: u64 = 256 << 20;
/// Beyond so many, a chain counts as having no head that can be read.
const DAMAGED_HEADS_MAX: usize = 8;
const READ_REPEATS_MAX: u32 = 3;
