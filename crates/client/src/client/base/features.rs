//! What all members of the cluster support. Recipes ask here, and never see a cluster version.
//!
//! A backend knows only a lower bound of that version. A new member, a member that catches up and a
//! client that has not connected all know less than is true. So "not known yet" is a third answer
//! beside yes and no, and [`Client::features`] waits for one of the other two.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::group::GroupRequest;
use quorate_kv_api::{
    COMMANDS_VERSION, Command, CommandResponse, CommandRow as _, KvError, MembersResponse, Query,
    Response,
};
use quorate_types::since;

use crate::client::base::background::in_background;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::{Client, IN_KIND};

/// Something that a cluster with members of an earlier release may lack.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Feature {
    /// Restores skip the keys of recipes, and deliveries keep their state in their holds.
    GuardedHistory,
    /// Transactions have options, and the limits of `transact`.
    TxnOptions,
    /// One command carries several transactions.
    Groups,
    /// A comparison can require the number of keys in its range.
    KeyCounts,
    /// The state machine marks the values that lack their entries in an index.
    #[cfg(feature = "serde")]
    IndexMarks,
    /// The state machine keeps the results of a user's idempotency keys.
    OwnedResults,
    /// Claims are renewed without a revision, and the steps of jobs have all their fields.
    Claims,
    /// The state machine can tell whether a key that keeps its value gets another expiry.
    ExpiryComparison,
    /// Jobs store steps and sleep, and a claim can be withdrawn.
    JobSteps,
    /// The state machine finds the first item of a queue.
    QueueTakes,
}

impl Feature {
    /// Returns the cluster version that has introduced the feature.
    fn since(self) -> u32 {
        match self {
            Self::GuardedHistory => since::GUARDED_RESTORES,
            Self::TxnOptions => ExtendedRequest::SINCE,
            Self::Groups => GroupRequest::SINCE,
            Self::KeyCounts => since::INDEX_MARKS,
            #[cfg(feature = "serde")]
            Self::IndexMarks => since::INDEX_MARKS,
            Self::OwnedResults => since::OWNED_RESULTS,
            Self::Claims => since::JOB_CLAIMS,
            Self::ExpiryComparison => since::COMPARED_EXPIRIES,
            Self::JobSteps => since::JOB_STEPS,
            Self::QueueTakes => since::QUEUE_TAKES,
        }
    }
}

/// The features of a cluster. It may gain further ones at any time, but never loses one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Features {
    version: u32,
}

impl Features {
    pub(crate) fn has(self, feature: Feature) -> bool {
        self.version >= feature.since()
    }
}

impl Client {
    /// Returns the features of the cluster. Unless it has all, the first call asks a quorum.
    pub(crate) async fn features(&self) -> Result<Features, Error> {
        match self.known_features() {
            Some(features) => Ok(features),
            // Boxed, because the future of each caller would have its size.
            None => Box::pin(self.learn_features()).await,
        }
    }

    /// Returns the features of the cluster; `None` if they are not known yet.
    pub(crate) fn known_features(&self) -> Option<Features> {
        let reported = self.backend.cluster_version();
        let confirmed = self.local.version_confirmed.load(Ordering::Relaxed);
        let is_known = reported >= COMMANDS_VERSION || confirmed > 0;
        is_known.then(|| Features { version: reported.max(confirmed) })
    }

    /// Sends a command that depends on the features: at once if they are known, and else as soon as
    /// they are, even if the returned handle is dropped before.
    pub(crate) fn with_features<T>(
        &self,
        send: impl FnOnce(&Self, Features) -> Pending<T> + Send + 'static,
    ) -> Pending<T>
    where
        T: Into<CommandResponse> + TryFrom<CommandResponse> + Send + Unpin + 'static,
    {
        if let Some(features) = self.known_features() {
            return send(self, features);
        }
        let (promise, pending) = self.runtime.promise();
        let client = self.clone();
        in_background(self, async move {
            let response = match client.features().await {
                Ok(features) => send(&client, features).await,
                Err(error) => Err(error),
            };
            promise(response.map(Response::from));
        });
        pending.then(|response| Ok(response.into_command().expect(IN_KIND)))
    }

    /// Waits briefly for a feature without which a call would be refused, because an update may be
    /// about to end. Returns whether the cluster has it, or fails if a member has never started.
    pub(crate) async fn gains(&self, feature: Feature) -> Result<bool, Error> {
        let until = self.now() + self.timeout.min(REFUSED_AFTER);
        while !self.features().await?.has(feature) {
            if self.now() >= until {
                let members = self.known_members().await?.value.members;
                let Some(absent) = members.into_iter().find(|member| member.version == 0) else {
                    return Ok(false);
                };
                return Err(
                    KvError::MemberNotStarted { member: absent.id, name: absent.name }.into()
                );
            }
            self.after(RETRY_INTERVAL).await?;
        }
        Ok(true)
    }

    /// Sends a command, and repeats it while the members of a new cluster announce their versions.
    pub(crate) fn once_supported(&self, command: Command) -> Pending<Response> {
        let since = command.since();
        let accepted = self.local.version_accepted.load(Ordering::Relaxed);
        if since <= accepted.min(self.backend.cluster_version()) {
            return self.backend.submit(command, self.timeout);
        }
        let send = move |client: &Self| client.backend.submit(command.clone(), client.timeout);
        let first = send(self);
        let client = self.clone();
        Pending::steps(self.runtime(), async move {
            let until = client.now() + client.timeout().min(REFUSED_AFTER);
            let mut response = first.await;
            while let Err(Error::Refused(KvError::NotKnownToAll)) = &response
                && client.now() < until
            {
                client.after(RETRY_INTERVAL).await?;
                response = send(&client).await;
            }
            if response.is_ok() {
                client.local.version_accepted.fetch_max(since, Ordering::Relaxed);
            }
            response
        })
    }

    /// Asks a quorum for the cluster version, and waits for a rise that is on its way.
    async fn learn_features(&self) -> Result<Features, Error> {
        let ask = || self.query::<MembersResponse>(Query::Members, Response::into_command);
        let mut members = ask().await?;
        let begun = self.now();
        loop {
            let until = begun + self.timeout.min(rise_wait(&members));
            if self.now() >= until {
                self.local.version_confirmed.fetch_max(members.version, Ordering::Relaxed);
                return Ok(Features { version: members.version });
            }
            while self.backend.cluster_version() <= members.version && self.now() < until {
                self.after(RETRY_INTERVAL).await?;
            }
            if let Some(features) = self.known_features() {
                return Ok(features);
            }
            members = ask().await?;
        }
    }
}

/// Returns how long it is worth waiting for a higher cluster version.
fn rise_wait(cluster: &MembersResponse) -> Duration {
    // A new cluster has no version until its leader has recorded the members.
    if cluster.version == 0 {
        return Duration::MAX;
    }
    // A member of an earlier release, or one that holds the version, keeps it where it is.
    let mut announced = cluster.members.iter().filter(|member| member.version > 0);
    if announced.any(|member| member.version <= cluster.version) {
        return Duration::ZERO;
    }
    RISING_WITHIN
}

/// Members check several times a second whether they have something to announce to the cluster. So
/// after this time, a member that has announced no version is not running.
const RISING_WITHIN: Duration = Duration::from_secs(1);

/// How long a call waits for a feature that it cannot do without.
const REFUSED_AFTER: Duration = Duration::from_secs(5);

const RETRY_INTERVAL: Duration = Duration::from_millis(20);
