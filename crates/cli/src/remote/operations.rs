//! The calls that only a gateway of Quorate serves. `console/types.d.ts` there describes them.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use tonic::{Code, Status};

use super::{CALL_TIMEOUT, LONG_TIMEOUT, Remote, StopReason, timed_out};
use crate::arguments::ClusterAccess;
use crate::failure::Failure;
use crate::operations::{CHOOSE_RULE, UNDO_UNKNOWN};

impl Remote {
    /// Returns the cluster as the first member with a quorum sees it, or else the first that
    /// responds.
    pub(crate) fn cluster(urls: &str, access: &ClusterAccess) -> Result<Value, Failure> {
        let (sender, receiver) = mpsc::channel();
        for (url, index) in urls.split(',').zip(0..) {
            let mut remote = Self::new(url, access)?;
            let sender = sender.clone();
            thread::spawn(move || {
                thread::sleep(HEAD_START * index);
                let view = remote.log_in().and_then(|()| Ok(remote.send("cluster", &json!({}))?));
                let _unless_ended = sender.send(view.map_err(|stop| remote.explained(stop)));
            });
        }
        drop(sender);
        let mut best = Err(Failure::new("no member responds"));
        let mut timeout = LONG_TIMEOUT;
        while let Ok(result) = receiver.recv_timeout(timeout) {
            match result {
                Ok(view) if !view["tolerance"].is_null() => return Ok(view),
                result => best = best.or(result),
            }
            timeout = if best.is_ok() { BETTER_VIEW_TIMEOUT } else { timeout };
        }
        best
    }

    /// Makes one call, and never repeats it.
    pub(crate) fn operate(&self, call: &str, request: &Value) -> Result<Value, Failure> {
        self.send(call, request).map_err(|status| match StopReason::from(status) {
            stop if call == "undo" && stop.is_temporary() => {
                self.failure(stop).advice(UNDO_UNKNOWN)
            }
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
        let is_about_user = ["user name", "auth"].iter().any(|it| failure.message().contains(it));
        match code {
            Code::Unimplemented => {
                failure.advice("This needs a member of Quorate, of release 0.1.4 or later.")
            }
            Code::PermissionDenied => {
                failure.advice("Give a prefix for which the user has rights.")
            }
            Code::InvalidArgument | Code::Unauthenticated if is_about_user => {
                failure.advice("Give a valid --user, or a certificate.")
            }
            Code::Aborted => failure.advice(CHOOSE_RULE),
            _ => failure,
        }
    }
}

/// Each member is asked so much earlier than the next, so that a silent one delays nothing.
const HEAD_START: Duration = Duration::from_millis(500);

/// How long the other members may take once one without a quorum has responded.
const BETTER_VIEW_TIMEOUT: Duration = Duration::from_secs(5);
