//! The readiness that a replica shows to its platform.

use quorate_kv_api::Response;
use quorate_supervisor::{Readiness, WaitCause};

use super::Shared;

impl Shared {
    /// Takes the readiness that the supervisor has found.
    pub(super) fn set_readiness(&self, readiness: Readiness) {
        let mut state = self.state.lock();
        let is_ready = readiness.is_ready();
        state.was_ready |= is_ready;
        if let Readiness::Ready(role) = readiness {
            state.role = Some(role);
        }
        let since = state.waiting_since.unwrap_or_else(|| self.client.now());
        state.waiting_since = matches!(readiness, Readiness::Waiting(_)).then_some(since);
        let awaiting =
            if is_ready { std::mem::take(&mut state.awaiting_ready) } else { Vec::new() };
        // The shutdown shows from its signal or call on, and until the folder is released.
        let is_stopping = state.deadline.is_some() || state.stop.is_some();
        state.readiness = if is_stopping { Readiness::Stopping } else { readiness };
        drop(state);
        awaiting.into_iter().for_each(|promise| promise(Ok(Response::Done)));
    }

    /// Returns the readiness without regard to caches. A replica that may lose its data stays ready
    /// without a quorum, because its service does not depend on one.
    pub(crate) fn readiness_of_store(&self, state: &super::SharedState) -> Readiness {
        use WaitCause::{Folder, NoRemoteAccess, OldVersion};
        match (&state.readiness, state.role) {
            (Readiness::Waiting(Folder { .. } | NoRemoteAccess | OldVersion { .. }), _) => {
                state.readiness.clone()
            }
            (Readiness::Waiting(_), Some(role)) if self.may_lose_data => Readiness::Ready(role),
            (readiness, _) => readiness.clone(),
        }
    }

    pub(crate) fn shown_readiness(&self) -> Readiness {
        let state = self.state.lock();
        let readiness = self.readiness_of_store(&state);
        if state.was_shown_ready || !readiness.is_ready() {
            return readiness;
        }
        drop(state);
        if let Some(prefix) = self.client.loading_cache() {
            return Readiness::Waiting(WaitCause::of_cache(prefix));
        }
        self.state.lock().was_shown_ready = true;
        readiness
    }
}
