//! Undoing chosen revisions, while later changes of other keys stay.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::undo::{
    ConflictRule, ExpiryChanges, RevisionRange, UndoOptions, UndoneKeys, is_restored,
    needs_expiry_check,
};
use quorate_kv_api::{
    DiffPage, DiffQuery, Difference, GuardedRestoreRequest, KeySpan, KeyValue, KvError, Response,
    RestoreRequest, Restored, ViewQuery,
};

use super::Keys;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::keys::request::Range;
use crate::client::{Client, IN_KIND};

/// A set of revisions. One revision, an array and an inclusive range convert into it, and an
/// iterator of those collects into it.
///
/// ```
/// use quorate::history::Revisions;
/// assert_eq!(Revisions::from([9, 7, 8]), Revisions::from(7..=9));
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Revisions(Vec<RevisionRange>);

/// An undo that is not sent yet; see [`Client::undo`].
#[derive(Clone, Debug)]
#[must_use = "nothing is undone until this is committed"]
pub struct Undo {
    client: Client,
    keys: Keys,
    options: UndoOptions,
}

/// What an [`Undo`] would do. Each key counts in one field, whatever the rule for conflicts is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct UndoPlan {
    /// The revision of the store for which the plan holds.
    pub revision: i64,
    /// The number of keys that get their earlier value.
    pub put: i64,
    /// The number of keys that are deleted.
    pub deleted: i64,
    /// The keys that stay as they are, because of a lease or as bookkeeping, ascending.
    pub skipped: Vec<Bytes>,
    /// The keys in conflict, ascending.
    pub conflicts: Vec<Bytes>,
}

impl Client {
    /// Prepares to undo what some revisions have done to the keys with a prefix, or to
    /// [other keys](Keys). Keys that those revisions have not changed stay as they are.
    ///
    /// Each key gets the value that it had before the first of these changes. It is *in conflict*
    /// if it no longer has the value that they left it with, or has got another time to live
    /// since. A key that already has its earlier value is neither touched nor in conflict.
    /// Otherwise the rules of [`Self::restore`] hold.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("app/color", "red").wait()?;
    /// node.put("app/clock", "1").wait()?;
    /// let mistake = node.delete_prefix("app/").wait()?.header.revision;
    /// node.put("app/clock", "2").wait()?;
    ///
    /// let undo = node.undo("app/", mistake);
    /// assert_eq!(undo.plan().wait()?.conflicts, ["app/clock"]);
    /// assert_eq!(undo.skip_conflicts().commit().wait()?.put, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn undo(&self, keys: impl Into<Keys>, revisions: impl Into<Revisions>) -> Undo {
        let options = UndoOptions { ranges: revisions.into().0, ..UndoOptions::default() };
        Undo { client: self.clone(), keys: keys.into(), options }
    }
}

impl Undo {
    /// Leaves keys in conflict as they are, and undoes the others.
    pub fn skip_conflicts(mut self) -> Self {
        self.options.set_conflicts(ConflictRule::Skip);
        self
    }

    /// Undoes all keys in conflict, too. They lose their later values.
    pub fn overwrite_conflicts(mut self) -> Self {
        self.options.set_conflicts(ConflictRule::Overwrite);
        self
    }

    /// Undoes these keys even if they are in conflict. Pass [`UndoPlan::conflicts`], or some of
    /// them, to overwrite no key that comes into conflict after the plan.
    pub fn overwrite(mut self, keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Self {
        self.options.overwritten.extend(keys.into_iter().map(Into::into));
        self.options.overwritten.sort_unstable();
        self
    }

    /// Counts the keys, and names those in conflict. It only reads, and keeps the keys in memory.
    ///
    /// # Errors
    ///
    /// As [`Client::diff`].
    pub fn plan(&self) -> LazyRequest<UndoPlan> {
        let undo = self.clone();
        LazyRequest::new(self.client.runtime(), async move {
            undo.keys.check_unambiguous()?;
            let revision = undo.client.confirm_revision().await?;
            let mut plan = UndoPlan { revision, ..UndoPlan::default() };
            let mut rest = Some(undo.keys.span());
            while let Some(span) = rest {
                let page = undo.read_keys(&span, revision).await?;
                rest = page.rest_of(span);
                for (difference, conflicts) in page.differences() {
                    match difference.after {
                        _ if !is_restored(difference, undo.keys.includes_leased) => {
                            plan.skipped.push(difference.key.clone())
                        }
                        _ if conflicts => plan.conflicts.push(difference.key.clone()),
                        Some(_) => plan.put += 1,
                        None => plan.deleted += 1,
                    }
                }
            }
            Ok(plan)
        })
    }

    /// Makes all changes as one new revision.
    ///
    /// # Errors
    ///
    /// - [`KvError::UndoConflict`] unless conflicts are skipped or overwritten.
    /// - [`KvError::Compacted`] unless the revision before the first chosen one is still kept.
    /// - The errors of [`Client::restore`].
    pub fn commit(&self) -> LazyRequest<Restored> {
        let Self { client, keys, options } = self.clone();
        LazyRequest::new(client.runtime(), async move {
            keys.check_revertible()?;
            let Keys { key, range_end, includes_leased, .. } = keys;
            let request = GuardedRestoreRequest {
                restore: RestoreRequest { key, range_end, ..RestoreRequest::default() },
                includes_leased,
                undo: Some(Box::new(options)),
                ..GuardedRestoreRequest::default()
            };
            Ok(client.write(request).await?.restored)
        })
    }

    async fn read_keys(&self, span: &KeySpan, now: i64) -> Result<UndoneKeys, Error> {
        let mut undone = UndoneKeys::new(false);
        let read = |step: &Difference| {
            self.client.get(Range::key(step.key.clone()).revision(now).at_least(now))
        };
        for range in &self.options.ranges {
            if range.last > now {
                return Err(KvError::FutureRevision { requested: range.last, current: now }.into());
            }
            let mut rest = Some(range.backwards(span.clone()));
            while let Some(query) = rest.and_then(|it| undone.narrowed(it)) {
                let page = self.read_differences(&query).await?;
                for steps in page.differences.chunks(READS_MAX) {
                    let reads: Vec<_> = steps.iter().map(read).collect();
                    for (step, current) in steps.iter().zip(reads) {
                        let current = current.await?;
                        let earlier = undone.left_before(step, &current);
                        let expiry = ExpiryChanges {
                            before_range: self
                                .has_other_expiry(&earlier, &step.after, range.after)
                                .await?,
                            since_found: self.has_other_expiry(&step.after, &current, now).await?,
                            since_left: self.has_other_expiry(&step.before, &current, now).await?,
                        };
                        undone.add(step.clone(), current, expiry);
                    }
                }
                rest = page.next.map(|next| query.continued(next));
                if rest.is_some() {
                    // Local reads never wait, and other tasks need their turn.
                    self.client.after(PAGE_PAUSE).await?;
                }
            }
        }
        Ok(undone)
    }

    /// Returns whether two versions of a key are equal, except for their times to live.
    /// The `newer` one is that of revision `to`.
    async fn has_other_expiry(
        &self,
        older: &Option<KeyValue>,
        newer: &Option<KeyValue>,
        to: i64,
    ) -> Result<bool, Error> {
        let Some(kv) = older.as_ref().filter(|_| needs_expiry_check(older, newer)) else {
            return Ok(false);
        };
        // The revision of a version may be compacted, but not the one before the chosen ones.
        let from = kv.mod_revision.max(self.options.ranges[0].after);
        let mut rest = Some(DiffQuery { span: KeySpan::Key(kv.key.clone()), from, to });
        while let Some(query) = rest {
            let page = self.read_differences(&query).await?;
            if !page.differences.is_empty() {
                return Ok(true);
            }
            rest = page.next.map(|next| query.continued(next));
        }
        Ok(false)
    }

    async fn read_differences(&self, query: &DiffQuery) -> Result<DiffPage, Error> {
        let response = self.client.view(ViewQuery::Diff(query.clone())).await?;
        let Response::Diff(page) = response else { unreachable!("{IN_KIND}") };
        Ok(page)
    }
}

impl From<RangeInclusive<i64>> for Revisions {
    fn from(revisions: RangeInclusive<i64>) -> Self {
        // The first change has revision 2.
        let range = RevisionRange { after: revisions.start().max(&2) - 1, last: *revisions.end() };
        Self(if range.after < range.last { vec![range] } else { Vec::new() })
    }
}

impl From<i64> for Revisions {
    fn from(revision: i64) -> Self {
        (revision..=revision).into()
    }
}

impl<const N: usize> From<[i64; N]> for Revisions {
    fn from(revisions: [i64; N]) -> Self {
        revisions.into_iter().collect()
    }
}

impl<Part: Into<Revisions>> FromIterator<Part> for Revisions {
    fn from_iter<Parts: IntoIterator<Item = Part>>(parts: Parts) -> Self {
        let mut ranges: Vec<_> = parts.into_iter().flat_map(|part| part.into().0).collect();
        ranges.sort_by_key(|range| range.after);
        let mut joined: Vec<RevisionRange> = Vec::new();
        for range in ranges {
            match joined.last_mut() {
                Some(before) if range.after <= before.last => {
                    before.last = before.last.max(range.last);
                }
                _ => joined.push(range),
            }
        }
        Self(joined)
    }
}

/// The reads of a plan that are in flight together. A remote client sends them in one frame.
const READS_MAX: usize = 64;

const PAGE_PAUSE: Duration = Duration::from_micros(200);
