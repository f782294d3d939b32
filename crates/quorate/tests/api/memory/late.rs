//! Recipes with requests that take effect late, and with lost responses.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex as Shared;
use quorate::api::{CompactionRequest, TxnRequest};
use quorate::backend::{Backend, ResponsePromise, WatchPermit};
use quorate::monitoring::{Consensus, Status};
use quorate::recipes::{Mutex, PriorityQueue, Queue, RwLock, Session};
use quorate::settings::Limits;
use quorate::{Client, Error, Node, Pending, Range, put};
use quorate_kv_api::{Caller, Command, Constraint, KeySpan, KvError, Query, Response};

use crate::memory::{eventually, open};

const SHORT: Duration = Duration::from_millis(30);

/// The fate of a transaction.
enum Fate {
    Pass,
    /// It is applied, but its response is lost.
    LoseResponse,
    /// The caller gets an unknown outcome; the transaction is applied later, or never.
    Postpone,
    /// It is applied later, and the response arrives then.
    Hold,
}

/// Decides the fate of each transaction.
type FatePicker = Box<dyn FnMut(&TxnRequest) -> Fate + Send>;

/// A member with unreliable transactions.
struct FlakyBackend {
    member: Client,
    fate: Shared<FatePicker>,
    kept: Shared<Vec<(Command, Option<ResponsePromise>)>>,
    before_watch: Shared<Option<Box<dyn FnOnce() + Send>>>,
}

impl FlakyBackend {
    fn of(node: &Node) -> (Arc<Self>, Client) {
        let unreliable = Arc::new(Self {
            member: node.client(),
            fate: Shared::new(Box::new(|_| Fate::Pass)),
            kept: Shared::default(),
            before_watch: Shared::default(),
        });
        let client = Client::over(unreliable.clone(), node.runtime(), Duration::from_secs(5));
        (unreliable, client)
    }

    /// Sets the fate of the next transactions; all others pass.
    fn next(&self, fates: impl IntoIterator<Item = Fate>) {
        let mut fates = fates.into_iter().collect::<Vec<_>>().into_iter();
        *self.fate.lock() = Box::new(move |_| fates.next().unwrap_or(Fate::Pass));
    }

    /// Applies the requests that were kept.
    fn deliver(&self) {
        for (request, promise) in std::mem::take(&mut *self.kept.lock()) {
            let result = self.member.backend().submit(request, Duration::from_secs(5)).wait();
            if let Some(promise) = promise {
                promise(result);
            }
        }
    }

    fn kept(&self) -> usize {
        self.kept.lock().len()
    }
}

impl Backend for FlakyBackend {
    fn submit(&self, command: Command, timeout: Duration) -> Pending<Response> {
        let fate = match &command {
            Command::Txn(txn) => (self.fate.lock())(txn),
            Command::Extended(request) => (self.fate.lock())(&request.txn),
            _ => Fate::Pass,
        };
        match fate {
            Fate::Pass => self.member.backend().submit(command, timeout),
            Fate::LoseResponse => {
                self.member.backend().submit(command, timeout).wait().expect("it is carried out");
                Pending::ready(Err(Error::OutcomeUnknown))
            }
            Fate::Postpone => {
                self.kept.lock().push((command, None));
                Pending::ready(Err(Error::OutcomeUnknown))
            }
            Fate::Hold => {
                let (promise, pending) = self.member.runtime().promise();
                self.kept.lock().push((command, Some(promise)));
                pending
            }
        }
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        if matches!(query, Query::Watch(_))
            && let Some(hook) = self.before_watch.lock().take()
        {
            hook();
        }
        self.member.backend().query(query, timeout)
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        self.member.backend().watch(span)
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        self.member.backend().status(seen)
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        self.member.backend().narrowed(constraint)
    }

    fn caller(&self) -> &Caller {
        self.member.backend().caller()
    }

    fn limits(&self) -> &Limits {
        self.member.backend().limits()
    }

    fn cluster_version(&self) -> u32 {
        self.member.backend().cluster_version()
    }
}

#[test]
fn late_deletion_does_not_release_a_new_lock() {
    let node = open();
    let (unreliable, client) = FlakyBackend::of(&node);
    let lock =
        Mutex::new(&Session::start(&client, Duration::from_secs(10)).wait().unwrap(), "lock");
    let first = lock.lock().wait().unwrap();
    unreliable.next([Fate::Hold]);
    drop(first);
    assert_eq!(unreliable.kept(), 1, "the deletion is on its way");
    let mut waiting = lock.lock();
    assert!(waiting.wait_timeout(SHORT).is_none(), "the key is still there");
    unreliable.deliver();
    let second = waiting.wait().unwrap();
    // The same, with a deletion that has an unknown outcome.
    unreliable.next([Fate::Postpone]);
    assert!(second.unlock().wait().unwrap_err().is_outcome_unknown());
    let third = lock.lock().wait().unwrap();
    unreliable.deliver();
    let held =
        node.txn().when(third.held().as_condition()).then(put("k", "v")).commit().wait().unwrap();
    assert!(held.succeeded, "the lock is still held");
    let other = Mutex::new(&Session::start(&node, Duration::from_secs(10)).wait().unwrap(), "lock");
    assert!(other.try_lock().wait().unwrap().is_none());
    third.unlock().wait().unwrap();
    drop(other.lock().wait().unwrap());
}

#[test]
fn lock_is_released_after_a_lost_response() {
    let node = open();
    let (unreliable, client) = FlakyBackend::of(&node);
    let session = Session::start(&client, Duration::from_secs(10)).wait().unwrap();
    let other = Session::start(&node, Duration::from_secs(10)).wait().unwrap();
    unreliable.next([Fate::LoseResponse]);
    assert!(Mutex::new(&session, "lock").lock().wait().unwrap_err().is_outcome_unknown());
    drop(Mutex::new(&other, "lock").lock().wait().unwrap());
    unreliable.next([Fate::LoseResponse, Fate::LoseResponse]);
    assert!(RwLock::new(&session, "both").write().wait().unwrap_err().is_outcome_unknown());
    drop(RwLock::new(&other, "both").write().wait().unwrap());
    // A lock that is given up before its key exists.
    unreliable.next([Fate::Hold]);
    assert!(Mutex::new(&session, "lock").lock().wait_timeout(SHORT).is_none());
    unreliable.deliver();
    drop(Mutex::new(&other, "lock").lock().wait().unwrap());
}

#[test]
fn waiters_survive_a_compaction() {
    let node = open();
    let (unreliable, client) = FlakyBackend::of(&node);
    let other = Session::start(&node, Duration::from_secs(10)).wait().unwrap();
    let held = Mutex::new(&other, "lock").lock().wait().unwrap();
    let writer = node.client();
    // Right after the preceding keys were read, and before they are watched.
    *unreliable.before_watch.lock() = Some(Box::new(move || {
        let revision = (0..5).map(|_| writer.put("x", "").wait().unwrap().header.revision);
        let revision = revision.max().unwrap();
        writer.compact_with(CompactionRequest { revision, physical: true }).wait().unwrap();
    }));
    let mut waiting =
        Mutex::new(&Session::start(&client, Duration::from_secs(10)).wait().unwrap(), "lock")
            .lock();
    while unreliable.before_watch.lock().is_some() {
        assert!(waiting.wait_timeout(SHORT).is_none());
    }
    held.unlock().wait().unwrap();
    waiting.wait().unwrap().unlock().wait().unwrap();
}

#[test]
fn item_is_added_once_after_a_lost_response() {
    let node = open();
    let (unreliable, client) = FlakyBackend::of(&node);
    let queue = Queue::new(&client, "queue");
    unreliable.next([Fate::LoseResponse]);
    queue.add("one").wait().unwrap();
    assert_eq!(queue.count().wait().unwrap(), 1);
    assert_eq!(queue.take().wait().unwrap(), "one");
    // The item was already taken when the queue finds out that it was added.
    let taker = Queue::new(&node, "queue");
    let mut count = 0;
    *unreliable.fate.lock() = Box::new(move |_| {
        count += 1;
        match count {
            1 => Fate::LoseResponse,
            2 => {
                assert_eq!(taker.take().wait().unwrap(), "two");
                Fate::Pass
            }
            _ => Fate::Pass,
        }
    });
    queue.add("two").wait().unwrap();
    assert_eq!(queue.count().wait().unwrap(), 0);
    // The item was not added, and the caller learns that it never will be.
    unreliable.next([Fate::Postpone, Fate::LoseResponse]);
    assert!(matches!(queue.add("three").wait(), Err(Error::TimedOut)));
    assert_eq!(unreliable.kept(), 1);
    unreliable.deliver();
    assert_eq!(queue.count().wait().unwrap(), 0);
}

#[test]
fn outcome_remains_unknown_after_a_compaction() {
    let node = open();
    let (unreliable, client) = FlakyBackend::of(&node);
    let queue = Queue::new(&client, "queue");
    let writer = node.client();
    let mut count = 0;
    *unreliable.fate.lock() = Box::new(move |_| {
        count += 1;
        match count {
            1 => Fate::LoseResponse,
            2 => {
                let revision = writer.put("x", "").wait().unwrap().header.revision;
                let compaction = CompactionRequest { revision, physical: true };
                writer.compact_with(compaction).wait().unwrap();
                Fate::Pass
            }
            _ => Fate::Pass,
        }
    });
    assert!(matches!(queue.add("one").wait(), Err(Error::OutcomeUnknown)));
    assert_eq!(queue.count().wait().unwrap(), 1);
}

#[test]
fn item_is_taken_once_after_a_lost_response() {
    let node = open();
    let (unreliable, client) = FlakyBackend::of(&node);
    let queue = Queue::new(&client, "queue");
    for item in ["one", "two", "three"] {
        queue.add(item).wait().unwrap();
    }
    unreliable.next([Fate::LoseResponse]);
    assert_eq!(queue.take().wait().unwrap(), "one");
    unreliable.next([Fate::Postpone]);
    assert_eq!(queue.take().wait().unwrap(), "two");
    unreliable.deliver();
    assert_eq!(queue.count().wait().unwrap(), 1, "the late attempt takes nothing");
    // The call is given up while the item is being taken.
    unreliable.next([Fate::Hold]);
    let mut taking = queue.take();
    eventually(|| {
        assert!(taking.wait_timeout(SHORT).is_none());
        (unreliable.kept() > 0).then_some(())
    });
    drop(taking);
    unreliable.deliver();
    assert_eq!(Queue::new(&node, "queue").take().wait().unwrap(), "three");
    assert_eq!(queue.count().wait().unwrap(), 0);
    let left = node.range(Range::prefix("queue/item/").count_only()).wait().unwrap();
    assert_eq!(left.count, 0);
}

#[test]
fn abandoned_attempt_takes_no_item_later() {
    let node = open();
    let (unreliable, client) = FlakyBackend::of(&node);
    let queue = PriorityQueue::new(&client, "queue");
    queue.add(5, "five").wait().unwrap();
    let other = PriorityQueue::new(&node, "queue");
    let mut count = 0;
    *unreliable.fate.lock() = Box::new(move |_| {
        count += 1;
        match count {
            1 => Fate::Postpone,
            2 => {
                other.add(1, "one").wait().unwrap();
                Fate::Pass
            }
            _ => Fate::Pass,
        }
    });
    assert_eq!(queue.take().wait().unwrap(), "one");
    unreliable.deliver();
    assert_eq!(queue.count().wait().unwrap(), 1);
    assert_eq!(queue.take().wait().unwrap(), "five");
}
