//! Readiness of a member: clients can find it, and it serves requests.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::client::base::pending::Pending;
use crate::client::keys::request::Range;
use crate::member::Member;
use crate::member::node::Node;
use crate::member::operator::Operator;

impl Member {
    /// See [`Operator::is_published`].
    pub(crate) fn is_published(&self) -> bool {
        if self.is_published.load(Ordering::Relaxed) {
            return true;
        }
        let is_known = |urls: &[String]| {
            let reader = self.reader().ok()?;
            let members = reader.members();
            Some(members.get(self.member_id.get())?.client_urls == urls)
        };
        let urls = &self.client_urls;
        let is_published = urls.is_empty() || is_known(urls).unwrap_or(false);
        self.is_published.fetch_or(is_published, Ordering::Relaxed);
        is_published
    }
}

impl Operator {
    /// Returns whether the cluster has recorded the client URLs of this member since it was opened;
    /// `true` if there are none in [`Config::client_urls`](crate::Config::client_urls).
    ///
    /// A new member publishes its URLs as soon as there is a leader. A reopened member with the
    /// same URLs does not need a leader for that.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(node.operator().is_published());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_published(&self) -> bool {
        self.member.is_published()
    }

    /// Returns a future that completes when the member is ready; see [`Node::on_ready`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.operator().on_ready().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Node::on_ready`].
    pub fn on_ready(&self) -> Pending<()> {
        let member = self.member.clone();
        let client = self.client.clone();
        Pending::steps(client.runtime(), async move {
            while !member.is_published() || !member.takes_writes() {
                client.after(LOOK_INTERVAL).await?;
            }
            let any = || Range::header_only();
            while let Err(error) = client.range(any()).await {
                if !error.is_retryable() {
                    return Err(error);
                }
                client.after(LOOK_INTERVAL).await?;
            }
            Ok(())
        })
    }
}

impl Node {
    /// Returns a future that completes when the member is ready: all members know its client URLs,
    /// and it serves requests that need a quorum. Without a quorum, or while a member runs a
    /// release before 0.1.4, it does not complete. Requests need not wait for this; process
    /// managers and load balancers should.
    ///
    /// ```
    /// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.on_ready().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`](crate::Error::Stopped) if the member stops before that.
    pub fn on_ready(&self) -> Pending<()> {
        self.operator.on_ready()
    }
}

/// How often to check whether the cluster has recorded the URLs.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
