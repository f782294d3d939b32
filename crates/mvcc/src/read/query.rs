//! Queries of the history and of usage. Each reads a bounded page from one view.

use quorate_kv_api::KeyValue;
use quorate_kv_api::{Response, ViewQuery};

use crate::expiry::timer_of;
use crate::history::changes::{self};
use crate::history::differences::{self, DiffRules};
use crate::history::holds::{Hold, delivery_state};
use crate::history::{check_readable, timeline};
use crate::keys::source::Source as _;
use crate::keys::source::ViewSource;
use crate::tables::meta::Head;
use crate::usage::accounts::{read_usage, usage_of};
use crate::{Reader, RequestError, StoreError};

/// One consistent view of the store, for queries of the history and of usage.
pub struct QueryView {
    source: ViewSource,
    head: Head,
    records_max: usize,
    cluster_version: u32,
}

impl Reader {
    /// Returns a view of the current state. The engine keeps it until the view is dropped.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn query_view(&self) -> Result<QueryView, StoreError> {
        let (source, head) = self.consistent_view()?;
        let cluster_version = self.members().version();
        Ok(QueryView { source, head, records_max: self.limits.watch_records_max, cluster_version })
    }
}

impl QueryView {
    /// Serves a query. It does not check permissions; see [`Reader::authorized`].
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if a revision is compacted or in the future, or if a time is
    /// unknown; [`RequestError::Failed`].
    pub fn read(&self, query: &ViewQuery) -> Result<Response, RequestError> {
        let Self { source, head, records_max, cluster_version } = self;
        let view = &*source.view;
        Ok(match query {
            ViewQuery::History(query) => {
                Response::History(changes::read_page(source, head, query, *records_max)?)
            }
            ViewQuery::Diff(query) => {
                check_readable(head, query.from)?;
                check_readable(head, query.to)?;
                // Three scans share the work, and each difference needs further lookups.
                let rules = DiffRules {
                    has_hold: &|key| Ok(Hold::read(view, key)?.is_some()),
                    timer: &|kv| timer_of(view, kv),
                    cluster_version: *cluster_version,
                };
                let page = differences::read_page(source, &rules, query, records_max / 10)?;
                Response::Diff(page)
            }
            ViewQuery::Delivery(key) => Response::Delivery(delivery_state(source, head, key)?),
            ViewQuery::Ttl(key) => {
                let mut timer = None;
                if let Some(current) = source.live_header(key)? {
                    timer =
                        timer_of(view, &KeyValue { key: key.clone(), ..current.without_value() })?;
                }
                Response::Ttl(timer.map_or(0, |timer| timer.ttl().ttl_ms))
            }
            ViewQuery::RevisionAt(time_us) => {
                Response::RevisionAt(timeline::revision_at(view, head, *time_us)?)
            }
            ViewQuery::Usage { prefix, with_nested: true } => {
                Response::Usage(read_usage(view, prefix)?)
            }
            ViewQuery::Usage { prefix, with_nested: false } => {
                Response::Usage(usage_of(view, prefix)?.into_iter().collect())
            }
        })
    }
}
