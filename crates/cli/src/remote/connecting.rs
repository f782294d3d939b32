//! Opens connections, with or without TLS.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use http::Uri;
use hyper_util::rt::TokioIo;
use quorate_pki::{Trust, certified_key, provider, read_bundle};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

use crate::arguments::Access;
use crate::failure::Failure;

/// Returns a channel that connects with its first call.
pub(super) fn channel(url: &str, access: &Access) -> Result<Channel, Failure> {
    let invalid = || Failure::usage(format!("{url} is not of the form http://HOST:PORT"));
    let uri: Uri = url.parse().map_err(|_| invalid())?;
    let host = uri.host().ok_or_else(invalid)?.trim_matches(['[', ']']).to_owned();
    let port = uri.port_u16().ok_or_else(invalid)?;
    let endpoint = Endpoint::from(uri.clone())
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    match uri.scheme_str() {
        Some("http") => return Ok(endpoint.connect_lazy()),
        Some("https") => {}
        _ => return Err(invalid()),
    }
    let name = ServerName::try_from(host.clone()).map_err(|_| invalid())?;
    let tls = TlsConnector::from(Arc::new(tls_config(access)?));
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
        let (tls, name, host) = (tls.clone(), name.clone(), host.clone());
        async move {
            let socket = TcpStream::connect((host, port)).await?;
            socket.set_nodelay(true)?;
            Ok::<_, io::Error>(TokioIo::new(tls.connect(name, socket).await?))
        }
    })))
}

fn tls_config(access: &Access) -> Result<ClientConfig, Failure> {
    let read = |path: &Path| fs::read(path).map_err(|error| Failure::io("read", path, &error));
    let unusable = |path: &Path, cause: &dyn std::error::Error| {
        Failure::usage(format!("cannot use {}: {cause}", path.display()))
    };
    let authorities = access.cacert.as_deref().ok_or_else(|| {
        Failure::usage("an https URL needs --cacert").advice("Give etcd's --trusted-ca-file.")
    })?;
    let trust = Trust::new(read_bundle(&read(authorities)?));
    let trust = Arc::new(trust.map_err(|error| unusable(authorities, &error))?);
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(Failure::new)?;
    // `Trust` verifies as strictly as etcd's clients do.
    let builder = builder.dangerous().with_custom_certificate_verifier(trust);
    let mut config = match (&access.cert, &access.key) {
        (Some(certificate), Some(key)) => {
            let private = PrivateKeyDer::from_pem_slice(&read(key)?);
            let private = private.map_err(|error| unusable(key, &error))?;
            let own = certified_key(read_bundle(&read(certificate)?), private);
            builder.with_client_cert_resolver(own.map_err(|error| unusable(certificate, &error))?)
        }
        _ => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// etcd disconnects clients that ping more often than every 5 seconds.
const PING_INTERVAL: Duration = Duration::from_secs(15);
const PING_TIMEOUT: Duration = Duration::from_secs(30);
