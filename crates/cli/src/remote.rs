//! A client of a running etcd, or of a member's gateway.

pub(crate) mod messages;
mod operations;

use std::fs::File;
use std::io::Write as _;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use prost::Message;
use quorate_discovery::Credentials;
use quorate_discovery::grpc::{Connection, SetupError, WatchRequest};
use quorate_discovery::v2_keys::may_have_v2_keys;
use quorate_kv_api::{RangeRequest, RangeResponse, ResponseHeader};
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Uri;
use tonic::{Code, Status, Streaming};

use crate::arguments::ClusterAccess;
use crate::failure::Failure;
use crate::progress;
use messages::{SnapshotPart, WatchResponse};

/// A blocking client of one cluster.
pub(crate) struct Remote {
    connection: Connection,
    runtime: Runtime,
    /// The members; the first one is in use.
    urls: Vec<String>,
    access: ClusterAccess,
}

/// The reason why work with a cluster has ended.
pub(crate) enum StopReason {
    /// The cluster has refused a call, or cannot be reached.
    Call(Status),
    Failed(Failure),
}

impl Remote {
    /// Connects to the first member that responds. The URLs are separated by commas.
    pub(crate) fn connect(urls: &str, access: &ClusterAccess) -> Result<Self, Failure> {
        let (sender, receiver) = mpsc::channel();
        let mut urls: Vec<&str> = urls.split(',').collect();
        let mut asked = 0;
        let mut failed = 0;
        loop {
            if asked < urls.len() {
                let mut remote = Self::new(&urls.join(","), access)?;
                let sender = sender.clone();
                thread::spawn(move || {
                    let result = remote.log_in().and_then(|()| remote.check_quorum());
                    let _unless_ended = sender.send((remote, result));
                });
                urls.rotate_left(1);
                asked += 1;
            }
            let Ok((remote, result)) = receiver.recv_timeout(SILENCE_MAX) else { continue };
            let Err(stop) = result else { return Ok(remote) };
            failed += 1;
            if failed == urls.len() || !stop.is_temporary() {
                return Err(remote.failure(stop));
            }
        }
    }

    /// Creates a client that has sent nothing yet.
    fn new(urls: &str, access: &ClusterAccess) -> Result<Self, Failure> {
        let runtime = runtime()?;
        let urls: Vec<String> = urls.split(',').map(|url| url.trim().to_owned()).collect();
        let connection = connection(&runtime, &urls[0], access)?;
        Ok(Self { connection, runtime, urls, access: access.clone() })
    }

    /// Connects to the next member, and logs in again.
    pub(crate) fn reconnect(&mut self) -> Result<(), StopReason> {
        self.rotate()?;
        self.log_in()?;
        self.check_quorum()
    }

    fn rotate(&mut self) -> Result<(), Failure> {
        self.urls.rotate_left(1);
        self.connection = connection(&self.runtime, self.url(), &self.access)?;
        Ok(())
    }

    pub(crate) fn url(&self) -> &str {
        &self.urls[0]
    }

    /// Returns the connection and its runtime, for concurrent calls.
    pub(crate) fn parts(&self) -> (&Connection, &Runtime) {
        (&self.connection, &self.runtime)
    }

    /// Calls a method such as `KV/Range`.
    pub(crate) fn call<Out: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<Out, Status> {
        let timeout = if method.starts_with("Maintenance") { LONG_TIMEOUT } else { CALL_TIMEOUT };
        self.within(timeout, self.connection.call(method, request)).unwrap_or_else(timed_out)
    }

    /// Opens a watch of all keys.
    pub(crate) fn watch(&self, start_revision: i64) -> Result<Streaming<WatchResponse>, Status> {
        let all = WatchRequest::new(("\0".into(), "\0".into()), start_revision, true);
        // Otherwise a member that is cut off from its cluster would just send no events.
        let connection = self.connection.requiring_leader();
        self.within(LONG_TIMEOUT, connection.stream("Watch/Watch", all, true))
            .unwrap_or_else(timed_out)
    }

    /// Runs a future; `None` if it takes longer than `timeout`.
    pub(crate) fn within<T>(&self, timeout: Duration, work: impl Future<Output = T>) -> Option<T> {
        self.runtime.block_on(async { tokio::time::timeout(timeout, work).await.ok() })
    }

    /// Returns the header of a linearizable read: the id and current revision of the cluster.
    pub(crate) fn header(&self) -> Result<ResponseHeader, Status> {
        let read = RangeRequest { count_only: true, ..RangeRequest::key("\0") };
        Ok(self.call::<RangeResponse>("KV/Range", read)?.header)
    }

    /// Returns whether the member's v2 API has keys, or may have some.
    pub(crate) fn may_have_v2_keys(&self) -> Result<bool, Failure> {
        let url = self.url();
        may_have_v2_keys(url, &credentials(url, &self.access)?)
            .map_err(|error| Failure::new(format!("cannot ask {url} for its v2 keys: {error}")))
    }

    /// Writes a snapshot of the member into `file`.
    pub(crate) fn download(&self, mut file: &File) -> Result<(), StopReason> {
        let bar = progress::bar("downloading", 0);
        let parts = self.connection.stream::<SnapshotPart>("Maintenance/Snapshot", (), false);
        let mut parts = self.within(LONG_TIMEOUT, parts).unwrap_or_else(timed_out)?;
        while let Some(part) =
            self.within(LONG_TIMEOUT, parts.message()).unwrap_or_else(timed_out)?
        {
            file.write_all(&part.blob).map_err(|error| {
                let failure = Failure::new(format!("cannot save the snapshot: {error}"));
                failure.advice("Free some space. --scratch moves temporary copies.")
            })?;
            bar.inc(part.blob.len() as u64);
            bar.set_length(bar.position().saturating_add(part.remaining_bytes));
        }
        Ok(())
    }

    pub(crate) fn failure(&self, stop: StopReason) -> Failure {
        let status = match stop {
            StopReason::Call(status) => status,
            StopReason::Failed(failure) => return failure,
        };
        let cause = std::error::Error::source(&status).map(Failure::of);
        let text = cause.as_ref().map_or(status.message(), Failure::message);
        let failure = Failure::new(format!("{}: {text}", self.url()));
        let is_denied = ["user name", "auth", "permission"].iter().any(|it| text.contains(it));
        if cause.is_some() {
            failure.advice(
                "Check that it is a client URL, its scheme, and --cacert, --cert, --key. The port \
                 of replicas is given as HOST:PORT, without a scheme.",
            )
        } else if is_denied {
            failure.advice("Give --user, or a certificate, of a user with the role root.")
        } else {
            failure
        }
    }

    fn log_in(&mut self) -> Result<(), StopReason> {
        if let Some((name, password)) = self.access.login()? {
            let login = self.connection.log_in(name, &password);
            self.connection = self.within(CALL_TIMEOUT, login).unwrap_or_else(timed_out)?;
        }
        Ok(())
    }

    fn check_quorum(&self) -> Result<(), StopReason> {
        match self.header() {
            // The user may have the keys that it needs, but not this one.
            Err(status) if status.code() != Code::PermissionDenied => Err(status.into()),
            _ => Ok(()),
        }
    }
}

impl StopReason {
    /// Returns whether another attempt, maybe at another member, can succeed.
    pub(crate) fn is_temporary(&self) -> bool {
        use Code::{Cancelled, DeadlineExceeded, Internal, Unauthenticated, Unavailable, Unknown};
        let Self::Call(status) = self else { return false };
        // Some calls of etcd report these, and a lack of permissions, with the code `Unknown`.
        let old_tokens = ["invalid auth token", "auth store is old", "revision in header is old"];
        let is_old_token = old_tokens.iter().any(|text| status.message().contains(text));
        let codes = [Cancelled, DeadlineExceeded, Internal, Unauthenticated, Unavailable, Unknown];
        let is_of_connection =
            codes.contains(&status.code()) && !status.message().contains("auth: ");
        is_of_connection || is_old_token
    }
}

impl From<Status> for StopReason {
    fn from(status: Status) -> Self {
        Self::Call(status)
    }
}

impl From<Failure> for StopReason {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<quorate::backup::BackupError> for StopReason {
    fn from(error: quorate::backup::BackupError) -> Self {
        Self::Failed(error.into())
    }
}

pub(crate) fn runtime() -> Result<Runtime, Failure> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    runtime.map_err(|error| Failure::new(format!("cannot start a thread: {error}")))
}

fn credentials(url: &str, access: &ClusterAccess) -> Result<Credentials, Failure> {
    let invalid = || invalid_url(url);
    let uri = url.parse::<Uri>().ok().filter(|uri| uri.port().is_some()).ok_or_else(invalid)?;
    let mut credentials = Credentials::default();
    match (uri.scheme_str(), &access.cacert) {
        (Some("http"), _) => {}
        (Some("https"), Some(authorities)) => credentials = credentials.trusting(authorities),
        (Some("https"), None) => {
            let failure = Failure::usage("an https URL needs --cacert");
            return Err(failure.advice("Give etcd's --trusted-ca-file."));
        }
        _ => return Err(invalid()),
    }
    if let (Some(certificate), Some(key)) = (&access.cert, &access.key) {
        credentials = credentials.certificate(certificate, key);
    }
    Ok(credentials)
}

fn invalid_url(url: &str) -> Failure {
    Failure::usage(format!("{url} is not of the form http://HOST:PORT"))
}

fn connection(runtime: &Runtime, url: &str, access: &ClusterAccess) -> Result<Connection, Failure> {
    let credentials = credentials(url, access)?;
    let _inside = runtime.enter();
    Connection::new(url, &credentials, CONNECT_TIMEOUT, RESPONSE_SIZE_MAX).map_err(|error| {
        match error {
            SetupError::InvalidUrl => invalid_url(url),
            SetupError::Read(file, cause) => Failure::io("read", &file, &cause),
            SetupError::Unusable(detail) => Failure::usage(format!("cannot use {detail}")),
        }
    })
}

fn timed_out<T>() -> Result<T, Status> {
    Err(Status::deadline_exceeded("no response in time"))
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// If a member is silent for so long, the next one is asked, too.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// For calls that read the whole store. Pings detect a lost member much earlier.
const LONG_TIMEOUT: Duration = Duration::from_hours(1);

/// Above the largest value that can be imported, and the list of millions of leases.
const RESPONSE_SIZE_MAX: usize = 128 << 20;
