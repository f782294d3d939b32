//! A service registry: the live instances of each service and their addresses.

mod heartbeats;
mod instance;
mod instances;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::{Compare, KvError, PutRequest, PutResponse, TxnResponse};

use super::making::{CreationWait, TakeBack};
use super::ownership::{KeyFate, Ownership};
use super::session::{HoldGuard, Session};
use crate::client::Client;
use crate::client::base::background::{in_background, persist_removal};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{Range, create_revision, delete, lease, put};
use instance::InstanceRecord;

pub use heartbeats::Heartbeats;
pub use instance::Instance;
pub use instances::{InstanceChange, Instances};

/// Services by name, each with its instances, which are registered as long as their sessions live.
///
/// An instance is the key `PREFIX/SERVICE/NAME`, attached to the lease of a session. Its value is a
/// protobuf message with the address as field 1 and the metadata, a map of strings to strings, as
/// field 2. Keys with other values are ignored.
///
/// ```
/// use quorate::recipes::{Instance, InstanceChange, ServiceRegistry, Session};
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let session = Session::start(&node, std::time::Duration::from_secs(5)).wait()?;
/// let services = ServiceRegistry::new("services");
/// let mut changes = services.watch(&node, "search")?;
/// let instance = Instance::new("a", "10.0.0.1:80").with("zone", "north");
/// let registered = services.register(&session, "search", &instance).wait()?;
/// assert_eq!(changes.next().unwrap()?, InstanceChange::Joined(instance.clone()));
/// assert_eq!(services.instances(&node, "search").wait()?, [instance]);
/// registered.deregister().wait()?;
/// assert!(matches!(changes.next().unwrap()?, InstanceChange::Left(_)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceRegistry {
    prefix: String,
}

impl ServiceRegistry {
    /// Creates a registry below `prefix`, which has no slash at its end.
    ///
    /// ```
    /// # use quorate::recipes::ServiceRegistry;
    /// let services = ServiceRegistry::new("services");
    /// ```
    pub fn new(prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into() }
    }

    /// Registers an instance until the registration is dropped or the session ends. An existing
    /// instance of the same name is replaced, because it may be an earlier incarnation of this one.
    /// If the handle is dropped halfway, the instance is removed again.
    ///
    /// When the session is lost (see [`Registration::lost`]), register the instance again with a
    /// new session.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Instance, ServiceRegistry, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let services = ServiceRegistry::new("services");
    /// let instance = Instance::new("a", "10.0.0.1:80");
    /// let registration = services.register(&session, "search", &instance).wait()?;
    /// assert_eq!(services.instances(&node, "search").wait()?, [instance]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The instance is not registered after an error.
    ///
    /// - [`RecipeError::InvalidName`] if the name of the service or the instance is empty or
    ///   contains a slash.
    /// - [`RecipeError::SessionLost`] if the session has ended.
    /// - [`RecipeError::AlreadyHeld`] if the same session has already registered that name.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn register(
        &self,
        session: &Session,
        service: &str,
        instance: &Instance,
    ) -> LazyRequest<Registration> {
        let key = match self.key(service, &instance.name) {
            Ok(key) => key,
            Err(error) => return LazyRequest::ready(Err(error)),
        };
        let session = session.clone();
        let instance = instance.clone();
        LazyRequest::new(session.client().runtime(), async move {
            session.check()?;
            let held = session.hold(&key)?;
            // A late deletion of an earlier registration would also remove this one.
            session.without_doubt(&key).await;
            let put = session.client().put_with(PutRequest {
                lease: session.lease(),
                prev_kv: true,
                ..PutRequest::new(key.clone(), InstanceRecord::of(&instance).encode_to_vec())
            });
            let name = instance.name;
            let lost = session.lost_error();
            let registration = Registration {
                session,
                key,
                name,
                revision: 0,
                is_kept: true,
                fate: KeyFate::default(),
                _held: held,
            };
            let made = CreationWait::new(registration, put).await;
            let (mut registration, put) = made.map_err(|error| match error {
                Error::Refused(KvError::LeaseNotFound { .. }) => lost,
                other => other,
            })?;
            let revision = put.header.revision;
            registration.revision = put.prev_kv.map_or(revision, |before| before.create_revision);
            Ok(registration)
        })
    }

    /// Returns the live instances of a service, sorted by name.
    ///
    /// ```
    /// # use quorate::recipes::ServiceRegistry;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let services = ServiceRegistry::new("services");
    /// assert!(services.instances(&node, "search").wait()?.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidName`] if the name is empty or contains a slash, and the [errors of
    /// every request](crate::Client#errors).
    pub fn instances(&self, client: &Client, service: &str) -> Pending<Vec<Instance>> {
        match self.service_prefix(service) {
            Ok(prefix) => instances_below(client, prefix),
            Err(error) => Pending::ready(Err(error)),
        }
    }

    /// Watches the instances of a service: returns the instances that are live when the iterator is
    /// first polled, then every change.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Instance, InstanceChange, ServiceRegistry, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let services = ServiceRegistry::new("services");
    /// let instance = Instance::new("a", "10.0.0.1:80");
    /// let mut changes = services.watch(&node, "search")?;
    /// let registration = services.register(&session, "search", &instance).wait()?;
    /// assert_eq!(changes.next().unwrap()?, InstanceChange::Joined(instance));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidName`] if the name is empty or contains a slash.
    pub fn watch(&self, client: &Client, service: &str) -> Result<Instances, Error> {
        Ok(Instances::new(client, self.service_prefix(service)?))
    }

    fn service_prefix(&self, service: &str) -> Result<String, Error> {
        check_name(service)?;
        Ok(format!("{}/{service}/", self.prefix))
    }

    fn key(&self, service: &str, name: &str) -> Result<String, Error> {
        check_name(name)?;
        Ok(self.service_prefix(service)? + name)
    }
}

fn instances_below(client: &Client, prefix: String) -> Pending<Vec<Instance>> {
    client.range(Range::prefix(prefix.clone())).then(move |found| {
        Ok(found.kvs.iter().filter_map(|kv| Instance::of(&prefix, kv)).collect())
    })
}

/// Rejects names with a slash, which would belong to another service.
fn check_name(name: &str) -> Result<(), Error> {
    if name.is_empty() || name.contains('/') {
        return Err(RecipeError::InvalidName { name: name.to_owned() }.into());
    }
    Ok(())
}

/// The registration of an instance. Dropping it removes the instance in the background.
#[must_use = "dropping this removes the instance"]
pub struct Registration {
    session: Session,
    key: String,
    name: String,
    /// The create revision of the key.
    revision: i64,
    /// Whether the key is deleted when this is dropped.
    is_kept: bool,
    fate: KeyFate,
    _held: HoldGuard,
}

impl Registration {
    /// Returns the key of the instance.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Instance, ServiceRegistry, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let services = ServiceRegistry::new("services");
    /// let instance = Instance::new("a", "10.0.0.1:80");
    /// let registration = services.register(&session, "search", &instance).wait()?;
    /// assert!(registration.key().starts_with("services/search/"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns whether the registration may be lost: its key was deleted or taken over, or see
    /// [`Session::is_lost`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Instance, ServiceRegistry, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let services = ServiceRegistry::new("services");
    /// let instance = Instance::new("a", "10.0.0.1:80");
    /// let registration = services.register(&session, "search", &instance).wait()?;
    /// assert!(!registration.is_lost());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// At a worker or a replica without data, this blocks for a round trip. In a task, await
    /// [`Self::check_lost`].
    pub fn is_lost(&self) -> bool {
        self.check_lost().wait().unwrap_or(true)
    }

    /// Returns what [`Self::is_lost`] does, as a request that can be awaited.
    ///
    /// # Errors
    ///
    /// None: without a response within a second, only the session counts.
    pub fn check_lost(&self) -> Pending<bool> {
        self.ownership().check_lost(&self.session)
    }

    /// Returns a future that completes when the registration [is lost](Self::is_lost).
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::recipes::{Instance, ServiceRegistry, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let instance = Instance::new("a", "host:80");
    /// let registered = ServiceRegistry::new("services").register(&session, "search", &instance);
    /// let registered = registered.wait()?;
    /// assert_eq!(registered.key(), "services/search/a");
    /// assert!(!registered.is_lost() && registered.lost().wait_timeout(Duration::ZERO).is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// None: the loss is the result.
    pub fn lost(&self) -> Pending<()> {
        self.ownership().lost(&self.session)
    }

    fn ownership(&self) -> Ownership {
        Ownership::new(&self.session, &self.key, self.revision, &self.fate)
    }

    /// Changes the address or the metadata of the instance. The name must stay the same.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use quorate::recipes::{Instance, ServiceRegistry, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(5)).wait()?;
    /// let services = ServiceRegistry::new("services");
    /// let instance = Instance::new("a", "host:80");
    /// let registration = services.register(&session, "search", &instance).wait()?;
    /// registration.update(&Instance::new("a", "host:81")).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`RecipeError::InvalidName`] if the name differs.
    /// - [`RecipeError::TakenOver`] if another session has registered the name since, or the
    ///   session has ended.
    /// - Otherwise the [errors of every request](crate::Client#errors).
    pub fn update(&self, instance: &Instance) -> Pending<()> {
        if instance.name != self.name {
            let name = instance.name.clone();
            return Pending::ready(Err(RecipeError::InvalidName { name }.into()));
        }
        let value: Bytes = InstanceRecord::of(instance).encode_to_vec().into();
        let key = self.key.clone();
        let lease = self.session.lease();
        let put = put(key.clone(), value).lease(lease);
        // In case this is delayed until after the session has registered the name again.
        let is_same = create_revision(key.clone()).equals(self.revision);
        let txn = self.session.client().txn().comparing(is_of(&self.key, lease)).comparing(is_same);
        let fate = self.fate.clone();
        txn.then(put).commit().then(move |txn| {
            let taken_over = || RecipeError::TakenOver { key, lease }.into();
            if fate.note_held(txn.succeeded) { Ok(()) } else { Err(taken_over()) }
        })
    }

    /// Removes the instance and waits until that is done. If the request fails or the handle is
    /// dropped, the removal is retried in the background until the session ends.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{Instance, ServiceRegistry, Session};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let session = Session::start(&node, Duration::from_secs(60)).wait()?;
    /// let services = ServiceRegistry::new("services");
    /// let instance = Instance::new("a", "10.0.0.1:80");
    /// let registration = services.register(&session, "search", &instance).wait()?;
    /// registration.deregister().wait()?;
    /// assert!(services.instances(&node, "search").wait()?.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn deregister(mut self) -> LazyRequest<()> {
        LazyRequest::new(self.session.client().runtime(), async move {
            self.fate.note_release();
            remove(self.session.client(), &self.key, self.session.lease()).await?;
            self.leave();
            Ok(())
        })
    }

    /// Marks the key as deleted.
    fn leave(&mut self) {
        self.is_kept = false;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // The key of a lost session is deleted with the lease.
        if self.is_kept && !self.session.is_lost() {
            self.take_back(None);
        }
    }
}

impl TakeBack<PutResponse> for Registration {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M118))]
    fn take_back(&mut self, making: Option<Pending<PutResponse>>) {
        self.is_kept = false;
        self.fate.note_release();
        let client = self.session.client().clone();
        let lease = self.session.lease();
        let key = self.key.clone();
        let doubt = self.session.doubt(&self.key);
        let lost = (self.revision > 0).then(|| self.session.lost());
        in_background(self.session.client(), async move {
            if let Some(making) = making {
                // Whatever the outcome was, the key is deleted now.
                let _ended = making.await;
            }
            persist_removal(&client, lost, || remove(&client, &key, lease)).await;
            drop(doubt);
        });
    }
}

/// Deletes the key of an instance, unless another session has registered the name.
fn remove(client: &Client, key: &str, lease: i64) -> Pending<TxnResponse> {
    client.txn().comparing(is_of(key, lease)).then(delete(key.to_owned())).commit()
}

/// Returns a comparison that holds while no other session has registered the name.
fn is_of(key: &str, owner: i64) -> Compare {
    lease(key.to_owned()).equals(owner)
}

impl std::fmt::Debug for Registration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Registration({})", self.key)
    }
}
