//! The thread of a member that runs the background maintenance and closes the member at the end.
//!
//! It outlives all other threads of the member. So a member can be stopped from any thread without
//! waiting: this thread joins the others, closes the store and then releases the data folder.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_raft_node::driver::{
    Abandoned, Completer, Completion, Duty, StartError, StopCause, completion, start_thread,
};
use quorate_transport::events::defer;
use tracing::{Level, warn};

use crate::client::base::pending::Wait;
use crate::config::seal::Seal;
use crate::data::HeldData;
use crate::error::Error;
use crate::member::Member;
use crate::member::maintenance::scrubber::Scrubber;
use crate::member::maintenance::{self, Maintenance};
use crate::member::room::DiskSpace;

/// The request to stop a member.
struct StopRequest {
    /// Whether the state is flushed first.
    flushes: bool,
    done: Completer<Result<(), StopCause>>,
}

/// The owner's handle to stop a member. Dropping it closes the member.
pub(crate) struct StopHandle(Option<Completer<StopRequest>>, Arc<DiskSpace>);

/// Starts the thread. It holds the data folder until the member has stopped.
pub(crate) fn start(
    member: Arc<Member>,
    maintenance: Maintenance,
    scrubber: Scrubber,
    folder: HeldData,
) -> Result<StopHandle, StartError> {
    let (order, mut ordered) = completion::<StopRequest>();
    // Tasks renew leases, so they must not wait for the disk as the maintenance does.
    let tasks = start_thread("quorate-timers", Duty::Background, member.driver.timers_body())?;
    let room = member.room.clone();
    let body = move || {
        member.driver.guard(THREAD, || maintenance::run(&member, maintenance, scrubber, &folder));
        if member.driver.stop_cause().is_some_and(|cause| cause.is_data_lost())
            && let Err(error) = folder.seal(Some(Seal::Refused))
        {
            defer(
                Level::WARN,
                move || warn!(%error, "cannot mark the data as rejected by the cluster"),
            );
        }
        // The held requests refer to the member. They may start only once it refuses them.
        if member.driver.stop_cause().is_some() {
            member.startup.open();
        }
        // A member that has failed keeps its folder until its owner has seen the cause.
        let Ok(StopRequest { flushes, done }) = ordered.wait() else { return };
        let ended = if flushes {
            member.driver.stop()
        } else {
            member.driver.kill();
            Ok(())
        };
        member.startup.open();
        // Panics of tasks were caught inside the thread.
        let _joined = tasks.join();
        member.store.close();
        drop((member, folder));
        quorate_transport::events::flush(EVENTS_TIMEOUT);
        done.complete(ended);
    };
    start_thread(THREAD, Duty::Background, body)?;
    room.allow_waits(true);
    Ok(StopHandle(Some(order), room))
}

impl StopHandle {
    /// Closes the member as soon as it has stopped. Call this once.
    pub(crate) fn end(&mut self, flushes: bool) -> Option<Shutdown> {
        let order = self.0.take()?;
        self.1.allow_waits(false);
        let (done, ended) = completion();
        order.complete(StopRequest { flushes, done });
        Some(Shutdown(ended))
    }
}

/// A member that is stopping. It completes when the data folder is released.
pub(crate) struct Shutdown(Completion<Result<(), StopCause>>);

impl Shutdown {
    fn finish(result: Result<Result<(), StopCause>, Abandoned>) -> Result<(), Error> {
        let message = "the shutdown was interrupted".to_owned();
        let panicked = |Abandoned| StopCause::Panic { thread: THREAD, message };
        result.unwrap_or_else(|abandoned| Err(panicked(abandoned))).map_err(Error::Stopped)
    }
}

impl Wait<()> for Shutdown {
    fn wait(mut self: Box<Self>) -> Result<(), Error> {
        Self::finish(self.0.wait())
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<(), Error>> {
        self.0.wait_timeout(timeout).map(Self::finish)
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        std::pin::Pin::new(&mut self.0).poll(context).map(Self::finish)
    }
}

/// How long a shutdown waits for the subscriber of its last events. The process may end next.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(1);

const THREAD: &str = "quorate-housekeeping";
