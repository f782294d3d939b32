//! Opens and secures a connection. This blocks, so each attempt has a thread.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use quorate_runtime::threads::draw_number;
use quorate_streams::{CLIENT_PREFACE, CLIENTS_NOT_SERVED, Dialer};

use super::channel::Channel;
use super::credentials::ClientCredentials;
use crate::dispatch::LinkFailure;

/// What all attempts of a client share.
pub(super) struct Dialing {
    dialer: Dialer,
    credentials: ClientCredentials,
    /// Invalid credentials refuse every attempt.
    #[cfg(feature = "tls-no-provider")]
    tls: Option<std::sync::Arc<quorate_streams::tls::ReloadedTls<rustls::ClientConfig>>>,
}

impl Dialing {
    pub(super) fn new(dialer: Dialer, credentials: &ClientCredentials) -> Self {
        Self {
            dialer,
            credentials: credentials.clone(),
            #[cfg(feature = "tls-no-provider")]
            tls: super::tls::settings(&credentials.proof),
        }
    }

    /// Tries `addresses`, which commas separate, while the connection is wanted. The records of one
    /// name are tried in random order.
    pub(super) fn open(
        &self,
        addresses: &str,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Channel, LinkFailure> {
        #[cfg(feature = "tls-no-provider")]
        self.tls_config()?;
        let mut failed = None;
        let mut note = |cause| {
            // The member refuses only if all its records do.
            if !matches!(failed, Some(LinkFailure::Broken(_))) {
                failed = Some(cause);
            }
        };
        for address in addresses.split(',').map(str::trim) {
            let resolved = self.dialer.resolve(address).map_err(|error| note(failure(error)));
            let mut records = resolved.unwrap_or_default();
            records.sort_by_cached_key(|_| draw_number());
            for record in records.iter().take_while(|_| is_wanted()) {
                match self.open_record(address, record) {
                    Ok(channel) => return Ok(channel),
                    Err(cause) => note(cause),
                }
            }
        }
        Err(failed.unwrap_or_else(|| LinkFailure::Broken("the name has no address".to_owned())))
    }

    #[cfg_attr(
        not(feature = "tls-no-provider"),
        expect(unused_variables, reason = "only TLS asks")
    )]
    fn open_record(&self, address: &str, record: &str) -> Result<Channel, LinkFailure> {
        let socket = self.dialer.dial(record, DIAL_TIMEOUT).map_err(failure)?;
        let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT)).map_err(failure)?;
        socket.set_write_timeout(Some(HANDSHAKE_TIMEOUT)).map_err(failure)?;
        let mut channel = Channel::plain(socket);
        let own = self.credentials.protection() as u8;
        channel.write(&[&CLIENT_PREFACE[..], &[own]].concat()).map_err(failure)?;
        let other = read_byte(&mut channel, deadline).map_err(failure)?;
        if other != own {
            return Err(LinkFailure::Refused(mismatch(own, other)));
        }
        #[cfg(feature = "tls-no-provider")]
        if let Some(config) = &self.tls_config()? {
            let failure = |error: io::Error| match error.get_ref().and_then(|it| it.downcast_ref())
            {
                Some(error) => {
                    LinkFailure::Refused(super::tls::in_words(error, &self.credentials.proof))
                }
                None => failure(error),
            };
            let begun = super::tls::begin(config, address).map_err(io::Error::other);
            channel.tls = Some(begun.map_err(failure)?);
            while channel.shake_hands().map_err(failure)? != Some(true) {
                check_deadline(deadline).map_err(failure)?;
            }
            // In TLS 1.3, the client's handshake ends before the member has checked it.
            if read_byte(&mut channel, deadline).map_err(failure)? != super::channel::ACCEPTED {
                let cause = "the client's certificate has no common name";
                return Err(LinkFailure::Refused(cause.to_owned()));
            }
        }
        Ok(channel)
    }

    #[cfg(feature = "tls-no-provider")]
    fn tls_config(&self) -> Result<Option<std::sync::Arc<rustls::ClientConfig>>, LinkFailure> {
        let latest = self.tls.as_ref().map(|tls| tls.latest()).transpose();
        latest.map_err(|error| LinkFailure::Refused(error.to_string()))
    }
}

fn read_byte(channel: &mut Channel, deadline: Instant) -> io::Result<u8> {
    let mut byte = [0];
    while channel.read(&mut byte)? == 0 {
        check_deadline(deadline)?;
    }
    Ok(byte[0])
}

fn check_deadline(deadline: Instant) -> io::Result<()> {
    if Instant::now() < deadline { Ok(()) } else { Err(ErrorKind::TimedOut.into()) }
}

fn mismatch(own: u8, other: u8) -> String {
    let names = ["no encryption", "a client secret", "TLS with certificates"];
    match names.get(usize::from(other)) {
        Some(other) => {
            format!("the member expects {other}, but the client uses {}", names[usize::from(own)])
        }
        None if other == CLIENTS_NOT_SERVED => {
            "the member serves no remote clients at this address".to_owned()
        }
        None => "the other side is not a member of Quorate".to_owned(),
    }
}

fn failure(error: io::Error) -> LinkFailure {
    LinkFailure::Broken(error.to_string())
}

/// Allows for one lost packet, and leaves time for the other records of a name.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);

/// Ends the thread of an attempt that the dispatcher has given up.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
