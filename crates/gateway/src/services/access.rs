//! Access of the services to the member.

use std::sync::Arc;

use quorate::Client;
use quorate::gateway::GatewayHost;
use quorate_kv_api::{AuthQuery, Query, RangeRequest, ResponseHeader};
use tonic::{Extensions, Request, Status};

use super::watch::SplitCounts;
use crate::calls::large_read::ReadTurn;
use crate::login::{Authenticator, ClientLogin, require};
use crate::refusal;
use crate::settings::{ClientLimits, WatchPermits, WatchSettings};

/// The services' access to the member. Every gRPC or JSON call for data passes through
/// [`Self::admit`]; requests of the v2 API are handled by [`V2`](crate::v2::V2Handler).
#[derive(Clone, Debug)]
pub(crate) struct MemberAccess {
    /// It has all rights, so a call uses it only after its own were checked.
    pub(super) host: GatewayHost,
    pub(super) authenticator: Arc<Authenticator>,
    limits: ClientLimits,
    pub(super) learners_max: usize,
    pub(super) splits: Arc<SplitCounts>,
}

impl MemberAccess {
    pub(crate) fn new(
        host: GatewayHost,
        authenticator: Arc<Authenticator>,
        limits: ClientLimits,
        learners_max: usize,
    ) -> Self {
        Self { host, authenticator, limits, learners_max, splits: Arc::new(SplitCounts::new()) }
    }

    /// Returns the settings for a stream of watches. If the application runs the server itself, the
    /// connection is unknown and each stream has its own limit.
    pub(crate) fn watch_settings(&self, extensions: &Extensions) -> WatchSettings {
        let of_connection = extensions.get::<WatchPermits>().cloned();
        let WatchPermits(permits) =
            of_connection.unwrap_or_else(|| WatchPermits::new(&self.limits));
        WatchSettings { progress_interval: self.limits.progress_interval, permits }
    }

    /// Returns a handle with the rights of the caller, and the message of the request. Callers that
    /// are no valid user are refused here, before they can write to the log.
    pub(crate) async fn admit<T>(&self, request: Request<T>) -> Result<(Client, T), Status> {
        let (ClientLogin { client, is_valid }, message) = self.identify(request).await?;
        if !is_valid {
            let client = self.host.inspector(&client);
            let permitted =
                client.backend().query(Query::Auth(AuthQuery::MayInspect), client.timeout());
            permitted.await.map_err(refusal::status)?;
        }
        Ok((client, message))
    }

    /// Does the same for a call that only root may make.
    pub(crate) async fn admit_root<T>(&self, request: Request<T>) -> Result<(Client, T), Status> {
        let (ClientLogin { client, .. }, message) = self.identify(request).await?;
        let inspector = self.host.inspector(&client);
        require(&inspector, AuthQuery::MayAdminister).await.map_err(refusal::status)?;
        Ok((client, message))
    }

    /// Waits until a read may be sent, and returns its client with the time that is left.
    pub(crate) async fn read_turn(
        &self,
        client: Client,
        may_be_large: bool,
    ) -> Result<(Client, ReadTurn), Status> {
        ReadTurn::take(&self.host, client, may_be_large).await.map_err(refusal::status)
    }

    /// Identifies the caller without refusing it. Its handle refuses each request instead.
    pub(crate) async fn identify<T>(
        &self,
        request: Request<T>,
    ) -> Result<(ClientLogin, T), Status> {
        let (metadata, connection, message) = request.into_parts();
        Ok((self.authenticator.identify(&metadata.into_headers(), &connection).await?, message))
    }
}

/// Returns the header for a response that needs no read: the current state of this member.
pub(crate) async fn header(client: &Client) -> Result<ResponseHeader, Status> {
    let now = client.range(RangeRequest { serializable: true, ..RangeRequest::header_only() });
    Ok(now.await.map_err(refusal::status)?.header)
}
