//! A part of the key space that looks like a complete one.

mod confine;
mod reveal;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{
    AuthChange, AuthInfo, AuthQuery, Caller, Command, CommandKind, Constraint, KeySpan, KvError,
    Limits, NativeCommand,
};
use quorate_mvcc::{NativeQuery, NativeResponse};
use quorate_types::Instant;

use crate::client::Client;
use crate::client::known::Known;
use crate::client::pending::Pending;
use crate::client::seam::{
    Promise, Request, Response, Seam, Task, TaskHandle, Unique, WatchPermit,
};
use crate::error::Error;
use crate::status::{Consensus, Status};

impl Client {
    /// Returns a handle that is confined to the keys that start with `prefix`: the prefix is added
    /// to every key in a request and removed from every key in a response. Everything that takes a
    /// handle also works within a namespace, including recipes and nested namespaces. The prefix
    /// should end with a separator, because keys can begin with any byte.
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
    /// The [tree](Client::tree) is not available in a namespace.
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
    pub fn namespaced(&self, prefix: impl Into<Bytes>) -> Self {
        self.with_seam(Arc::new(Namespace { seam: self.seam(), prefix: prefix.into() }))
    }
}

/// A seam that adds a prefix to every key.
struct Namespace {
    seam: Arc<dyn Seam>,
    prefix: Bytes,
}

impl Seam for Namespace {
    fn submit(&self, mut request: Request, timeout: Duration) -> Pending<Response> {
        confine::request(&self.prefix, &mut request);
        if let Err(refused) = check(&request, self.limits()) {
            return Pending::ready(Err(refused));
        }
        let prefix = self.prefix.clone();
        self.seam.submit(request, timeout).then(move |mut response| {
            reveal::response(&prefix, &mut response);
            Ok(response)
        })
    }

    fn submit_known(&self, mut request: Request, timeout: Duration) -> Pending<Known<Response>> {
        confine::request(&self.prefix, &mut request);
        if let Err(refused) = check(&request, self.limits()) {
            return Pending::ready(Err(refused));
        }
        let prefix = self.prefix.clone();
        self.seam.submit_known(request, timeout).then(move |mut known| {
            reveal::response(&prefix, &mut known.value);
            Ok(known)
        })
    }

    fn narrowed(&self, mut constraint: Constraint) -> Option<Arc<dyn Seam>> {
        if let Constraint::Keys(keys) = &mut constraint {
            confine::span(&self.prefix, &mut keys.key, &mut keys.range_end);
        }
        Some(Arc::new(Self { seam: self.seam.narrowed(constraint)?, prefix: self.prefix.clone() }))
    }

    fn caller(&self) -> &Caller {
        self.seam.caller()
    }

    fn change_auth(&self, change: &AuthChange, timeout: Duration) -> Pending<Response> {
        self.seam.change_auth(change, timeout)
    }

    fn query_auth(&self, query: &AuthQuery) -> Pending<AuthInfo> {
        self.seam.query_auth(query)
    }

    fn submit_native(&self, command: &NativeCommand, timeout: Duration) -> Pending<Response> {
        let mut command = command.clone();
        confine::native_command(&self.prefix, &mut command);
        self.seam.submit_native(&command, timeout)
    }

    fn query_native(&self, query: &NativeQuery) -> Pending<NativeResponse> {
        let Some(query) = confine::native_query(&self.prefix, query.clone()) else {
            return Pending::ready(Err(KvError::NotKnownToAll.into()));
        };
        let prefix = self.prefix.clone();
        self.seam.query_native(&query).then(move |mut response| {
            reveal::native_response(&prefix, &mut response);
            Ok(response)
        })
    }

    fn begin_watch_of(&self, span: &KeySpan) -> Result<WatchPermit, KvError> {
        let mut span = span.clone();
        confine::watched(&self.prefix, &mut span);
        self.seam.begin_watch_of(&span)
    }

    fn begin_watch(&self) -> Result<WatchPermit, KvError> {
        self.seam.begin_watch()
    }

    fn cluster_version(&self) -> u32 {
        self.seam.cluster_version()
    }

    fn limits(&self) -> &Limits {
        self.seam.limits()
    }

    fn status(&self) -> Pending<Status> {
        self.seam.status()
    }

    fn on_cluster_change(&self, seen: &Consensus, timeout: Duration) -> Option<Pending<()>> {
        self.seam.on_cluster_change(seen, timeout)
    }

    fn request_health_report(&self) {
        self.seam.request_health_report();
    }

    fn now(&self) -> Instant {
        self.seam.now()
    }

    fn sleep(&self, duration: Duration) {
        self.seam.sleep(duration);
    }

    fn spawn(&self, task: Box<dyn Task>) -> TaskHandle {
        self.seam.spawn(task)
    }

    fn spawn_foreign(&self, task: Box<dyn Task>) -> TaskHandle {
        self.seam.spawn_foreign(task)
    }

    fn block_on(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        self.seam.block_on(until, poll)
    }

    fn unique(&self) -> Unique {
        self.seam.unique()
    }

    fn promise(&self) -> (Promise, Pending<Response>) {
        self.seam.promise()
    }
}

/// Rejects requests without keys to confine, and checks a write again: with the prefix, it is
/// larger than the one that the handle has checked.
fn check(request: &Request, limits: &Limits) -> Result<(), Error> {
    match request {
        Request::Write(Command { kind: Some(CommandKind::Tree(_)), .. })
        | Request::Tree(_)
        | Request::TreeWait(_) => Err(KvError::NoTreeInNamespace.into()),
        Request::Write(command) => Ok(command.validate(limits)?),
        _ => Ok(()),
    }
}
