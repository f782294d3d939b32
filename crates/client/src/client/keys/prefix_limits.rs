//! Limits and usage by prefix.

use bytes::Bytes;
use quorate_kv_api::{PrefixLimits, Response, SetLimitsRequest, Usage, ViewQuery};

use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::client::keys::prefix::Prefix;

impl Client {
    /// Sets the limits of the keys with a prefix, and counts their [usage](Self::usage) from now
    /// on. The empty prefix stands for all keys, or for the [namespace](Self::namespaced) of this
    /// handle. Prefixes may be nested; a request must then keep the limits of each.
    ///
    /// A request that would exceed a limit is refused as a whole with
    /// [`KvError::LimitExceeded`](crate::error::KvError::LimitExceeded).
    ///
    /// - *Keys and bytes* are exact for the cluster. A prefix that is over its limit accepts the
    ///   requests that do not make it grow.
    /// - *Writes per second* count requests, on each member separately and before they reach the
    ///   log. A burst of one second's writes is allowed.
    /// - *Watches* count on each member separately, if they start after this call.
    ///
    /// A range belongs to the prefixes of its first key. The first call for a prefix reads all its
    /// keys, while other writes wait.
    ///
    /// ```
    /// use quorate::limits::PrefixLimits;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.set_limits("tenants/shop/", PrefixLimits::default().keys(1)).wait()?;
    /// node.put("tenants/shop/a", "1").wait()?;
    /// let refused = node.put("tenants/shop/b", "2").wait().unwrap_err();
    /// assert_eq!(refused.to_string(), r#"prefix "tenants/shop/" is limited to 1 keys"#);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::TooManyPrefixes`](crate::error::KvError::TooManyPrefixes) beyond 10,000,
    /// [`KvError::KeyTooLarge`](crate::error::KvError::KeyTooLarge) beyond 1 KiB, and the
    /// [errors of every request](crate::Client#errors). The caller must be the application or root.
    /// A prefix that [ends in a letter or a digit](Prefix) is refused.
    pub fn set_limits(&self, prefix: impl Into<Prefix>, limits: PrefixLimits) -> Pending<()> {
        let prefix: Prefix = prefix.into();
        match prefix.refusal() {
            Some(error) => Pending::ready(Err(error)),
            None => self.change_limits(prefix.bytes, Some(limits)),
        }
    }

    /// Removes the limits of a prefix, if it has any, and ends the counting of its usage.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.remove_limits("tenants/shop/").wait()?;
    /// assert_eq!(node.usage("tenants/shop/").wait()?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::set_limits`].
    pub fn remove_limits(&self, prefix: impl Into<Bytes>) -> Pending<()> {
        self.change_limits(prefix.into(), None)
    }

    /// Returns the usage and the limits of a prefix, in constant time; `None` unless
    /// [`Self::set_limits`] was called for it.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.set_limits("logs/", Default::default()).wait()?;
    /// node.put("logs/1", "text").wait()?;
    /// let usage = node.usage("logs/").wait()?.expect("it is counted");
    /// assert_eq!((usage.keys, usage.bytes), (1, 10));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors). The caller must be permitted to read
    /// the keys.
    pub fn usage(&self, prefix: impl Into<Bytes>) -> Pending<Option<Usage>> {
        self.read_usage(prefix.into(), false).then(|mut found| Ok(found.pop()))
    }

    /// Returns the usage of all counted prefixes that start with `prefix`, in order.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.set_limits("tenants/shop/", Default::default()).wait()?;
    /// assert_eq!(node.list_usage("tenants/").wait()?[0].prefix, "tenants/shop/");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::usage`].
    pub fn list_usage(&self, prefix: impl Into<Bytes>) -> Pending<Vec<Usage>> {
        self.read_usage(prefix.into(), true)
    }

    fn change_limits(&self, prefix: Bytes, limits: Option<PrefixLimits>) -> Pending<()> {
        self.write(SetLimitsRequest { prefix, limits }).then(|_| Ok(()))
    }

    fn read_usage(&self, prefix: Bytes, with_nested: bool) -> Pending<Vec<Usage>> {
        let confirmed = self.confirm_revision();
        let client = self.clone();
        Pending::steps(self.runtime(), async move {
            confirmed.await?;
            match client.view(ViewQuery::Usage { prefix, with_nested }).await? {
                Response::Usage(found) => Ok(found),
                _ => unreachable!("a request is answered in kind"),
            }
        })
    }
}
