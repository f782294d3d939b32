//! A client of etcd's gRPC API. Like the public ones, it has no timeout and no pings by default.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use prost::Message;
use quorate_kv_api::{
    Compare, CompareResult, Event, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    PutRequest, PutResponse, RangeRequest, RangeResponse, TargetUnion, TxnRequest, TxnResponse,
    prefix_end,
};
use quorate_testkit::secs;
use tokio::sync::mpsc;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

pub(crate) type EtcdResult<T> = Result<T, Box<dyn Error>>;

#[derive(Clone)]
pub(crate) struct Etcd {
    channel: Channel,
    pub(crate) requires_leader: bool,
}

/// The stream on which one lease is renewed.
pub(crate) struct Renewals {
    id: i64,
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

pub(crate) struct Watch {
    _requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

#[derive(Clone, PartialEq, Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<WatchCreateRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct WatchCreateRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
    #[prost(int64, tag = "3")]
    start_revision: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WatchResponse {
    #[prost(bool, tag = "4")]
    pub(crate) canceled: bool,
    #[prost(message, repeated, tag = "11")]
    pub(crate) events: Vec<Event>,
}

impl Etcd {
    pub(crate) fn connect() -> Self {
        Self { channel: Endpoint::from_static(URL).connect_lazy(), requires_leader: false }
    }

    pub(crate) fn connect_with_pings() -> Self {
        let endpoint = Endpoint::from_static(URL).connect_timeout(secs(10));
        let endpoint = endpoint.http2_keep_alive_interval(secs(15)).keep_alive_timeout(secs(5));
        Self {
            channel: endpoint.keep_alive_while_idle(true).connect_lazy(),
            requires_leader: false,
        }
    }

    pub(crate) async fn range(&self, request: RangeRequest) -> EtcdResult<RangeResponse> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    pub(crate) async fn list(&self, prefix: &'static str) -> EtcdResult<RangeResponse> {
        let range_end = prefix_end(prefix.as_bytes());
        self.range(RangeRequest { range_end, ..RangeRequest::key(prefix) }).await
    }

    /// Returns the revision.
    pub(crate) async fn put(&self, key: String, lease: i64) -> EtcdResult<i64> {
        let request = PutRequest { lease, ..PutRequest::new(key, "") };
        let response: PutResponse = self.call("/etcdserverpb.KV/Put", request).await?;
        Ok(response.header.revision)
    }

    /// Returns the revision, unless the key exists.
    pub(crate) async fn create(
        &self,
        key: &'static str,
        value: String,
        lease: i64,
    ) -> EtcdResult<Option<i64>> {
        let request = TxnRequest {
            compare: vec![Compare::key(key, CompareResult::Equal, TargetUnion::Version(0))],
            success: vec![PutRequest { lease, ..PutRequest::new(key, value) }.into()],
            failure: Vec::new(),
        };
        let response: TxnResponse = self.call("/etcdserverpb.KV/Txn", request).await?;
        Ok(response.succeeded.then_some(response.header.revision))
    }

    pub(crate) async fn grant(&self, ttl: Duration) -> EtcdResult<i64> {
        let request = LeaseGrantRequest { ttl: ttl.as_secs().try_into()?, id: 0 };
        let lease: LeaseGrantResponse =
            self.call("/etcdserverpb.Lease/LeaseGrant", request).await?;
        Ok(lease.id)
    }

    pub(crate) async fn revoke(&self, id: i64) -> EtcdResult<()> {
        self.call("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest { id }).await
    }

    pub(crate) async fn is_alive(&self, id: i64) -> EtcdResult<bool> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let found: LeaseTimeToLiveResponse =
            self.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await?;
        Ok(found.ttl > 0)
    }

    /// Opens the stream, and renews the lease once.
    pub(crate) async fn renewals(&self, id: i64) -> EtcdResult<Renewals> {
        let path = "/etcdserverpb.Lease/LeaseKeepAlive";
        let (requests, responses) = self.open(path, LeaseKeepAliveRequest { id }).await?;
        let mut renewals = Renewals { id, requests, responses };
        renewals.await_response().await?;
        Ok(renewals)
    }

    pub(crate) async fn watch(
        &self,
        prefix: &'static str,
        start_revision: i64,
    ) -> EtcdResult<Watch> {
        let range_end = prefix_end(prefix.as_bytes());
        let create = Some(WatchCreateRequest { key: prefix.into(), range_end, start_revision });
        let (requests, responses) =
            self.open("/etcdserverpb.Watch/Watch", WatchRequest { create }).await?;
        Ok(Watch { _requests: requests, responses })
    }

    async fn call<R: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: impl Message + 'static,
    ) -> EtcdResult<R> {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await?;
        let path = PathAndQuery::from_static(path);
        Ok(grpc.unary(self.request(message)?, path, ProstCodec::default()).await?.into_inner())
    }

    async fn open<M: Message + 'static, R: Message + Default + 'static>(
        &self,
        path: &'static str,
        first: M,
    ) -> EtcdResult<(mpsc::Sender<M>, Streaming<R>)> {
        let (requests, sent) = mpsc::channel(1);
        requests.send(first).await.map_err(|_| "the stream has ended")?;
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await?;
        let request = self.request(stream_of(sent))?;
        let opened =
            grpc.streaming(request, PathAndQuery::from_static(path), ProstCodec::default());
        Ok((requests, opened.await?.into_inner()))
    }

    fn request<M>(&self, message: M) -> EtcdResult<Request<M>> {
        let mut request = Request::new(message);
        if self.requires_leader {
            request.metadata_mut().insert("hasleader", "true".parse()?);
        }
        Ok(request)
    }
}

impl Renewals {
    /// Fails if the stream or the lease has ended.
    pub(crate) async fn renew(&mut self) -> EtcdResult<()> {
        self.requests.send(LeaseKeepAliveRequest { id: self.id }).await?;
        self.await_response().await
    }

    async fn await_response(&mut self) -> EtcdResult<()> {
        match self.responses.message().await? {
            Some(response) if response.ttl > 0 => Ok(()),
            _ => Err("the lease is lost".into()),
        }
    }
}

impl Watch {
    pub(crate) async fn next(&mut self) -> EtcdResult<WatchResponse> {
        Ok(self.responses.message().await?.ok_or("the watch has ended")?)
    }
}

/// Fails if a call takes longer than 2 s.
pub(crate) async fn timed<T>(call: impl Future<Output = EtcdResult<T>>) -> EtcdResult<T> {
    tokio::time::timeout(secs(2), call).await?
}

fn stream_of<M>(mut messages: mpsc::Receiver<M>) -> impl Stream<Item = M> {
    stream::poll_fn(move |context| messages.poll_recv(context))
}

const URL: &str = "http://etcd:2379";
