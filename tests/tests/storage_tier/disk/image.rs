//! The possible content of a folder after a power failure.
//!
//! A disk has the bytes of a file up to its last sync, and the names in a folder up to that
//! folder's last sync. Later changes may be there or not: a disk writes pages and names in any
//! order.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate_types::SplitMix64;

use super::file_tree::{DirEntry, FileTree, Node, ROOT};
use super::recording::{Change, Recording};

/// What happens to changes that were not synced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Loss {
    /// All survive, as after a kill.
    Nothing,
    /// None survives.
    Everything,
    /// Those before some moment survive, and some bytes of the write at that moment.
    Tail,
    /// Any pages of files survive, some of them torn, and any names.
    Scattered,
    /// Any pages of files survive; names as file systems with a journal keep them (ext4, XFS,
    /// Btrfs): in their order, and together with those of a synced file.
    Journaled,
}

impl Loss {
    pub(crate) const ALL: [Self; 5] =
        [Self::Nothing, Self::Everything, Self::Tail, Self::Scattered, Self::Journaled];
}

/// A power failure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outage {
    /// Number of changes before it.
    pub(crate) after: usize,
    pub(crate) loss: Loss,
    /// Seed for the choice of what is lost.
    pub(crate) seed: u64,
}

/// Decides for each change whether it is on the disk.
struct Disk<'a> {
    outage: Outage,
    changes: &'a [Change],
    /// For each node, the number of changes that its last sync covers.
    synced: Vec<usize>,
    /// For each node, the changes among these that a failed sync gave up.
    given_up: Vec<Range<usize>>,
    /// [`Loss::Tail`]: number of surviving changes. [`Loss::Journaled`]: the same for names.
    cut: usize,
    /// Names with a lost change: later changes of them depend on it.
    lost: BTreeSet<DirEntry>,
}

impl Recording {
    /// Returns the folder after all changes.
    pub(crate) fn end(&self) -> FileTree {
        self.image(Outage { after: self.changes.len(), loss: Loss::Nothing, seed: 0 })
    }

    /// Returns the content of the disk after `outage`.
    pub(crate) fn image(&self, outage: Outage) -> FileTree {
        let mut disk = Disk::new(self, outage);
        let mut files = self.start.clone();
        let mut sizes: Vec<Option<usize>> = vec![None; files.nodes.len()];
        for (index, change) in disk.changes.iter().enumerate() {
            match change {
                Change::Enter { entry, node } if disk.has_name(index, &[entry], *node) => {
                    files.enter(entry, *node);
                }
                Change::Leave { entry } if disk.has_name(index, &[entry], ROOT) => {
                    files.leave(entry);
                }
                Change::Move { from, to, node } if disk.has_name(index, &[from, to], *node) => {
                    files.leave(from);
                    files.enter(to, *node);
                }
                Change::Write { node, offset, bytes } => {
                    let file = files.bytes_mut(*node);
                    let size = sizes[*node].get_or_insert(file.len());
                    let bytes = &bytes[..disk.size_written(index, *node, bytes.len())];
                    disk.write(index, *node, file, *offset, bytes);
                    if disk.has_size(index, *node) {
                        *size = (offset + bytes.len()).max(*size);
                    }
                }
                Change::Resize { node, size: new } => {
                    let file = files.bytes_mut(*node);
                    let size = sizes[*node].get_or_insert(file.len());
                    if disk.has_size(index, *node) {
                        *size = *new;
                    }
                    if *new < file.len() {
                        let zeros = vec![0; file.len() - new];
                        disk.write(index, *node, file, *new, &zeros);
                    }
                }
                Change::Extend { node, size: new } => {
                    let size = sizes[*node].get_or_insert(files.bytes_mut(*node).len());
                    if disk.has_size(index, *node) {
                        *size = (*new).max(*size);
                    }
                }
                _ => {}
            }
        }
        for (node, size) in sizes.into_iter().enumerate() {
            if let Some(size) = size {
                resize(files.bytes_mut(node), size);
            }
        }
        files
    }
}

impl<'a> Disk<'a> {
    fn new(recording: &'a Recording, outage: Outage) -> Self {
        let changes = &recording.changes[..outage.after];
        let mut synced = vec![0; recording.start.nodes.len()];
        let mut given_up = vec![0..0; synced.len()];
        // With a journal, a sync also persists all earlier changes of names.
        let mut named = vec![0; synced.len()];
        let mut journaled = 0;
        for (index, change) in changes.iter().enumerate() {
            match change {
                Change::Synced { node, begun, .. } => {
                    synced[*node] = synced[*node].max(*begun);
                    journaled = journaled.max(named[*node].min(*begun));
                }
                Change::Unsynced { node, begun } => given_up[*node] = synced[*node]..*begun,
                Change::Enter { entry, node } => {
                    (named[*node], named[entry.folder]) = (index + 1, index + 1);
                }
                Change::Leave { entry } => named[entry.folder] = index + 1,
                Change::Move { from, to, node } => {
                    for node in [from.folder, to.folder, *node] {
                        named[node] = index + 1;
                    }
                }
                _ => {}
            }
        }
        let first = if outage.loss == Loss::Journaled { journaled } else { 0 };
        let mut random = SplitMix64::new(outage.seed);
        let free = outage.after - first;
        // Most unsynced changes are recent.
        let free = if random.below(4) == 0 { free } else { free.min(RECENT) };
        let cut = outage.after - random.below(free as u64 + 1) as usize;
        Self { outage, changes, synced, given_up, cut, lost: BTreeSet::new() }
    }

    fn is_synced(&self, index: usize, node: Node) -> bool {
        index < self.synced[node] && !self.given_up[node].contains(&index)
    }

    /// Returns whether a change of names survives.
    fn has_name(&mut self, index: usize, entries: &[&DirEntry], node: Node) -> bool {
        let is_synced = entries.iter().any(|entry| self.is_synced(index, entry.folder));
        let is_lost = || entries.iter().any(|entry| self.lost.contains(entry));
        let is_there = is_synced
            || match self.outage.loss {
                Loss::Nothing => true,
                Loss::Everything => false,
                Loss::Tail | Loss::Journaled => index < self.cut,
                Loss::Scattered => !is_lost() && self.draw(index, node, NAME).below(2) == 0,
            };
        for entry in entries {
            if is_there {
                self.lost.remove(entry);
            } else {
                self.lost.insert((*entry).clone());
            }
        }
        is_there
    }

    /// Returns whether a change of a file's size survives.
    fn has_size(&self, index: usize, node: Node) -> bool {
        self.is_synced(index, node) || index < self.reach(node, SIZE) || self.is_torn(index, node)
    }

    /// Returns how many bytes of a write can survive: all, except for the write at which the tail
    /// begins.
    fn size_written(&self, index: usize, node: Node, size: usize) -> usize {
        match self.is_torn(index, node) {
            true => self.draw(index, node, SIZE).below(size as u64 + 1) as usize,
            false => size,
        }
    }

    /// Returns whether the power failed in the middle of this change.
    fn is_torn(&self, index: usize, node: Node) -> bool {
        self.outage.loss == Loss::Tail && index == self.cut && !self.is_synced(index, node)
    }

    /// Writes the surviving part of some bytes.
    fn write(&self, index: usize, node: Node, file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        if file.len() < end {
            resize(file, end);
        }
        if self.is_synced(index, node) {
            file[offset..end].copy_from_slice(bytes);
            return;
        }
        let mut at = offset;
        while at < end {
            let next = end.min((at / SECTOR + 1) * SECTOR);
            if index < self.reach(node, self.unit(node, at)) || self.is_torn(index, node) {
                file[at..next].copy_from_slice(&bytes[at - offset..next - offset]);
            }
            at = next;
        }
    }

    /// Returns the unit that is written together with this position of a file: its page, or its
    /// sector in the quarter of the pages that are torn.
    fn unit(&self, node: Node, entry: usize) -> u64 {
        let page = (entry / PAGE) as u64;
        let is_torn = self.draw(node, 0, page).below(4) == 0;
        if is_torn { TORN | (entry / SECTOR) as u64 } else { page }
    }

    /// Returns the last change that a part of a file includes: a page is written in its state at
    /// some moment, with all earlier changes.
    fn reach(&self, node: Node, part: u64) -> usize {
        let Outage { after, loss, .. } = self.outage;
        match loss {
            Loss::Nothing => after,
            Loss::Everything => 0,
            Loss::Tail => self.cut,
            Loss::Scattered | Loss::Journaled => {
                let mut random = self.draw(node, 1, part);
                match random.below(3) {
                    0 => 0,
                    1 => after,
                    _ => random.below(after as u64 + 1) as usize,
                }
            }
        }
    }

    /// Returns separate random numbers for each question.
    fn draw(&self, first: usize, second: usize, third: u64) -> SplitMix64 {
        let mut seed = self.outage.seed;
        for part in [first as u64, second as u64, third] {
            seed = SplitMix64::new(seed ^ part).draw();
        }
        SplitMix64::new(seed)
    }
}

/// Cuts a file or appends zeros. Without optimization, `Vec::resize` writes them one by one.
fn resize(file: &mut Vec<u8>, size: usize) {
    file.truncate(size);
    file.extend_from_slice(&vec![0; size - file.len()]);
}

const RECENT: usize = 60;
const PAGE: usize = 4096;
const SECTOR: usize = 512;
/// Numbers for the size and the name of a file, which are no pages.
const SIZE: u64 = u64::MAX;
const NAME: u64 = u64::MAX - 1;
const TORN: u64 = 1 << 63;
