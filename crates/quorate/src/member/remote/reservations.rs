//! The watches of one remote client, as the limits of the member and of prefixes count them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_kv_api::{KeySpan, KvError};
use quorate_types::codec;
use sha1_smol::Sha1;

use super::ClientLimits;
use crate::client::base::backend::{Backend, WatchPermit};

/// Stands for the keys of a watch, which may be long.
type SpanDigest = [u8; 20];

#[derive(Default)]
pub(super) struct Reservations {
    permits: BTreeMap<u64, (SpanDigest, WatchPermit)>,
    spans: BTreeSet<(SpanDigest, u64)>,
}

impl Reservations {
    pub(super) fn add(
        &mut self,
        id: u64,
        span: &KeySpan,
        backend: &dyn Backend,
        limits: &ClientLimits,
    ) -> Result<(), KvError> {
        self.remove(id);
        if self.permits.len() >= limits.watches_max as usize {
            return Err(KvError::TooManyWatches { limit: limits.watches_max });
        }
        let digest = digest(span);
        self.permits.insert(id, (digest, backend.watch(Some(span))?));
        self.spans.insert((digest, id));
        Ok(())
    }

    pub(super) fn remove(&mut self, id: u64) {
        if let Some((digest, _)) = self.permits.remove(&id) {
            self.spans.remove(&(digest, id));
        }
    }

    /// Returns whether a watch of these keys is counted already.
    pub(super) fn covers(&self, span: &KeySpan) -> bool {
        let digest = digest(span);
        self.spans.range((digest, 0)..=(digest, u64::MAX)).next().is_some()
    }
}

fn digest(span: &KeySpan) -> SpanDigest {
    Sha1::from(codec::encode(span)).digest().bytes()
}
