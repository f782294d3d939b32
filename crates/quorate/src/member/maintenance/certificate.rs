//! The expiry of a member's certificates.

use std::time::SystemTime;

use quorate_pki::server::{EXPIRY_INTERVAL, warn_of_expiry};
use quorate_transport::events::defer;
use quorate_transport::tcp::TcpStats;
use quorate_types::Instant;
use tracing::{Level, warn_span};

use crate::member::Member;

/// The schedule of the checks of the member's certificates.
#[derive(Default)]
pub(crate) struct ExpiryWatch {
    next: Instant,
}

impl ExpiryWatch {
    /// Logs a warning once a day during the last month of a certificate.
    pub(crate) fn look(&mut self, member: &Member, now: Instant) {
        if now < self.next {
            return;
        }
        self.next = now + EXPIRY_INTERVAL;
        let for_peers = member.tcp.as_ref().and_then(|tcp| tcp.stats().certificate_expiry);
        let for_clients = member.expiry_for_clients();
        let member = member.member_id;
        if for_peers.or(for_clients).is_some() {
            defer(Level::WARN, move || {
                let _span = warn_span!("certificates", %member).entered();
                warn_of_expiry("the peer certificate", for_peers);
                warn_of_expiry("the certificate for remote clients", for_clients);
            });
        }
    }
}

impl Member {
    /// Adds the files for remote clients to the figures of the port that they share with peers.
    pub(crate) fn add_client_files(&self, mut stats: TcpStats) -> TcpStats {
        stats.certificate_expiry =
            stats.certificate_expiry.into_iter().chain(self.expiry_for_clients()).min();
        let files = self.acceptor.as_ref().and_then(|acceptor| acceptor.tls.as_ref());
        stats.tls_files_refused += files.map_or(0, |files| files.failure_count());
        stats
    }

    fn expiry_for_clients(&self) -> Option<SystemTime> {
        self.acceptor.as_ref()?.tls.as_ref()?.current().ok()?.expiry
    }
}
