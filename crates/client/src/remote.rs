//! Clients of a cluster that runs in other processes: their sockets, threads and credentials.

pub mod channel;
pub(crate) mod credentials;
mod dial;
mod event_loop;
mod promise;
mod runtime;
#[cfg(feature = "tls-no-provider")]
pub mod secret;
pub mod simulated;
pub mod switch;
#[cfg(feature = "tls-no-provider")]
mod tls;
mod wakers;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_runtime::threads::draw_number;
use quorate_streams::Dialer;
use quorate_types::ByteSize;

use self::credentials::{ClientCredentials, Proof};
use self::dial::Dialing;
use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::dispatch::{DispatchOptions, Dispatcher};
use crate::protocol::Hello;

/// Connects to a cluster whose members serve remote clients. One address is enough, and a DNS name
/// stands for all its records. The client finds the other members by itself.
///
/// ```no_run
/// use quorate::ClientCredentials;
/// let db = quorate::connect(["shop.default.svc:2380"], ClientCredentials::insecure()).wait()?;
/// db.put("greeting", "hello").wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// As [`Connector::connect`].
pub fn connect(
    addresses: impl IntoIterator<Item = impl Into<String>>,
    credentials: ClientCredentials,
) -> Pending<Client> {
    Connector::new(addresses, credentials).connect()
}

/// The settings of a remote client; [`connect`] uses the defaults.
#[derive(Clone, Debug)]
#[must_use]
pub struct Connector {
    addresses: Vec<String>,
    credentials: ClientCredentials,
    zone: Option<String>,
    timeout: Option<Duration>,
    memory: Option<ByteSize>,
    dialer: Dialer,
}

impl Connector {
    /// Creates the settings for a cluster that has members at `addresses`.
    pub fn new(
        addresses: impl IntoIterator<Item = impl Into<String>>,
        credentials: ClientCredentials,
    ) -> Self {
        let addresses = addresses.into_iter().map(Into::into).collect();
        Self {
            addresses,
            credentials,
            zone: None,
            timeout: None,
            memory: None,
            dialer: Dialer::default(),
        }
    }

    /// Sets the zone of the client. Local reads prefer the members of that zone.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = Some(zone.into());
        self
    }

    /// Sets the timeout of connecting and of requests; see [`Client::with_timeout`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets the memory of the client. Writes in flight may take half of it, and further ones fail
    /// with [`Error::Overloaded`](crate::Error::Overloaded); a single write may have any size.
    /// Results and cached prefixes are the application's. By default, only the member limits them.
    pub fn memory(mut self, memory: ByteSize) -> Self {
        self.memory = Some(memory);
        self
    }

    /// Sets the function that opens connections. By default, they use TCP.
    pub fn dialer(mut self, dialer: Dialer) -> Self {
        self.dialer = dialer;
        self
    }

    /// Starts the client, and completes when a member has accepted it. Its threads end when all its
    /// handles are dropped.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::{ClientCredentials, Connector, Error};
    /// # async fn example(secret: String) -> Result<(), Error> {
    /// let db = Connector::new(["shop-peers:2380"], ClientCredentials::secret(secret))
    ///     .zone("eu-west-1a")
    ///     .timeout(Duration::from_secs(3))
    ///     .connect()
    ///     .await?;
    /// db.put("greeting", "hello").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Remote`](crate::Error::Remote) if the credentials are invalid, if all addresses
    /// refuse them, or if no member is reached within the timeout.
    /// [`Error::Overloaded`](crate::Error::Overloaded) if the process is out of threads or
    /// descriptors.
    pub fn connect(self) -> Pending<Client> {
        match self.start(None) {
            Ok(dispatcher) => dispatcher.connected(),
            Err(error) => {
                tracing::warn!(%error, "cannot start the thread of a remote client");
                Pending::ready(Err(crate::client::base::error::Error::Overloaded))
            }
        }
    }

    /// Starts the client, with another spread of its reconnections if one is given. Its thread ends
    /// only after it has had a handle. Applications must not use it.
    ///
    /// # Errors
    ///
    /// If the thread cannot be started.
    #[doc(hidden)]
    pub fn start(self, reconnection_spread: Option<Duration>) -> io::Result<Arc<Dispatcher>> {
        let random = u128::from(draw_number()) << 64 | u128::from(draw_number());
        let is_replica = matches!(self.credentials.proof, Proof::OfReplica);
        let seed = if is_replica { Hello::id_of_replica(random) } else { random };
        let mut options = DispatchOptions::new(self.addresses, seed);
        options.zone = self.zone;
        options.writes_size_max = self.memory.map_or(u64::MAX, |it| it.bytes() / 2);
        options.login = self.credentials.login.clone();
        options.timeout = self.timeout.unwrap_or(options.timeout);
        options.reconnection_spread = reconnection_spread;
        match simulated::driver() {
            Some(drive) => Ok(drive(options, simulated::OwnedRuntime::start()?)),
            None => event_loop::start(options, Dialing::new(self.dialer, &self.credentials)),
        }
    }
}
