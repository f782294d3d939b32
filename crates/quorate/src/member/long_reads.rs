//! Long reads, which run in steps so that other tasks get their turn and the deadline is checked.
//! Each step of a large response waits for its memory.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_kv_api::Response;
use quorate_mvcc::{Reader, RequestError};
use quorate_raft_node::core::ProposeError;
use quorate_raft_node::driver::{Completion, Deadline, Signal, Timer, Timers};
use quorate_types::Instant;

use crate::client::base::pending::Wait;
use crate::error::Error;
use crate::member::Member;
use crate::member::memory::pool::{ASKING_INTERVAL, ReadTurn};
use crate::member::open_store::OpenRead;

/// Begins a read of the current state. A read that has to wait at its start begins again.
pub(crate) type BeginRead = Box<dyn Fn(&Reader) -> Result<Work, RequestError> + Send>;

/// A read in progress. Each call reads about so many records.
pub(crate) type Work = Box<dyn FnMut(usize) -> Result<ReadStep, RequestError> + Send>;

/// The response, once it is complete, and else the bytes that it has so far.
pub(crate) type ReadStep = (Option<Response>, u64);

/// The approximate number of records in one step, which takes a few milliseconds.
pub(crate) const STEP_RECORDS: usize = 2_000;

/// The first step while memory is short. A read that ends within it never waits.
const SHORT_STEP_RECORDS: usize = 256;

/// A read with less reserves nothing, however long it counts or hashes.
const RESERVED_SIZE_MIN: u64 = 16 << 10;

/// Bulk work that a caller waits for yields to writes only in the first of so many parts of its
/// timeout.
pub(crate) const YIELDING_PART: u32 = 4;

/// A read in steps, which run on the thread or task that waits for it.
pub(crate) struct SteppedRead {
    member: Arc<Member>,
    stage: ReadStage,
    deadline: Instant,
    begin: BeginRead,
    /// The bytes of the response so far.
    size: u64,
    turn: Option<ReadTurn>,
    /// While it waits for memory: the signal, and the timer that fires it at the latest.
    pause: Option<(Arc<Signal>, Timer)>,
}

enum ReadStage {
    /// Waits until the read may start.
    Asking(Completion<Result<(), ProposeError>>),
    /// The read may start.
    Permitted,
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
        let stage = permission.map_or(ReadStage::Permitted, ReadStage::Asking);
        Self { member, stage, deadline, begin, size: 0, turn: None, pause: None }
    }

    /// Carries out a step after the permission was given. Returns the result if that was the last
    /// one.
    fn step(&mut self) -> Option<Result<Response, Error>> {
        let result = self.try_step().transpose()?;
        self.stage = ReadStage::Ended;
        self.turn = None;
        Some(result)
    }

    fn try_step(&mut self) -> Result<Option<Response>, Error> {
        if let Some(stopped) = self.member.stop_error() {
            return Err(stopped);
        }
        self.pause = None;
        let has_begun = self.turn.is_some() || matches!(self.stage, ReadStage::Working(_));
        if has_begun && self.member.driver.now() >= self.deadline {
            return Err(Error::TimedOut);
        }
        if !self.reserve_step() {
            return Ok(None);
        }
        let (response, size) = self.read()?;
        self.size = size;
        if response.is_none() && size >= RESERVED_SIZE_MIN && self.turn.is_none() {
            self.turn = Some(ReadTurn::new(self.member.memory.pools.responses.clone()));
            if !self.reserve_step() {
                // Any number of reads may wait here, so they keep neither data nor a view.
                self.stage = ReadStage::Permitted;
                self.size = 0;
            }
        }
        Ok(response.map(|response| self.member.signed(response)))
    }

    fn read(&mut self) -> Result<ReadStep, Error> {
        let member = &self.member;
        if let ReadStage::Working(loan) = &self.stage {
            let step = loan.step(|work| work(STEP_RECORDS)).ok_or_else(|| member.stopped())?;
            return step.map_err(|error| member.read_error(error));
        }
        let is_short = self.turn.is_none() && member.memory.pools.responses.is_tight();
        let records = if is_short { SHORT_STEP_RECORDS } else { STEP_RECORDS };
        let reader = member.reader()?;
        let mut work = (self.begin)(&reader).map_err(|error| member.read_error(error))?;
        let step = work(records).map_err(|error| member.read_error(error))?;
        if step.0.is_none() {
            self.stage = ReadStage::Working(member.store.lend(work));
        }
        Ok(step)
    }

    /// Returns whether the next step has its memory, and else begins a pause.
    fn reserve_step(&mut self) -> bool {
        let Some(turn) = &mut self.turn else { return true };
        let now = self.member.driver.now();
        if !turn.reserve_step(self.size, now) {
            let end = self.deadline.min(now + ASKING_INTERVAL);
            self.pause =
                Some((turn.signal.clone(), Timers::set(&self.member.timers, end, &turn.signal)));
        }
        self.pause.is_none()
    }

    /// Blocks during a pause, but not beyond `deadline`.
    fn block(&self, deadline: Deadline) {
        if let Some((signal, _)) = &self.pause {
            signal.wait(deadline);
        }
    }

    /// Accepts the result of the permission.
    fn permit<E>(&mut self, response: Result<Result<(), ProposeError>, E>) -> Result<(), Error> {
        let stage = std::mem::replace(&mut self.stage, ReadStage::Ended);
        match (response, stage) {
            (Ok(Ok(())), ReadStage::Asking(_)) => {
                self.stage = ReadStage::Permitted;
                Ok(())
            }
            (Ok(Err(cause)), _) => Err(cause.into()),
            _ => Err(self.member.stopped()),
        }
    }
}

impl Wait<Response> for SteppedRead {
    fn wait(mut self: Box<Self>) -> Result<Response, Error> {
        if let ReadStage::Asking(permission) = &mut self.stage {
            let response = permission.wait();
            self.permit(response)?;
        }
        loop {
            if let Some(result) = self.step() {
                return result;
            }
            self.block(Deadline::NEVER);
        }
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<Response, Error>> {
        let until = self.member.driver.now() + timeout;
        if let ReadStage::Asking(permission) = &mut self.stage {
            let response = permission.wait_timeout(timeout)?;
            if let Err(refused) = self.permit(response) {
                return Some(Err(refused));
            }
        }
        loop {
            if let Some(result) = self.step() {
                return Some(result);
            }
            self.block(Deadline::after(until.saturating_since(self.member.driver.now())));
            if self.member.driver.now() >= until {
                return None;
            }
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Response, Error>> {
        if let ReadStage::Asking(permission) = &mut self.stage {
            let Poll::Ready(response) = Pin::new(permission).poll(context) else {
                return Poll::Pending;
            };
            self.permit(response)?;
        }
        match self.step() {
            Some(result) => Poll::Ready(result),
            None => {
                // Other tasks get their turn before the next step.
                if self.pause.as_ref().is_none_or(|(signal, _)| signal.poll(context).is_ready()) {
                    context.waker().wake_by_ref();
                }
                Poll::Pending
            }
        }
    }
}
