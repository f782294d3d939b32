//! The revisions that a quorum has confirmed, for all caches of a caller.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::backend::{TaskHandle, TaskKind};
use crate::client::base::local::ScopedKey;
use crate::client::base::wait_line::WaitLine;

/// Asks a quorum for the revision while it exists.
#[derive(Default)]
pub(crate) struct Confirmations {
    /// The latest revisions, newest first, each with the last time at which it was current.
    recent: ArcSwap<Vec<(i64, Instant)>>,
    /// Is woken when the revision has changed.
    pub(crate) changed: WaitLine,
    task: OnceLock<TaskHandle>,
}

impl Confirmations {
    pub(crate) fn of(client: &Client) -> Arc<Self> {
        let shared: Arc<Self> = client.local.shared(ScopedKey::of_caller(client));
        shared.task.get_or_init(|| {
            // The timeout of one handle must not age the caches of the others.
            let own = client.with_timeout(TIMEOUT);
            client.runtime.spawn(TaskKind::Own, Box::pin(confirm(own, Arc::downgrade(&shared))))
        });
        shared
    }

    /// Returns a time before which `revision` has all acknowledged writes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M460))]
    pub(crate) fn time_of(&self, revision: i64) -> Instant {
        let recent = self.recent.load();
        recent.iter().find(|it| it.0 <= revision).map_or(Instant::ZERO, |it| it.1)
    }

    /// Returns the last revision, and when the next one is asked for.
    pub(crate) fn latest(&self) -> (i64, Instant) {
        let (revision, asked) = self.recent.load().first().copied().unwrap_or_default();
        (revision, asked + INTERVAL)
    }

    fn note(&self, client: &Client, revision: i64, asked: Instant) {
        let has_changed = revision != self.latest().0;
        let mut recent = vec![(revision, asked)];
        recent.extend(self.recent.load().iter().filter(|it| it.0 < revision).take(KEPT));
        self.recent.store(Arc::new(recent));
        if has_changed {
            self.changed.wake_all(&*client.runtime);
        }
    }
}

async fn confirm(client: Client, shared: Weak<Confirmations>) {
    let mut asked = client.now();
    while client.runtime().timer(asked + INTERVAL).await.is_ok() {
        asked = client.now();
        // A lasting error also ends the watch of each cache.
        if let (Ok(revision), Some(shared)) = (client.confirm_revision().await, shared.upgrade()) {
            shared.note(&client, revision, asked);
        }
    }
}

/// Each confirmation costs one linearizable read.
const INTERVAL: Duration = Duration::from_millis(500);

const TIMEOUT: Duration = Duration::from_secs(5);

/// A cache that lags by more than a minute reports a higher age than it has.
const KEPT: usize = 120;
