//! A connection until its client is known.

use std::io;

use quorate_client::remote::channel::{Channel, Protection};
#[cfg(feature = "tls-no-provider")]
use quorate_pki::server::{ReloadedTls, ServerTls};
use quorate_types::Instant;

use crate::config::Config;
use crate::error::ConfigError;
use crate::member::remote::ClientIdentity;

/// What all handshakes share.
#[derive(Clone)]
pub(crate) struct Acceptor {
    pub(super) protection: Protection,
    heeds_users: bool,
    #[cfg(feature = "tls-no-provider")]
    pub(crate) tls: Option<std::sync::Arc<ReloadedTls<ServerTls>>>,
}

impl Acceptor {
    /// Returns `None` if the member serves no remote clients.
    pub(crate) fn new(config: &Config) -> Result<Option<Self>, ConfigError> {
        let Some(settings) = &config.remote_clients else { return Ok(None) };
        #[cfg(feature = "tls-no-provider")]
        settings.warn_of_weak_secret();
        Ok(Some(Self {
            protection: settings.protection(),
            heeds_users: settings.heeds_users,
            #[cfg(feature = "tls-no-provider")]
            tls: settings.load_tls(&config.network)?,
        }))
    }
}

pub(super) struct Handshake {
    pub(super) channel: Channel,
    pub(super) begun: Instant,
    pub(super) is_queued: bool,
    is_agreed: bool,
}

pub(super) enum HandshakeStep {
    /// The socket has to become ready.
    Blocked,
    /// Another step can follow at once.
    Advanced,
    Complete(ClientIdentity),
}

impl Handshake {
    pub(super) fn new(channel: Channel, begun: Instant) -> Self {
        Self { channel, begun, is_queued: false, is_agreed: false }
    }

    /// Reads once, and responds.
    pub(super) fn step(&mut self, acceptor: &Acceptor) -> io::Result<HandshakeStep> {
        if !self.is_agreed {
            let mut byte = [0];
            if self.channel.read(&mut byte)? == 0 {
                return Ok(HandshakeStep::Blocked);
            }
            let own = [acceptor.protection as u8];
            if self.channel.write(&own)? == 0 || byte != own {
                return Err(io::Error::other("it has another kind of credentials"));
            }
            self.is_agreed = true;
            #[cfg(feature = "tls-no-provider")]
            if let Some(files) = &acceptor.tls {
                let config = files.current().map_err(io::Error::other)?.config.clone();
                let tls = rustls::ServerConnection::new(config).map_err(io::Error::other)?;
                self.channel.tls = Some(Box::new(tls.into()));
            }
        }
        Ok(match self.channel.shake_hands()? {
            None => HandshakeStep::Blocked,
            Some(false) => HandshakeStep::Advanced,
            #[cfg(feature = "tls-no-provider")]
            Some(true) if acceptor.tls.is_some() => HandshakeStep::Complete(self.accept(acceptor)?),
            Some(true) if acceptor.heeds_users => HandshakeStep::Complete(ClientIdentity::Guest),
            Some(true) => HandshakeStep::Complete(ClientIdentity::Application),
        })
    }

    /// Identifies the client after the handshake of TLS, and notifies it.
    #[cfg(feature = "tls-no-provider")]
    fn accept(&mut self, acceptor: &Acceptor) -> io::Result<ClientIdentity> {
        let tls = self.channel.tls.as_ref();
        let identity = match tls.and_then(|tls| tls.peer_certificates()?.first()) {
            None => Some(ClientIdentity::Anonymous),
            Some(_) if acceptor.protection == Protection::Secret => {
                Some(ClientIdentity::Application)
            }
            Some(der) => quorate_pki::Certificate::parse(der).ok().and_then(|certificate| {
                let name = certificate.common_name().filter(|name| !name.is_empty())?;
                Some(ClientIdentity::User(name.to_owned()))
            }),
        };
        let verdict = identity.as_ref().map_or(0, |_| quorate_client::remote::channel::ACCEPTED);
        self.channel.write(&[verdict])?;
        identity.ok_or_else(|| io::Error::other("its certificate has no common name"))
    }
}
