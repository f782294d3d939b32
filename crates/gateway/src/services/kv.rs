//! The service `KV`.

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use quorate::Pending;
use quorate::api::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, SortOrder, SortTarget, TxnRequest, TxnResponse,
};
use quorate_kv_api::protocol::Query;
use tonic::{Request, Response, Status};

use crate::calls::large_body::{measured, streamed};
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
        response(client.range(request)).await.map(measured)
    }

    type RangeStreamStream = BoxStream<'static, Result<RangePart, Status>>;

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let (client, request) = self.admit(request).await?;
        if is_read_whole(&request) {
            let RangeResponse { header, kvs, more, count } =
                client.range(request).await.map_err(refusal::status)?;
            let range_response = PartialRange { header: Some(header), kvs, more, count };
            return Ok(streamed(stream::iter([Ok(RangePart { range_response })]).boxed()));
        }
        let mut first_header = None;
        let parts = client.range_parts(request).stream().map(move |part| {
            let RangeResponse { header, kvs, more, count } = part.map_err(refusal::status)?;
            // All parts are read at the revision of the first. A client that watched from a later
            // one would miss the changes in between.
            let header = *first_header.get_or_insert(header);
            // Only the last part has fields other than keys, so that the joined parts equal the
            // response to the same request in one piece. It is the only one with a count, unless
            // the count is 0.
            let is_last = count != 0 || kvs.is_empty();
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
        response(client.txn_with(request)).await.map(measured)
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
