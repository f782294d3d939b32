//! HTTP requests and responses.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

/// Connections to one server.
pub(crate) struct Exchange {
    runtime: Runtime,
    client: Client<HttpConnector, Full<Bytes>>,
    url: String,
}

/// A streamed response.
pub(crate) struct Lines {
    response: Response<Incoming>,
    /// Start of the next lines, as received so far.
    begun: Vec<u8>,
}

impl Lines {
    pub(crate) fn status(&self) -> StatusCode {
        self.response.status()
    }

    pub(crate) fn headers(&self) -> &HeaderMap {
        self.response.headers()
    }

    fn take_begun(&mut self) -> Option<Vec<u8>> {
        let end = self.begun.iter().position(|byte| *byte == b'\n')?;
        let rest = self.begun.split_off(end + 1);
        Some(std::mem::replace(&mut self.begun, rest))
    }
}

impl Exchange {
    pub(crate) fn new(url: &str) -> Result<Self, String> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("no runtime: {error}"))?;
        let client = Client::builder(TokioExecutor::new()).build_http();
        Ok(Self { runtime, client, url: url.to_owned() })
    }

    /// Sends a request to a path of this server, and waits for the whole response.
    pub(crate) fn call(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, HeaderMap, String), String> {
        let (head, body) = self.send(request)?.into_parts();
        let body = self.in_time(async { Ok(body.collect().await?.to_bytes()) })?;
        let body = String::from_utf8(body.into()).map_err(|error| error.to_string())?;
        Ok((head.status, head.headers, body))
    }

    /// Sends a request that returns a stream of lines.
    pub(crate) fn open(&self, request: Request<Full<Bytes>>) -> Result<Lines, String> {
        Ok(Lines { response: self.send(request)?, begun: Vec::new() })
    }

    /// Returns the next line; `None` after the last one.
    pub(crate) fn next(&self, lines: &mut Lines) -> Result<Option<Value>, String> {
        loop {
            if let Some(line) = lines.take_begun() {
                let read = serde_json::from_slice(&line);
                return read.map_err(|error| format!("{line:?}: {error}"));
            }
            let frame =
                self.in_time(async { Ok(lines.response.body_mut().frame().await.transpose()?) })?;
            match frame {
                Some(frame) => lines.begun.extend(frame.data_ref().into_iter().flatten()),
                None if lines.begun.is_empty() => return Ok(None),
                // An error in place of the first line has no line end.
                None => lines.begun.push(b'\n'),
            }
        }
    }

    fn send(&self, mut request: Request<Full<Bytes>>) -> Result<Response<Incoming>, String> {
        let uri = format!("{}{}", self.url, request.uri()).parse::<Uri>();
        *request.uri_mut() = uri.map_err(|error| error.to_string())?;
        self.in_time(async { Ok(self.client.request(request).await?) })
    }

    fn in_time<T>(
        &self,
        work: impl Future<Output = Result<T, ExchangeError>>,
    ) -> Result<T, String> {
        self.runtime.block_on(async {
            match tokio::time::timeout(CALL_TIMEOUT, work).await {
                Ok(result) => result.map_err(|error| error.to_string()),
                Err(_) => Err("no answer in time".to_owned()),
            }
        })
    }
}

type ExchangeError = Box<dyn std::error::Error>;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
