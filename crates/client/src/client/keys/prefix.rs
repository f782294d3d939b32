//! Prefixes that revert, confine or permit keys.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{Caller, Command, Constraint, KeySpan, KvError, Limits, Query, Response};

use crate::client::Client;
use crate::client::base::backend::{Backend, WatchPermit};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::status::{Consensus, Status};

/// The prefix of a [namespace](Client::namespaced), a [restriction](Client::restricted_to) or
/// [limits](Client::set_limits). Text and bytes convert into it.
///
/// A text that ends in a letter or a digit is refused, because `tenants/1` also covers the keys of
/// `tenants/12`. End it with a separator, or take [`Self::partial`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Prefix {
    pub(crate) bytes: Bytes,
    is_ambiguous: bool,
}

impl Prefix {
    /// Creates a prefix that may end within a name, and then covers all longer names too.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("shopcolor", "red").wait()?;
    /// assert!(node.namespaced("shop").get("color").wait().is_err());
    /// assert!(node.namespaced(quorate::Prefix::partial("shop")).get("color").wait()?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn partial(prefix: impl Into<Bytes>) -> Self {
        Self { bytes: prefix.into(), is_ambiguous: false }
    }

    /// Returns whether bytes are a text that ends within a name. The last byte of a binary id may
    /// look like a letter, so bytes with a control character are no text. Applications must not
    /// use it.
    #[doc(hidden)]
    pub fn ends_within_name(bytes: &[u8]) -> bool {
        let is_ambiguous =
            |text: &str| text.ends_with(char::is_alphanumeric) && !text.contains(char::is_control);
        str::from_utf8(bytes).is_ok_and(is_ambiguous)
    }

    /// Returns the refusal of a text that ends within a name.
    pub(crate) fn refusal(&self) -> Option<Error> {
        let remedy = "end it with a separator, or write `Prefix::partial`";
        self.is_ambiguous.then(|| ambiguous(&self.bytes, remedy))
    }
}

impl<T: Into<Bytes>> From<T> for Prefix {
    fn from(prefix: T) -> Self {
        let bytes = prefix.into();
        Self { is_ambiguous: Self::ends_within_name(&bytes), bytes }
    }
}

/// Returns the error for a prefix that ends within a name.
pub(crate) fn ambiguous(prefix: &[u8], remedy: &str) -> Error {
    let prefix = String::from_utf8_lossy(prefix);
    RecipeError::invalid("prefix", format!("{prefix:?} also covers \"{prefix}0\"; {remedy}"))
}

impl Client {
    /// Returns this handle, or one that refuses all requests if the prefix is refused. The calls
    /// that derive a handle return no error.
    pub(crate) fn unless_refused(self, prefix: &Prefix) -> Self {
        let Some(error) = prefix.refusal() else { return self };
        self.with_backend(Arc::new(RefusingBackend { backend: self.backend.clone(), error }))
    }
}

struct RefusingBackend {
    backend: Arc<dyn Backend>,
    error: Error,
}

impl Backend for RefusingBackend {
    fn submit(&self, _: Command, _: Duration) -> Pending<Response> {
        Pending::ready(Err(self.error.clone()))
    }

    fn query(&self, query: Query, timeout: Duration) -> Pending<Response> {
        match query {
            // The gate of versions asks these for the writes of all handles.
            Query::Members | Query::TimeOfDay => self.backend.query(query, timeout),
            _ => Pending::ready(Err(self.error.clone())),
        }
    }

    fn watch(&self, _: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        Ok(WatchPermit::new(()).awaiting(Pending::ready(Err(self.error.clone()))))
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        self.backend.status(seen)
    }

    fn narrowed(&self, constraint: Constraint) -> Arc<dyn Backend> {
        Arc::new(Self { backend: self.backend.narrowed(constraint), error: self.error.clone() })
    }

    fn caller(&self) -> &Caller {
        self.backend.caller()
    }

    fn limits(&self) -> &Limits {
        self.backend.limits()
    }

    fn cluster_version(&self) -> u32 {
        self.backend.cluster_version()
    }
}
