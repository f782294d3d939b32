//! Keys under which the results of writes are kept.

#[cfg(feature = "axum")]
mod header;

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::KvError;
use quorate_kv_api::extended::ReceiptKey;

use crate::client::Client;
use crate::client::keys::computed::whole_millis;

/// The name of a request that must take effect only once, such as the header `Idempotency-Key` of
/// an HTTP request; see [`Txn::run_once`](crate::Txn::run_once). Strings convert into it.
///
/// Each namespace and each user has its own idempotency keys. A caller that may write any key needs
/// no further permission. The result is a key with a time to live, which counts for the quota.
///
/// ```
/// let day = std::time::Duration::from_hours(24);
/// let key = quorate::IdempotencyKey::new("7f3a").under("shop/requests/").kept_for(day);
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct IdempotencyKey {
    name: Vec<u8>,
    prefix: Bytes,
    kept_for: Duration,
}

impl IdempotencyKey {
    /// Creates the key. A request with an empty name is refused.
    pub fn new(name: impl AsRef<[u8]>) -> Self {
        Self { name: name.as_ref().to_vec(), prefix: PREFIX.into(), kept_for: KEPT_FOR }
    }

    /// Sets the prefix of the key. Default `/quorate/requests/`.
    pub fn under(self, prefix: impl Into<Bytes>) -> Self {
        Self { prefix: prefix.into(), ..self }
    }

    /// Sets how long the result is kept at least; a later repetition takes effect again. Default
    /// one hour, from 1 ms to 285 years. Longer times take more space.
    pub fn kept_for(self, kept_for: Duration) -> Self {
        Self { kept_for, ..self }
    }

    /// Returns where the result of an encoded request, with its canonical form, is kept.
    pub(crate) fn receipt(
        &self,
        client: &Client,
        request: &[u8],
        canonical: Option<Vec<u8>>,
    ) -> Result<ReceiptKey, KvError> {
        if self.name.is_empty() {
            return Err(KvError::EmptyKey);
        }
        Ok(ReceiptKey {
            key: [&self.prefix[..], &self.name].concat().into(),
            digest: digest(request),
            canonical: canonical.as_deref().filter(|it| *it != request).map(digest),
            ttl_ms: whole_millis(self.kept_for),
            only_repeats: false,
            value: None,
            handle_constraints: Some(client.backend.caller().constraints().count() as u32),
        })
    }
}

impl<T: AsRef<str>> From<T> for IdempotencyKey {
    fn from(name: T) -> Self {
        Self::new(name.as_ref())
    }
}

fn digest(request: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&sha1_smol::Sha1::from(request).digest().bytes())
}

const PREFIX: &str = "/quorate/requests/";
const KEPT_FOR: Duration = Duration::from_hours(1);
