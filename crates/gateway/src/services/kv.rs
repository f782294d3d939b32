//! The service `KV`.

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use quorate::Pending;
use quorate::api::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use tonic::{Request, Response, Status};

use crate::proto::etcdserverpb::kv_server::Kv;
use crate::proto::{PartialRange, RangePart};
use crate::refusal;
use crate::services::access::MemberAccess;

#[tonic::async_trait]
impl Kv for MemberAccess {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        response(client.range(request)).await
    }

    type RangeStreamStream = BoxStream<'static, Result<RangePart, Status>>;

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let (client, request) = self.admit(request).await?;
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
        Ok(Response::new(parts.boxed()))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        response(client.put_with(request)).await
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        response(client.delete_with(request)).await
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        response(client.txn_with(request)).await
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        response(client.compact_with(request)).await
    }
}

/// Waits for a response and converts errors for etcd's clients.
pub(crate) async fn response<T: Unpin>(pending: Pending<T>) -> Result<Response<T>, Status> {
    pending.await.map(Response::new).map_err(refusal::status)
}
