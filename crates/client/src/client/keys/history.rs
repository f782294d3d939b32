//! The history of keys: who changed them and when, what differs, and putting them back.

mod changes;
mod paged;
mod selection;
mod undo;

#[cfg(doc)]
use quorate_kv_api::KvError;
use quorate_kv_api::{
    DiffQuery, Difference, GuardedRestoreRequest, Response, RestoreRequest, Restored, TimeMark,
    ViewQuery,
};

pub use self::changes::History;
use self::paged::Page;
pub use self::paged::Paged;
pub use self::selection::{At, Keys};
pub use self::undo::{Revisions, Undo, UndoPlan};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::keys::request::Range;
use crate::client::{Client, IN_KIND};

impl Client {
    /// Returns the changes of the keys with a prefix, or of [other keys](Keys), including those
    /// that are deleted by now. They come oldest first and in bounded memory; see [`History`].
    ///
    /// ```
    /// use quorate::history::ChangeKind;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("config/color", "red").wait()?;
    /// node.delete("config/color").wait()?;
    /// let last = node.history("config/").newest_first().next().expect("there are two")?;
    /// assert_eq!(last.kind(), ChangeKind::Deleted);
    /// assert_eq!(last.before.expect("the key existed").value, "red");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`History`].
    pub fn history(&self, keys: impl Into<Keys>) -> History {
        History::new(self.clone(), keys.into().span())
    }

    /// Returns the keys whose value or expiry differs between two points, in key order and in
    /// bounded memory. From [`At::Now`] to an earlier point, that is what [`Self::restore`] does,
    /// except for the keys that it [skips](Difference::is_skipped).
    ///
    /// ```
    /// use quorate::history::{At, ChangeKind};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let good = node.put("config/color", "red").wait()?.header.revision;
    /// node.delete("config/color").wait()?;
    /// let plan: Vec<_> = node.diff("config/", At::Now, good).collect::<Result<_, _>>()?;
    /// assert_eq!(plan[0].kind(), ChangeKind::Created);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As its last item: [`KvError::Compacted`] with the oldest possible revision,
    /// [`KvError::FutureRevision`], and the errors of [`Self::revision_at`].
    pub fn diff(
        &self,
        keys: impl Into<Keys>,
        from: impl Into<At>,
        to: impl Into<At>,
    ) -> Paged<Difference> {
        let client = self.clone();
        let span = keys.into().span();
        let from = from.into();
        let to = to.into();
        Paged::new(Pending::steps(self.runtime(), async move {
            let now = client.confirm_revision().await?;
            let from = client.resolve(from, now).await?;
            let to = client.resolve(to, now).await?;
            client.diff_page(DiffQuery { span, from, to }).await
        }))
    }

    /// Gives the keys with a prefix, or [other keys](Keys), the values that they had at an earlier
    /// point, and deletes those that did not exist then.
    ///
    /// All changes have one new revision, and watches receive them like any others. So a restore
    /// can be undone by another one. Keys that already have their earlier value are not touched.
    ///
    /// Keys that have a lease now or had one then are left as they are, unless you
    /// [include them](Keys::including_leased). So is the bookkeeping of recipes. Locks, elections,
    /// registrations and deliveries therefore go on, and [`Restored::skipped`] counts their keys.
    ///
    /// The members do the work, so the number of keys has no limit. Other writes wait meanwhile,
    /// as they do for [`Self::delete_prefix`]. Millions of keys need [`Self::with_timeout`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let good = node.put("config/color", "red").wait()?.header.revision;
    /// node.delete_prefix("config/").wait()?;
    /// assert_eq!(node.restore("config/", good).wait()?.put, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`KvError::Compacted`] with the oldest possible revision; [`KvError::FutureRevision`].
    /// - [`KvError::EmptyKey`] for an empty prefix; use [`Keys::all`].
    /// - [`InvalidSetting`](crate::recipes::RecipeError::InvalidSetting) for a text that ends in a
    ///   letter or a digit; use [`Keys::key`] or [`Keys::prefix`].
    /// - [`KvError::LimitExceeded`]; [`KvError::NoSpace`] if its puts do not fit into the quota.
    /// - The errors of [`Self::revision_at`]. The caller must be permitted to read and write.
    pub fn restore(&self, keys: impl Into<Keys>, at: impl Into<At>) -> LazyRequest<Restored> {
        self.restore_with(keys.into(), at.into(), None)
    }

    /// Does the same as [`Self::restore`], but only if none of the keys has changed since the
    /// revision `since`. Pass the revision from which you looked at the [differences](Self::diff).
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let good = node.put("config/color", "red").wait()?.header.revision;
    /// let seen = node.put("config/color", "bad").wait()?.header.revision;
    /// node.put("config/color", "fixed").wait()?;
    /// assert!(node.restore_if_unchanged("config/", good, seen).wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::ChangedSince`], and the errors of [`Self::restore`].
    pub fn restore_if_unchanged(
        &self,
        keys: impl Into<Keys>,
        at: impl Into<At>,
        since: i64,
    ) -> LazyRequest<Restored> {
        self.restore_with(keys.into(), at.into(), Some(since))
    }

    /// Returns the revision that a point stands for; see [`At`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("k", "v").wait()?.header.revision;
    /// assert_eq!(node.revision_at(quorate::history::At::Now).wait()?, revision);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// For a time before all time marks: [`KvError::Compacted`] if the store was compacted, else
    /// [`KvError::UnknownTime`]. Also the [errors of every request](crate::Client#errors).
    pub fn revision_at(&self, at: impl Into<At>) -> LazyRequest<i64> {
        let client = self.clone();
        let at = at.into();
        LazyRequest::new(self.runtime(), async move {
            match at {
                At::Revision(revision) => Ok(revision),
                _ => client.resolve(at, client.confirm_revision().await?).await,
            }
        })
    }

    fn restore_with(&self, keys: Keys, at: At, since: Option<i64>) -> LazyRequest<Restored> {
        let client = self.clone();
        LazyRequest::new(self.runtime(), async move {
            keys.check_revertible()?;
            let revision = client.revision_at(at).await?;
            let Keys { key, range_end, includes_leased, .. } = keys;
            let restore = RestoreRequest { key, range_end, revision, unchanged_since: since };
            let request = GuardedRestoreRequest { restore, includes_leased, ..Default::default() };
            Ok(client.write(request).await?.restored)
        })
    }

    /// Returns the current revision once this member has applied it. The member's own state is
    /// then new enough for all queries up to that revision.
    pub(crate) fn confirm_revision(&self) -> Pending<i64> {
        self.range(Range::header_only()).then(|response| Ok(response.header.revision))
    }

    /// Returns the revision of a point, given the confirmed revision `now`.
    async fn resolve(&self, at: At, now: i64) -> Result<i64, Error> {
        match at {
            At::Now => Ok(now),
            At::Revision(revision) => Ok(revision),
            At::Time(time) => {
                let query = ViewQuery::RevisionAt(TimeMark::micros(time));
                match self.view(query).await? {
                    Response::RevisionAt(revision) => Ok(revision.min(now)),
                    _ => unreachable!("{IN_KIND}"),
                }
            }
        }
    }

    fn diff_page(&self, query: DiffQuery) -> Pending<Page<Difference>> {
        let client = self.clone();
        self.view(ViewQuery::Diff(query.clone())).then(move |response| {
            let Response::Diff(page) = response else { unreachable!("{IN_KIND}") };
            let next = page.next.map(|key| move || client.diff_page(query.continued(key)));
            Ok(Page::new(page.differences, next))
        })
    }
}
