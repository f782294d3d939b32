//! Finds the calls of HTTP/1 in the bytes of a connection, whatever library has written them.

use super::executor::ProcessId;
use super::journal::{self, JOURNAL};
use super::machines;
use crate::timeline::Outcome;

pub(super) struct HttpCalls {
    /// The machines of the caller and of the server; `None` if calls are not recorded.
    machines: Option<[usize; 2]>,
    /// The position in the timeline of the call that awaits its response.
    open: Option<usize>,
    /// The text of the last request, and whether it has not begun to travel.
    request: Option<String>,
    is_fresh: bool,
    is_read: bool,
    has_response: bool,
}

impl HttpCalls {
    pub(super) fn new(processes: [ProcessId; 2]) -> Self {
        let machines = Some(processes.map(|process| process.machine));
        Self {
            machines,
            open: None,
            request: None,
            is_fresh: false,
            is_read: false,
            has_response: false,
        }
    }

    pub(super) fn hide(&mut self) {
        self.machines = None;
    }

    /// Returns the machines of the caller and of the server, if this is a connection of a service.
    pub(super) fn machines(&self) -> Option<[usize; 2]> {
        self.machines
    }

    pub(super) fn request(&self) -> Option<String> {
        self.request.clone()
    }

    /// Returns each request once.
    pub(super) fn take_fresh(&mut self) -> Option<String> {
        std::mem::take(&mut self.is_fresh).then(|| self.request())?
    }

    pub(super) fn on_write(&mut self, is_caller: bool, bytes: &[u8]) {
        self.has_response |= !is_caller;
        let Some([caller, server]) = self.machines.filter(|_| is_caller && self.open.is_none())
        else {
            return;
        };
        let (line, body) = first_line_and_body(bytes);
        if let Some((request, _)) = line.split_once(" HTTP/1.") {
            let text = format!("{request} from {} {body}", machines::name(caller));
            self.open = Some(journal::begin_call(server, text.trim_end().to_owned()));
            self.request = Some(text);
            self.is_fresh = true;
            self.is_read = false;
            self.has_response = false;
        }
    }

    pub(super) fn on_read(&mut self, is_caller: bool, bytes: &[u8]) {
        self.is_read |= !is_caller;
        let Some(call) = self.open.take_if(|_| is_caller && !bytes.is_empty()) else { return };
        let (line, body) = first_line_and_body(bytes);
        let status = line.split(' ').nth(1).unwrap_or_default();
        let outcome = match status.bytes().next() {
            Some(b'1'..=b'3') => Outcome::Done,
            Some(b'4') => Outcome::Failed,
            _ => Outcome::Unknown,
        };
        if self.machines.is_some_and(|[caller, _]| machines::is_client(caller)) {
            journal::attempt("a client that got a status below 400", outcome == Outcome::Done);
        }
        journal::end_call(call, outcome, format!("{status} {body}").trim_end().to_owned());
    }

    /// Notes that the caller has closed the connection.
    pub(super) fn on_close(&mut self) {
        if let Some(call) = self.open.take() {
            journal::end_call(call, Outcome::Unknown, "no response".to_owned());
        }
    }

    /// Notes that the server has ended in an orderly way.
    pub(super) fn on_shutdown(&mut self) {
        let dropped = self.open.filter(|_| self.is_read && !self.has_response);
        JOURNAL.with_borrow_mut(|journal| journal.dropped_calls.extend(dropped));
    }
}

fn first_line_and_body(bytes: &[u8]) -> (String, String) {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(HEAD_SIZE_MAX)]);
    let body = text.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    let body = body.chars().map(|it| if it.is_control() { ' ' } else { it }).take(BODY_LENGTH_MAX);
    (text.lines().next().unwrap_or_default().to_owned(), body.collect())
}

const HEAD_SIZE_MAX: usize = 8 << 10;
const BODY_LENGTH_MAX: usize = 200;
