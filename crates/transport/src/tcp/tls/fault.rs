//! Conversion of TLS errors into [`TlsFault`].

use std::io;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, Error};

use crate::{TlsFault, TransportError};

/// Converts an error on a connection with `peer`, if it is about TLS; returns other errors
/// unchanged.
pub(in crate::tcp) fn explain(peer: &str, error: io::Error) -> Result<TransportError, io::Error> {
    let inner = error.get_ref();
    let known = inner.and_then(|inner| inner.downcast_ref::<TlsFault>().copied());
    let tls = inner.and_then(|inner| inner.downcast_ref::<Error>());
    let peer = peer.to_owned();
    if let Some(fault) = known {
        return Ok(TransportError::Untrusted { peer, fault, cause: None });
    }
    let Some(tls) = tls else { return Err(error) };
    if let Error::AlertReceived(alert) = tls {
        let fault = fault_of_alert(*alert);
        return Ok(TransportError::Distrusted { peer, fault, cause: Some(Arc::new(error)) });
    }
    let fault = fault_of(tls);
    Ok(TransportError::Untrusted { peer, fault, cause: Some(Arc::new(error)) })
}

/// Returns why this member refuses the other.
pub(super) fn fault_of(error: &Error) -> TlsFault {
    match error {
        Error::NoCertificatesPresented => TlsFault::NoCertificate,
        Error::InvalidCertificate(error) => match error {
            CertificateError::UnknownIssuer => TlsFault::UnknownAuthority,
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                TlsFault::Expired
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                TlsFault::NotYetValid
            }
            CertificateError::Revoked => TlsFault::Revoked,
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                TlsFault::WrongUsage
            }
            _ => TlsFault::InvalidCertificate,
        },
        _ => TlsFault::Broken,
    }
}

/// Returns why the other member refuses this one.
fn fault_of_alert(alert: AlertDescription) -> TlsFault {
    match alert {
        AlertDescription::UnknownCA => TlsFault::UnknownAuthority,
        AlertDescription::CertificateExpired => TlsFault::OutOfDate,
        AlertDescription::CertificateRequired => TlsFault::NoCertificate,
        AlertDescription::CertificateRevoked => TlsFault::Revoked,
        AlertDescription::UnsupportedCertificate => TlsFault::WrongUsage,
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            TlsFault::InvalidCertificate
        }
        _ => TlsFault::Broken,
    }
}
