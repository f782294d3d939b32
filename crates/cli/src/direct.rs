//! Connects to the port of the members, as a worker does.

use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;
use std::time::Duration;

use quorate::error::RemoteError;
use quorate::security::SharedSecret;
use quorate::{Client, ClientCredentials, Connector, Error};

use crate::arguments::running::{DirectAccess, RunningCluster};
use crate::environment;
use crate::failure::Failure;

impl RunningCluster {
    pub(crate) fn connect(&self) -> Result<Client, Failure> {
        connect(&self.address, &self.access)
    }
}

/// Connects to the first member that responds. The addresses are separated by commas.
pub(crate) fn connect(addresses: &str, access: &DirectAccess) -> Result<Client, Failure> {
    let addresses: Vec<&str> = addresses.split(',').map(str::trim).collect();
    if let Some(invalid) = addresses.iter().find(|address| !is_address(address)) {
        let failure = Failure::usage(format!("\"{invalid}\" is not of the form HOST:PORT"));
        return Err(failure.advice("The address of a replica comes first, such as shop:2380."));
    }
    let login = access.identity.login()?;
    let mut refusal = None;
    for mut credentials in candidates(access)? {
        if let Some((name, password)) = &login {
            credentials = credentials.user(*name, password);
        }
        let connector = Connector::new(addresses.iter().copied(), credentials);
        match connector.timeout(CONNECT_TIMEOUT).connect().wait() {
            Ok(client) => return Ok(client.with_timeout(REQUEST_TIMEOUT)),
            Err(error) if is_about_secret(&error) => refusal = Some(error),
            Err(error) => return Err(error.into()),
        }
    }
    Err(refusal.expect("there is a candidate").into())
}

/// Returns whether a text has a port, and so cannot be a mistaken key or path.
pub(crate) fn is_address(text: &str) -> bool {
    let text = text.strip_prefix("http://").or(text.strip_prefix("https://")).unwrap_or(text);
    let authority = text.split('/').next().unwrap_or_default();
    let parts = authority.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

/// Returns the credentials to try, the most likely first.
fn candidates(access: &DirectAccess) -> Result<Vec<ClientCredentials>, Failure> {
    let read = |file: &Path| std::fs::read(file).map_err(|it| Failure::io("read", file, &it));
    let identity = &match access.secret_file.is_some() || environment::secret().is_some() {
        true => access.identity.clone(),
        false => environment::with_certificate(&access.identity),
    };
    match (&identity.cacert, identity.cert.as_ref().zip(identity.key.as_ref())) {
        (Some(authority), Some((certificate, key))) => {
            let [authority, certificate, key] = [read(authority)?, read(certificate)?, read(key)?];
            return Ok(vec![ClientCredentials::certificate(authority, certificate, key)]);
        }
        (Some(authority), None) => return Ok(vec![ClientCredentials::tls(read(authority)?)]),
        (None, Some(_)) => return Err(Failure::usage("--cert needs --cacert")),
        (None, None) => {}
    }
    let Some(secret) = secret(access)? else { return Ok(vec![ClientCredentials::insecure()]) };
    // A service may have kept the line end of its file, or not.
    let mut forms = vec![secret.trim_ascii().to_vec(), secret];
    forms.dedup();
    // Replicas derive the secret of their clients from their own, unless workers have one.
    let derived = forms.iter().map(|form| SharedSecret::new(form.clone()).for_replicas());
    let plain = forms.iter().filter(|form| form.len() >= SECRET_SIZE_MIN).cloned();
    Ok(derived.chain(plain).map(ClientCredentials::secret).collect())
}

fn secret(access: &DirectAccess) -> Result<Option<Vec<u8>>, Failure> {
    let Some(file) = &access.secret_file else {
        return Ok(environment::secret().map(|secret| secret.into_vec()));
    };
    // The argument may be the secret itself, so the message does not show it.
    let failure = |error| Failure::io("read", "--secret-file".as_ref(), &error);
    std::fs::read(file).map(Some).map_err(failure)
}

fn is_about_secret(error: &Error) -> bool {
    matches!(error, Error::Remote(RemoteError::Refused { reason, .. }) if reason.contains("secret"))
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Enough for an election, and for the deletion of a large prefix.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

const SECRET_SIZE_MIN: usize = 16;
