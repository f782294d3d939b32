//! The service `Auth`: there are no users, and responses are those of an etcd with authentication
//! disabled. All other calls of the service are refused in `calls.rs`.

use quorate::api::ResponseHeader;
use quorate::{Client, Range};
use tonic::{Request, Response, Status};

use crate::proto::etcdserverpb::auth_server::Auth;
use crate::proto::etcdserverpb::{
    AuthDisableRequest, AuthDisableResponse, AuthStatusRequest, AuthStatusResponse,
    AuthenticateRequest, AuthenticateResponse,
};
use crate::refusal;
use crate::services::access::Access;

#[tonic::async_trait]
impl Auth for Access {
    async fn auth_disable(
        &self,
        request: Request<AuthDisableRequest>,
    ) -> Result<Response<AuthDisableResponse>, Status> {
        let (client, _) = self.admit(request)?;
        Ok(Response::new(AuthDisableResponse { header: Some(header(&client).await?) }))
    }

    async fn auth_status(
        &self,
        request: Request<AuthStatusRequest>,
    ) -> Result<Response<AuthStatusResponse>, Status> {
        let (client, _) = self.admit(request)?;
        let header = Some(header(&client).await?);
        Ok(Response::new(AuthStatusResponse { header, enabled: false, auth_revision: 1 }))
    }

    async fn authenticate(
        &self,
        _: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        Err(Status::failed_precondition("etcdserver: authentication is not enabled"))
    }
}

/// Returns the header for a response that needs no read: the current state of this member.
pub(crate) async fn header(client: &Client) -> Result<ResponseHeader, Status> {
    let now = client.range(Range::key(&b"\0"[..]).count_only().local());
    Ok(now.await.map_err(refusal::status)?.header)
}
