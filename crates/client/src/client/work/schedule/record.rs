//! The keys of a schedule.

use prost::Message as _;
use quorate_kv_api::{KeyValue, PutRequest, bookkeeping};

use super::Schedule;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::time_of_day::millis_of;
use crate::client::keys::computed::put_with_ttl;
use crate::client::keys::request::{Range, TxnOp, mod_revision, put};
use crate::client::keys::txn::Txn;

/// The key with the time of the last completed tick.
pub(super) const LAST: &str = "last";

/// The key that exists while a tick is claimed. Its create revision is the fencing token.
pub(super) const CLAIM: &str = "claim";

/// The key with the [`RunRecord`]. Release 0.1.2 neither reads nor writes it.
const RUNS: &str = "runs";

/// The expressions of a schedule, and its attempts since the last completed tick. Times are
/// milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct RunRecord {
    /// That of the last claim, and those that have appeared since; the newest first.
    #[prost(message, repeated, tag = "1")]
    pub(super) cadences: Vec<CadenceStart>,
    /// The mod revision of `last` for which the further fields hold.
    #[prost(int64, tag = "2")]
    last_revision: i64,
    /// The tick that was claimed last.
    #[prost(uint64, tag = "3")]
    pub(super) tick_ms: u64,
    #[prost(uint64, tag = "4")]
    pub(super) claimed_ms: u64,
    /// They count from their claim on, because a task may kill its process.
    #[prost(uint32, tag = "5")]
    pub(super) attempts: u32,
    /// No runner claims that tick before this time.
    #[prost(uint64, tag = "6")]
    pub(super) retry_ms: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct CadenceStart {
    #[prost(string, tag = "1")]
    pub(super) text: String,
    /// It has no ticks up to this time.
    #[prost(uint64, tag = "2")]
    pub(super) since_ms: u64,
}

/// The keys at one revision, and the time of day.
pub(super) struct ScheduleState {
    pub(super) revision: i64,
    pub(super) now_ms: u64,
    pub(super) last: Option<(u64, KeyValue)>,
    /// The token of the present claim.
    pub(super) token: Option<i64>,
    pub(super) record: RunRecord,
    pub(super) record_revision: i64,
}

impl Schedule {
    pub(super) async fn read(&self, form: fn(Range) -> Range) -> Result<ScheduleState, Error> {
        let reads = [LAST, CLAIM, RUNS].map(|kind| form(Range::key(self.key(kind))));
        let found = reads.into_iter().fold(self.client.txn(), Txn::then).commit().await?;
        let now_ms = millis_of(self.client.time_of_day().await?);
        let last =
            found.kv(0).map(|kv| self.decode_last(kv).map(|it| (it, kv.clone()))).transpose()?;
        let stored = found
            .kv(2)
            .filter(|it| found.kv(0).is_some_and(|last| last.create_revision <= it.mod_revision));
        let stored = stored.and_then(|it| RunRecord::decode(bookkeeping::unmarked(&it.value)).ok());
        let mut record = stored.unwrap_or_default();
        let last_revision = found.kv(0).map_or(0, |it| it.mod_revision);
        if record.last_revision != last_revision {
            record = RunRecord { cadences: record.cadences, last_revision, ..RunRecord::default() };
        }
        let token = found.kv(1).map(|it| it.create_revision);
        let record_revision = found.kv(2).map_or(0, |it| it.mod_revision);
        Ok(ScheduleState {
            revision: found.header.revision,
            now_ms,
            last,
            token,
            record,
            record_revision,
        })
    }

    /// Returns a transaction that replaces the record, unless it or `last` have changed.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M437))]
    pub(super) fn updating(&self, state: &ScheduleState, record: &RunRecord) -> Txn {
        let revisions = [(LAST, record.last_revision), (RUNS, state.record_revision)];
        let unchanged = revisions.map(|(kind, it)| mod_revision(self.key(kind)).equals(it));
        let txn = self.client.txn().then(self.put_record(record));
        unchanged.into_iter().fold(txn, Txn::comparing)
    }

    pub(super) fn key(&self, kind: &str) -> String {
        format!("{}/{kind}", self.name)
    }

    pub(super) fn put_last(&self, time_ms: u64) -> PutRequest {
        put(self.key(LAST), bookkeeping::marked(time_ms.to_string()))
    }

    pub(super) fn put_claim(&self) -> TxnOp {
        put_with_ttl(self.key(CLAIM), bookkeeping::marked(""), self.claim_ttl)
    }

    pub(super) fn put_record(&self, record: &RunRecord) -> PutRequest {
        put(self.key(RUNS), bookkeeping::marked(record.encode_to_vec()))
    }

    fn decode_last(&self, last: &KeyValue) -> Result<u64, RecipeError> {
        let text = String::from_utf8_lossy(bookkeeping::unmarked(&last.value));
        text.trim().parse().map_err(|_| RecipeError::BadValue {
            key: self.key(LAST),
            revision: last.mod_revision,
            reason: "expected milliseconds since 1970".to_owned(),
        })
    }
}
