//! The service `Lock`.

use bytes::Bytes;
use tonic::{Request, Response, Status};

use crate::proto::v3lockpb::lock_server::Lock;
use crate::proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use crate::services::access::MemberAccess;
use crate::services::queue::{CallEntry, raw};

#[tonic::async_trait]
impl Lock for MemberAccess {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let (client, LockRequest { name, lease }) = self.admit(request).await?;
        let entry = CallEntry::take(&self.host, &client, &name, lease, Bytes::new()).await?;
        let header = Some(entry.served().await?);
        Ok(Response::new(LockResponse { header, key: entry.keep().key }))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        let deleted = client.delete(request.key).await.map_err(raw)?;
        Ok(Response::new(UnlockResponse { header: Some(deleted.header) }))
    }
}
