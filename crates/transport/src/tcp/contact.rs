//! Requests of unknown peers, such as join requests: one request and one response. Both ends.

use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_streams::Dialer;
use quorate_types::MemberId;

use super::accept::{from_address, send_reply, untrusted};
use super::connection::{Connection, DialTimeout, SocketSet, dial};
use super::endpoint::{Endpoint, distrusted};
use super::frames::FrameError;
use super::handshakes::HandshakeSlot;
use super::pace::WaitBudget;
use super::peer::WORKER_COUNT_MAX;
use super::security::{PeerClaim, Security};
use super::tls::{CertSource, explain};
use super::tuning::{PROGRESS_RATE_MIN, PROGRESS_TIMEOUT};
use super::wire::{
    ContactResponse, FRAME_HEADER_SIZE, FrameKind, HelloReply, REPLY_SIZE, ReplyCode, WireError,
    contact_hello, frame_header, open_frame, payload_size,
};
use crate::stop::StopFlag;
use crate::strangers::{
    ContactPermit, check_request, consider, deadline_after, no_response, not_asked,
};
use crate::{CONTACT_SIZE_MAX, CONTACT_TIMEOUT, Inbox, TransportError};

/// Sends `request` to the member that listens on `address`, `host:port`, and returns the response.
/// For callers that are no members yet: it needs no transport and no ids. `security` must be that
/// of the cluster.
///
/// Request and response have at most [`CONTACT_SIZE_MAX`]. `timeout` covers everything from name
/// resolution to the last byte of the response; more than a day counts as a day. Blocks until then.
///
/// # Errors
///
/// [`TransportError::AddressUnreachable`] if the connection failed,
/// [`TransportError::UnsupportedVersion`] if the member's version does not support such requests,
/// [`TransportError::MalformedFrame`] if something else than a member listens there,
/// [`TransportError::Untrusted`] and [`TransportError::Distrusted`] if one side refuses the other's
/// certificate or its use of TLS, [`TransportError::InvalidTls`] if a TLS setting cannot be used,
/// [`TransportError::Busy`] if the member handles too many requests at the same time,
/// [`TransportError::Refused`] with the member's reason, [`TransportError::AnswerLost`] if the
/// connection broke after the request was sent, [`TransportError::TimedOut`], and
/// [`TransportError::InvalidConfig`] if the request is too long.
pub fn contact(
    address: &str,
    request: Bytes,
    security: &Security,
    timeout: Duration,
) -> Result<Bytes, TransportError> {
    contact_with(&Dialer::default(), address, request, security, timeout)
}

/// Does what [`contact`] does, on a connection of `dialer`. Applications must not use it.
///
/// # Errors
///
/// Those of [`contact`].
#[doc(hidden)]
pub fn contact_with(
    dialer: &Dialer,
    address: &str,
    request: Bytes,
    security: &Security,
    timeout: Duration,
) -> Result<Bytes, TransportError> {
    check_request(&request)?;
    ContactCaller::new(dialer, security)?.send(
        address,
        &mut KeptContact::default(),
        &request,
        timeout,
    )
}

/// Sends requests with the same credentials. Applications must not use it.
#[doc(hidden)]
pub struct ContactCaller {
    dialer: Dialer,
    source: Option<CertSource>,
}

/// The connection of the last request to one address. Applications must not use it.
#[doc(hidden)]
#[derive(Default)]
pub struct KeptContact(Option<Connection>);

impl std::fmt::Debug for ContactCaller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ContactCaller").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for KeptContact {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeptContact").finish_non_exhaustive()
    }
}

impl ContactCaller {
    /// Loads or generates the credentials.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidTls`].
    pub fn new(dialer: &Dialer, security: &Security) -> Result<Self, TransportError> {
        Ok(Self { dialer: dialer.clone(), source: security.open(None)? })
    }

    /// Sends a request on the `kept` connection, and again on a new one if that was closed.
    ///
    /// # Errors
    ///
    /// Those of [`contact`].
    pub fn send(
        &self,
        address: &str,
        kept: &mut KeptContact,
        request: &Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        check_request(request)?;
        let deadline = deadline_after(timeout);
        let mut result = kept.0.as_ref().map(|it| exchange(it, address, request, deadline));
        result.take_if(|it| matches!(it, Err(TransportError::AnswerLost { .. })));
        let result = result.unwrap_or_else(|| {
            exchange(kept.0.insert(self.connect(address, deadline)?), address, request, deadline)
        });
        result.inspect_err(|_| kept.0 = None)
    }

    fn connect(&self, address: &str, deadline: Instant) -> Result<Connection, TransportError> {
        let mut connection =
            dial(&self.dialer, address.to_owned(), DialTimeout::Until(deadline), &StopFlag::new())
                .and_then(|stream| Arc::<SocketSet>::default().add(stream))
                .map_err(|error| not_asked(address, error))?;
        let claim = PeerClaim { ids: None, address: Some(address) };
        let pace = WaitBudget::new(PROGRESS_TIMEOUT, PROGRESS_RATE_MIN);
        connection
            .secure_call(self.source.as_ref(), &claim, pace, deadline)
            .map_err(|error| not_greeted(address, error))?;
        greet(&connection, address, deadline)?;
        Ok(connection)
    }
}

fn exchange(
    connection: &Connection,
    address: &str,
    request: &[u8],
    deadline: Instant,
) -> Result<Bytes, TransportError> {
    let result = write_frame(connection, FrameKind::ContactRequest, request, deadline)
        .map_err(FrameError::Io)
        .and_then(|()| {
            // One byte more, for the kind of the response.
            let size_max = 1 + CONTACT_SIZE_MAX.bytes();
            read_frame(connection, FrameKind::ContactResponse, size_max, deadline)
        })
        .and_then(|payload| Ok(ContactResponse::decode(payload)?));
    let address = address.to_owned();
    match result {
        Ok(ContactResponse::Given(send_reply)) => Ok(send_reply),
        Ok(ContactResponse::Refused(reason)) => Err(TransportError::Refused { address, reason }),
        Ok(ContactResponse::Busy) => Err(TransportError::Busy { address }),
        Err(FrameError::Malformed(what)) => Err(malformed(address, what)),
        Err(FrameError::Io(error)) => Err(no_response(&address, error)),
    }
}

/// Sends a request from a member to the one at `address`, see
/// [`Transport::introduce`](crate::Transport::introduce).
pub(super) fn contact_member(
    shared: &Arc<Endpoint>,
    to: Option<MemberId>,
    address: &str,
    request: Bytes,
) {
    let Some(permit) = shared.contacts.enter() else { return };
    let asking = Arc::clone(shared);
    let address = address.to_owned();
    let body = move || {
        // The other member may take long to respond, and `stop` must not wait for that.
        if !asking.workers.leave() {
            return;
        }
        let security = &asking.config.security;
        let response = contact_with(&asking.dialer, &address, request, security, CONTACT_TIMEOUT);
        let inbox = asking.inbox.get().and_then(Weak::upgrade);
        if let (Some(inbox), Ok(response)) = (inbox, response) {
            inbox.answered(to, response);
        }
        drop(permit);
    };
    let name = format!("quorate-tcp-{}-asks", shared.config.member);
    // If the thread cannot start, the request is dropped, as if the other member were unreachable.
    let _ = shared.workers.spawn(name, WORKER_COUNT_MAX, body);
}

/// Does the requester's part of the handshake.
fn greet(connection: &Connection, address: &str, deadline: Instant) -> Result<(), TransportError> {
    let mut bytes = [0; REPLY_SIZE];
    connection
        .write_all_by(&contact_hello(), deadline)
        .and_then(|()| connection.read_exact_by(&mut bytes, deadline))
        .map_err(|error| not_greeted(address, error))?;
    let address = address.to_owned();
    match HelloReply::decode(&bytes) {
        Ok(HelloReply { code: ReplyCode::Welcome, .. }) => Ok(()),
        Ok(HelloReply {
            code: code @ (ReplyCode::NotAllowed | ReplyCode::OtherSecurity), ..
        }) => Err(distrusted(address, code)),
        Ok(HelloReply { code: ReplyCode::UnsupportedVersion, version }) => {
            Err(TransportError::UnsupportedVersion { address, found: version })
        }
        Ok(HelloReply { code, .. }) => {
            let detail = format!("unexpected answer {code:?}");
            Err(malformed(address, WireError(detail)))
        }
        Err(what) => Err(malformed(address, what)),
    }
}

fn not_greeted(address: &str, error: io::Error) -> TransportError {
    explain(address, error).unwrap_or_else(|error| not_asked(address, error))
}

fn malformed(peer: String, what: WireError) -> TransportError {
    TransportError::MalformedFrame { peer, detail: what.0 }
}

/// Handles a request of an unknown peer after its part of the handshake. The connection keeps its
/// handshake slot until the request has arrived, which is due by `deadline`: so silent callers can
/// be displaced by others.
pub(super) fn receive(
    shared: &Endpoint,
    connection: &Connection,
    permit: HandshakeSlot,
    deadline: Instant,
    inbox: &dyn Inbox,
) -> Result<(), TransportError> {
    if let Err(fault) = connection.check(&PeerClaim { ids: None, address: None }) {
        return Err(untrusted(shared, connection, fault));
    }
    send_reply(shared, connection, ReplyCode::Welcome);
    let size_max = CONTACT_SIZE_MAX.bytes();
    let request = match read_frame(connection, FrameKind::ContactRequest, size_max, deadline) {
        Ok(request) => request,
        Err(FrameError::Malformed(what)) => return Err(from_address(connection, what.0)),
        Err(FrameError::Io(error)) => {
            shared.counters.note_handshake(&error);
            return Ok(());
        }
    };
    let Some(audience) = shared.strangers.enter() else {
        shared.counters.refused_busy.add(1);
        reply(shared, connection, &ContactResponse::Busy);
        return Ok(());
    };
    drop(permit);
    // The inbox may take long to respond, and `stop` must not wait for that.
    if !shared.readers.leave() {
        return Ok(());
    }
    respond(shared, connection, audience, request, inbox);
    let kept = shared.kept_contacts.get().cloned();
    if kept.as_ref().is_some_and(|kept| Arc::strong_count(kept) <= KEPT_COUNT_MAX) {
        while let Ok(request) = read_frame(
            connection,
            FrameKind::ContactRequest,
            size_max,
            Instant::now() + KEPT_IDLE_MAX,
        ) && !shared.stop.is_set()
            && Instant::now() < deadline + KEPT_AGE_MAX
        {
            match shared.strangers.enter() {
                Some(audience) => respond(shared, connection, audience, request, inbox),
                None => reply(shared, connection, &ContactResponse::Busy),
            }
        }
    }
    Ok(())
}

fn respond(
    shared: &Endpoint,
    connection: &Connection,
    _audience: ContactPermit,
    request: Bytes,
    inbox: &dyn Inbox,
) {
    shared.counters.contacts.add(1);
    let response = match consider(inbox, request) {
        Ok(response) => ContactResponse::Given(response),
        Err(reason) => ContactResponse::Refused(reason),
    };
    reply(shared, connection, &response);
}

/// Sends the response. A failure means that the requester has disconnected, or that the member
/// stopped.
fn reply(shared: &Endpoint, connection: &Connection, response: &ContactResponse) {
    let deadline = Instant::now() + shared.config.tuning.write_timeout;
    let kind = FrameKind::ContactResponse;
    let _ = write_frame(connection, kind, &response.encode(), deadline);
}

/// Writes one frame before `deadline`.
fn write_frame(
    connection: &Connection,
    kind: FrameKind,
    payload: &[u8],
    deadline: Instant,
) -> io::Result<()> {
    connection.write_all_by(&[&frame_header(kind, payload), payload].concat(), deadline)
}

/// Reads one frame of this kind before `deadline`, and returns its payload.
fn read_frame(
    connection: &Connection,
    kind: FrameKind,
    size_max: u64,
    deadline: Instant,
) -> Result<Bytes, FrameError> {
    let mut header = [0; FRAME_HEADER_SIZE];
    connection.read_exact_by(&mut header, deadline)?;
    let mut payload = vec![0; payload_size(&header, size_max)?];
    connection.read_exact_by(&mut payload, deadline)?;
    let frame = open_frame(&header, payload.into())?;
    if frame.kind != kind {
        return Err(WireError(format!("{:?} frame, expected {kind:?}", frame.kind)).into());
    }
    Ok(frame.payload)
}

/// Each connection that waits for further requests takes a thread.
const KEPT_COUNT_MAX: usize = 128;
/// Longer than a caller keeps an idle one.
const KEPT_IDLE_MAX: Duration = Duration::from_secs(10);
/// After this time a caller has to show its certificate again.
const KEPT_AGE_MAX: Duration = Duration::from_mins(2);
