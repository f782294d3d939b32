//! Access of the services to the member.

use std::ops::Deref;

use quorate::{Client, Operator};
use tonic::{Extensions, Request, Status};

use crate::settings::{ClientLimits, WatchPermits, WatchSettings};

/// The services' access to the member. Every gRPC or JSON call for data passes through
/// [`Self::admit`]; requests of the v2 API are handled by [`V2`](crate::v2::V2).
#[derive(Clone, Debug)]
pub(crate) struct Access {
    operator: Operator,
    limits: ClientLimits,
    pub(super) learners_max: usize,
}

impl Access {
    pub(crate) fn new(operator: Operator, limits: ClientLimits, learners_max: usize) -> Self {
        Self { operator, limits, learners_max }
    }

    /// Returns the settings for a stream of watches. If the application runs the server itself, the
    /// connection is unknown and each stream has its own limit.
    pub(crate) fn watch_settings(&self, extensions: &Extensions) -> WatchSettings {
        let of_connection = extensions.get::<WatchPermits>().cloned();
        let WatchPermits(places) = of_connection.unwrap_or_else(|| WatchPermits::new(&self.limits));
        WatchSettings { progress_interval: self.limits.progress_interval, places }
    }

    /// Returns the client for a call, and the message of the request.
    ///
    /// The caller is known only here: by the metadata `token` and by the certificate of the
    /// connection. Authorization therefore belongs here. There are no users, so tokens are ignored,
    /// as in an etcd without authentication.
    pub(crate) fn admit<T>(&self, request: Request<T>) -> Result<(Client, T), Status> {
        Ok((self.operator.deref().clone(), request.into_inner()))
    }

    /// Returns the operator for a call about the member itself, and the message of the request.
    pub(crate) fn admit_operator<T>(&self, request: Request<T>) -> Result<(Operator, T), Status> {
        Ok((self.operator.clone(), request.into_inner()))
    }
}
