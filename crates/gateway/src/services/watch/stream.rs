//! A stream of watches: its requests and responses.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use quorate::api::ResponseHeader;
use quorate::error::KvError;
use quorate::{ByteSize, Client, Error, Watch};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Code, Status, Streaming};

use super::round::{ProgressRound, RoundResult};
use super::splits::SplitCounts;
use super::watches::{WatchSet, WatchUpdate};
use crate::proto::etcdserverpb::watch_create_request::FilterType;
use crate::proto::etcdserverpb::watch_request::RequestUnion;
use crate::proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::refusal;
use crate::services::access::header;
use crate::settings::WatchSettings;

/// A stream of watches. It works only within [`Self::take_first`] and [`Self::next`].
pub(super) struct WatchStream {
    client: Client,
    /// `None` once the client has sent its last request; its watches continue.
    requests: Option<Streaming<WatchRequest>>,
    /// What [`Self::take_first`] has left for [`Self::next`].
    deferred: Option<StreamEvent>,
    watches: WatchSet,
    settings: WatchSettings,
    splits: Arc<SplitCounts>,
    /// The next id to assign.
    next_id: i64,
    /// The responses to be sent.
    responses: VecDeque<WatchResponse>,
    /// The watch whose last response was a fragment. Clients join fragments with whatever follows
    /// on the stream, so nothing else is sent until the last one.
    fragmented: Option<i64>,
    /// The responses that the last round held back.
    released: Vec<(i64, quorate::api::WatchResponse)>,
    round: Option<ProgressRound>,
    /// Whether progress was requested after the last round began.
    wants_round: bool,
    /// The revision at which the last watch began. Events up to it may be history.
    last_start: i64,
}

/// The next event of the stream.
enum StreamEvent {
    Requested(Option<Result<WatchRequest, Status>>),
    Update(WatchUpdate),
    Passed(Result<(), Status>),
    Failed(Status),
}

impl WatchStream {
    pub(super) fn new(
        client: Client,
        requests: Streaming<WatchRequest>,
        settings: WatchSettings,
        splits: Arc<SplitCounts>,
    ) -> Self {
        Self {
            client,
            requests: Some(requests),
            deferred: None,
            watches: WatchSet::default(),
            settings,
            splits,
            next_id: 0,
            responses: VecDeque::new(),
            fragmented: None,
            released: Vec::new(),
            round: None,
            wants_round: false,
            last_start: 0,
        }
    }

    /// Carries out the first request, if it arrives within [`FIRST_REQUEST_TIMEOUT`].
    pub(super) async fn take_first(&mut self) {
        self.deferred = match tokio::time::timeout(FIRST_REQUEST_TIMEOUT, self.step()).await.ok() {
            Some(StreamEvent::Requested(Some(Ok(request)))) => {
                self.take(request).await.err().map(StreamEvent::Failed)
            }
            other => other,
        };
    }

    /// Waits for the next response. An error is the last item.
    pub(super) async fn next(&mut self) -> Option<Result<WatchResponse, Status>> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return Some(Ok(response));
            }
            let result = match self.step().await {
                StreamEvent::Requested(Some(Ok(request))) => self.take(request).await,
                StreamEvent::Requested(Some(Err(status)))
                    if matches!(status.code(), Code::InvalidArgument | Code::ResourceExhausted) =>
                {
                    Err(status)
                }
                // The client has cancelled the stream.
                StreamEvent::Requested(Some(Err(_))) => return None,
                StreamEvent::Requested(None) => {
                    self.requests = None;
                    Ok(())
                }
                StreamEvent::Update(WatchUpdate::By(id, Ok(received))) => {
                    self.deliver(id, received);
                    Ok(())
                }
                StreamEvent::Update(WatchUpdate::By(_, Err(Error::Stopped(_)))) => {
                    Err(refusal::stopped())
                }
                StreamEvent::Update(WatchUpdate::By(id, Err(error))) => self.end(id, error).await,
                StreamEvent::Update(WatchUpdate::Mark) => self.reached().await,
                StreamEvent::Passed(Ok(())) => {
                    self.watches.mark();
                    Ok(())
                }
                // There is no quorum; the client will ask again.
                StreamEvent::Passed(Err(_)) => self.next_round().await,
                StreamEvent::Failed(status) => Err(status),
            };
            if let Err(status) = result {
                return Some(Err(status));
            }
        }
    }

    /// Waits for the next event. Cancelling it loses no other event.
    async fn step(&mut self) -> StreamEvent {
        if let Some(event) = self.deferred.take() {
            return event;
        }
        if let Some(id) = self.fragmented {
            return StreamEvent::Update(self.watches.next_of(id).await);
        }
        if let Some((id, response)) = self.released.pop() {
            self.watches.resume(id);
            return StreamEvent::Update(WatchUpdate::By(id, Ok(response)));
        }
        let Self { requests, watches, round, .. } = self;
        // No watch begins or ends while events are held back.
        let is_holding = round.as_ref().is_some_and(ProgressRound::is_holding);
        let requested = async {
            match requests.as_mut().filter(|_| !is_holding) {
                Some(requests) => requests.message().await.transpose(),
                None => std::future::pending().await,
            }
        };
        let passed = async {
            match round {
                Some(round) => round.passed().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            request = requested => StreamEvent::Requested(request),
            passed = passed => StreamEvent::Passed(passed),
            received = watches.next() => StreamEvent::Update(received),
        }
    }

    async fn take(&mut self, request: WatchRequest) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request).await?,
            Some(RequestUnion::CancelRequest(request)) => {
                if self.watches.remove(request.watch_id) {
                    let header = Some(header(&self.client).await?);
                    let watch_id = request.watch_id;
                    let canceled =
                        WatchResponse { header, watch_id, canceled: true, ..Default::default() };
                    self.responses.push_back(canceled);
                }
            }
            Some(RequestUnion::ProgressRequest(_)) if !self.watches.is_empty() => {
                self.wants_round = true;
                if self.round.is_none() {
                    self.next_round().await?;
                }
            }
            Some(RequestUnion::ProgressRequest(_)) | None => {}
        }
        Ok(())
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<(), Status> {
        let header = header(&self.client).await?;
        let mut created =
            WatchResponse { header: Some(header), created: true, ..Default::default() };
        match self.begin(request, header.revision).await {
            Ok(id) => created.watch_id = id,
            Err(reason) => {
                created.watch_id = NO_WATCH;
                created.canceled = true;
                created.cancel_reason = reason;
            }
        }
        self.responses.push_back(created);
        Ok(())
    }

    /// Starts a watch and returns its id, or the reason for the refusal.
    async fn begin(&mut self, request: WatchCreateRequest, now: i64) -> Result<i64, String> {
        if request.watch_id != 0 && self.watches.contains(request.watch_id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        }
        let permits = reserve(&self.settings.permits, &request);
        let permits = permits.ok_or("etcdserver: too many requests")?;
        let id = request.watch_id;
        let watch = self.watch(request, now);
        let watcher = self.client.watch(watch).await.map_err(refusal::cancel_reason)?;
        let id = if id == 0 { self.free_id() } else { id };
        self.watches.insert(id, watcher, permits);
        self.last_start = now;
        Ok(id)
    }

    fn watch(&self, request: WatchCreateRequest, now: i64) -> Watch {
        let from = if request.start_revision == 0 { now + 1 } else { request.start_revision };
        let mut watch = Watch::between(request.key, request.range_end).from_revision(from);
        for filter in request.filters {
            watch = match FilterType::try_from(filter) {
                Ok(FilterType::Noput) => watch.without_puts(),
                Ok(FilterType::Nodelete) => watch.without_deletes(),
                Err(_) => watch,
            };
        }
        if request.prev_kv {
            watch = watch.prev_kv();
        }
        if request.fragment {
            watch = watch.fragmented(FRAGMENT_SIZE);
        }
        if request.progress_notify {
            watch = watch.progress_notify(self.settings.progress_interval);
        }
        watch
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    fn deliver(&mut self, watch_id: i64, mut received: quorate::api::WatchResponse) {
        if self.round.as_mut().is_some_and(|round| round.hold_back(watch_id, &mut received)) {
            self.watches.pause(watch_id);
            if received.events.is_empty() && self.fragmented.is_none() {
                return;
            }
        }
        let may_split = self.may_split(&received);
        self.fragmented = received.fragment.then_some(watch_id);
        let quorate::api::WatchResponse { header, events, fragment } = received;
        let parts = || events.chunk_by(|one, next| one.revision() == next.revision());
        if may_split && self.splits.try_add(|| parts().map(|part| part[0].revision())) {
            return self.responses.extend(parts().map(|part| WatchResponse {
                header: Some(ResponseHeader { revision: part[0].revision(), ..header }),
                watch_id,
                events: part.to_vec(),
                ..Default::default()
            }));
        }
        let header = Some(header);
        let received = WatchResponse { header, watch_id, events, fragment, ..Default::default() };
        self.responses.push_back(received);
    }

    /// Returns whether each revision may get its own response, as in etcd while a watch keeps up.
    /// The API server of Kubernetes closes its own watchers if a burst arrives in groups.
    fn may_split(&self, received: &quorate::api::WatchResponse) -> bool {
        let [first, .., last] = &received.events[..] else { return false };
        (self.last_start + 1..last.revision()).contains(&first.revision())
            && received.events.len() <= SPLIT_EVENTS_MAX
            && !received.fragment
            && self.fragmented.is_none()
    }

    /// Reports the end of a watch as etcd does: without a reason if its position is compacted.
    async fn end(&mut self, watch_id: i64, error: Error) -> Result<(), Status> {
        self.fragmented = None;
        let mut header = header(&self.client).await?;
        let (compact_revision, cancel_reason) = match error {
            Error::Refused(KvError::Compacted { compact_revision, .. }) => {
                header = ResponseHeader { revision: 0, ..header };
                (compact_revision, String::new())
            }
            other => (0, refusal::cancel_reason(other)),
        };
        let header = Some(header);
        let canceled = true;
        let ended = WatchResponse {
            header,
            watch_id,
            canceled,
            compact_revision,
            cancel_reason,
            ..Default::default()
        };
        self.responses.push_back(ended);
        Ok(())
    }

    /// Continues the round after all watches woken before the mark were polled.
    async fn reached(&mut self) -> Result<(), Status> {
        let Some(round) = &self.round else { return Ok(()) };
        match round.reached(&self.watches) {
            RoundResult::All(header) => {
                let header = Some(header);
                let watch_id = NO_WATCH;
                self.responses.push_back(WatchResponse { header, watch_id, ..Default::default() });
                self.next_round().await?;
            }
            RoundResult::NotYet => self.watches.mark(),
            RoundResult::Overtaken => {
                self.wants_round = false;
                self.round = ProgressRound::begin(&self.client).await?.holding(&self.watches);
            }
        }
        Ok(())
    }

    /// Ends the current round, and begins another one if that was requested.
    async fn next_round(&mut self) -> Result<(), Status> {
        self.released.extend(self.round.take().into_iter().flat_map(ProgressRound::into_held));
        if std::mem::take(&mut self.wants_round) {
            self.round = Some(ProgressRound::begin(&self.client).await?);
        }
        Ok(())
    }
}

/// Reserves the cost of a watch from the connection's limit: one permit, and one more for each KiB
/// of its keys.
fn reserve(free: &Arc<Semaphore>, request: &WatchCreateRequest) -> Option<OwnedSemaphorePermit> {
    let size = request.key.len() + request.range_end.len();
    let count = u32::try_from(1 + size / 1024).ok()?;
    free.clone().try_acquire_many_owned(count).ok()
}

/// Clients of etcd send their first request at once, but not in the packet that opens the call. A
/// client that first waits for the head of the response gets it after this time.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The id in responses that do not concern a running watch.
const NO_WATCH: i64 = -1;

/// The size of a fragment, as in etcd: the limit of requests plus 512 KiB.
const FRAGMENT_SIZE: ByteSize = ByteSize::mib(2);

/// A watch with more waiting events is behind, and catches up sooner with few responses.
const SPLIT_EVENTS_MAX: usize = 256;
