//! Instances that are alive as long as their heartbeats arrive.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::{KeyValue, KvError};

use super::instance::InstanceRecord;
use super::{Instance, Instances, check_name, instances_below};
#[cfg(doc)]
use super::{RecipeError, ServiceRegistry};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
use crate::client::keys::lease::whole_seconds;
use crate::client::keys::request::{Range, put};

/// Tells which outside agents are alive. Each sends heartbeats under its name, to any replica.
///
/// An agent is lost when none has come for the time to live. That time does not pass while the
/// cluster has no quorum, so an outage loses no agent.
///
/// An agent is the key `NAME/AGENT` with a lease of its own, in the form of a [`ServiceRegistry`].
///
/// ```
/// use quorate::recipes::{Heartbeats, Instance, InstanceChange};
/// # let db = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let agents = Heartbeats::new(&db, "agents", std::time::Duration::from_secs(30));
/// let agent = Instance::new("till-7", "10.4.0.7").with("version", "2.1");
/// agents.beat(&agent).wait()?;
/// assert_eq!(agents.list().wait()?, [agent.clone()]);
/// assert_eq!(agents.watch().next().expect("it goes on")?, InstanceChange::Joined(agent));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Heartbeats {
    client: Client,
    /// The name and a slash.
    prefix: String,
    ttl: Duration,
}

impl Heartbeats {
    /// Creates a handle. The time to live is rounded up as in [`Client::lease`]; make it three
    /// times the interval of the heartbeats.
    pub fn new(client: &Client, name: impl Into<String>, ttl: Duration) -> Self {
        let prefix = format!("{}/", name.into().trim_end_matches('/'));
        Self { client: client.clone(), prefix, ttl }
    }

    /// Notes that an agent is alive, with its address and metadata. If those are as before, it only
    /// renews the agent's lease, which makes no revision and takes no space.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidName`] if the name is empty or contains a slash, and the errors of
    /// [`Client::lease`] and [`Client::put`].
    pub fn beat(&self, agent: &Instance) -> LazyRequest<()> {
        let key = self.key(&agent.name);
        let value = InstanceRecord::of(agent).encode_to_vec().into();
        let heartbeats = self.clone();
        LazyRequest::new(self.client.runtime(), async move { heartbeats.store(key?, value).await })
    }

    /// Returns the agents that are alive, sorted by name.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn list(&self) -> Pending<Vec<Instance>> {
        instances_below(&self.client, self.prefix.clone())
    }

    /// Returns the agents that are alive, and then each arrival, change and loss.
    pub fn watch(&self) -> Instances {
        Instances::new(&self.client, self.prefix.clone())
    }

    /// Removes an agent at once, until its next heartbeat. Returns whether it was alive.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidName`], and the [errors of every request](crate::Client#errors).
    pub fn remove(&self, name: &str) -> Pending<bool> {
        match self.key(name) {
            // Its lease expires.
            Ok(key) => self.client.delete(key).then(|response| Ok(response.deleted > 0)),
            Err(error) => Pending::ready(Err(error)),
        }
    }

    fn key(&self, name: &str) -> Result<Bytes, Error> {
        check_name(name)?;
        Ok(format!("{}{name}", self.prefix).into())
    }

    async fn store(&self, key: Bytes, value: Bytes) -> Result<(), Error> {
        let client = &self.client;
        let lease = match self.renew(&key).await {
            Ok(Some(stored)) if stored.value == value => return Ok(()),
            Ok(Some(stored)) => stored.lease,
            // Of two heartbeats that both get here, the lease of the earlier one expires unused.
            Ok(None) | Err(Error::Refused(KvError::LeaseNotFound { .. })) => {
                client.lease(self.ttl).await?.id()
            }
            Err(error) => return Err(error),
        };
        client.put_with(put(key, value).lease(lease)).await.map(drop)
    }

    /// Renews the lease of a key. Returns the key, unless it needs a new lease.
    async fn renew(&self, key: &Bytes) -> Result<Option<KeyValue>, Error> {
        let client = &self.client;
        let mut seen = client.range(Range::key(key.clone()).local()).await?;
        let Some(lease) = seen.kvs.first().map(|kv| kv.lease).filter(|lease| *lease != 0) else {
            return Ok(None);
        };
        let renewed = client.lease_keep_alive(lease).await?;
        if renewed.header.revision > seen.header.revision {
            seen = client.range(Range::key(key.clone()).at_least(renewed.header.revision)).await?;
        }
        let ttl = whole_seconds(self.ttl).max(client.backend().limits().lease_ttl_min);
        Ok(seen.kvs.pop().filter(|kv| kv.lease == lease && renewed.ttl == ttl))
    }
}
