//! Requests of unknown peers, as all transports handle them. A member that wants to join a cluster
//! has no ids yet and knows one address. It may send one request, and gets one response.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::mailbox::size;
use crate::{CONTACT_COUNT_MAX, CONTACT_SIZE_MAX, Inbox, TransportError};

/// Limits how many requests of unknown peers one member handles at the same time.
#[derive(Default)]
pub(crate) struct ContactLimit {
    taken: AtomicUsize,
}

/// A slot for one request, released when dropped.
pub(crate) struct ContactPermit {
    strangers: Arc<ContactLimit>,
}

impl ContactLimit {
    /// Takes a slot, if one is free.
    pub(crate) fn enter(self: &Arc<Self>) -> Option<ContactPermit> {
        let one_more = |taken| (taken < CONTACT_COUNT_MAX).then_some(taken + 1);
        self.taken.try_update(Ordering::SeqCst, Ordering::SeqCst, one_more).ok()?;
        Some(ContactPermit { strangers: Arc::clone(self) })
    }
}

impl Drop for ContactPermit {
    fn drop(&mut self) {
        self.strangers.taken.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Returns the response of `inbox` to `request`; `Err` is the reason of a refusal.
pub(crate) fn consider(inbox: &dyn Inbox, request: Bytes) -> Result<Bytes, String> {
    let response = inbox.introduced(request)?;
    if size(&response) > CONTACT_SIZE_MAX.bytes() {
        return Err(format!(
            "the answer has {} B, expected at most {CONTACT_SIZE_MAX}",
            response.len()
        ));
    }
    Ok(response)
}

/// Refuses a request that is too long for every receiver.
pub(crate) fn check_request(request: &Bytes) -> Result<(), TransportError> {
    if size(request) <= CONTACT_SIZE_MAX.bytes() {
        return Ok(());
    }
    let found = format!("{} B", request.len());
    let expected = "at most 64 KiB";
    Err(TransportError::InvalidConfig { field: "request", found, expected })
}

/// Returns the deadline of a wait of `timeout` that begins now.
pub(crate) fn deadline_after(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(TIMEOUT_MAX)
}

/// Returns the error for a request that could not be sent.
pub(crate) fn not_asked(address: &str, error: io::Error) -> TransportError {
    let address = address.to_owned();
    if error.kind() == io::ErrorKind::TimedOut {
        return TransportError::TimedOut { address };
    }
    TransportError::AddressUnreachable { address, cause: Arc::new(error) }
}

/// Returns the error for a request that was sent and got no response.
pub(crate) fn no_response(address: &str, error: io::Error) -> TransportError {
    let address = address.to_owned();
    if error.kind() == io::ErrorKind::TimedOut {
        return TransportError::TimedOut { address };
    }
    TransportError::AnswerLost { address, cause: Arc::new(error) }
}

/// The longest timeout, whatever the caller asks for: adding an arbitrary duration to an `Instant`
/// can overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3_600);

const _: () = assert!(
    CONTACT_SIZE_MAX.bytes() == 64 * 1_024,
    "the message of `check_request` names the limit"
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_limited_and_released() {
        let strangers = Arc::new(ContactLimit::default());
        let mut audiences: Vec<_> = (0..8).map(|_| strangers.enter()).collect();
        assert!(audiences.iter().all(Option::is_some) && strangers.enter().is_none());
        audiences.pop();
        assert!(strangers.enter().is_some());
    }

    #[test]
    fn any_timeout_has_an_end() {
        assert!(deadline_after(Duration::MAX) > Instant::now());
        assert!(deadline_after(Duration::ZERO) <= Instant::now());
    }
}
