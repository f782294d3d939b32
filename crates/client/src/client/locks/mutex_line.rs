//! The tasks that want one mutex with one session. A session has only one key for it.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::thread::ThreadId;

use parking_lot::Mutex;

use super::limit::TimeLimit;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::BlockedThread;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::wait_line::{LineTicket, WaitLine};
use crate::client::locks::session::Session;

#[derive(Default)]
pub(super) struct MutexLine {
    line: WaitLine,
    /// The thread that has blocked for the present turn.
    thread: Mutex<Option<ThreadId>>,
}

/// The right to use the session's key. Dropping it lets the next task go on.
pub(super) struct MutexTurn {
    line: Arc<MutexLine>,
    _ticket: LineTicket,
}

impl MutexTurn {
    /// Waits for the earlier tasks; `None` if the time is over first.
    pub(super) async fn take(
        session: &Session,
        name: &str,
        thread: &BlockedThread,
        limit: TimeLimit,
    ) -> Result<Option<Self>, Error> {
        session.check()?;
        let line = session.mutex_line(name);
        if thread.get().is_some_and(|thread| *line.thread.lock() == Some(*thread)) {
            let name = session.key_under(&format!("{name}/"));
            return Err(RecipeError::AlreadyHeld { name, lease: session.lease() }.into());
        }
        let ticket = line.line.join();
        if !ticket.is_first() {
            let mut lost = session.lost();
            let mut first = pin!(ticket.first());
            let turn = poll_fn(|context| match lost.poll_result(context) {
                Poll::Ready(_) => Poll::Ready(Err(session.lost_error())),
                Poll::Pending => first.as_mut().poll(context).map(Ok),
            });
            if limit.wait(session.client(), turn).await?.is_none() {
                return Ok(None);
            }
        }
        *line.thread.lock() = thread.get().copied();
        Ok(Some(Self { line, _ticket: ticket }))
    }
}

impl Drop for MutexTurn {
    fn drop(&mut self) {
        *self.line.thread.lock() = None;
    }
}
