//! The changes of some keys.

use std::iter::FusedIterator;
use std::task::{Context, Poll};

use quorate_kv_api::generation::may_be_lost;
use quorate_kv_api::{Change, HistoryQuery, KeySpan, KvError, Response, ViewQuery};

use super::paged::{Page, Paged};
use super::{At, IN_KIND};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::streamed::Streamed;
use crate::client::keys::request::Range;

/// The changes of some keys: a blocking iterator, or a stream through [`Self::stream`]. See
/// [`Client::history`]. Set its options before the first item; they have no effect afterwards.
///
/// By default it returns all changes after the compact revision, up to the time of its first item.
/// The changes of keys with up to 10,000 versions are found through an index. Otherwise the changes
/// of all keys in the requested period are read.
///
/// ```
/// use std::time::{Duration, SystemTime};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let an_hour_ago = SystemTime::now() - Duration::from_hours(1);
/// for change in node.history("config/").after(an_hour_ago).newest_first().take(20) {
///     let change = change?;
///     println!("{:?} {:?} by {:?} at {:?}", change.key, change.kind(), change.user, change.time);
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// It ends with its first error: [`KvError::Compacted`] if [`Self::after`] names a compacted
/// revision or a compaction overtakes the reader, [`KvError::FutureRevision`], and the
/// [errors of every request](crate::Client#errors).
#[derive(Debug)]
#[must_use = "nothing is read until this is iterated"]
pub struct History {
    client: Client,
    selection: Selection,
    /// Created for the first item.
    changes: Option<Paged<Change>>,
}

#[derive(Clone, Debug)]
struct Selection {
    span: KeySpan,
    after: Option<At>,
    until: At,
    newest_first: bool,
}

impl History {
    pub(super) fn new(client: Client, span: KeySpan) -> Self {
        let selection = Selection { span, after: None, until: At::Now, newest_first: false };
        Self { client, selection, changes: None }
    }

    /// Returns only the changes after a point: those that a restore to it undoes. A time before all
    /// time marks selects everything that is kept.
    pub fn after(mut self, at: impl Into<At>) -> Self {
        self.selection.after = Some(at.into());
        self
    }

    /// Returns only the changes up to and including a point.
    pub fn until(mut self, at: impl Into<At>) -> Self {
        self.selection.until = at.into();
        self
    }

    /// Reverses the order.
    pub fn newest_first(mut self) -> Self {
        self.selection.newest_first = true;
        self
    }

    /// Looks for the next change without blocking, as [`Stream::poll_next`] does.
    ///
    /// # Errors
    ///
    /// See [`History`].
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Change, Error>>> {
        self.changes().poll_next(context)
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }

    fn changes(&mut self) -> &mut Paged<Change> {
        let Self { client, selection, changes } = self;
        changes.get_or_insert_with(|| {
            Paged::new(Pending::steps(
                client.runtime(),
                first_page(client.clone(), selection.clone()),
            ))
        })
    }
}

impl Iterator for History {
    type Item = Result<Change, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.changes().next()
    }
}

impl FusedIterator for History {}

async fn first_page(client: Client, selection: Selection) -> Result<Page<Change>, Error> {
    let Selection { span, after, until, newest_first } = selection;
    let now = client.confirm_revision().await?;
    let after = match after {
        Some(at) => if_marked(client.resolve(at, now).await)?,
        None => None,
    };
    let last = if_marked(client.resolve(until, now).await)?.unwrap_or(0);
    if may_be_lost(last, now) {
        client.range(Range::header_only().at_least(last)).await?;
    }
    page(client, HistoryQuery { span, after, last, newest_first, from: None }).await
}

/// Returns `None` for a time before all time marks.
fn if_marked(revision: Result<i64, Error>) -> Result<Option<i64>, Error> {
    match revision {
        Err(Error::Refused(KvError::UnknownTime { .. } | KvError::Compacted { .. })) => Ok(None),
        other => other.map(Some),
    }
}

fn page(client: Client, query: HistoryQuery) -> Pending<Page<Change>> {
    client.view(ViewQuery::History(query.clone())).then(move |response| {
        let Response::History(found) = response else { unreachable!("{IN_KIND}") };
        let rest = found.next.map(|next| HistoryQuery { from: Some(next), ..query });
        Ok(Page::new(found.changes, rest.map(|rest| move || page(client, rest))))
    })
}
