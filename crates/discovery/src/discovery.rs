//! The description of a discovery, created before any request is sent.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::course::{Progress, SearchRun, SearchState};
use crate::credentials::Credentials;
use crate::dns::DnsLocation;
use crate::error::DiscoveryError;
use crate::token::TokenLocation;
use crate::{http, url};

/// How the members of a new cluster find each other.
///
/// Clones share their state: each can observe and cancel the search of any other.
///
/// ```
/// use std::time::Duration;
/// use quorate_discovery::Discovery;
///
/// let discovery = Discovery::url("https://discovery.example/5f3c").within(Duration::from_secs(9));
/// let watcher = discovery.clone();
/// assert_eq!(watcher.progress().found, 0);
/// watcher.cancel();
/// ```
#[derive(Clone)]
pub struct Discovery {
    way: Mechanism,
    within: Option<Duration>,
    proxy: Option<String>,
    shared: Arc<SearchState>,
}

#[derive(Clone, Debug)]
enum Mechanism {
    Url(String),
    Token(TokenLocation),
    Dns(DnsLocation),
}

/// The member that runs the discovery.
pub struct JoiningMember<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its peer URLs, each with `http://` or `https://`.
    pub urls: &'a [String],
    /// Its id in a cluster with the token [`Discovery::cluster_token`]: 16 hexadecimal digits.
    pub id: String,
    /// The most members that the cluster may have.
    pub size_max: usize,
    /// Its record of earlier attempts.
    pub registration: &'a mut dyn Registration,
}

impl std::fmt::Debug for JoiningMember<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoiningMember").finish_non_exhaustive()
    }
}

/// A member's durable record of its registration, which lets it continue if it is killed between
/// the registration and the bootstrap. A member that has lost its data must have lost this record,
/// too.
pub trait Registration {
    /// Returns whether the member has begun to register under this id, and was not refused.
    fn is_begun(&mut self, id: &str) -> bool;

    /// Records durably that the member begins to register, or that it was refused.
    ///
    /// # Errors
    ///
    /// If the record cannot be written. The member does not register then.
    fn note(&mut self, id: &str, begins: bool) -> io::Result<()>;
}

impl Discovery {
    /// Uses a discovery URL, like `--discovery` of etcd up to 3.6: a directory of keys in the v2
    /// API of any etcd (`http://HOST:2379/v2/keys/DIRECTORY`), or of a service in front of one. Its
    /// key `_config/size` contains the number of members.
    pub fn url(url: impl Into<String>) -> Self {
        Self::new(Mechanism::Url(url.into()))
    }

    /// Uses a token in the keys of an etcd, like `--discovery-token` and `--discovery-endpoints` of
    /// etcd from 3.6 on. The key `/_etcd/registry/TOKEN/_config/size` contains the number of
    /// members. The endpoints are URLs without a path, and are tried in turn. Requests are JSON
    /// over HTTP, or gRPC where that fails.
    pub fn token<E: Into<String>>(
        token: impl Into<String>,
        endpoints: impl IntoIterator<Item = E>,
    ) -> Self {
        let endpoints = endpoints.into_iter().map(Into::into).collect();
        Self::new(Mechanism::Token(TokenLocation {
            token: token.into(),
            endpoints,
            credentials: Credentials::default(),
            timeout: http::TIMEOUT,
        }))
    }

    /// Uses the SRV records of a domain, like `--discovery-srv` of etcd:
    /// `_etcd-server-ssl._tcp.DOMAIN` for members with `https`, `_etcd-server._tcp.DOMAIN` for the
    /// others. The records name all members, so no member waits for another. If members have
    /// records of both kinds, those with the scheme of this member's own URLs are used.
    pub fn dns(domain: impl Into<String>) -> Self {
        Self::new(Mechanism::Dns(DnsLocation::of(domain.into())))
    }

    fn new(way: Mechanism) -> Self {
        Self { way, within: None, proxy: None, shared: SearchState::new() }
    }

    /// Sets a suffix of the services for [`Self::dns`], like `--discovery-srv-name` of etcd, so
    /// that a domain can have several clusters. With `x`, the records are those of
    /// `_etcd-server-x._tcp.DOMAIN`.
    #[must_use]
    pub fn service_suffix(mut self, suffix: impl Into<String>) -> Self {
        if let Mechanism::Dns(records) = &mut self.way {
            records.suffix = suffix.into();
        }
        self
    }

    /// Sets the token for [`Self::dns`] that distinguishes the cluster from others of the same
    /// members, like `--initial-cluster-token` of etcd. Default `etcd-cluster`.
    #[must_use]
    pub fn with_token(mut self, token: impl Into<String>) -> Self {
        if let Mechanism::Dns(records) = &mut self.way {
            records.token = token.into();
        }
        self
    }

    /// Sets the name server for [`Self::dns`]. Default: those in the machine's configuration.
    #[must_use]
    pub fn name_server(mut self, address: SocketAddr) -> Self {
        if let Mechanism::Dns(records) = &mut self.way {
            records.servers = vec![address];
        }
        self
    }

    /// Sets the credentials for [`Self::token`]. Requests are then gRPC, and use no proxy.
    #[must_use]
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        if let Mechanism::Token(token) = &mut self.way {
            token.credentials = credentials;
        }
        self
    }

    /// Sets the time after which [`Self::token`] repeats a request, including the time to connect.
    /// Default 5 s.
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        if let Mechanism::Token(token) = &mut self.way {
            token.timeout = timeout;
        }
        self
    }

    /// Sets a timeout. Default: none, as with etcd; [`Self::cancel`] ends the search in any case.
    #[must_use]
    pub fn within(mut self, time: Duration) -> Self {
        self.within = Some(time);
        self
    }

    /// Uses an HTTP proxy. Default: none; the environment variables for proxies are ignored.
    #[must_use]
    pub fn through_proxy(mut self, url: impl Into<String>) -> Self {
        self.proxy = Some(url.into());
        self
    }

    /// Returns the progress of the running or latest search.
    pub fn progress(&self) -> Progress {
        self.shared.progress()
    }

    /// Cancels the search and all later ones: all clones fail with [`DiscoveryError::Cancelled`].
    pub fn cancel(&self) {
        self.shared.cancel();
    }

    /// Returns the token of the new cluster, which the ids of its members are derived from: the
    /// complete discovery URL, or the token.
    pub fn cluster_token(&self) -> &str {
        match &self.way {
            Mechanism::Url(url) => url,
            Mechanism::Token(token) => &token.token,
            Mechanism::Dns(records) => &records.token,
        }
    }

    /// Searches for the members of the cluster, and blocks until all are known. Returns them in the
    /// format of etcd's `--initial-cluster`, including the joining member.
    ///
    /// # Errors
    ///
    /// [`DiscoveryError`]. Temporary failures are retried.
    pub fn find(&self, joiner: JoiningMember<'_>) -> Result<String, DiscoveryError> {
        let mut course = SearchRun::begin(self.shared.clone(), self.within);
        let agent = http::agent(self.proxy.as_deref())?;
        match &self.way {
            Mechanism::Url(url) => url::find(url, agent, &mut course, joiner),
            Mechanism::Token(token) => token.find(agent, &mut course, joiner),
            Mechanism::Dns(records) => records.find(&mut course, &joiner),
        }
    }
}

impl fmt::Debug for Discovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Discovery({:?})", self.way)
    }
}
