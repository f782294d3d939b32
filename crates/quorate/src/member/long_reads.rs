//! Long reads, which run in steps so that other tasks get their turn and the deadline is checked.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_kv_api::protocol::Response;
use quorate_mvcc::{Reader, RequestError};
use quorate_raft_node::core::ProposeError;
use quorate_raft_node::driver::Completion;
use quorate_types::Instant;

use crate::client::pending::Wait;
use crate::error::Error;
use crate::member::Member;
use crate::member::open_store::{OpenRead, Work};

/// Begins a read of the current state.
pub(crate) type BeginRead = Box<dyn FnOnce(&Reader) -> Result<Work, RequestError> + Send>;

/// The approximate number of records in one step, which takes a few milliseconds.
pub(crate) const STEP_RECORDS: usize = 2_000;

/// Bulk work that a caller waits for yields to writes only in the first of so many parts of its
/// timeout.
pub(crate) const YIELDING_PART: u32 = 4;

/// A read in steps, which run on the thread or task that waits for it.
pub(crate) struct SteppedRead {
    member: Arc<Member>,
    stage: ReadStage,
    deadline: Instant,
}

enum ReadStage {
    /// Waits until the read may start.
    Asking(Completion<Result<(), ProposeError>>, BeginRead),
    /// The read may start.
    Permitted(BeginRead),
    Working(OpenRead<Work>),
    Ended,
}

impl SteppedRead {
    /// Creates a read that begins once `permission` has completed, or immediately if there is none,
    /// and fails after `timeout`.
    pub(crate) fn new(
        member: Arc<Member>,
        permission: Option<Completion<Result<(), ProposeError>>>,
        timeout: Duration,
        begin: BeginRead,
    ) -> Self {
        let deadline = member.driver.now() + timeout;
        let stage = match permission {
            Some(permission) => ReadStage::Asking(permission, begin),
            None => ReadStage::Permitted(begin),
        };
        Self { member, stage, deadline }
    }

    /// Carries out a step after the permission was given. Returns the result if that was the last
    /// one.
    fn step(&mut self) -> Option<Result<Response, Error>> {
        let result = self.try_step().transpose()?;
        self.stage = ReadStage::Ended;
        Some(result)
    }

    fn try_step(&mut self) -> Result<Option<Response>, Error> {
        if let Some(stopped) = self.member.stop_error() {
            return Err(stopped);
        }
        let response = match std::mem::replace(&mut self.stage, ReadStage::Ended) {
            ReadStage::Permitted(begin) => {
                let reader = self.member.reader()?;
                let mut work = begin(&reader).map_err(|error| self.member.read_error(error))?;
                let response = work().map_err(|error| self.member.read_error(error))?;
                if response.is_none() {
                    self.stage = ReadStage::Working(self.member.store.lend(work));
                }
                response
            }
            ReadStage::Working(loan) => {
                if self.member.driver.now() >= self.deadline {
                    return Err(Error::TimedOut);
                }
                let step = loan.step(|work| work()).ok_or_else(|| self.member.stopped())?;
                let response = step.map_err(|error| self.member.read_error(error))?;
                if response.is_none() {
                    self.stage = ReadStage::Working(loan);
                }
                response
            }
            ReadStage::Asking(..) | ReadStage::Ended => None,
        };
        Ok(response.map(|response| self.member.signed(response)))
    }

    /// Accepts the result of the permission.
    fn permit<E>(&mut self, response: Result<Result<(), ProposeError>, E>) -> Result<(), Error> {
        let stage = std::mem::replace(&mut self.stage, ReadStage::Ended);
        match (response, stage) {
            (Ok(Ok(())), ReadStage::Asking(_, begin)) => {
                self.stage = ReadStage::Permitted(begin);
                Ok(())
            }
            (Ok(Err(cause)), _) => Err(cause.into()),
            _ => Err(self.member.stopped()),
        }
    }
}

impl Wait<Response> for SteppedRead {
    fn wait(mut self: Box<Self>) -> Result<Response, Error> {
        if let ReadStage::Asking(permission, _) = &mut self.stage {
            let response = permission.wait();
            self.permit(response)?;
        }
        loop {
            if let Some(result) = self.step() {
                return result;
            }
        }
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        let until = self.member.driver.now() + timeout;
        if let ReadStage::Asking(permission, _) = &mut self.stage {
            let response = permission.wait_timeout(timeout)?;
            if let Err(refused) = self.permit(response) {
                return Some(Err(refused));
            }
        }
        loop {
            if let Some(result) = self.step() {
                return Some(result);
            }
            if self.member.driver.now() >= until {
                return None;
            }
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        if let ReadStage::Asking(permission, _) = &mut self.stage {
            let Poll::Ready(response) = Pin::new(permission).poll(context) else {
                return Poll::Pending;
            };
            self.permit(response)?;
        }
        match self.step() {
            Some(result) => Poll::Ready(result),
            None => {
                // Other tasks get their turn before the next step.
                context.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }
}
