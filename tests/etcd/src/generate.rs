//! Generates operations from a seed.
//!
//! There are few keys, few values and known revisions, so that operations affect each other. A part
//! of the operations is what a working client would never send: empty keys, unknown leases, past or
//! future revisions, too many operations, invalid numbers.

mod draw;
mod lease;
mod range;
mod txn;
mod watch;
mod write;

use quorate_kv_api::{CompactionRequest, HashKvRequest};

pub use draw::Draw;
pub(crate) use lease::is_short_lived;

use crate::operation::{Kind, OpResult, Operation};

/// Kinds of operations with their shares of a run.
pub type Shares = &'static [(Kind, u64)];

/// All kinds.
pub const ALL: Shares = &[
    (Kind::Put, 30),
    (Kind::DeleteRange, 8),
    (Kind::Range, 25),
    (Kind::Txn, 30),
    (Kind::Compact, 2),
    (Kind::LeaseGrant, 4),
    (Kind::LeaseRevoke, 3),
    (Kind::LeaseKeepAlive, 2),
    (Kind::LeaseTimeToLive, 3),
    (Kind::Leases, 1),
    (Kind::WatchStart, 3),
    (Kind::WatchEnd, 1),
    (Kind::HashKv, 3),
];

/// The kinds that JSON supports: until etcd 3.6 not the hash, which comes last above.
pub const IN_JSON: Shares = ALL.split_at(ALL.len() - 1).0;

/// State that the next operations refer to, as known from the responses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outlook {
    /// The newest revision.
    pub revision: i64,
    /// The oldest revision that can be read, or -1.
    pub compact_revision: i64,
    /// The leases that exist.
    pub leases: Vec<i64>,
    /// The watches that are open.
    pub watches: Vec<OpenWatch>,
    /// The number of the next watch.
    pub watch_next: u64,
    /// Whether watches from negative revisions do no harm.
    pub negative_watches: bool,
}

/// An open watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenWatch {
    /// Its number.
    pub number: u64,
    /// A key that it watches.
    pub key: bytes::Bytes,
    /// The first revision that it receives.
    pub start_revision: i64,
    /// Whether it receives puts; otherwise it receives deletions.
    pub puts: bool,
}

impl Outlook {
    /// Creates the state of an empty store.
    pub fn new(negative_watches: bool) -> Self {
        Self {
            revision: 1,
            compact_revision: -1,
            leases: vec![],
            watches: vec![],
            watch_next: 0,
            negative_watches,
        }
    }

    /// Updates the state from a response.
    pub fn learn(&mut self, operation: &Operation, response: &OpResult) {
        if let Some(revision) = response.revision() {
            self.revision = revision;
        }
        match (operation, response) {
            (Operation::Compact(request), OpResult::Compact(_)) => {
                self.compact_revision = request.revision;
            }
            (_, OpResult::LeaseGrant(grant)) if !is_short_lived(grant.id) => {
                self.leases.push(grant.id);
            }
            (Operation::LeaseRevoke(request), OpResult::LeaseRevoke(_)) => {
                self.leases.retain(|lease| *lease != request.id);
            }
            (Operation::WatchStart { number, request }, response) => {
                self.watch_next += 1;
                if !watch::is_refused(response) {
                    self.watches.push(watch::open(*number, request, self.revision));
                }
            }
            (Operation::WatchEnd { number, .. }, _) => {
                self.watches.retain(|watch| watch.number != *number);
            }
            _ => {}
        }
    }
}

/// Returns the next operations: mostly one; the end of a watch first needs an event to end with.
pub fn operations(draw: &mut Draw, shares: Shares, outlook: &Outlook) -> Vec<PlannedOp> {
    match draw.weighted(shares) {
        Kind::Put if draw.once_in(LARGE_ONCE_IN) => {
            let (put, delete) = write::large(draw);
            [Operation::Put(put), Operation::DeleteRange(delete)].map(PlannedOp::Operation).into()
        }
        Kind::Put => now(Operation::Put(write::put(draw, outlook))),
        Kind::DeleteRange => now(Operation::DeleteRange(write::delete_range(draw))),
        Kind::Range => now(Operation::Range(range::range(draw, outlook))),
        Kind::Txn => now(Operation::Txn(txn::txn(draw, outlook))),
        Kind::HashKv => {
            let revision = draw.revision(outlook);
            now(Operation::HashKv(HashKvRequest { revision }))
        }
        Kind::Compact => {
            // No watch may be open: which events a slow watch still receives depends on timing.
            let mut planned: Vec<PlannedOp> = outlook.watches.iter().flat_map(watch::end).collect();
            // Physical, because etcd may return compacted revisions until they are removed.
            let newest = draw.chance(30);
            let revision = if newest { outlook.revision } else { draw.revision(outlook) };
            let request = CompactionRequest { revision, physical: true };
            planned.push(PlannedOp::Operation(Operation::Compact(request)));
            planned
        }
        Kind::LeaseGrant => now(Operation::LeaseGrant(lease::grant(draw, outlook))),
        Kind::LeaseRevoke => now(Operation::LeaseRevoke(lease::revoke(draw, outlook))),
        Kind::LeaseKeepAlive => now(Operation::LeaseKeepAlive(lease::keep_alive(draw, outlook))),
        Kind::LeaseTimeToLive => now(Operation::LeaseTimeToLive(lease::ttl(draw, outlook))),
        Kind::Leases => now(Operation::Leases),
        Kind::WatchStart if outlook.watches.len() < WATCHES_MAX => {
            let request = watch::create(draw, outlook);
            now(Operation::WatchStart { number: outlook.watch_next, request })
        }
        Kind::WatchStart | Kind::WatchEnd => match draw.pick(&outlook.watches) {
            Some(watch) => watch::end(watch).collect(),
            None => vec![],
        },
    }
}

/// Ends everything that is still open; then adds operations for work that etcd does not finish in
/// time for earlier ones.
pub fn last_operations(shares: Shares, outlook: &Outlook) -> Vec<PlannedOp> {
    let mut planned: Vec<PlannedOp> = outlook.watches.iter().flat_map(watch::end).collect();
    if shares.iter().any(|(kind, _)| *kind == Kind::Compact) {
        let request = CompactionRequest { revision: outlook.revision, physical: false };
        planned.push(PlannedOp::Operation(Operation::Compact(request)));
    }
    planned
}

/// An operation that may depend on earlier responses.
#[derive(Clone, PartialEq, Debug)]
pub enum PlannedOp {
    /// A fixed operation.
    Operation(Operation),
    /// Creates events until the watch has received one.
    Fence(OpenWatch),
    /// Ends a watch with the event of the previous fence, which is the newest.
    WatchEnd(u64),
}

fn now(operation: Operation) -> Vec<PlannedOp> {
    vec![PlannedOp::Operation(operation)]
}

/// Rare, because each one costs as much as a thousand others.
const LARGE_ONCE_IN: u64 = 400;
/// Low, so that each watch sees many operations.
const WATCHES_MAX: usize = 6;
