//! Settings for connections that the application supplies.

use quorate_streams::{Dialer, HttpAddress};

use crate::address;
use crate::config::Config;

impl Config {
    /// Sets how the member opens its connections with [`Self::over_tcp`]: to its peers, to join,
    /// and to look for running members. Members still authenticate each other on them.
    ///
    /// With a dialer of the application, addresses may be any text without spaces and commas.
    /// Default: TCP, with an HTTP upgrade for an address like `http://host:port/quorate`.
    ///
    /// ```
    /// use std::os::unix::net::UnixStream;
    /// use quorate::{Config, Dialer, Security};
    ///
    /// let dialer = Dialer::new(|path, _timeout| Ok(UnixStream::connect(path)?.into()));
    /// let config = Config::new("data").at("/run/shop/a").over_tcp(Security::Insecure);
    /// config.dialer(dialer).without_listener().validate()?;
    /// # Ok::<(), quorate::error::ConfigError>(())
    /// ```
    #[must_use]
    pub fn dialer(mut self, dialer: Dialer) -> Self {
        self.dialer = dialer;
        self
    }

    /// Opens no port. The application accepts the connections of members and remote clients, and
    /// passes them to [`Operator::accept`](crate::Operator::accept). It excludes [`Self::listen`].
    ///
    /// Default: the member listens, unless its address is like `http://host:port/quorate`.
    ///
    /// ```
    /// # use quorate::{Config, Security};
    /// let config = Config::new("data").over_tcp(Security::Insecure).without_listener();
    /// assert!(config.listen("0.0.0.0:2380").validate().is_err());
    /// ```
    #[must_use]
    pub fn without_listener(mut self) -> Self {
        self.is_without_listener = true;
        self
    }

    /// Returns where a member with the addresses `own` listens; `None` if it opens no port.
    pub(crate) fn listen_address(&self, own: &str) -> Option<String> {
        let is_on_http = address::each(own).all(|it| HttpAddress::parse(it).is_some());
        let listens = !self.is_without_listener && !is_on_http;
        self.listen.clone().or_else(|| listens.then(|| address::for_tcp(own)))
    }
}
