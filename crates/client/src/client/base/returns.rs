//! Lets a close wait for what is being put back after its caller has given up.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::backend::Runtime;
use crate::client::base::background::before;
use crate::client::base::wait_line::WaitLine;

#[derive(Default)]
struct OpenReturns {
    /// Their number, and until when they are awaited.
    state: Mutex<(usize, Instant)>,
    waiters: WaitLine,
}

/// Something is being put back until this is dropped.
pub(crate) struct OpenReturn(Arc<OpenReturns>, Arc<dyn Runtime>);

impl Client {
    /// Notes a return, which is awaited for the timeout of a request.
    pub(crate) fn begin_return(&self) -> OpenReturn {
        let returns: &Arc<OpenReturns> = self.local.part();
        let (count, deadline) = &mut *returns.state.lock();
        *count += 1;
        *deadline = (self.now() + self.timeout).max(*deadline);
        OpenReturn(returns.clone(), self.runtime())
    }

    pub(crate) fn has_open_returns(&self) -> bool {
        let (count, deadline) = *self.local.part::<Arc<OpenReturns>>().state.lock();
        count > 0 && self.now() < deadline
    }

    pub(crate) async fn returns_ended(&self) {
        let returns: &Arc<OpenReturns> = self.local.part();
        let deadline = returns.state.lock().1;
        let ended = returns.waiters.until(|| (returns.state.lock().0 == 0).then_some(()));
        let _late = before(self, deadline, ended).await;
    }
}

impl Drop for OpenReturn {
    fn drop(&mut self) {
        self.0.state.lock().0 -= 1;
        self.0.waiters.wake_all(&*self.1);
    }
}
