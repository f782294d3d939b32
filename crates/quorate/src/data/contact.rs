//! Contact requests that need no running member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_streams::Dialer;
use quorate_transport::hub::Hub;
use quorate_transport::tcp::{self, Presence, Security};
use quorate_transport::{Transport, TransportError};
use quorate_types::{ClusterId, MemberId};

use crate::address;
use crate::config::{Config, Network, TransportFactory};
use crate::ids::draw_number;

/// Sends contact requests over any network.
#[derive(Clone)]
pub(crate) enum ContactSender {
    None,
    Hub(Hub),
    Tcp(Dialer, Security),
    Custom(Arc<Contactor>),
}

impl ContactSender {
    pub(crate) fn new(config: &Config) -> Self {
        match &config.network {
            Network::None => Self::None,
            Network::Hub(hub) => Self::Hub(hub.clone()),
            Network::Tcp(security) => Self::Tcp(config.dialer.clone(), security.clone()),
            Network::Custom(make) => Self::Custom(Arc::new(Contactor::without_ids(make))),
        }
    }

    /// Blocks until the response.
    pub(crate) fn send(
        &self,
        to: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        match self {
            Self::None => Err(TransportError::ContactUnsupported),
            Self::Hub(hub) => hub.contact(to, request, timeout),
            Self::Tcp(dialer, security) => {
                tcp::contact_with(dialer, &address::for_tcp(to), request, security, timeout)
            }
            Self::Custom(contactor) => contactor.contact(&address::for_tcp(to), request, timeout),
        }
    }
}

/// A transport of the application that is never started. Dropping it stops it.
pub(crate) struct Contactor(Arc<dyn Transport>);

impl Contactor {
    pub(crate) fn new(make: &TransportFactory, (cluster, member): (ClusterId, MemberId)) -> Self {
        Self(make(cluster, member))
    }

    /// Creates one for a member that has no ids yet. Random ones belong to no other member.
    pub(crate) fn without_ids(make: &TransportFactory) -> Self {
        Self::new(make, (ClusterId::new(draw_number() | 1), MemberId::new(draw_number() | 1)))
    }

    pub(crate) fn is_supported(&self) -> bool {
        is_supported(&*self.0)
    }

    pub(crate) fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        self.0.contact(address, request, timeout)
    }

    /// Returns whether the member at `address` belongs to `cluster`; `None` if no member responds.
    pub(crate) fn probe(
        &self,
        address: &str,
        cluster: ClusterId,
        timeout: Duration,
    ) -> Result<Option<Presence>, TransportError> {
        let request = [&[PROBE][..], &cluster.get().to_be_bytes()].concat();
        match self.contact(address, request.into(), timeout) {
            Ok(response) => Ok(Some(match response[..] {
                [0] => Presence::Absent,
                [1] => Presence::Member,
                _ => Presence::Unrecognized,
            })),
            Err(
                TransportError::AddressUnreachable { .. }
                | TransportError::Unreachable { .. }
                | TransportError::AnswerLost { .. }
                | TransportError::MalformedFrame { .. }
                | TransportError::TimedOut { .. },
            ) => Ok(None),
            // A member of an earlier release refuses, and so does one that is starting.
            Err(
                TransportError::Refused { .. }
                | TransportError::Busy { .. }
                | TransportError::Untrusted { .. }
                | TransportError::Distrusted { .. }
                | TransportError::UnsupportedVersion { .. },
            ) => Ok(Some(Presence::Unrecognized)),
            Err(error) => Err(error),
        }
    }
}

impl Drop for Contactor {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Returns whether `transport` carries contact requests.
pub(crate) fn is_supported(transport: &dyn Transport) -> bool {
    let response = transport.contact("", Bytes::new(), Duration::ZERO);
    !matches!(response, Err(TransportError::ContactUnsupported))
}

/// Returns the response of a member of `cluster` if `request` is a probe.
pub(crate) fn respond_to_probe(request: &[u8], cluster: ClusterId) -> Option<Bytes> {
    let asked = request.strip_prefix(&[PROBE])?;
    Some(vec![u8::from(asked == cluster.get().to_be_bytes())].into())
}

/// The first byte of a probe. No protobuf message begins so; hence no release takes a probe for a
/// join request.
const PROBE: u8 = 0;
