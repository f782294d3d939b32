//! A client of a store without consensus, so that all work of a call is done by its thread.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::backend::{Backend, WatchPermit};
use quorate::monitoring::{Consensus, Status};
use quorate::{Client, Node, Pending};
use quorate_kv_api::expiry::TickRequest;
use quorate_kv_api::{
    COMMANDS_VERSION, Caller, Command, CommandResponse, Constraint, KeySpan, KvError, Limits,
    Query, Response, ResponseHeader, WatchUpdate,
};

use super::subject::{Kind, Subject};

/// Serves each request on the thread of its caller.
pub(super) struct DirectBackend {
    pub(super) subject: Mutex<Subject>,
    pub(super) traffic: Mutex<Traffic>,
    limits: Limits,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Traffic {
    pub(super) quorum_reads: u64,
    pub(super) commands: u64,
    pub(super) log_size: u64,
}

impl DirectBackend {
    /// Opens a store, and a client with the timers of `node`.
    pub(super) fn open(kind: Kind, node: &Node) -> (Client, Arc<Self>) {
        let subject = Subject::new(kind).into();
        let backend =
            Arc::new(Self { subject, traffic: Mutex::default(), limits: Limits::default() });
        (Client::over(backend.clone(), node.runtime(), Duration::from_mins(10)), backend)
    }

    /// Starts the new timers, as a leader does ten times a second.
    pub(super) fn tick(&self) {
        let mut subject = self.subject.lock().expect(INTACT);
        let clock = subject.store.reader().expiry_clock();
        subject.apply(TickRequest {
            previous_ms: clock.time_ms,
            time_ms: clock.time_ms + 100,
            serial_last: clock.serial_last,
            ..TickRequest::default()
        });
    }
}

impl Backend for DirectBackend {
    fn submit(&self, command: Command, _: Duration) -> Pending<Response> {
        let mut traffic = self.traffic.lock().expect(INTACT);
        traffic.commands += 1;
        traffic.log_size += command.encoded_len() as u64;
        Pending::ready(Ok(self.subject.lock().expect(INTACT).apply(command).into()))
    }

    fn query(&self, query: Query, _: Duration) -> Pending<Response> {
        let reader = self.subject.lock().expect(INTACT).store.reader();
        let response = match query {
            Query::Range(read) => {
                self.traffic.lock().expect(INTACT).quorum_reads +=
                    u64::from(!read.range.serializable);
                match read.is_part {
                    true => reader.range_part(&read.range).map(Response::Range),
                    false => reader.range(&read.range).map(Response::Range),
                }
            }
            Query::ReadTxn(txn) => reader.txn(&txn).map(|found| CommandResponse::Txn(found).into()),
            Query::View(query) => reader.query_view().expect("the disk works").read(&query),
            // No call waits for a later change.
            Query::Watch(query) | Query::WatchNow(query) => reader.watch_now(&query).map(|batch| {
                Response::Watch(WatchUpdate { header: ResponseHeader::at(batch.revision), batch })
            }),
            other => unreachable!("no call needs {other:?}"),
        };
        Pending::ready(Ok(response.expect("the revision is readable")))
    }

    fn watch(&self, _: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        Ok(WatchPermit::new(()))
    }

    fn status(&self, _: Option<(&Consensus, Duration)>) -> Pending<Status> {
        unreachable!("no call needs the status")
    }

    fn narrowed(&self, _: Constraint) -> Arc<dyn Backend> {
        unreachable!("the application makes all calls")
    }

    fn caller(&self) -> &Caller {
        Caller::application()
    }

    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn cluster_version(&self) -> u32 {
        COMMANDS_VERSION
    }
}

const INTACT: &str = "no request has panicked";
