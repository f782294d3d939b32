//! Calls a server by gRPC, with our own messages, which are compatible with those of etcd.

mod locks;
mod watches;

use std::error::Error;
use std::time::Duration;

use http::uri::PathAndQuery;
use prost::Message;
use quorate_gateway::GrpcChannel;
use quorate_kv_api::{LeaseKeepAliveResponse, RangeRequest, RangeResponse};
use tokio::runtime::{Builder, Runtime};
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic::{Code, IntoRequest, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::ServiceExt as _;

use crate::operation::{OpResult, Operation, Responder};
use crate::watch::WatchCreateRequest;
use watches::{Watches, create};

pub use self::locks::{LockRequest, LockResponse, UnlockRequest};

/// A connection to one server. Every call has a timeout.
pub struct Wire {
    runtime: Runtime,
    /// `None` for a channel in this process.
    endpoint: Option<Endpoint>,
    calls: GrpcChannel,
    /// Set by the first watch.
    watches: Option<Watches>,
}

impl Wire {
    /// Creates a client of the server at this address; it connects with the first call.
    ///
    /// # Errors
    ///
    /// Returns an error if the address is invalid, or if no runtime can be created.
    pub fn new(url: &str) -> Result<Self, String> {
        let runtime = runtime()?;
        let endpoint = Endpoint::from_shared(url.to_owned());
        let endpoint = endpoint.map_err(|error| format!("{url}: {error}"))?;
        let endpoint = endpoint.connect_timeout(CALL_TIMEOUT).tcp_nodelay(true);
        let calls = connect(&endpoint, &runtime);
        Ok(Self { runtime, endpoint: Some(endpoint), calls, watches: None })
    }

    /// Creates a client that makes all calls through a channel.
    ///
    /// # Errors
    ///
    /// Returns an error if no runtime can be created.
    pub fn through(channel: GrpcChannel) -> Result<Self, String> {
        Ok(Self { runtime: runtime()?, endpoint: None, calls: channel, watches: None })
    }

    /// Checks that the server serves linearizable reads.
    ///
    /// # Errors
    ///
    /// Returns the text of the server's error.
    pub fn check(&mut self) -> Result<(), String> {
        let read = RangeRequest::key("\0");
        let read = self.call::<_, RangeResponse>("KV/Range", read);
        read.map(|_| ()).map_err(|status| status.to_string())
    }

    fn call<Request, Response>(&self, method: &str, request: Request) -> Result<Response, Status>
    where
        Request: Message + Send + Sync + 'static,
        Response: Message + Default + Send + Sync + 'static,
    {
        let client = Grpc::new(self.calls.clone());
        let mut client = client.max_decoding_message_size(RESPONSE_BYTES_MAX);
        let path = path(method);
        self.in_time(async move {
            ready(&mut client).await?;
            let codec = ProstCodec::default();
            let response = client.unary(request.into_request(), path, codec).await?;
            Ok(response.into_inner())
        })
    }

    /// Opens a bidirectional stream.
    fn stream<Request, Response>(
        &self,
        channel: GrpcChannel,
        method: &str,
        requests: impl Stream<Item = Request> + Send + 'static,
    ) -> Result<Streaming<Response>, Status>
    where
        Request: Message + Send + Sync + 'static,
        Response: Message + Default + Send + Sync + 'static,
    {
        let client = Grpc::new(channel);
        let mut client = client.max_decoding_message_size(RESPONSE_BYTES_MAX);
        let path = path(method);
        self.in_time(async move {
            ready(&mut client).await?;
            let codec = ProstCodec::default();
            let request = tonic::Request::new(requests);
            let response = client.streaming(request, path, codec).await?;
            Ok(response.into_inner())
        })
    }

    fn in_time<T>(&self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        self.runtime.block_on(async {
            match tokio::time::timeout(CALL_TIMEOUT, work).await {
                Ok(result) => result,
                Err(_) => Err(Status::cancelled(NO_RESPONSE)),
            }
        })
    }

    fn keep_alive(
        &self,
        request: quorate_kv_api::LeaseKeepAliveRequest,
    ) -> Result<LeaseKeepAliveResponse, Status> {
        let requests = tokio_stream::once(request);
        let mut responses = self.stream(self.calls.clone(), "Lease/LeaseKeepAlive", requests)?;
        self.next(&mut responses)
    }

    fn next<Response>(&self, stream: &mut Streaming<Response>) -> Result<Response, Status> {
        let message = self.in_time(stream.message())?;
        message.ok_or_else(|| Status::cancelled("the stream ended"))
    }

    fn watch_start(
        &mut self,
        number: u64,
        request: &WatchCreateRequest,
    ) -> Result<OpResult, Status> {
        let request = create(request);
        let mut watches = match self.watches.take() {
            None => Watches::open(self, request)?,
            Some(watches) => {
                watches.ask(request)?;
                watches
            }
        };
        let begun = watches.begun(self, number);
        self.watches = Some(watches);
        begun.map(OpResult::Watched)
    }

    fn watch_end(&mut self, number: u64, revision: i64) -> Result<OpResult, Status> {
        let watches = self.watches.take();
        let mut watches = watches.ok_or_else(|| Status::internal("no watch ever began"))?;
        let seen = watches.end(self, number, revision);
        self.watches = Some(watches);
        seen.map(OpResult::Watched)
    }

    fn carry_out(&mut self, operation: &Operation) -> Result<OpResult, Status> {
        match operation.clone() {
            Operation::Put(request) => self.call("KV/Put", request).map(OpResult::Put),
            Operation::DeleteRange(request) => {
                self.call("KV/DeleteRange", request).map(OpResult::DeleteRange)
            }
            Operation::Range(request) => self.call("KV/Range", request).map(OpResult::Range),
            Operation::Txn(request) => self.call("KV/Txn", request).map(OpResult::Txn),
            Operation::HashKv(request) => {
                self.call("Maintenance/HashKV", request).map(OpResult::HashKv)
            }
            Operation::Compact(request) => self.call("KV/Compact", request).map(OpResult::Compact),
            Operation::LeaseGrant(request) => {
                self.call("Lease/LeaseGrant", request).map(OpResult::LeaseGrant)
            }
            Operation::LeaseRevoke(request) => {
                self.call("Lease/LeaseRevoke", request).map(OpResult::LeaseRevoke)
            }
            Operation::LeaseKeepAlive(request) => {
                self.keep_alive(request).map(OpResult::LeaseKeepAlive)
            }
            Operation::LeaseTimeToLive(request) => {
                self.call("Lease/LeaseTimeToLive", request).map(OpResult::LeaseTimeToLive)
            }
            // The request has no fields.
            Operation::Leases => self.call("Lease/LeaseLeases", ()).map(OpResult::Leases),
            Operation::WatchStart { number, request } => self.watch_start(number, &request),
            Operation::WatchEnd { number, revision } => self.watch_end(number, revision),
        }
    }
}

impl Responder for Wire {
    fn respond(&mut self, operation: &Operation) -> Result<OpResult, String> {
        match self.carry_out(operation) {
            Ok(response) => Ok(response),
            Err(status) if is_broken(&status) => Err(format!("by gRPC: {status}")),
            Err(status) => Ok(OpResult::Refused {
                code: status.code().into(),
                message: status.message().to_owned(),
            }),
        }
    }
}

/// Returns a connection that runs on `runtime`, and is opened by its first call.
pub fn connect(endpoint: &Endpoint, runtime: &Runtime) -> GrpcChannel {
    let _inside = runtime.enter();
    GrpcChannel::new(endpoint.connect_lazy().map_err(Into::into))
}

fn runtime() -> Result<Runtime, String> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| format!("no runtime: {error}"))
}

/// Returns whether an error comes from the connection or from a broken server, instead of being a
/// response.
fn is_broken(status: &Status) -> bool {
    status.source().is_some() || BROKEN.contains(&status.code())
}

/// Returns the path of `Service/Method`; most services are in one package.
fn path(method: &str) -> PathAndQuery {
    let package = if method.contains('.') { "" } else { "etcdserverpb." };
    let path = PathAndQuery::try_from(format!("/{package}{method}"));
    path.expect("the names of the services are paths")
}

async fn ready(client: &mut Grpc<GrpcChannel>) -> Result<(), Status> {
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))
}

/// Codes that a working etcd returns for none of the operations sent here.
const BROKEN: [Code; 5] =
    [Code::Cancelled, Code::Unavailable, Code::Internal, Code::DeadlineExceeded, Code::Aborted];
const NO_RESPONSE: &str = "no answer in time";
/// A few of the largest values, because old revisions can be read or watched.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
