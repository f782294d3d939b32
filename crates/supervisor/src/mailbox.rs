//! The reports that wait between two steps of a supervisor. The process shares the mailbox with the
//! threads of its transport, which respond while the supervisor may be opening a member.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::Instant;

use crate::archive::lease::Renewal;
use crate::report::verdict::{RenewalNotice, Verdict};
use crate::report::{Report, is_report};

/// Responds to other replicas, and keeps what they say.
#[derive(Default, Debug)]
pub struct Mailbox {
    published: Option<Publication>,
    arrivals: Arrivals,
}

/// What a replica responds until its next step.
#[derive(Debug)]
pub struct Publication {
    pub(crate) own: Report,
    /// By the address of the replica that each is meant for.
    pub(crate) verdicts: BTreeMap<String, Verdict>,
    pub(crate) renewal: Option<Renewal>,
}

/// What has arrived since the last step of the supervisor.
#[derive(Default, Debug)]
pub struct Arrivals {
    /// The last request of each address.
    pub(crate) requests: BTreeMap<String, Report>,
    /// The results of the replica's own requests, with the addresses that were asked.
    pub(crate) results: Vec<(String, AskResult)>,
}

/// The report of the replica that was asked, with its verdict if it leads.
pub(crate) type AskResult = Result<(Report, Option<Verdict>), AskFailure>;

/// Why no report has come from an address, for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AskFailure {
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

impl Mailbox {
    /// Returns the response to a contact request; `None` unless the request comes from a replica.
    /// `now` was read after its arrival, on a clock that is not behind that of the steps.
    pub fn respond(&mut self, request: &[u8], now: Instant) -> Option<Result<Bytes, String>> {
        is_report(request).then(|| self.respond_to_report(request, now))
    }

    fn respond_to_report(&mut self, request: &[u8], now: Instant) -> Result<Bytes, String> {
        let (request, _) = Report::from_bytes(request)?;
        let published = self.published.as_ref().ok_or("the replica is starting")?;
        let verdict = published.verdicts.get(&request.address);
        let verdict = verdict.filter(|verdict| verdict.nonce == request.nonce);
        if self.arrivals.requests.len() < REPLICAS_MAX {
            self.arrivals.requests.insert(request.address.clone(), request);
        }
        // The age is of this moment, because the last step may be long ago.
        let renewal = published.renewal.map(|renewal| RenewalNotice {
            generation: renewal.generation,
            age_ms: renewal.age_at(now).as_millis() as u64 + 1,
        });
        Ok(published.own.to_bytes(verdict.map(|verdict| Verdict { renewal, ..verdict.clone() })))
    }

    /// Takes the result of a request to `address`.
    pub fn complete(&mut self, address: String, result: Result<Bytes, AskFailure>) {
        let result =
            result.and_then(|response| Report::from_bytes(&response).map_err(AskFailure::Absent));
        self.arrivals.results.push((address, result));
    }

    /// Returns whether a response comes from the replica of this service that has `address`.
    pub fn is_from(&self, address: &str, response: &[u8]) -> bool {
        let Some(published) = &self.published else { return false };
        let Ok((report, _)) = Report::from_bytes(response) else { return false };
        report.address == address && published.own.is_of_service(&report, &[])
    }

    /// Returns what has arrived since the last call.
    pub fn take_arrivals(&mut self) -> Arrivals {
        std::mem::take(&mut self.arrivals)
    }

    /// Replaces what the replica responds.
    pub fn publish(&mut self, publication: Publication) {
        self.published = Some(publication);
    }
}

/// The number of replicas that one of them keeps track of.
pub(crate) const REPLICAS_MAX: usize = 2_048;
