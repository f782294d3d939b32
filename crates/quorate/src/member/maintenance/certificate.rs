//! Warnings of an expiring certificate.

use std::time::{Duration, SystemTime};

use quorate_transport::events::defer;
use quorate_types::Instant;
use tracing::{Level, warn};

use crate::member::Member;

/// The schedule of the checks of the member's certificate.
#[derive(Default)]
pub(crate) struct ExpiryWatch {
    next: Instant,
}

impl ExpiryWatch {
    /// Logs a warning once a day during the last month of the certificate.
    pub(crate) fn look(&mut self, member: &Member, now: Instant) {
        if now < self.next {
            return;
        }
        self.next = now + DAY;
        let expiry = member.tcp.as_ref().and_then(|tcp| tcp.stats().certificate_expiry);
        let Some(expiry) = expiry else { return };
        let left = expiry.duration_since(SystemTime::now()).unwrap_or_default();
        if left < WARNING_TIME {
            let days_left = left.as_secs() / DAY.as_secs();
            let member = member.member_id;
            defer(Level::WARN, move || {
                warn!(%member, days_left, "the peer certificate expires soon: renew its file");
            });
        }
    }
}

const DAY: Duration = Duration::from_secs(86_400);

/// Enough time to request a new certificate.
const WARNING_TIME: Duration = Duration::from_secs(30 * 86_400);
