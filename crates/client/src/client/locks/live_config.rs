//! Values that follow a key.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::mirror::content::{MirrorContent, typed};
use crate::client::keys::mirror::{Mirror, MirrorUpdater, parser};

/// The parsed value of a key, which is parsed again in the background whenever the key changes.
///
/// [`Self::get`] sends no request, so it can be called as often as necessary. The value lags behind
/// the cluster by the replication delay of this member; a disconnected member keeps its last value.
///
/// The default applies only while the key does not exist. A value that cannot be parsed raises the
/// problem `bad_values`, and the last valid one stays. A process that starts finds that in the
/// history. Without one, reads fail until the value is repaired.
///
/// ```
/// use quorate::recipes::LiveConfig;
/// use quorate::{Config, MemoryData, Node};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let workers = LiveConfig::from_text(&node, "config/workers", 4).wait()?;
/// assert_eq!(*workers.get()?, 4);
///
/// let before = workers.state()?;
/// node.put("config/workers", "16").wait()?;
/// let after = workers.changed(before.revision).wait()?;
/// assert_eq!(*after.value, 16);
///
/// node.put("config/workers", "many").wait()?;
/// let bad = workers.changed(after.revision).wait()?;
/// assert_eq!(*bad.value, 16);
/// println!("{}", bad.problem.expect("this is no number"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct LiveConfig<T> {
    mirror: Arc<Mirror>,
    default: Arc<T>,
}

/// The state of a [`LiveConfig`] at one moment.
#[derive(Debug)]
pub struct LiveState<T> {
    /// The last valid value, or the default.
    pub value: Arc<T>,
    /// The revision of this state: that of the put, whether its value was valid or not, or of the
    /// deletion. If the key did not exist when it was first read, the revision of that read.
    pub revision: i64,
    /// The reason why the newest value cannot be used, if it cannot: [`RecipeError::BadValue`].
    pub problem: Option<RecipeError>,
}

impl<T: FromStr<Err: Display> + Send + Sync + 'static> LiveConfig<T> {
    /// Follows a key with text that `T` can be parsed from. Whitespace around the value is ignored.
    /// Otherwise it works as [`Self::open`].
    ///
    /// ```
    /// # use quorate::recipes::LiveConfig;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("workers", "16").wait()?;
    /// let workers = LiveConfig::from_text(&node, "workers", 4).wait()?;
    /// assert_eq!(*workers.get()?, 16);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn from_text(client: &Client, key: impl Into<Bytes>, default: T) -> LazyRequest<Self> {
        Self::open(client, key, default, |value| {
            let text = std::str::from_utf8(value).map_err(|error| error.to_string())?;
            text.trim().parse::<T>().map_err(|error| error.to_string())
        })
    }
}

impl<T: Send + Sync + 'static> LiveConfig<T> {
    /// Follows a key. Once the call has completed, the value is that of the key at this moment, or
    /// a later one.
    ///
    /// `parse` runs on a thread for application code. While it runs, other live values of this
    /// member are not updated. A panic counts as a value that cannot be parsed.
    ///
    /// ```
    /// use quorate::recipes::LiveConfig;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let size = |value: &[u8]| value.try_into().map(u32::from_be_bytes);
    /// let workers = LiveConfig::open(&node, "config/workers", 4, size).wait()?;
    /// assert_eq!(*workers.get()?, 4);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors). A value that cannot be parsed is no
    /// error here, so that the process can start and take its repair.
    pub fn open<E: Display>(
        client: &Client,
        key: impl Into<Bytes>,
        default: T,
        parse: impl Fn(&[u8]) -> Result<T, E> + Send + 'static,
    ) -> LazyRequest<Self> {
        let client = client.clone();
        let key = key.into();
        let parse = parser(parse);
        LazyRequest::new(client.runtime(), async move {
            let mirror = Mirror::open(MirrorUpdater::of_key(&client, key, parse)).await?;
            Ok(Self { mirror, default: Arc::new(default) })
        })
    }

    /// Returns the last valid value, or the default.
    ///
    /// ```
    /// # use quorate::recipes::LiveConfig;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let workers = LiveConfig::from_text(&node, "workers", 4).wait()?;
    /// assert_eq!(*workers.get()?, 4);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::BadValue`] if the key exists, and no valid value of it is known. Once the
    /// updates have ended for good, their error, such as [`Error::Stopped`].
    pub fn get(&self) -> Result<Arc<T>, Error> {
        self.value_in(&*self.mirror.current()?)
    }

    /// Returns the value, its revision, and the problem of a newer value.
    ///
    /// ```
    /// # use quorate::recipes::LiveConfig;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("workers", "16").wait()?;
    /// node.put("workers", "many").wait()?;
    /// let workers = LiveConfig::from_text(&node, "workers", 4).wait()?;
    /// assert!(workers.state()?.problem.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::get`].
    pub fn state(&self) -> Result<LiveState<T>, Error> {
        self.state_in(&*self.mirror.current()?)
    }

    /// Waits for a state that is newer than `after`, the [revision](LiveState::revision) of an
    /// earlier state. The new value may be valid or not. It waits on while no valid one is known.
    ///
    /// ```
    /// # use quorate::recipes::LiveConfig;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let workers = LiveConfig::from_text(&node, "workers", 4).wait()?;
    /// let seen = workers.state()?.revision;
    /// node.put("workers", "16").wait()?;
    /// assert_eq!(*workers.changed(seen).wait()?.value, 16);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`] if the member has stopped, or the error that ended
    /// the watch of the key. The value no longer changes then.
    pub fn changed(&self, after: i64) -> LazyRequest<LiveState<T>> {
        let live = self.clone();
        LazyRequest::new(self.mirror.client.runtime(), async move {
            let is_new =
                |content: &MirrorContent| content.changed > after && content.get(b"").is_ok();
            live.state_in(&*live.mirror.until(&is_new).await?)
        })
    }

    fn value_in(&self, content: &MirrorContent) -> Result<Arc<T>, Error> {
        Ok(content.get(b"")?.map_or_else(|| self.default.clone(), typed))
    }

    fn state_in(&self, content: &MirrorContent) -> Result<LiveState<T>, Error> {
        let value = self.value_in(content)?;
        Ok(LiveState { value, revision: content.changed, problem: content.problem(b"") })
    }
}

impl<T> Clone for LiveConfig<T> {
    fn clone(&self) -> Self {
        Self { mirror: self.mirror.clone(), default: self.default.clone() }
    }
}

impl<T> Clone for LiveState<T> {
    fn clone(&self) -> Self {
        let value = self.value.clone();
        let problem = self.problem.clone();
        Self { value, revision: self.revision, problem }
    }
}

impl<T> std::fmt::Debug for LiveConfig<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let revision = self.mirror.last().changed;
        f.debug_struct("LiveConfig").field("revision", &revision).finish_non_exhaustive()
    }
}
