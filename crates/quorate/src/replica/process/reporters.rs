//! Sends the reports of a replica. Each address in use has a thread and a connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Wake as _;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_runtime::threads::{self, Parker};
use quorate_streams::resolver;
use quorate_supervisor::internal::{AskFailure, Mailbox};
use quorate_transport::tcp::{ContactCaller, KeptContact};
use quorate_transport::{TlsFault, TransportError};

use crate::address;
use crate::config::{Config, Network};
use crate::data::contact::ContactSender;

/// Dropping it ends the threads after their requests.
pub(super) struct Reporters(Arc<ReportSender>);

struct ReportSender {
    contacts: ContactSender,
    tcp: Option<ContactCaller>,
    timeout: Duration,
    mailbox: Arc<Mutex<Mailbox>>,
    /// The idle threads by address; `None` after the stop.
    idle: Mutex<Option<BTreeMap<String, IdleReporter>>>,
}

struct IdleReporter {
    parker: Arc<Parker>,
    next: Option<Bytes>,
}

impl Reporters {
    pub(super) fn new(config: &Config, mailbox: Arc<Mutex<Mailbox>>) -> Self {
        // Without usable credentials, each request reports the cause.
        let tcp = match &config.network {
            Network::Tcp(security) => ContactCaller::new(&config.dialer, security).ok(),
            _ => None,
        };
        let timeout = config.election_timeout.max(Duration::from_secs(1)) * ASK_TIMEOUTS;
        let idle = Mutex::new(Some(BTreeMap::new()));
        Self(Arc::new(ReportSender {
            contacts: ContactSender::new(config),
            tcp,
            timeout,
            mailbox,
            idle,
        }))
    }

    /// Sends a request. The last one to this address must have ended.
    pub(super) fn ask(&self, address: &str, request: Bytes) {
        if let Some(idle) = self.0.idle.lock().as_mut().and_then(|idle| idle.get_mut(address)) {
            idle.next = Some(request);
            return idle.parker.wake_by_ref();
        }
        let sender = self.0.clone();
        let to = address.to_owned();
        if let Err(error) = threads::spawn("quorate-report", move || sender.run(&to, request)) {
            self.0
                .mailbox
                .lock()
                .complete(address.to_owned(), Err(AskFailure::Blocked(error.to_string())));
        }
    }
}

impl Drop for Reporters {
    fn drop(&mut self) {
        let idle = self.0.idle.lock().take();
        idle.into_iter().flatten().for_each(|(_, idle)| idle.parker.wake());
    }
}

impl ReportSender {
    fn run(&self, to: &str, first: Bytes) {
        let parker = Parker::new();
        let mut kept = KeptContact::default();
        let mut renewed = Instant::now();
        let is_name = resolver::name_in(to).is_some();
        let mut next = Some(first);
        while let Some(request) = next {
            let response = match &self.tcp {
                Some(tcp) => tcp.send(&address::for_tcp(to), &mut kept, &request, self.timeout),
                None => self.contacts.send(to, request, self.timeout),
            };
            // An outdated record leads to another process, so the name is looked up again.
            let is_misled = is_name
                && !response.as_ref().is_ok_and(|bytes| self.mailbox.lock().is_from(to, bytes));
            if is_misled || renewed.elapsed() > CONNECTION_AGE_MAX {
                kept = KeptContact::default();
                renewed = Instant::now();
            }
            let mut guard = self.idle.lock();
            let idle =
                guard.as_mut().filter(|idle| idle.len() < IDLE_COUNT_MAX && !idle.contains_key(to));
            let stays = idle.map(|idle| {
                idle.insert(to.to_owned(), IdleReporter { parker: parker.clone(), next: None })
            });
            drop(guard);
            let result = response.map_err(|error| self.explain(to, &error));
            self.mailbox.lock().complete(to.to_owned(), result);
            next = stays.and_then(|_| self.await_next(to, &parker));
        }
    }

    fn await_next(&self, to: &str, parker: &Parker) -> Option<Bytes> {
        let until = Instant::now() + IDLE_TIME_MAX;
        loop {
            parker.park(until.saturating_duration_since(Instant::now()));
            let mut guard = self.idle.lock();
            let idle = guard.as_mut()?;
            if idle.get(to)?.next.is_some() || Instant::now() >= until {
                return idle.remove(to)?.next;
            }
        }
    }

    /// Returns whether a failure shows that no replica runs at an address.
    fn explain(&self, to: &str, error: &TransportError) -> AskFailure {
        use TransportError::{Distrusted, InvalidTls, UnsupportedVersion, Untrusted};
        let has_secret = match &self.contacts {
            #[cfg(feature = "tls-no-provider")]
            ContactSender::Tcp(_, security) => matches!(security, crate::Security::SharedSecret(_)),
            _ => false,
        };
        match error {
            Untrusted { fault: TlsFault::UnknownAuthority, .. } if has_secret => {
                AskFailure::Refused(format!("{to} uses a secret that this replica does not accept"))
            }
            Distrusted { fault: TlsFault::UnknownAuthority, .. } if has_secret => {
                AskFailure::Refused(format!("{to} does not accept the secret of this replica"))
            }
            Untrusted { .. }
            | Distrusted { .. }
            | UnsupportedVersion { .. }
            | InvalidTls { .. } => AskFailure::Refused(error.to_string()),
            _ => match self.tcp.as_ref().and_then(|_| resolver::failure(to)) {
                Some(cause) => AskFailure::Blocked(format!("cannot resolve {to}: {cause}")),
                None => AskFailure::Absent(error.to_string()),
            },
        }
    }
}

/// A report takes a handshake and a round trip, within so many election timeouts.
const ASK_TIMEOUTS: u32 = 3;
/// Longer than the pause between two reports of 128 replicas.
const IDLE_TIME_MAX: Duration = Duration::from_secs(6);
/// As many as a cluster has members.
const IDLE_COUNT_MAX: usize = 32;
/// Only a handshake shows that a certificate has expired or was revoked.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(60);
