//! The requests in flight, and their way to a link.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::receipts::{RECEIPTS_PER_CLIENT_MAX, WithdrawRequest};
use quorate_kv_api::{Caller, Command, KeySpan, Query, Response};
use quorate_types::{Instant, SequenceMap};

use super::LinkId;
use super::router::Router;
use crate::client::base::backend::{ResponsePromise, is_local_txn};
use crate::client::base::error::Error;
use crate::client::base::request_counts::RequestCounts;
use crate::client::base::status::Status;
use crate::protocol::{
    ClientMessage, Lane, REQUESTS_MAX, REQUESTS_SIZE_MAX, RequestHead, WriteBody,
};

/// Takes the status, for which a response has no room.
pub(super) type StatusSlot = Arc<Mutex<Option<Status>>>;

pub(super) struct Request {
    pub(super) body: Body,
    pub(super) caller: Option<Caller>,
    pub(super) deadline: Instant,
    /// The highest revision that the client had seen before this request.
    pub(super) revision_before: i64,
    promise: ResponsePromise,
    /// The link that owes a reply.
    pub(super) link: Option<LinkId>,
    /// Distinguishes the replies to different copies.
    copies: u8,
    /// Whether the member in the zone of the client has denied it.
    was_denied: bool,
    /// When the request is queued again, if it pauses.
    pub(super) paused_until: Option<Instant>,
}

pub(super) enum Body {
    Write(TaggedWrite),
    /// A renewal needs no tag, because it may be applied twice.
    Renewal(Bytes),
    Query(Query),
    Status(StatusSlot),
    /// It stays open after its reply, and so moves with its watch.
    Reservation(KeySpan),
}

pub(super) struct TaggedWrite {
    payload: Bytes,
    sequence: u64,
    /// Set when the first copy that may be applied is sent.
    pub(super) after_index: Option<u64>,
    /// Whether an earlier copy may have been applied, or may still be.
    pub(super) is_in_doubt: bool,
    /// The error with which a member refused a later copy. It holds once the write is withdrawn.
    pub(super) refusal: Option<Box<Error>>,
}

impl Body {
    pub(super) fn write(payload: Bytes) -> Self {
        let write = TaggedWrite {
            payload,
            sequence: 0,
            after_index: None,
            is_in_doubt: false,
            refusal: None,
        };
        Self::Write(write)
    }

    /// Returns whether the request waits for events, and succeeds without any at its deadline.
    pub(super) fn is_long_poll(&self) -> bool {
        matches!(self, Self::Query(Query::Watch(_) | Query::V2Wait(_)))
    }

    /// Returns whether any member serves the request as well as the leader.
    fn is_local(&self) -> bool {
        match self {
            Self::Query(Query::Range(read)) => read.range.serializable,
            Self::Query(Query::ReadTxn(txn)) => is_local_txn(txn),
            Self::Query(Query::Watch(_) | Query::WatchNow(_)) | Self::Reservation(_) => true,
            _ => false,
        }
    }

    /// Returns whether the request counts for the limits. Watches have their own.
    pub(super) fn is_limited(&self) -> bool {
        !self.is_long_poll() && !matches!(self, Self::Renewal(_) | Self::Reservation(_))
    }
}

impl Request {
    pub(super) fn new(
        body: Body,
        caller: Option<Caller>,
        deadline: Instant,
        promise: ResponsePromise,
    ) -> Self {
        Self {
            body,
            caller,
            deadline,
            revision_before: 0,
            promise,
            link: None,
            copies: 0,
            was_denied: false,
            paused_until: None,
        }
    }

    /// Returns the number of its latest copy on the wire.
    pub(super) fn wire_id(&self, id: u64) -> u64 {
        id << 8 | u64::from(self.copies)
    }

    fn is_local(&self) -> bool {
        self.body.is_local() && !self.was_denied
    }

    /// Returns when the request fails. A member's verdict at the deadline still has to arrive.
    fn expiry(&self) -> Instant {
        match self.link {
            _ if self.body.is_long_poll() || self.deadline == Instant::MAX => Instant::MAX,
            Some(_) => self.deadline + REPLY_WITHIN,
            None => self.deadline,
        }
    }

    /// Takes the promise of a request that stays open for good.
    pub(super) fn detach(&mut self) -> ResponsePromise {
        self.deadline = Instant::MAX;
        std::mem::replace(&mut self.promise, Box::new(drop))
    }

    /// Returns whether this is a write that may have been applied.
    pub(super) fn is_in_doubt(&self) -> bool {
        match &self.body {
            Body::Write(write) => write.is_in_doubt || self.link.is_some(),
            Body::Renewal(_) => self.copies > 0,
            Body::Query(_) | Body::Status(_) | Body::Reservation(_) => false,
        }
    }
}

pub(super) struct RequestTable {
    pub(super) open: SequenceMap<Request>,
    /// Results that are delivered once the lock is released.
    pub(super) ended: Vec<(ResponsePromise, Result<Response, Error>)>,
    /// The error of all further requests.
    pub(super) failure: Option<Error>,
    pub(super) count_max: usize,
    pub(super) size_max: usize,
    /// The highest revision in any response. No query is served from an earlier one.
    pub(super) revision_seen: i64,
    /// The highest log index that a member has applied.
    pub(super) index_seen: u64,
    /// The highest cluster version that a member has stated; 0 until the first welcome.
    pub(super) cluster_version: u32,
    unsent_writes: BTreeSet<u64>,
    /// The writes between two copies. Later ones wait for them.
    paused_writes: BTreeSet<u64>,
    /// The last write that has succeeded, except for urgent ones, which may overtake others.
    succeeded_last: u64,
    unsent_others: VecDeque<u64>,
    /// The sequences of the open writes.
    sequences: SequenceMap<()>,
    sequence_last: u64,
    id_last: u64,
    count: usize,
    size: usize,
    /// No request expires or resumes before this.
    next_look: Instant,
    pub(super) counts: RequestCounts,
}

impl RequestTable {
    pub(super) fn new() -> Self {
        Self {
            open: SequenceMap::default(),
            ended: Vec::new(),
            failure: None,
            count_max: REQUESTS_MAX as usize,
            size_max: REQUESTS_SIZE_MAX as usize,
            revision_seen: 0,
            index_seen: 0,
            cluster_version: 0,
            unsent_writes: BTreeSet::new(),
            paused_writes: BTreeSet::new(),
            succeeded_last: 0,
            unsent_others: VecDeque::new(),
            sequences: SequenceMap::default(),
            sequence_last: 0,
            id_last: 0,
            count: 0,
            size: 0,
            next_look: Instant::MAX,
            counts: RequestCounts::default(),
        }
    }

    /// Adds a request, or ends it at once. Returns its id.
    pub(super) fn add(&mut self, mut request: Request, paused_until: Option<Instant>) -> u64 {
        self.id_last += 1;
        let id = self.id_last;
        if let Some(error) = self.failure.clone().or_else(|| self.refusal(&request)) {
            self.complete(request, Err(error));
            return id;
        }
        request.revision_before = self.revision_seen;
        self.count += usize::from(request.body.is_limited());
        if let Body::Write(write) = &mut request.body {
            self.sequence_last += 1;
            write.sequence = self.sequence_last;
            self.sequences.push(write.sequence, ());
            self.size += write.payload.len();
        }
        self.open.push(id, request);
        self.queue(id, paused_until);
        id
    }

    fn refusal(&self, request: &Request) -> Option<Error> {
        (!self.has_room_for(&request.body)).then_some(Error::Overloaded)
    }

    fn has_room_for(&self, body: &Body) -> bool {
        let Body::Write(write) = body else {
            return !body.is_limited() || self.count < self.count_max;
        };
        let Some(floor) = self.sequences.first_key() else { return self.count < self.count_max };
        self.count < self.count_max
            && (self.size + write.payload.len() <= self.size_max
                || Command::is_urgent(&write.payload))
            && self.sequence_last + 1 - floor < RECEIPTS_PER_CLIENT_MAX
    }

    /// Ends a request, if it is open.
    pub(super) fn end(&mut self, id: u64, result: Result<Response, Error>) {
        let Some(request) = self.open.remove(id) else { return };
        self.count -= usize::from(request.body.is_limited());
        if let Body::Write(write) = &request.body {
            self.sequences.remove(write.sequence);
            self.unsent_writes.remove(&id);
            self.paused_writes.remove(&id);
            if result.is_ok() && !Command::is_urgent(&write.payload) {
                self.succeeded_last = self.succeeded_last.max(id);
            }
            self.size -= write.payload.len();
        }
        if self.ended.is_empty() {
            self.ended.reserve(self.count.min(ENDED_COUNT_USUAL));
        }
        self.complete(request, result);
    }

    fn complete(&mut self, request: Request, result: Result<Response, Error>) {
        match &request.body {
            Body::Query(query) => self.counts.note(Some(query), &result),
            Body::Write(_) | Body::Renewal(_) => self.counts.note(None, &result),
            Body::Status(_) | Body::Reservation(_) => {}
        }
        self.ended.push((request.promise, result));
    }

    /// Ends all requests with `error`, except that a write in doubt has an unknown outcome.
    pub(super) fn end_all(&mut self, error: &Error) {
        while let Some(id) = self.open.first_key() {
            let is_in_doubt = self.open.get(id).is_some_and(Request::is_in_doubt);
            let error = if is_in_doubt { Error::OutcomeUnknown } else { error.clone() };
            self.end(id, Err(error));
        }
    }

    /// Lets an open request wait for a link, now or after a pause.
    pub(super) fn queue(&mut self, id: u64, paused_until: Option<Instant>) {
        let request = self.open.get_mut(id).expect("the request is open");
        request.link = None;
        request.paused_until = paused_until;
        self.next_look =
            self.next_look.min(request.expiry()).min(paused_until.unwrap_or(Instant::MAX));
        match (paused_until, &request.body) {
            (Some(_), Body::Write(_)) => drop(self.paused_writes.insert(id)),
            (Some(_), _) => {}
            (None, Body::Write(_)) => {
                self.paused_writes.remove(&id);
                self.unsent_writes.insert(id);
            }
            (None, _) => self.unsent_others.push_back(id),
        }
    }

    /// Queues a query that a nearby member has denied for the primary one. A grant has no revision,
    /// so the first cannot wait until it has applied one that the second has acknowledged.
    pub(super) fn appeal(&mut self, (link, wire_id): (LinkId, u64)) {
        let id = wire_id >> 8;
        if let Some(request) = self.open.get_mut(id)
            && request.link == Some(link)
            && request.wire_id(id) == wire_id
            && request.is_local()
        {
            request.was_denied = true;
            self.queue(id, None);
        }
    }

    /// Returns the reservations that a member has confirmed.
    pub(super) fn reservations(&self) -> Vec<u64> {
        let is_confirmed =
            |it: &Request| matches!(it.body, Body::Reservation(_)) && it.deadline == Instant::MAX;
        self.open.iter().filter(|it| is_confirmed(it.1)).map(|it| it.0).collect()
    }

    /// Queues the requests again whose link has failed or was replaced.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M401))]
    pub(super) fn reroute(&mut self, router: &mut Router) {
        let mut moved = Vec::new();
        for (id, request) in self.open.iter_mut() {
            let target = router.target(request.is_local());
            let Some(link) = request.link.filter(|link| Some(*link) != target) else { continue };
            if let Some(link) = router.links.get_mut(&link) {
                link.queue.push(Lane::Quick, &ClientMessage::Cancel(request.wire_id(id)));
            }
            if let Body::Write(write) = &mut request.body {
                write.is_in_doubt = true;
            }
            moved.push(id);
        }
        moved.into_iter().for_each(|id| self.queue(id, None));
    }

    /// Resumes and expires requests. `error` is that of a request that certainly had no effect.
    pub(super) fn look(&mut self, now: Instant, error: impl Fn() -> Error) {
        if now < self.next_look {
            return;
        }
        let due = |it: &Request| it.paused_until.unwrap_or(Instant::MAX).min(it.expiry());
        let ids: Vec<u64> = self.open.iter().filter(|it| due(it.1) <= now).map(|it| it.0).collect();
        let is_sent = |it: &Request| matches!(it.body, Body::Write(_)) && it.link.is_some();
        let sent_last = self.open.iter().filter(|it| is_sent(it.1)).map(|it| it.0).max();
        for id in ids {
            let request = self.open.get(id).expect("the request is open");
            match request.expiry() <= now {
                true if request.is_in_doubt() => self.end(id, Err(Error::OutcomeUnknown)),
                true => self.end(id, Err(error())),
                // Only their replies show whether later writes have overtaken it.
                false if self.paused_writes.contains(&id) && sent_last > Some(id) => {}
                false => self.queue(id, None),
            }
        }
        self.unsent_others.retain(|id| self.open.get(*id).is_some());
        let next = self.open.iter().map(|it| due(it.1)).min().unwrap_or(Instant::MAX);
        self.next_look = next.max(now + LOOK_INTERVAL_MIN);
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.sequences.is_empty()
    }

    pub(super) fn next_look(&self) -> Instant {
        self.next_look
    }

    /// Returns the number of open requests without renewals and watches.
    pub(super) fn limited_count(&self) -> usize {
        self.count
    }

    /// Passes waiting requests to their links. Writes keep their order, and stay here while the
    /// link is behind, where they can still fail for certain.
    pub(super) fn send(&mut self, router: &mut Router, now: Instant) {
        if router.route(false).is_none() {
            return;
        }
        while let Some(id) = self.unsent_others.pop_front() {
            self.send_one(id, router, now);
        }
        while router.route(false).is_some_and(|(_, link)| link.queue.size() < QUEUED_SIZE_MAX)
            && self.paused_writes.first().is_none_or(|it| self.unsent_writes.first() < Some(it))
            && let Some(id) = self.unsent_writes.pop_first()
        {
            router.count_write(now);
            self.send_one(id, router, now);
        }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M400, M403))]
    fn send_one(&mut self, id: u64, router: &mut Router, now: Instant) {
        let Some(request) = self.open.get_mut(id) else { return };
        let (link_id, link) = router.route(request.is_local()).expect("a link serves");
        request.link = Some(link_id);
        request.copies = request.copies.checked_add(1).unwrap_or(1);
        let mut head = RequestHead {
            id: request.wire_id(id),
            timeout: request.deadline.saturating_since(now),
            caller: request.caller.clone(),
        };
        if request.body.is_long_poll() {
            head.timeout = head.timeout.min(LONG_POLL_MAX);
        }
        let lane = if matches!(request.body, Body::Write(_)) { Lane::Ordered } else { Lane::Quick };
        let message = match &mut request.body {
            Body::Write(write) => {
                let floor = self.sequences.first_key().expect("this write is open");
                let after_index = *write.after_index.get_or_insert(self.index_seen);
                // It must not follow a later write. The withdrawal shows whether it came before.
                if id < self.succeeded_last && !Command::is_urgent(&write.payload) {
                    write.refusal.get_or_insert_with(|| Box::new(Error::Overloaded));
                }
                let payload = match write.refusal {
                    Some(_) => Command::from(WithdrawRequest {}).to_payload(),
                    None => write.payload.clone(),
                };
                let tag = Some((write.sequence, floor, after_index));
                ClientMessage::Write(head, WriteBody { tag, payload })
            }
            Body::Renewal(payload) => {
                ClientMessage::Write(head, WriteBody { tag: None, payload: payload.clone() })
            }
            Body::Query(query) => ClientMessage::Query(head, self.revision_seen, query.clone()),
            Body::Status(_) => ClientMessage::Status(head.id),
            Body::Reservation(span) => ClientMessage::Reserve(head.id, span.clone()),
        };
        link.queue.push(lane, &message);
    }
}

/// How long after its deadline the reply to a request is awaited.
const REPLY_WITHIN: Duration = Duration::from_secs(1);

/// A watch without events learns its position this often, so that it can resume at another member
/// after a compaction.
const LONG_POLL_MAX: Duration = Duration::from_secs(5);

/// Enough to keep a link busy.
const QUEUED_SIZE_MAX: usize = 256 * 1024;

/// Each look examines all requests.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// About so many replies to a busy client arrive together.
const ENDED_COUNT_USUAL: usize = 64;
