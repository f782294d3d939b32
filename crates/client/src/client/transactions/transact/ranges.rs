//! Ranges and pages within a transaction.
//!
//! A page is an ordinary read of a range: from where the page begins through its last key, or to
//! the end if it is not full. So the commit compares exactly the keys that have decided the page.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_kv_api::{KeySpan, KeyValue, prefix_end};

use super::AsyncTransaction;
use super::attempts::TxnState;
use super::draft::within;
use super::handle::as_read;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::Range;
use crate::client::keys::span::{KeyOrder, ReadSpan};

type KeyValues = Vec<(Bytes, Bytes)>;

impl AsyncTransaction {
    /// Reads all keys that start with `prefix`, in ascending order, with their values. A key that
    /// is created or deleted in the meantime is a conflict, just as a changed one.
    /// It counts as one read. For a long list, read a page with [`Self::read_range`].
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// // An account gets at most five devices, even if several register at once.
    /// db.transact(async |tx| {
    ///     if tx.read_prefix("devices/account-7/").await?.len() < 5 {
    ///         tx.write(quorate::put("devices/account-7/tablet", "active"));
    ///     }
    ///     Ok::<_, Error>(())
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub async fn read_prefix(
        &self,
        prefix: impl AsRef<[u8]>,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let prefix = Bytes::copy_from_slice(prefix.as_ref());
        let end = prefix_end(&prefix);
        self.read_between(if prefix.is_empty() { "\0".into() } else { prefix }, end).await
    }

    /// Reads the keys from `start` (included) to `end` (excluded), as [`Self::read_prefix`] does.
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub async fn read_between(
        &self,
        start: impl AsRef<[u8]>,
        end: impl AsRef<[u8]>,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let start = Bytes::copy_from_slice(start.as_ref());
        let end = Bytes::copy_from_slice(end.as_ref());
        self.read_span_boxed(start, end).await
    }

    /// Reads the keys of a range with their values, up to its limit and in either order of the
    /// keys. Only a change up to the last key that is returned is a conflict; if there are fewer
    /// than the limit, any change of the range. It counts as one read.
    ///
    /// ```
    /// # use quorate::{Client, Error, Range};
    /// # async fn example(db: &Client) -> Result<(), Error> {
    /// // Those that join the list meanwhile cause no conflict.
    /// db.transact(async |tx| {
    ///     for (key, guest) in tx.read_range(Range::prefix("waiting/").limit(1)).await? {
    ///         tx.write(quorate::delete(key));
    ///         tx.write(quorate::put("seats/12a", guest));
    ///     }
    ///     Ok::<_, Error>(())
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] if the range has a revision, a filter or another order, or
    /// omits its values. Otherwise as [`Self::read`].
    pub async fn read_range(&self, range: Range) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let order = order_in_transaction(&range)?;
        let limit = usize::try_from(range.request.limit).unwrap_or(0);
        self.read_page(ReadSpan::of(range.request.span()), order, limit).await
    }

    /// Reads the first `limit` keys of a span; all with 0.
    pub(crate) fn read_page(
        &self,
        span: ReadSpan,
        order: KeyOrder,
        limit: usize,
    ) -> BoxFuture<'_, Result<KeyValues, Error>> {
        Box::pin(async move {
            let Some((start, end)) = span.bounds() else { return Ok(Vec::new()) };
            if limit == 0 {
                return Ok(order.arrange(self.read_span(start, end).await?));
            }
            self.state.lock().begin_read();
            let (passed, stored) = self.fetch_page(&span, order, limit).await?;
            let (start, end) = passed.bounds().expect("it has a key, or is the whole span");
            self.check_known(&KeySpan::new(&start, &end)).await?;
            Ok(order.arrange(self.state.lock().note_range(start, end, &stored)?))
        })
    }

    /// Returns the part of a span in which the closure sees `limit` keys, or else all of it. Also
    /// returns the stored keys of that part.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M514))]
    async fn fetch_page(
        &self,
        span: &ReadSpan,
        order: KeyOrder,
        limit: usize,
    ) -> Result<(ReadSpan, Vec<KeyValue>), Error> {
        let mut count = limit;
        loop {
            let range = span.range(order).limit(i64::try_from(count).unwrap_or(i64::MAX));
            let mut stored = self.fetch(range).await?;
            let is_all = stored.len() < count;
            let fetched = match stored.last() {
                Some(last) if !is_all => span.through(&last.key, order),
                _ => span.clone(),
            };
            let visible = order.arrange(self.state.lock().visible_keys(&fetched, &stored));
            if let Some(last) = visible.get(limit - 1) {
                stored.retain(|kv| order.compare(&kv.key, last).is_le());
                return Ok((span.through(last, order), stored));
            }
            if is_all {
                return Ok((fetched, stored));
            }
            // This transaction or its group has deleted some of them.
            count = count.saturating_mul(4);
        }
    }

    /// Calls [`Self::read_span`] in a box, so that applications do not compile it.
    fn read_span_boxed(&self, start: Bytes, end: Bytes) -> BoxFuture<'_, Result<KeyValues, Error>> {
        Box::pin(self.read_span(start, end))
    }

    async fn read_span(&self, start: Bytes, end: Bytes) -> Result<KeyValues, Error> {
        self.state.lock().begin_read();
        self.check_known(&KeySpan::new(&start, &end)).await?;
        let stored = self.fetch(Range::between(start.clone(), end.clone())).await?;
        self.state.lock().note_range(start, end, &stored)
    }
}

impl TxnState {
    /// Returns the keys of a span that a read would find, in ascending order, given the stored
    /// ones. The commit compares nothing for this.
    fn visible_keys(&self, span: &ReadSpan, stored: &[KeyValue]) -> Vec<Bytes> {
        let (start, end) = span.bounds().expect("the span was fetched");
        let span = KeySpan::new(&start, &end);
        let mut keys = BTreeSet::from_iter(stored.iter().map(|kv| &kv.key));
        for (key, pending) in self.attempt.view.iter().flat_map(|view| view.written(&span)) {
            if pending.value.is_some() {
                keys.insert(key);
            } else {
                keys.remove(key);
            }
        }
        let draft = &self.draft;
        keys.extend(within(&draft.sequences, &span).map(|(key, _)| key));
        keys.extend(within(&draft.writes, &span).map(|(key, _)| key));
        keys.retain(|key| !draft.is_overwritten(key) || draft.value(key).flatten().is_some());
        keys.into_iter().cloned().collect()
    }

    /// Notes the read of a range, given all its stored keys. Returns what the closure sees, in
    /// ascending order.
    fn note_range(
        &mut self,
        start: Bytes,
        end: Bytes,
        stored: &[KeyValue],
    ) -> Result<KeyValues, Error> {
        let Self { draft, attempt, .. } = self;
        let span = KeySpan::new(&start, &end);
        let stored = stored.iter().map(|kv| (&kv.key, as_read(Some(kv))));
        let pending = attempt.view.iter().flat_map(|view| view.written(&span));
        let mut found = BTreeSet::new();
        for (key, read) in stored.chain(pending.map(|(key, read)| (key, read.clone()))) {
            found.insert(key.clone());
            draft.reads.insert(key.clone(), read);
        }
        draft.note_range_read(&span);
        draft.check()?;
        found.extend(within(&draft.writes, &span).map(|(key, _)| key.clone()));
        draft.read_count += u32::from(draft.ranges.insert((start, end)));
        let with_value = |key: Bytes| Some((key.clone(), draft.value(&key)??));
        Ok(found.into_iter().filter_map(with_value).collect())
    }
}

/// Returns the order of a range, unless a transaction cannot read it.
fn order_in_transaction(range: &Range) -> Result<KeyOrder, Error> {
    if let Some(fault) = range.fault() {
        return Err(fault.into());
    }
    let request = &range.request;
    let reason = match KeyOrder::of(range) {
        _ if request.revision > 0 => "a transaction reads at its own revision",
        _ if range.is_filtered() => "a transaction does not filter by revision",
        _ if request.keys_only || request.count_only => "a transaction reads keys with values",
        None => "a transaction reads in the order of the keys",
        Some(order) => return Ok(order),
    };
    Err(RecipeError::invalid("range", reason))
}
