//! Comparison of several data folders.

use std::fmt;
use std::path::PathBuf;

use quorate_types::{ClusterId, LogPosition, MemberId};

use super::RepairError;
use super::survivor::Survivor;
use crate::config::{Config, Data};

/// Inspects the data of several members, none of which may be running. An error in one of them does
/// not affect the others.
///
/// ```
/// use quorate::{Config, MemoryData, Node, repair};
/// let data = [MemoryData::new(), MemoryData::new()];
/// Node::open(Config::in_memory(&data[0]))?.put("k", "v").wait()?;
/// let found = repair::compare(&data);
/// assert_eq!(found.newest(), Some(0));
/// assert!(found.found[1].holding.is_err(), "it was never used");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// None: [`Found::holding`] has the error of each folder.
pub fn compare(data: impl IntoIterator<Item = impl Into<Data>>) -> Comparison {
    let look = |data: Data| {
        let path = data.path();
        let survivor = Survivor::look(&Config::with_data(data));
        Found { folder: path, holding: survivor.map(|survivor| Holding::of(&survivor)) }
    };
    Comparison { found: data.into_iter().map(Into::into).map(look).collect() }
}

/// The result of [`compare`]. Its `Display` is a readable report.
#[derive(Clone, Debug)]
pub struct Comparison {
    /// The individual results, in the given order.
    pub found: Vec<Found>,
}

/// The result for one data folder.
#[derive(Clone, Debug)]
pub struct Found {
    /// The folder.
    pub folder: PathBuf,
    /// Its content, or the reason why it cannot be read.
    pub holding: Result<Holding, RepairError>,
}

/// The content of a member's data folder.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Holding {
    /// The member's name.
    pub name: String,
    /// Its id.
    pub member_id: MemberId,
    /// The id of its cluster.
    pub cluster_id: ClusterId,
    /// Its last log entry. The newest log is the one with the highest term, and among equal terms
    /// the one with the highest index.
    pub last: LogPosition,
    /// The last entry that its state includes.
    pub applied: LogPosition,
    /// The revision of its state. Later entries are in the log, and are not lost.
    pub revision: i64,
    terms: Vec<LogPosition>,
}

impl Holding {
    fn of(survivor: &Survivor) -> Self {
        let identity = &survivor.data.identity;
        Self {
            name: identity.name.clone(),
            member_id: identity.member_id,
            cluster_id: identity.cluster_id,
            last: survivor.last,
            applied: survivor.store.applied(),
            revision: survivor.store.reader().revision(),
            terms: survivor.terms.clone(),
        }
    }

    /// Returns how many entries of this log are missing in the log of `other`. Two entries with the
    /// same index and term are equal, and so are all entries before them (Raft thesis, section
    /// 3.5).
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node, repair};
    /// let data = MemoryData::new();
    /// Node::open(Config::in_memory(&data))?.put("k", "v").wait()?;
    /// let holding = repair::compare([&data]).found.remove(0).holding?;
    /// assert_eq!(holding.entries_missing_in(&holding), 0);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn entries_missing_in(&self, other: &Self) -> u64 {
        let last = |holding: &Self| holding.last.index.get();
        // Purged entries were committed, so both logs had them.
        let start = |holding: &Self| holding.terms.first().map_or(0, |start| start.index.get());
        let purged = start(self).max(start(other)).min(last(other));
        let shared = self.spans().flat_map(|(term, first, end)| {
            let same = other.spans().filter(move |span| span.0 == term);
            same.filter_map(move |span| {
                let first = first.max(span.1);
                let end = end.min(span.2);
                (first <= end).then_some(end)
            })
        });
        last(self).saturating_sub(shared.max().unwrap_or(0).max(purged))
    }

    /// Returns the terms of the log, each with its first and last index.
    fn spans(&self) -> impl Iterator<Item = (u64, u64, u64)> + '_ {
        let ends = self.terms.iter().skip(1).map(|next| next.index.get() - 1);
        let ends = ends.chain([self.last.index.get()]);
        self.terms.iter().zip(ends).map(|(from, end)| (from.term.get(), from.index.get(), end))
    }
}

impl Comparison {
    /// Returns the index in [`Self::found`] of the newest data; `None` if no folder can be read, or
    /// if the folders belong to different clusters, which cannot be compared.
    pub fn newest(&self) -> Option<usize> {
        let known = || {
            let all = self.found.iter().enumerate();
            all.filter_map(|(index, found)| Some((index, found.holding.as_ref().ok()?)))
        };
        let cluster = known().next()?.1.cluster_id;
        if known().any(|(_, holding)| holding.cluster_id != cluster) {
            return None;
        }
        // The first one, if several are equal.
        known().rev().max_by_key(|(_, holding)| holding.last).map(|(index, _)| index)
    }

    fn holding(&self, index: usize) -> Option<&Holding> {
        self.found.get(index).and_then(|found| found.holding.as_ref().ok())
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let newest = self.newest().and_then(|index| Some((index, self.holding(index)?)));
        for (index, Found { folder, holding }) in self.found.iter().enumerate() {
            let folder = folder.display();
            let holding = match holding {
                Ok(holding) => holding,
                Err(error) => {
                    writeln!(f, "{folder}: cannot be read: {error}")?;
                    continue;
                }
            };
            let Holding { name, member_id, cluster_id, last, applied, revision, .. } = holding;
            writeln!(f, "{folder}: member {name:?} ({member_id}) of cluster {cluster_id}")?;
            writeln!(f, "  log up to {last}; state at revision {revision}, {applied}")?;
            match newest {
                Some((best, _)) if best == index => writeln!(f, "  NEWEST: use this one")?,
                Some((_, best)) => match best.entries_missing_in(holding) {
                    0 => writeln!(f, "  as recent as the newest")?,
                    lost => writeln!(f, "  using this one loses {lost} log entries")?,
                },
                None => {}
            }
        }
        if newest.is_none() {
            writeln!(
                f,
                "no newest data: the folders belong to different clusters or cannot be read"
            )?;
        }
        Ok(())
    }
}
