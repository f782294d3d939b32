//! The calls that only a gateway of Quorate serves. `console/types.d.ts` there describes them.

use serde_json::{Value, json};
use tonic::{Code, Status};

use super::{CALL_TIMEOUT, LONG_TIMEOUT, Remote, StopReason, timed_out};
use crate::arguments::running::RunningCluster;
use crate::failure::Failure;

impl Remote {
    /// Returns the cluster as the first member with a quorum sees it, or else the first that
    /// responds.
    pub(crate) fn cluster(cluster: &RunningCluster) -> Result<Value, Failure> {
        let mut remote = Self::new(&cluster.url, &cluster.access)?;
        let mut results = Vec::new();
        for _ in 0..remote.urls.len() {
            match remote.log_in().and_then(|()| Ok(remote.send("cluster", &json!({}))?)) {
                Ok(view) if !view["tolerance"].is_null() => return Ok(view),
                Err(stop) if !stop.is_temporary() => return Err(remote.explained(stop)),
                result => results.push(result.map_err(|stop| remote.explained(stop))),
            }
            remote.rotate()?;
        }
        results.into_iter().min_by_key(Result::is_err).expect("there is a URL")
    }

    /// Makes one call, and never repeats it.
    pub(crate) fn operate(&self, call: &str, request: &Value) -> Result<Value, Failure> {
        self.send(call, request).map_err(|status| match StopReason::from(status) {
            stop if call == "undo" && stop.is_temporary() => self
                .failure(stop)
                .advice("The undo may have been made; `quorate history` shows it."),
            stop => self.explained(stop),
        })
    }

    fn send(&self, call: &str, request: &Value) -> Result<Value, Status> {
        let method = format!("quorate.Operations/{call}");
        let timeout = if call == "cluster" { CALL_TIMEOUT } else { LONG_TIMEOUT };
        let response = self.connection.call::<String>(&method, request.to_string());
        let response = self.within(timeout, response).unwrap_or_else(timed_out)?;
        serde_json::from_str(&response)
            .map_err(|it| Status::data_loss(format!("bad response: {it}")))
    }

    fn explained(&self, stop: StopReason) -> Failure {
        let code = if let StopReason::Call(status) = &stop { status.code() } else { Code::Ok };
        let failure = self.failure(stop);
        match code {
            Code::Unimplemented => failure.advice("This needs a member of Quorate 0.1.2 or later."),
            Code::PermissionDenied => {
                failure.advice("Give a prefix for which the user has rights.")
            }
            Code::Aborted => failure.advice("Add --conflicts skip, or --conflicts overwrite."),
            _ => failure,
        }
    }
}
