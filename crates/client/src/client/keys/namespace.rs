//! A part of the key space that looks like a complete one.

mod confine;
mod reveal;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{Caller, Command, Constraint, KeySpan, KvError, Limits, Query, Response};

use crate::client::Client;
use crate::client::base::backend::{Backend, WatchPermit};
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::status::{Consensus, Status};
use crate::client::keys::prefix::Prefix;

impl Client {
    /// Returns a handle that is confined to the keys that start with `prefix`: the prefix is added
    /// to every key in a request and removed from every key in a response. Everything that takes a
    /// handle also works within a namespace, including recipes and nested namespaces. If the prefix
    /// [ends in a letter or a digit](Prefix), each request of the handle is refused.
    ///
    /// As with etcd's namespaces, four things are shared with the whole store:
    ///
    /// - Revisions count all changes. Keys, ranges, counts, events and comparisons only cover the
    ///   namespace.
    /// - Leases: a lease may have keys inside and outside. [`Client::lease_time_to_live`] returns
    ///   the keys inside; [`Client::leases`] returns all leases, and revoking a lease deletes all
    ///   its keys.
    /// - [`Client::compact`], [`Client::hash`], [`Client::alarms`] and [`Client::status`] apply to
    ///   the whole store.
    /// - [`Limits`] apply to keys and requests including the prefix.
    ///
    /// The [v2 store](Client::v2) is not available in a namespace.
    ///
    /// A range to the end of all keys gets an end within a namespace. Therefore a transaction that
    /// puts a key and deletes such a range around it is rejected in a namespace. Outside, it is
    /// accepted, as in etcd.
    ///
    /// A namespace separates keys. For access control, see [`Client::restricted_to`].
    ///
    /// ```
    /// use quorate::{Config, MemoryData, Node, Range};
    ///
    /// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// let shop = node.namespaced("tenants/shop/");
    /// shop.put("color", "red").wait()?;
    /// assert!(node.get("tenants/shop/color").wait()?.is_some());
    /// node.put("color", "blue").wait()?;
    /// let all = shop.range(Range::all()).wait()?;
    /// assert_eq!((all.count, &all.kvs[0].key[..]), (1, &b"color"[..]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn namespaced(&self, prefix: impl Into<Prefix>) -> Self {
        self.with_namespace(&prefix.into())
    }

    fn with_namespace(&self, prefix: &Prefix) -> Self {
        let whole = [self.namespace.as_deref().unwrap_or_default(), &prefix.bytes].concat();
        let backend = Namespace { backend: self.backend.clone(), prefix: prefix.bytes.clone() };
        let namespace = (!whole.is_empty()).then(|| whole.into());
        Self { namespace, ..self.with_backend(Arc::new(backend)) }.unless_refused(prefix)
    }

    /// Checks that a key means the same to both handles.
    pub(crate) fn check_same_namespace(&self, other: &Self) -> Result<(), RecipeError> {
        if self.namespace != other.namespace {
            return Err(RecipeError::OtherNamespace);
        }
        Ok(())
    }
}

/// A backend that adds a prefix to every key.
struct Namespace {
    backend: Arc<dyn Backend>,
    prefix: Bytes,
}

impl Namespace {
    fn revealed(&self, pending: Pending<Response>) -> Pending<Response> {
        let prefix = self.prefix.clone();
        pending.then(move |mut response| {
            reveal::response(&prefix, &mut response);
            Ok(response)
        })
    }
}

impl Backend for Namespace {
    fn submit(&self, mut command: Command, timeout: Duration) -> Pending<Response> {
        // With the prefix, the command is larger than the one that the handle has checked.
        match confine::command(&self.prefix, &mut command)
            .and_then(|()| command.validate(self.limits()))
        {
            Ok(()) => self.revealed(self.backend.submit(command, timeout)),
            Err(refused) => Pending::ready(Err(refused.into())),
        }
    }

    fn query(&self, mut query: Query, timeout: Duration) -> Pending<Response> {
        match confine::query(&self.prefix, &mut query) {
            Ok(()) => self.revealed(self.backend.query(query, timeout)),
            Err(refused) => Pending::ready(Err(refused.into())),
        }
    }

    fn watch(&self, span: Option<&KeySpan>) -> Result<WatchPermit, KvError> {
        let mut span = span.cloned();
        span.iter_mut().for_each(|span| confine::watched(&self.prefix, span));
        self.backend.watch(span.as_ref())
    }

    fn status(&self, seen: Option<(&Consensus, Duration)>) -> Pending<Status> {
        self.backend.status(seen)
    }

    fn narrowed(&self, mut constraint: Constraint) -> Arc<dyn Backend> {
        if let Constraint::Keys(keys) = &mut constraint {
            confine::span(&self.prefix, &mut keys.key, &mut keys.range_end);
        }
        Arc::new(Self { backend: self.backend.narrowed(constraint), prefix: self.prefix.clone() })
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
