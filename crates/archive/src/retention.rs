//! Which objects an archive keeps.
//!
//! No rule compares a backup with the present time. So a jump of the clock deletes no more than the
//! passing of one period does.

use std::collections::BTreeSet;

use crate::catalog::{BackupName, Catalog, Claim};
use crate::error::ArchiveError;
use crate::open::{OpenArchive, sorted};
use crate::probe::is_stale_probe;
use crate::segment::{SegmentHead, SegmentName};

/// The backups that are kept.
#[derive(Clone, Copy)]
pub(crate) struct Retention {
    /// So many of the newest ones.
    pub(crate) count: usize,
    /// Whether older ones are thinned out, instead of being deleted.
    pub(crate) thins_out: bool,
}

impl OpenArchive {
    /// Deletes what the backup `newest` has made old: backups, segments and claims. Without a
    /// generation, those are only backups of the same data. What a restore would use stays.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`]. [`ArchiveError::WrongKey`] if the oldest backup or one that is due
    /// has another key; nothing is deleted then.
    pub fn rotate(&self, newest: &BackupName) -> Result<(), ArchiveError> {
        let names = self.list()?;
        let catalog = self.catalog_of(&names, newest.generation)?;
        let mut backups = catalog.backups.clone();
        backups.retain(|it| it <= newest && (it.generation > 0 || it.cluster == newest.cluster));
        let mut outdated = self.retention.outdated_backups(&backups);
        outdated.retain(|backup| catalog.heads.values().all(|head| head.base() != Some(*backup)));
        let oldest = backups.first().filter(|oldest| *oldest != newest);
        for backup in oldest.into_iter().chain(&outdated).filter(|backup| backup.is_encrypted) {
            match self.read(backup) {
                Ok(_) | Err(ArchiveError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        let claims = sorted(&names, Claim::generation_in);
        let (old_claims, claims) = claims.split_at(claims.len().saturating_sub(CLAIMS_KEPT));
        let segments = outdated_segments(&sorted(&names, SegmentName::parse), &catalog, claims);
        let mut objects = Vec::from_iter(outdated.iter().map(BackupName::to_string));
        objects.extend(segments.iter().map(SegmentName::to_string));
        objects.extend(names.into_iter().filter(|name| is_stale_probe(name, catalog.time)));
        let deleted = self.store.delete_all(&objects);
        deleted.map_err(|error| ArchiveError::store("delete from", &self.name, error))?;
        // From the oldest, on which `has_last_claim` relies.
        for name in old_claims.iter().copied().map(Claim::name_of) {
            self.store.delete(&name).map_err(|it| ArchiveError::store("delete", &name, it))?;
        }
        Ok(())
    }
}

impl Retention {
    /// Returns those of some backups, from the oldest, that are not kept.
    ///
    /// Of each period it keeps the first backup. A version that crashes in a loop then cannot
    /// displace one from before its start.
    fn outdated_backups(self, backups: &[BackupName]) -> Vec<BackupName> {
        let mut kept = BTreeSet::from_iter(backups.iter().rev().take(self.count));
        for (seconds, count) in PERIODS.into_iter().filter(|_| self.thins_out) {
            let periods = backups.chunk_by(|one, next| one.time / seconds == next.time / seconds);
            kept.extend(periods.rev().take(count).map(|period| &period[0]));
        }
        backups.iter().filter(|backup| !kept.contains(backup)).copied().collect()
    }
}

/// Returns the segments that are neither recent, nor needed after a base, nor the last one of a
/// generation with a claim. By that one, a folder that returns is judged.
fn outdated_segments(all: &[SegmentName], catalog: &Catalog, claims: &[u64]) -> Vec<SegmentName> {
    let parts = Vec::from_iter(catalog.heads.values().flat_map(SegmentHead::parts));
    let is_needed = |name: &SegmentName| {
        parts
            .iter()
            .any(|part| part.generation == name.generation && name.number >= part.after_segment)
    };
    let mut outdated = Vec::new();
    for pair in all.windows(2).take(all.len().saturating_sub(SEGMENTS_KEPT)) {
        let [name, next] = [pair[0], pair[1]];
        let is_last = next.generation != name.generation && claims.contains(&name.generation);
        if !is_last && !is_needed(&name) {
            outdated.push(name);
        }
    }
    outdated
}

/// The seconds of a period, and how many of the last periods with a backup keep one.
const PERIODS: [(u64, usize); 3] = [(600, 12), (3_600, 12), (86_400, 8)];
/// More than an hour of constant writes. A listing has one page for each thousand.
const SEGMENTS_KEPT: usize = 4_000;
/// A listing may miss what is created or deleted while it runs, but never so many generations.
const CLAIMS_KEPT: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::ChainPart;

    /// Returns the times of the backups that are left if each is followed by a rotation.
    fn kept_times(times: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let retention = Retention { count: 24, thins_out: true };
        let mut backups = Vec::new();
        for (time, revision) in times.into_iter().zip(1..) {
            let [is_final, is_encrypted] = [false; 2];
            let generation = 1;
            let cluster = 7;
            backups.push(BackupName {
                generation,
                is_final,
                revision,
                time,
                cluster,
                is_encrypted,
            });
            let outdated = retention.outdated_backups(&backups);
            backups.retain(|backup| !outdated.contains(backup));
        }
        backups.iter().map(|backup| backup.time).collect()
    }

    fn month() -> impl Iterator<Item = u64> {
        (0..30 * DAY).step_by(900)
    }

    #[test]
    fn regular_backups_cover_a_week() {
        let kept = kept_times(month());
        assert_eq!((kept[0], kept.len()), (22 * DAY, 38));
    }

    #[test]
    fn a_crash_loop_leaves_the_backups_from_before_it() {
        let last_good = 30 * DAY - 900;
        let crashes = |hours: u64| (30 * DAY..30 * DAY + hours * 3_600).step_by(10);
        assert!(kept_times(month().chain(crashes(1))).contains(&last_good));
        assert!(kept_times(month().chain(crashes(48))).contains(&(29 * DAY)));
    }

    #[test]
    fn a_jump_of_the_clock_deletes_no_more_than_a_new_day() {
        let usual = kept_times(month().chain([30 * DAY])).len();
        for time in [0, 3_000 * DAY] {
            assert_eq!(kept_times(month().chain([time])).len(), usual);
        }
    }

    #[test]
    fn old_segments_stay_if_a_restore_or_a_returning_folder_needs_them() {
        let chain =
            |generation, count| (1..=count).map(move |number| SegmentName { generation, number });
        let all = Vec::from_iter(chain(1, 2).chain(chain(2, 2)).chain(chain(3, 5_000)));
        let outdated_beside = |head: SegmentHead| {
            let catalog = Catalog { heads: [(3, head)].into(), ..Catalog::default() };
            let outdated = outdated_segments(&all, &catalog, &[2, 3]);
            Vec::from_iter(outdated.iter().map(|name| (name.generation, name.number)))
        };
        let earlier = vec![ChainPart { generation: 2, ..ChainPart::default() }];
        let inheriting = SegmentHead { generation: 3, earlier, ..SegmentHead::default() };
        assert_eq!(outdated_beside(inheriting.clone()), [(1, 1), (1, 2)]);
        let with_own_base = SegmentHead { base_segment: 3, ..inheriting };
        assert_eq!(outdated_beside(with_own_base), [(1, 1), (1, 2), (2, 1), (3, 1), (3, 2)]);
    }

    const DAY: u64 = 86_400;
}
