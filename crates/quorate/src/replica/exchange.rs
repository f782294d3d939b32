//! The reports that the threads of a transport and a supervisor pass to each other.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::replica::report::{Report, Verdict};

/// Responds to other replicas without waiting for the supervisor, which may be opening a member.
#[derive(Default)]
pub(crate) struct Exchange(Mutex<ExchangeState>);

#[derive(Default)]
struct ExchangeState {
    own: Option<Report>,
    /// By the address of the replica that each is meant for.
    verdicts: BTreeMap<String, Verdict>,
    arrivals: Arrivals,
}

/// What has arrived since the last step of the supervisor.
#[derive(Default)]
pub(crate) struct Arrivals {
    /// The last request of each address.
    pub(crate) requests: BTreeMap<String, Report>,
    /// The results of its own requests, with the addresses that were asked.
    pub(crate) results: Vec<(String, Result<Report, AskFailure>)>,
}

/// Why no report has come from an address, for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum AskFailure {
    /// No replica responds there.
    Absent(String),
    /// A replica with another name responds. It may be of this service before a renaming.
    OtherService(String),
    /// A process runs there, but one side does not trust the other.
    Refused(String),
    /// The request was not sent, for example because the name does not resolve.
    Blocked(String),
}

impl AskFailure {
    pub(crate) fn text(&self) -> String {
        let (Self::Absent(text)
        | Self::OtherService(text)
        | Self::Refused(text)
        | Self::Blocked(text)) = self;
        text.clone()
    }
}

impl Exchange {
    /// Returns the response to a contact request; `None` unless it comes from a replica.
    pub(crate) fn respond(&self, request: &[u8]) -> Option<Result<Bytes, String>> {
        Report::is_one(request).then(|| {
            let request = Report::from_bytes(request)?;
            let mut state = self.0.lock();
            let mut response = state.own.clone().ok_or("the replica is starting")?;
            let verdict = state.verdicts.get(&request.address);
            response.verdict =
                verdict.filter(|it| it.nonce == request.nonce).cloned().map(Box::new);
            if state.arrivals.requests.len() < REPLICAS_MAX {
                state.arrivals.requests.insert(request.address.clone(), request);
            }
            Ok(response.to_bytes())
        })
    }

    /// Takes the result of a request to `address`.
    pub(crate) fn complete(&self, address: String, result: Result<Bytes, AskFailure>) {
        let result =
            result.and_then(|response| Report::from_bytes(&response).map_err(AskFailure::Absent));
        self.0.lock().arrivals.results.push((address, result));
    }

    /// Returns whether a response comes from the replica of this service that has `address`.
    pub(crate) fn is_from(&self, address: &str, response: &[u8]) -> bool {
        let report = Report::from_bytes(response).ok().filter(|it| it.address == address);
        self.0.lock().own.as_ref().zip(report).is_some_and(|(own, it)| own.is_of_service(&it, &[]))
    }

    pub(crate) fn take_arrivals(&self) -> Arrivals {
        std::mem::take(&mut self.0.lock().arrivals)
    }

    pub(crate) fn publish(&self, own: Report, verdicts: BTreeMap<String, Verdict>) {
        let mut state = self.0.lock();
        state.own = Some(own);
        state.verdicts = verdicts;
    }
}

/// The number of replicas that one of them keeps track of.
pub(crate) const REPLICAS_MAX: usize = 2_048;
