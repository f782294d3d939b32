//! The service `Auth`.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate::Client;
use quorate::auth::{PasswordError, PasswordHash};
use quorate_kv_api::{
    Api, AuthAction, AuthChange, AuthError, AuthInfo, AuthQuery, AuthStep, Permission,
    ResponseHeader,
};
use tonic::{Request, Response, Status};

use crate::proto::etcdserverpb::{self as pb, auth_server::Auth};
use crate::refusal;
use crate::services::access::{MemberAccess, header};

type AuthResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Auth for MemberAccess {
    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> AuthResult<pb::AuthenticateResponse> {
        let (_, connection, request) = request.into_parts();
        let token = self.authenticator.log_in(request.name, request.password, &connection).await?;
        Ok(Response::new(pb::AuthenticateResponse {
            header: Some(header(&self.host.own()).await?),
            token,
        }))
    }

    async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> AuthResult<pb::AuthStatusResponse> {
        let (caller, _) = self.identify(request).await?;
        let (header, info) = query(&caller.client, AuthQuery::Status).await?;
        Ok(Response::new(pb::AuthStatusResponse {
            header,
            enabled: info.is_enabled,
            auth_revision: info.revision,
        }))
    }

    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> AuthResult<pb::AuthEnableResponse> {
        let (client, _) = self.admit_root(request).await?;
        self.authenticator.check_root_can_log_in().await?;
        let step = AuthStep::new(AuthAction::Enable);
        Ok(Response::new(pb::AuthEnableResponse { header: change(&client, step).await? }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> AuthResult<pb::AuthDisableResponse> {
        let (client, _) = self.admit(request).await?;
        let (mut header, info) = query(&client, AuthQuery::Status).await?;
        // The call also succeeds in a cluster that does not support users yet.
        if info.is_enabled {
            header = change(&client, AuthStep::new(AuthAction::Disable)).await?;
        }
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> AuthResult<pb::AuthUserAddResponse> {
        let (client, request) = self.admit_root(request).await?;
        let mut step = AuthStep::new(AuthAction::AddUser).user(request.name);
        if !request.options.is_some_and(|options| options.no_password) {
            step = step.password(self.password(request.password, &request.hashed_password).await?);
        }
        Ok(Response::new(pb::AuthUserAddResponse { header: change(&client, step).await? }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> AuthResult<pb::AuthUserChangePasswordResponse> {
        let (client, request) = self.admit_root(request).await?;
        // An unset variable in a script must neither open an account nor lock out root.
        if request.password.is_empty() && request.hashed_password.is_empty() {
            return Err(Status::invalid_argument("the new password is empty"));
        }
        let hash = self.password(request.password, &request.hashed_password).await?;
        let step = AuthStep::new(AuthAction::SetPassword).user(request.name).password(hash);
        Ok(Response::new(pb::AuthUserChangePasswordResponse {
            header: change(&client, step).await?,
        }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> AuthResult<pb::AuthUserDeleteResponse> {
        let (client, request) = self.admit_root(request).await?;
        let step = AuthStep::new(AuthAction::DeleteUser).user(request.name);
        Ok(Response::new(pb::AuthUserDeleteResponse { header: change(&client, step).await? }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> AuthResult<pb::AuthUserGrantRoleResponse> {
        let (client, request) = self.admit_root(request).await?;
        let step = AuthStep::new(AuthAction::GrantRole).user(request.user).role(request.role);
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header: change(&client, step).await? }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> AuthResult<pb::AuthUserRevokeRoleResponse> {
        let (client, request) = self.admit_root(request).await?;
        let step = AuthStep::new(AuthAction::RevokeRole).user(request.name).role(request.role);
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header: change(&client, step).await? }))
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> AuthResult<pb::AuthUserGetResponse> {
        let (client, request) = self.admit(request).await?;
        let (header, info) = query(&client, AuthQuery::User(request.name)).await?;
        Ok(Response::new(pb::AuthUserGetResponse { header, roles: info.names }))
    }

    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> AuthResult<pb::AuthUserListResponse> {
        let (client, _) = self.admit(request).await?;
        let (header, info) = query(&client, AuthQuery::Users).await?;
        Ok(Response::new(pb::AuthUserListResponse { header, users: info.names }))
    }

    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> AuthResult<pb::AuthRoleAddResponse> {
        let (client, request) = self.admit_root(request).await?;
        let step = AuthStep::new(AuthAction::AddRole).role(request.name);
        Ok(Response::new(pb::AuthRoleAddResponse { header: change(&client, step).await? }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> AuthResult<pb::AuthRoleDeleteResponse> {
        let (client, request) = self.admit_root(request).await?;
        let step = AuthStep::new(AuthAction::DeleteRole).role(request.role);
        Ok(Response::new(pb::AuthRoleDeleteResponse { header: change(&client, step).await? }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> AuthResult<pb::AuthRoleGrantPermissionResponse> {
        let (client, request) = self.admit_root(request).await?;
        let keys = request.perm.ok_or_else(|| refusal::auth(AuthError::PermissionMissing))?;
        let step = AuthStep::new(AuthAction::GrantPermission).role(request.name).permission(keys);
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse {
            header: change(&client, step).await?,
        }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> AuthResult<pb::AuthRoleRevokePermissionResponse> {
        let (client, request) = self.admit_root(request).await?;
        let keys = Permission { access: 0, key: request.key, range_end: request.range_end };
        let step = AuthStep::new(AuthAction::RevokePermission).role(request.role).permission(keys);
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse {
            header: change(&client, step).await?,
        }))
    }

    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> AuthResult<pb::AuthRoleGetResponse> {
        let (client, request) = self.admit(request).await?;
        let (header, info) = query(&client, AuthQuery::Role(request.role)).await?;
        Ok(Response::new(pb::AuthRoleGetResponse { header, perm: info.permissions }))
    }

    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> AuthResult<pb::AuthRoleListResponse> {
        let (client, _) = self.admit(request).await?;
        let (header, info) = query(&client, AuthQuery::Roles).await?;
        Ok(Response::new(pb::AuthRoleListResponse { header, roles: info.names }))
    }
}

impl MemberAccess {
    /// Returns the hash of a password, or else the hash that a client has sent in base64.
    async fn password(&self, password: String, hashed: &str) -> Result<PasswordHash, Status> {
        if hashed.is_empty() || !password.is_empty() {
            return self.authenticator.hash(password).await;
        }
        let hash = BASE64_STANDARD.decode(hashed).unwrap_or_default();
        let hash = String::from_utf8_lossy(&hash).parse();
        hash.map_err(|cause: PasswordError| Status::invalid_argument(cause.to_string()))
    }
}

async fn change(client: &Client, step: AuthStep) -> Result<Option<ResponseHeader>, Status> {
    client.auth().change(AuthChange::new(Api::V3, [step])).await.map(Some).map_err(refusal::status)
}

async fn query(
    client: &Client,
    query: AuthQuery,
) -> Result<(Option<ResponseHeader>, AuthInfo), Status> {
    let (header, info) = client.auth().query(query).await.map_err(refusal::status)?;
    Ok((Some(header), info))
}
