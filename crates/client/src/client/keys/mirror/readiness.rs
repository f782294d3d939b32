//! The caches that a replica waits for before it is ready.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Mirror;
use crate::client::Client;
use crate::client::base::error::Error;

/// Those that were not loaded at the last look.
#[derive(Default)]
struct LoadingMirrors(Mutex<Vec<Weak<Mirror>>>);

impl Mirror {
    pub(super) fn hold_readiness(self: &Arc<Self>) {
        // It also forgets those that are loaded.
        let _loading = self.client.loading_mirror();
        self.client.local.part::<LoadingMirrors>().0.lock().push(Arc::downgrade(self));
    }
}

impl Client {
    /// Returns the prefix of a cache that is not loaded. Applications must not use it.
    #[doc(hidden)]
    pub fn loading_cache(&self) -> Option<String> {
        self.loading_mirror().map(|mirror| mirror.shared.text())
    }

    /// Waits until there is none. Applications must not use it.
    ///
    /// # Errors
    ///
    /// The error with which the load of one has failed for good.
    #[doc(hidden)]
    pub async fn caches_loaded(&self) -> Result<(), Error> {
        while let Some(mirror) = self.loading_mirror() {
            mirror.until(&|_| true).await?;
        }
        Ok(())
    }

    fn loading_mirror(&self) -> Option<Arc<Mirror>> {
        let mirrors = &self.local.part::<LoadingMirrors>().0;
        loop {
            let last = mirrors.lock().last()?.clone();
            if let Some(mirror) = last.upgrade().filter(|mirror| !mirror.last().is_loaded()) {
                return Some(mirror);
            }
            mirrors.lock().pop_if(|it| it.ptr_eq(&last));
        }
    }
}
