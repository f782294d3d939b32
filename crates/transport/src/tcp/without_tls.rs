//! Replaces `tls` in builds without that feature. No connection is encrypted then, so these types
//! have no values.

use std::io;
use std::time::SystemTime;

use super::line::RawSocket;
use super::pace::WaitBudget;
use super::security::{PeerClaim, Side};
use crate::{TlsFault, TransportError};

pub(super) enum CertSource {}

pub(super) enum Session {}

impl CertSource {
    pub(super) fn establish(
        &self,
        _side: Side,
        _pace: WaitBudget,
        _line: RawSocket<'_>,
    ) -> io::Result<Session> {
        match *self {}
    }

    pub(super) fn failures(&self) -> u64 {
        match *self {}
    }

    pub(super) fn certificate_expiry(&self) -> Option<SystemTime> {
        match *self {}
    }
}

impl Session {
    pub(super) fn check(&self, _claim: &PeerClaim<'_>) -> Result<(), TlsFault> {
        match *self {}
    }

    pub(super) fn read(&self, _line: RawSocket<'_>, _bytes: &mut [u8]) -> io::Result<usize> {
        match *self {}
    }

    pub(super) fn write(&self, _line: RawSocket<'_>, _bytes: &[u8]) -> io::Result<usize> {
        match *self {}
    }

    pub(super) fn write_now(
        &self,
        _bytes: &[u8],
        _send: &dyn Fn(&[u8]) -> Option<usize>,
    ) -> Option<(usize, bool)> {
        match *self {}
    }

    pub(super) fn take_leave(&self, _line: RawSocket<'_>) {
        match *self {}
    }
}

/// Returns every error unchanged, since none is about TLS.
pub(super) fn explain(_peer: &str, error: io::Error) -> Result<TransportError, io::Error> {
    Err(error)
}
