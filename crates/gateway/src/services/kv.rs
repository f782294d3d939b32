//! The service `KV`.

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use quorate::api::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, SortOrder, SortTarget, TxnRequest, TxnResponse,
};
use quorate::gateway::GatewayHost;
use quorate::{Client, Error, Pending};
use quorate_kv_api::{KvError, Query};
use tonic::{Request, Response, Status};

use crate::calls::large_body::{measured, measured_in_turn, streamed};
use crate::calls::large_read::{ReadTurn, reads_many, txn_reads_many};
use crate::calls::large_request::WriteTurn;
use crate::proto::etcdserverpb::kv_server::Kv;
use crate::proto::{PartialRange, RangePart};
use crate::refusal;
use crate::services::access::MemberAccess;
use crate::services::maintenance::long_timeout;

#[tonic::async_trait]
impl Kv for MemberAccess {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        let (client, turn) = self.read_turn(client, reads_many(&request)).await?;
        let found = turn.during(client.range(request)).await.map_err(refusal::status)?;
        Ok(measured_in_turn(found, turn))
    }

    type RangeStreamStream = BoxStream<'static, Result<RangePart, Status>>;

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let (client, request) = self.admit(request).await?;
        if is_read_whole(&request) {
            let (client, turn) = self.read_turn(client, reads_many(&request)).await?;
            let RangeResponse { header, kvs, more, count } =
                turn.during(client.range(request)).await.map_err(refusal::status)?;
            let range_response = PartialRange { header: Some(header), kvs, more, count };
            // A stream is counted when its message is encoded.
            let whole = stream::iter([(RangePart { range_response }, turn)]).map(|(it, _)| Ok(it));
            return Ok(streamed(whole.boxed()));
        }
        let mut first_header = None;
        let parts = parts_in_turn(self.host.clone(), client, request).map(move |part| {
            let part = part.map_err(refusal::status)?;
            let is_last = is_last(&part);
            let RangeResponse { header, kvs, more, count } = part;
            // All parts are read at the revision of the first. A client that watched from a later
            // one would miss the changes in between.
            let header = *first_header.get_or_insert(header);
            // Only the last part has fields other than keys, so that the joined parts equal the
            // response to the same request in one piece.
            let header = is_last.then_some(header);
            Ok(RangePart {
                range_response: PartialRange { header, kvs, more: more && is_last, count },
            })
        });
        Ok(streamed(parts.boxed()))
    }

    async fn put(&self, mut request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let turn = WriteTurn::of(&mut request);
        let (client, request) = self.admit(request).await?;
        let client = turn.take(client).await.map_err(refusal::status)?;
        response(client.put_with(request)).await.map(measured)
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        response(client.delete_with(request)).await.map(measured)
    }

    async fn txn(&self, mut request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let turn = WriteTurn::of(&mut request);
        let (client, request) = self.admit(request).await?;
        if request.is_read_only() {
            turn.leave();
        }
        let client = turn.take(client).await.map_err(refusal::status)?;
        let (client, read_turn) = self.read_turn(client, txn_reads_many(&request)).await?;
        let result = read_turn.during(client.txn_with(request)).await.map_err(refusal::status)?;
        Ok(measured_in_turn(result, read_turn))
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let timeout = long_timeout(&request);
        let (client, CompactionRequest { revision, physical }) = self.admit(request).await?;
        // `compact_with` has one timeout for both steps. Without a quorum, the command must still
        // fail soon, so only the garbage collection gets the long one.
        let compacted = response(client.compact(revision)).await?;
        if physical {
            response(client.backend().query(Query::GarbageCollection(revision), timeout)).await?;
        }
        Ok(compacted)
    }
}

/// Returns the parts of a range. Each takes a turn of its own, so a slow client keeps none.
fn parts_in_turn(
    host: GatewayHost,
    client: Client,
    request: RangeRequest,
) -> BoxStream<'static, Result<RangeResponse, Error>> {
    // As in etcd, a stream only goes forwards.
    if request.sort_order() == SortOrder::Descend {
        return stream::iter([Err(KvError::UnorderedStream.into())]).boxed();
    }
    let may_be_large = reads_many(&request);
    let parts = Some(client.range_parts(request).stream().boxed());
    let next = move |parts: Option<BoxStream<'static, Result<RangeResponse, Error>>>| {
        let (host, client) = (host.clone(), client.clone());
        async move {
            let Some(mut parts) = parts else { return Ok(None) };
            let (_, turn) = ReadTurn::take(&host, client, may_be_large).await?;
            let Some(part) = turn.during(parts.next()).await.transpose()? else { return Ok(None) };
            let rest = (!is_last(&part)).then_some(parts);
            Ok(Some((part, rest)))
        }
    };
    stream::try_unfold(parts, next).boxed()
}

/// Returns whether a part ends its range. It is the only one with a count, unless the count is 0.
fn is_last(part: &RangeResponse) -> bool {
    part.count != 0 || part.kvs.is_empty()
}

/// Returns whether a stream gets the result of a plain range. etcd accepts a sort target without an
/// order, which needs all keys at once. It also names an invalid field before an unsupported one.
fn is_read_whole(request: &RangeRequest) -> bool {
    let order = SortOrder::try_from(request.sort_order);
    let target = SortTarget::try_from(request.sort_target);
    let (Ok(order), Ok(target)) = (order, target) else { return true };
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    request.key.is_empty()
        || (order == SortOrder::None && target != SortTarget::Key && filters == [0; 4])
}

/// Waits for a response and converts errors for etcd's clients.
pub(crate) async fn response<T: Unpin>(pending: Pending<T>) -> Result<Response<T>, Status> {
    pending.await.map(Response::new).map_err(refusal::status)
}
