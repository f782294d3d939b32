//! Transactions with what etcd's lack: puts that are computed in the log, an idempotency key, and
//! turns under contention.
//!
//! For the crates of this workspace; applications must not use this module.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use quorate_types::since;

use crate::expiry::check_ttl;
use crate::indexes::KeptIndex;
use crate::{
    CommandRequest, KeyVisitor, KvError, Limits, OpRequest, PutRequest, RequestOp, ResponseHeader,
    TxnRequest, TxnResponse, jobs, queues,
};

/// The size of the end of a next key: the revision, a hyphen, and a number within the transaction.
pub const SEQUENCE_SIZE: usize = REVISION_DIGITS + 1 + NUMBER_DIGITS;

/// The largest result that is kept for an idempotency key, in bytes.
pub const RESULT_SIZE_MAX: usize = 1 << 20;

/// The longest time for which a transaction lets others go first.
pub const TURN_MS_MAX: u32 = 5_000;

/// A transaction with an insert reads this revision to be refused. It is not the highest number,
/// which an application might read.
pub const HALT_REVISION: i64 = i64::MAX - 1;

/// A transaction with options.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ExtendedRequest {
    /// The comparisons and operations.
    #[prost(message, required, tag = "1")]
    pub txn: TxnRequest,
    /// The options of the puts, in the order of [`visit_puts`]. Further puts have none.
    #[prost(message, repeated, tag = "2")]
    pub options: Vec<PutOptions>,
    /// Where the result is kept.
    #[prost(message, optional, boxed, tag = "3")]
    pub receipt: Option<Box<ReceiptKey>>,
    /// Present if the transaction yields to those that have failed before it.
    #[prost(message, optional, tag = "4")]
    pub turn: Option<Turn>,
    /// What a transaction with a closure adds. Release 0.1.2 ignores it.
    #[prost(message, optional, boxed, tag = "5")]
    pub details: Option<Box<TxnDetails>>,
}

/// The further parts of a transaction that the client has put together.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnDetails {
    /// The reads of the application. The limits count these instead of the comparisons.
    #[prost(uint32, tag = "1")]
    pub reads: u32,
    /// Its writes, which count instead of the operations.
    #[prost(uint32, tag = "2")]
    pub writes: u32,
    /// The comparisons that also need a number of keys in their ranges, by their positions.
    #[prost(btree_map = "uint32, uint64", tag = "3")]
    pub key_counts: BTreeMap<u32, u64>,
    /// The indexes that the client knows.
    #[prost(message, repeated, tag = "4")]
    pub indexes: Vec<KeptIndex>,
    /// How many of the last comparisons are requirements of the application, and no reads.
    #[prost(uint32, tag = "5")]
    pub requirements: u32,
    /// Present if the first operation, the deletion of a prefix, deletes only the first item of
    /// the [queue](crate::queues) there. If there is none, no operation runs. The number is
    /// the size of a rank in the keys.
    #[prost(uint32, optional, tag = "6")]
    pub queue_rank_size: Option<u32>,
    /// Present if the only operation puts an item of a queue, which gets the stamp of the present
    /// revision. The number is the size of what follows the stamp in its key.
    #[prost(uint32, optional, tag = "7")]
    pub queue_name_size: Option<u32>,
}

/// What the state machine adds to a put.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PutOptions {
    /// Computes the value from that before the transaction.
    #[prost(message, optional, tag = "1")]
    pub addition: Option<Addition>,
    /// The time after which the key expires.
    #[prost(uint64, optional, tag = "2")]
    pub ttl_ms: Option<u64>,
    /// Whether the key keeps its lease, and its timer instead of `ttl_ms`.
    #[prost(bool, tag = "3")]
    pub keeps_expiry: bool,
    /// Whether the key ends with a [`sequence`], which gets the revision of the transaction.
    #[prost(bool, tag = "4")]
    pub is_next: bool,
    /// Whether the key is the state of a [job](jobs), which becomes ready when it expires.
    #[prost(bool, tag = "5")]
    pub is_job: bool,
    /// With `is_job`, whether the key is the [label](jobs::labels) of a job. Without it, whether
    /// the value is the id of the job before it.
    #[prost(bool, tag = "6")]
    pub is_label: bool,
    /// Whether the key gets the lease and the time to live of the first compared key beside it.
    #[prost(bool, tag = "7")]
    pub ends_with_compared: bool,
    /// Whether the put is skipped if the key has this value and this lease already, and has a time
    /// to live neither before nor after it. Its response is empty then.
    #[prost(bool, tag = "8")]
    pub unless_equal: bool,
    /// Whether the command is refused with [`KvError::WouldEndExpiry`] if the key has a lease or a
    /// time to live.
    #[prost(bool, tag = "9")]
    pub unless_expiring: bool,
}

/// A change of a decimal number.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Addition {
    /// What is added.
    #[prost(sint64, tag = "1")]
    pub delta: i64,
    /// The lowest permitted sum.
    #[prost(sint64, optional, tag = "2")]
    pub min: Option<i64>,
    /// The highest permitted sum.
    #[prost(sint64, optional, tag = "3")]
    pub max: Option<i64>,
}

/// An idempotency key. The digest of its request and the encoded response are kept in that key, or
/// for a user below [`OWNED_PREFIX`](crate::kept::OWNED_PREFIX).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReceiptKey {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Identifies the request.
    #[prost(bytes = "bytes", tag = "2")]
    pub digest: Bytes,
    /// The time to live of the key.
    #[prost(uint64, tag = "3")]
    pub ttl_ms: u64,
    /// Whether a request without a result is refused with [`KvError::KeyNotFound`]. It then writes
    /// nothing, so no quota or limit applies.
    #[prost(bool, tag = "4")]
    pub only_repeats: bool,
    /// The result, if the client has computed it. It is kept if the comparisons hold, and the
    /// request is refused if there is an earlier one. With `only_repeats`, the response is a read
    /// of that.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub value: Option<Bytes>,
    /// How many of the caller's last constraints are those of the handle. The others are those of
    /// its connection, and do not select the owner, so a replica finds its results in every role.
    /// Release 0.1.2 sends no number.
    #[prost(uint32, optional, tag = "6")]
    pub handle_constraints: Option<u32>,
    /// The digest of the request in its canonical form, if that is another one.
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub canonical: Option<Bytes>,
}

/// The part that a transaction has in the queue of those that have failed. The queue serves
/// fairness alone: it can make a transaction fail, but never succeed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Turn {
    /// The name under which it waits after a failure; 0 if it does not wait.
    #[prost(fixed64, tag = "1")]
    pub waiter: u64,
    /// How long others should wait for its next attempt.
    #[prost(uint32, tag = "2")]
    pub needs_ms: u32,
    /// Whether it has waited long enough, and removes the waiters in its way.
    #[prost(bool, tag = "3")]
    pub overtakes: bool,
}

/// The response to an [`ExtendedRequest`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ExtendedResponse {
    /// The header of this command, also if it repeats an earlier one.
    pub header: ResponseHeader,
    /// The result. An addition and a put of a next key respond like a read of their key.
    pub txn: TxnResponse,
    /// The index of the first comparison that has failed.
    pub failed_comparison: Option<u32>,
    /// The error of an addition, if that is the result that a [`ReceiptKey`] keeps.
    pub refusal: Option<KvError>,
    /// Whether the result is that of an earlier request.
    pub is_repeated: bool,
    /// Why neither branch has run.
    pub yielded: Option<TurnWait>,
}

/// The waiters to which a transaction has yielded.
#[derive(Clone, PartialEq, Debug)]
pub struct TurnWait {
    /// The first of its written keys for which others wait.
    pub key: Bytes,
    /// The number of those.
    pub ahead: u32,
    /// The time that they need.
    pub wait_ms: u32,
}

impl Addition {
    /// Returns the sum for a value; a missing one counts as 0.
    ///
    /// # Errors
    ///
    /// [`KvError::NotANumber`], [`KvError::Overflow`], [`KvError::OutOfBounds`].
    pub fn apply(&self, key: &[u8], stored: Option<&[u8]>) -> Result<i64, KvError> {
        let Self { delta, min, max } = *self;
        let value = match stored {
            Some(stored) => parse_number(stored),
            None => Some(0),
        };
        let value = value.ok_or_else(|| KvError::NotANumber { key: key.to_vec() })?;
        let sum = value.checked_add(delta);
        let sum = sum.ok_or_else(|| KvError::Overflow { key: key.to_vec(), value, delta })?;
        match min.filter(|min| sum < *min).or(max.filter(|max| sum > *max)) {
            Some(bound) => Err(KvError::OutOfBounds { key: key.to_vec(), value, delta, bound }),
            None => Ok(sum),
        }
    }
}

impl PutOptions {
    /// Returns the prefix of all keys that the put may write, unless that is only its own key.
    pub fn written_prefix<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        self.is_next.then(|| &key[..key.len().saturating_sub(self.suffix_size())])
    }

    fn check(&self, put: &PutRequest) -> Result<(), KvError> {
        if let Some(ttl_ms) = self.ttl_ms {
            check_ttl(ttl_ms)?;
        }
        // Permissions are checked before a next key is known, so it must not be read.
        let is_valid = match self.is_next {
            true => self.addition.is_none() && !put.prev_kv && put.lease == 0,
            false => !self.is_job && (!self.is_label || put.value.len() == SEQUENCE_SIZE),
        };
        let is_computed = self.is_next || self.is_label || self.addition.is_some();
        let keeps_something = self.keeps_expiry || put.ignore_value || put.ignore_lease;
        if self.unless_equal && (is_computed || keeps_something) {
            return Err(KvError::MalformedCommand);
        }
        if !is_valid || put.key.len() < self.suffix_size() {
            return Err(KvError::MalformedCommand);
        }
        Ok(())
    }

    fn suffix_size(&self) -> usize {
        usize::from(self.is_next) * SEQUENCE_SIZE + usize::from(self.is_job) * jobs::READY.len()
    }
}

impl ExtendedRequest {
    /// Creates a request, and numbers its next keys. The state of a job follows its payload, and
    /// gets the same number.
    pub fn new(mut txn: TxnRequest, options: Vec<PutOptions>) -> Self {
        let mut remaining = options.iter();
        let mut number = 0;
        visit_puts_mut(&mut txn, &mut |put| {
            let Some(options) = remaining.next() else { return };
            if options.is_next {
                number += u32::from(!options.is_job);
                let mut end = [b'0'; SEQUENCE_SIZE];
                end[REVISION_DIGITS] = b'-';
                fill_digits(&mut end[REVISION_DIGITS + 1..], number.into());
                put.key = [&put.key[..], &end].concat().into();
            } else if options.is_label {
                put.value = sequence(0, number).into();
            }
        });
        Self { txn, options, ..Self::default() }
    }

    /// Returns the indexes that the client knows.
    pub fn indexes(&self) -> &[KeptIndex] {
        match &self.details {
            Some(details) => &details.indexes,
            None => &[],
        }
    }

    /// Returns [`TxnDetails::queue_rank_size`].
    pub fn queue_rank_size(&self) -> Option<u32> {
        self.details.as_ref()?.queue_rank_size
    }

    /// Returns [`TxnDetails::queue_name_size`].
    pub fn queue_name_size(&self) -> Option<u32> {
        self.details.as_ref()?.queue_name_size
    }

    fn check_size(&self, limits: &Limits) -> Result<(), KvError> {
        let Some(details) = &self.details else { return self.txn.validate(limits) };
        let is_lowered = limits.txn_ops_max < Limits::default().txn_ops_max;
        for (count, usual) in [(details.writes, WRITES_MAX), (details.reads, READS_MAX)] {
            let limit = if is_lowered { limits.txn_ops_max } else { limits.txn_ops_max.max(usual) };
            if count > limit {
                return Err(KvError::TooManyOperations { count: count.into(), limit });
            }
        }
        self.txn.validate(&Limits { txn_ops_max: Limits::COMMAND_PARTS_MAX, ..*limits })
    }

    /// Returns the puts that have an entry in [`Self::options`], with that entry.
    pub fn puts(&self) -> impl Iterator<Item = (&PutRequest, &PutOptions)> {
        let mut puts = Vec::with_capacity(self.options.len());
        if !self.options.is_empty() {
            visit_puts(&self.txn.success, &mut |put| puts.push(put));
            visit_puts(&self.txn.failure, &mut |put| puts.push(put));
        }
        puts.into_iter().zip(&self.options)
    }

    /// Returns whether the request only asks for an earlier result.
    pub fn only_repeats(&self) -> bool {
        self.receipt.as_ref().is_some_and(|receipt| receipt.only_repeats)
    }

    /// Returns whether the response is that of a closure's attempt that has conflicted. It has
    /// written nothing, and its caller tries again.
    pub fn has_conflicted(&self, response: &ExtendedResponse) -> bool {
        let Some(details) = &self.details else { return false };
        let keeps_failure = self.receipt.as_ref().is_some_and(|receipt| receipt.value.is_none());
        if keeps_failure || !self.txn.failure.is_empty() {
            return false;
        }
        let first_required = self.txn.compare.len().saturating_sub(details.requirements as usize);
        match response.failed_comparison {
            Some(index) => (index as usize) < first_required,
            None => response.yielded.is_some(),
        }
    }

    /// Returns whether a refusal says that the conditions of an insert have failed. Its caller then
    /// reads, and sends it again. The conditions are a nested transaction at the end.
    pub fn has_halted(&self, cause: &KvError) -> bool {
        let last = self.txn.success.last().and_then(|op| op.request.as_ref());
        matches!(cause, KvError::FutureRevision { requested: HALT_REVISION, .. })
            && matches!(last, Some(OpRequest::Txn(_)))
    }

    /// Checks what does not depend on the limits of a member.
    ///
    /// # Errors
    ///
    /// [`KvError::InvalidTtl`], [`KvError::MalformedCommand`].
    pub fn check_options(&self) -> Result<(), KvError> {
        let mut options = self.options.iter();
        let mut result = Ok(());
        for ops in [&self.txn.success, &self.txn.failure] {
            visit_puts(ops, &mut |put| {
                if let Some(options) = options.next().filter(|_| result.is_ok()) {
                    result = options.check(put);
                }
            });
        }
        result?;
        if self.queue_rank_size().is_some() && queues::taken_span(&self.txn).is_none() {
            return Err(KvError::MalformedCommand);
        }
        // With a further operation, the stamp could give two of them the same key.
        let is_lone_put = self.txn.success.len() == 1 && self.receipt.is_none();
        let adds = |size| is_lone_put && queues::stamped_item(&self.txn, size, 0).is_some();
        if !self.queue_name_size().is_none_or(adds) {
            return Err(KvError::MalformedCommand);
        }
        self.indexes().iter().try_for_each(KeptIndex::check)?;
        match &self.receipt {
            Some(receipt) => check_ttl(receipt.ttl_ms),
            None => Ok(()),
        }
    }
}

impl CommandRequest for ExtendedRequest {
    fn check(&self, limits: &Limits) -> Result<(), KvError> {
        self.check_size(limits)?;
        if let Some(receipt) = &self.receipt {
            PutRequest::new(receipt.key.clone(), receipt.value.clone().unwrap_or_default())
                .check(limits)?;
            let mut is_put = false;
            for ops in [&self.txn.success, &self.txn.failure] {
                visit_puts(ops, &mut |put| is_put |= put.key == receipt.key);
            }
            if is_put {
                return Err(KvError::DuplicateKey);
            }
        }
        self.check_options()
    }

    fn space_cost(&self) -> u64 {
        match &self.receipt {
            None => self.txn.space_cost(),
            Some(receipt) if receipt.only_repeats => 0,
            Some(receipt) => {
                let put = PutRequest::new(receipt.key.clone(), receipt.digest.clone());
                let value_size = receipt.value.as_deref().unwrap_or_default().len();
                self.txn.space_cost() + put.space_cost() + value_size as u64
            }
        }
    }

    fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        self.txn.visit_keys(visit);
        for index in self.details.iter_mut().flat_map(|details| &mut details.indexes) {
            index.visit_keys(visit);
        }
        if let Some(receipt) = &mut self.receipt {
            visit(&mut receipt.key, None);
        }
    }

    fn since(&self) -> u32 {
        if self.options.iter().any(|options| options.unless_expiring) {
            return since::GUARDED_EXPIRIES;
        }
        if self.queue_rank_size().is_some() || self.queue_name_size().is_some() {
            return since::QUEUE_TAKES;
        }
        if self.options.iter().any(|options| options.unless_equal) {
            return since::COMPARED_EXPIRIES;
        }
        let has_value = self.receipt.as_ref().is_some_and(|receipt| receipt.value.is_some());
        let labels = self.options.iter().any(|put| put.is_label).then_some(since::JOB_CLAIMS);
        let is_new = self.options.iter().any(|put| put.ends_with_compared)
            || self.indexes().iter().any(|index| index.layout.is_some())
            || self.details.iter().any(|details| !details.key_counts.is_empty());
        has_value
            .then_some(since::OWNED_RESULTS)
            .max(labels)
            .max(is_new.then_some(since::INDEX_MARKS))
            .unwrap_or(0)
    }
}

/// Returns the end of a next key.
pub fn sequence(revision: i64, number: u32) -> String {
    let mut text = String::with_capacity(SEQUENCE_SIZE);
    write!(text, "{revision:0REVISION_DIGITS$}-{number:0NUMBER_DIGITS$}").expect("a string grows");
    text
}

/// Returns a next key with its revision.
///
/// # Panics
///
/// If the key is shorter than a [`sequence`].
pub fn key_at_revision(key: &[u8], revision: i64) -> Bytes {
    let start = key.len() - SEQUENCE_SIZE;
    let mut key = key.to_vec();
    fill_digits(&mut key[start..][..REVISION_DIGITS], revision.unsigned_abs());
    key.into()
}

/// Writes the last decimal digits of a number, with leading zeros.
pub(crate) fn fill_digits(digits: &mut [u8], mut number: u64) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

/// Reads a decimal number, which may have a sign and white space around it.
pub fn parse_number(value: &[u8]) -> Option<i64> {
    str::from_utf8(value.trim_ascii()).ok()?.parse().ok()
}

/// Calls `visit` with each put, depth first and with `success` before `failure`.
pub fn visit_puts<'a>(ops: &'a [RequestOp], visit: &mut dyn FnMut(&'a PutRequest)) {
    for op in ops {
        match &op.request {
            Some(OpRequest::Put(put)) => visit(put),
            Some(OpRequest::Txn(nested)) => {
                visit_puts(&nested.success, visit);
                visit_puts(&nested.failure, visit);
            }
            Some(OpRequest::Range(_) | OpRequest::DeleteRange(_)) | None => {}
        }
    }
}

/// Does the same for changing the puts of both branches.
pub fn visit_puts_mut(txn: &mut TxnRequest, visit: &mut dyn FnMut(&mut PutRequest)) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            Some(OpRequest::Put(put)) => visit(put),
            Some(OpRequest::Txn(nested)) => visit_puts_mut(nested, visit),
            Some(OpRequest::Range(_) | OpRequest::DeleteRange(_)) | None => {}
        }
    }
}

/// Returns the number of puts that [`visit_puts`] finds.
pub fn count_puts(ops: &[RequestOp]) -> usize {
    let mut count = 0;
    visit_puts(ops, &mut |_| count += 1);
    count
}

/// What a closure may read and write, unless `txn_ops_max` is higher, or below its default.
const READS_MAX: u32 = 10_000;
const WRITES_MAX: u32 = 1_000;

const REVISION_DIGITS: usize = 19;
const NUMBER_DIGITS: usize = 7;

// The numbers of all next keys of a transaction have one length, so that they sort.
const _: () = assert!(Limits::COMMAND_PARTS_MAX < 10_u32.pow(NUMBER_DIGITS as u32));
