//! Callers that make the same requests to a member in this process or to a server.

use std::time::Duration;

use bytes::Bytes;
use http::uri::PathAndQuery;
use quorate::api::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use quorate::recipes::{Mutex, Session};
use quorate::{Client, Range};
use quorate_benches::error::Outcome;
use quorate_benches::grpc::call;
use quorate_etcd_tests::wire::{LockRequest, LockResponse, UnlockRequest};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use crate::floor::Floor;

/// A caller that makes one request after the other.
pub(crate) enum Caller {
    Floor(Floor),
    Member(Client),
    Server(Grpc<Channel>),
}

/// Consistency of a read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Read {
    /// Linearizable, confirmed by a quorum.
    Majority,
    /// A lease read: the leader responds while its leader lease is valid. etcd does not support it.
    Leader,
    /// The called member responds from its own state, which may be stale.
    Member,
}

impl Caller {
    pub(crate) async fn put(&mut self, key: String, value: Bytes) -> Outcome {
        match self {
            Self::Floor(floor) => floor.put(key, value).await?,
            Self::Member(client) => client.put(key, value).await.map(drop)?,
            Self::Server(server) => {
                let request = PutRequest::new(key, value);
                call::<_, PutResponse>(server, "/etcdserverpb.KV/Put", request).await?;
            }
        }
        Ok(())
    }

    /// Reads a range; returns the total number of its keys, of which only some are returned by the
    /// server.
    pub(crate) async fn read(&mut self, mut request: RangeRequest, from: Read) -> Outcome<i64> {
        request.serializable = from == Read::Member;
        let found = match self {
            Self::Floor(_) => return Err(ONLY_PUTS.into()),
            Self::Member(client) => {
                let range = Range::from(request);
                let range = if from == Read::Leader { range.lease_read() } else { range };
                client.range(range).await?
            }
            Self::Server(server) => {
                call::<_, RangeResponse>(server, "/etcdserverpb.KV/Range", request).await?
            }
        };
        Ok(found.count)
    }

    pub(crate) async fn transact(&mut self, request: TxnRequest) -> Outcome<bool> {
        let response = match self {
            Self::Floor(_) => return Err(ONLY_PUTS.into()),
            Self::Member(client) => client.txn_with(request).await?,
            Self::Server(server) => {
                call::<_, TxnResponse>(server, "/etcdserverpb.KV/Txn", request).await?
            }
        };
        Ok(response.succeeded)
    }

    /// Grants a new lease; returns its id.
    pub(crate) async fn grant(&mut self) -> Outcome<i64> {
        let request = LeaseGrantRequest { ttl: LEASE_SECONDS, ..LeaseGrantRequest::default() };
        let granted = match self {
            Self::Floor(_) => return Err(ONLY_PUTS.into()),
            Self::Member(client) => client.lease_grant_with(request).await?,
            Self::Server(server) => {
                let path = "/etcdserverpb.Lease/LeaseGrant";
                call::<_, LeaseGrantResponse>(server, path, request).await?
            }
        };
        Ok(granted.id)
    }
}

/// A client that renews its own lease.
pub(crate) enum Renewer {
    Member(Client, i64),
    /// Servers are called on a stream.
    Server(i64, UnboundedSender<KeepAlive>, Streaming<LeaseKeepAliveResponse>),
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct KeepAlive {
    #[prost(int64, tag = "1")]
    id: i64,
}

impl Renewer {
    pub(crate) async fn new(mut caller: Caller) -> Outcome<Self> {
        let lease = caller.grant().await?;
        let mut server = match caller {
            Caller::Floor(_) => return Err(ONLY_PUTS.into()),
            Caller::Member(client) => return Ok(Self::Member(client, lease)),
            Caller::Server(server) => server,
        };
        let (sender, requests) = unbounded_channel();
        // Some servers only respond to the call after its first message.
        sender.send(KeepAlive { id: lease })?;
        server.ready().await?;
        let requests = Request::new(UnboundedReceiverStream::new(requests));
        let path = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseKeepAlive");
        let codec = ProstCodec::<KeepAlive, LeaseKeepAliveResponse>::default();
        let mut responses = server.streaming(requests, path, codec).await?.into_inner();
        responses.message().await?.ok_or("the stream of renewals has ended")?;
        Ok(Self::Server(lease, sender, responses))
    }

    pub(crate) async fn renew(&mut self) -> Outcome {
        let response = match self {
            Self::Member(client, lease) => client.lease_keep_alive(*lease).await?,
            Self::Server(lease, sender, responses) => {
                sender.send(KeepAlive { id: *lease })?;
                responses.message().await?.ok_or("the stream of renewals has ended")?
            }
        };
        if response.ttl > 0 { Ok(()) } else { Err("the lease has ended".into()) }
    }
}

/// A client that contends for a lock.
pub(crate) enum Contender {
    Member(Mutex),
    Server(Grpc<Channel>, i64),
}

impl Contender {
    pub(crate) async fn new(caller: Caller) -> Outcome<Self> {
        match caller {
            Caller::Floor(_) => Err(ONLY_PUTS.into()),
            Caller::Member(client) => {
                let session =
                    Session::start(&client, Duration::from_secs(LEASE_SECONDS.unsigned_abs()))
                        .await?;
                Ok(Self::Member(Mutex::new(&session, LOCK)))
            }
            Caller::Server(server) => {
                let lease = Caller::Server(server.clone()).grant().await?;
                Ok(Self::Server(server, lease))
            }
        }
    }

    /// Acquires and releases the lock.
    pub(crate) async fn hold(&mut self) -> Outcome {
        match self {
            Self::Member(mutex) => mutex.lock().await?.unlock().await?,
            Self::Server(server, lease) => {
                let request = LockRequest { name: LOCK.into(), lease: *lease };
                let held: LockResponse = call(server, "/v3lockpb.Lock/Lock", request).await?;
                let request = UnlockRequest { key: held.key };
                call::<_, ()>(server, "/v3lockpb.Lock/Unlock", request).await?;
            }
        }
        Ok(())
    }
}

/// Longer than any measurement.
const LEASE_SECONDS: i64 = 600;

const LOCK: &str = "lock";
pub(crate) const ONLY_PUTS: &str = "the floor has only puts";
