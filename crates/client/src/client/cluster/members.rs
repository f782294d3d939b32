//! The members of a cluster, and changes of the membership at run time.

use std::time::Duration;

use quorate_kv_api::{KvError, MemberChangeKind, MembersChangeRequest, Query};
pub use quorate_kv_api::{Member, MembersResponse};
use quorate_types::errors::{CoreError, StopCause};
use quorate_types::status::HealthReport;
pub use quorate_types::status::Membership;
use quorate_types::{Instant, MemberId};
use sha1_smol::Sha1;

use crate::client::Client;
use crate::client::base::backend::Unique;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::pending::Pending;
pub use crate::client::base::status::MemberHealth;
use crate::client::cluster::liveness::Liveness;

/// A member to be added.
///
/// It starts as a learner: it receives the log and has no vote. Unless [`Self::learner`] is
/// set, it becomes a voter automatically once it has caught up. So a member that never starts does
/// no harm.
///
/// ```
/// use quorate::members::NewMember;
/// let voter = NewMember::at("10.0.0.4:2380");
/// let reader = NewMember::at("10.0.0.5:2380").learner();
/// assert_ne!(voter, reader);
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewMember {
    addresses: Vec<String>,
    name: String,
    votes: bool,
}

/// One step of a membership change; see [`Client::change_members`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MemberChange {
    /// Adds a member.
    Add(NewMember),
    /// Removes a member permanently: its id is never reused.
    Remove(MemberId),
    /// Replaces a member: the old one is removed at the moment when the new one has caught up and
    /// becomes a voter.
    Replace(MemberId, NewMember),
    /// Makes a learner a voter. It must have caught up.
    Promote(MemberId),
    /// Makes a voter a learner.
    Demote(MemberId),
    /// Changes the addresses of a member. It should remain reachable at the old addresses until the
    /// change has completed.
    Move(MemberId, Vec<String>),
}

impl NewMember {
    /// Describes a member that is reached at `address`, in the form of the transport; with a hub,
    /// its name. Several addresses, separated by commas, are tried in turn.
    ///
    /// ```
    /// # use quorate::members::NewMember;
    /// let in_two_networks = NewMember::at("10.0.0.4:2380,10.1.0.4:2380");
    /// ```
    pub fn at(address: impl Into<String>) -> Self {
        let address = address.into();
        let addresses = address.split(',').filter(|it| !it.is_empty()).map(str::to_owned).collect();
        Self { addresses, name: String::new(), votes: true }
    }

    /// Sets the name of the member. Otherwise its name is known once it has started.
    ///
    /// ```
    /// use quorate::members::NewMember;
    /// let member = NewMember::at("10.0.0.4:2380").named("d");
    /// assert_ne!(member, NewMember::at("10.0.0.4:2380"));
    /// ```
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Keeps the member a learner, which does not become a voter automatically.
    ///
    /// ```
    /// # use quorate::members::NewMember;
    /// let read_replica = NewMember::at("10.0.0.5:2380").learner();
    /// ```
    #[must_use]
    pub fn learner(mut self) -> Self {
        self.votes = false;
        self
    }

    /// Creates the record of the member. Its id is derived, as in etcd, from its addresses and a
    /// unique value.
    #[doc(hidden)]
    pub fn into_member(self, unique: Unique) -> Member {
        let mut hasher = Sha1::new();
        self.addresses.iter().for_each(|address| hasher.update(address.as_bytes()));
        hasher.update(unique.to_string().as_bytes());
        let digest = hasher.digest().bytes();
        Member {
            id: u64::from_be_bytes(*digest.first_chunk().expect("a digest has 20 bytes")).max(1),
            name: self.name,
            peer_urls: self.addresses,
            is_joining: self.votes,
            ..Member::default()
        }
    }
}

impl Client {
    /// Returns all members of the cluster, sorted by id, and the log index of the last membership
    /// change. Empty until the cluster has recorded its members, shortly after bootstrap.
    ///
    /// If there has been no leader for two election timeouts, the response comes from this member's
    /// own state, which may be stale. Use [`Self::known_members`] to find out whether it is
    /// current.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.member_changes().find(|members| !members.is_empty());
    /// assert_eq!(node.members().wait()?.members[0].id, node.member_id().get());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn members(&self) -> Pending<MembersResponse> {
        self.known_members().then(|known| Ok(known.value))
    }

    /// Adds a member and returns its record, with its id. Then start the new member at the same
    /// address with `Config::join`. Adding it first is optional: a joining member is added
    /// automatically.
    ///
    /// ```
    /// # use quorate::members::NewMember;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.member_changes().find(|members| !members.is_empty());
    /// assert!(node.add_member(NewMember::at("b")).wait()?.is_learner);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::change_members`].
    pub fn add_member(&self, member: NewMember) -> LazyRequest<Member> {
        let added = member.into_member(self.runtime().unique());
        let id = added.id;
        let changed = self.change_membership(vec![MemberChangeKind::Add(added)]);
        changed.then(move |response| {
            let found = response.members.into_iter().find(|member| member.id == id);
            found.ok_or(Error::Refused(KvError::MemberNotFound { member: id }))
        })
    }

    /// Removes a member permanently. The member is notified, and stops.
    ///
    /// ```
    /// use quorate::{MemberId, members::NewMember};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.member_changes().find(|members| !members.is_empty());
    /// let learner = node.add_member(NewMember::at("b").learner()).wait()?;
    /// node.remove_member(MemberId::new(learner.id)).wait()?;
    /// assert_eq!(node.members().wait()?.members.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::change_members`].
    pub fn remove_member(&self, member: MemberId) -> LazyRequest<MembersResponse> {
        self.change_members([MemberChange::Remove(member)])
    }

    /// Changes the membership in one step: all changes take effect, or none. The call completes
    /// with the new members when the change is in effect and known to a quorum. A member that moves
    /// must stay at its old address until then, because the others may still contact it there.
    ///
    /// Nothing is sent until the returned request is awaited or waited for. If it is dropped after
    /// it has started, the change may or may not take effect.
    ///
    /// ```
    /// use quorate::members::{MemberChange, NewMember};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.member_changes().find(|members| !members.is_empty());
    /// let learner = NewMember::at("10.0.0.5:2380").learner();
    /// let members = node.change_members([MemberChange::Add(learner)]).wait()?.members;
    /// assert_eq!(members.len(), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`Error::OutcomeUnknown`] if the change may have taken effect, but is not known to a
    ///   quorum.
    /// - [`Error::UnsafeChange`] if no quorum of the new voters responds. The error names the
    ///   voters that did not respond; you can remove them first. If a member crashed within the
    ///   last three seconds, the call may wait before it fails.
    /// - [`Error::NoLeader`] if there is no leader for three seconds: no change is possible without
    ///   a quorum.
    /// - [`Error::NotCaughtUp`] if a learner that is to become a voter has not caught up.
    /// - [`KvError::MembersChanged`] if members or their roles have changed at the same time.
    /// - [`KvError::MemberNotFound`], [`KvError::PeerAddressExists`], [`KvError::NotLearner`],
    ///   [`KvError::NoVoterLeft`], [`KvError::TooManyMembers`], [`KvError::InvalidMember`].
    /// - [`KvError::MembersNotKept`] if the cluster has not recorded its membership yet, because a
    ///   member runs an older version or has not been heard from since bootstrap.
    pub fn change_members(
        &self,
        changes: impl IntoIterator<Item = MemberChange>,
    ) -> LazyRequest<MembersResponse> {
        let mut kinds = Vec::new();
        for change in changes {
            let new = |member: NewMember| member.into_member(self.runtime().unique());
            kinds.push(match change {
                MemberChange::Add(member) => MemberChangeKind::Add(new(member)),
                MemberChange::Replace(old, member) => MemberChangeKind::Add(Member {
                    is_joining: true,
                    replaces: old.get(),
                    ..new(member)
                }),
                MemberChange::Remove(member) => MemberChangeKind::Remove(member.get()),
                MemberChange::Promote(member) => MemberChangeKind::Promote(member.get()),
                MemberChange::Demote(member) => MemberChangeKind::Demote(member.get()),
                MemberChange::Move(member, addresses) => MemberChangeKind::Move(Member {
                    id: member.get(),
                    peer_urls: addresses,
                    ..Member::default()
                }),
            });
        }
        self.change_membership(kinds)
    }

    /// Returns the members as confirmed by a quorum, because a change must not be based on stale
    /// ones. Waits a moment for a leader, in case an election is in progress.
    ///
    /// # Errors
    ///
    /// [`Error::NoLeader`], and the [errors of every request](crate::Client#errors).
    #[doc(hidden)]
    pub fn members_to_change(&self) -> Pending<MembersResponse> {
        let client = self.clone();
        Pending::steps(self.runtime(), async move {
            let until = client.now() + client.timeout().min(LEADER_WITHIN);
            loop {
                let known = client.known_members().await?;
                if known.is_current {
                    return Ok(known.value);
                }
                if client.now() >= until {
                    return Err(Error::NoLeader);
                }
                client.after(LEADER_POLL_INTERVAL).await?;
            }
        })
    }

    /// Changes the membership, unless that would leave no quorum.
    ///
    /// # Errors
    ///
    /// As [`Self::change_members`].
    #[doc(hidden)]
    pub fn change_membership(
        &self,
        changes: Vec<MemberChangeKind>,
    ) -> LazyRequest<MembersResponse> {
        let client = self.clone();
        LazyRequest::new(self.runtime(), async move {
            let asked = client.now();
            let deadline = asked + client.timeout();
            let mut known = client.members_to_change().await?;
            if known.members.is_empty() {
                return Err(KvError::MembersNotKept.into());
            }
            let first_roles = roles_of(&known.members);
            loop {
                client.check_change(known.members, &changes, (asked, deadline)).await?;
                let steps = changes.iter().cloned().map(Into::into).collect();
                let request = MembersChangeRequest { after: known.changed, changes: steps };
                match client.write(request).await {
                    Ok(response) => {
                        client.settled(&response, deadline).await?;
                        return Ok(response);
                    }
                    Err(Error::Refused(KvError::MembersChanged)) => {}
                    Err(error) => return Err(error),
                }
                // A member publishes its address by a change, which must not refuse this one.
                known = client.members_to_change().await?;
                if roles_of(&known.members) != first_roles || client.now() >= deadline {
                    return Err(KvError::MembersChanged.into());
                }
            }
        })
    }

    /// Rejects a change that would leave a cluster without a quorum. It is not enough that members
    /// were alive a moment ago: a quorum of the new voters must have responded since `asked`.
    async fn check_change(
        &self,
        mut members: Vec<Member>,
        changes: &[MemberChangeKind],
        (asked, deadline): (Instant, Instant),
    ) -> Result<(), Error> {
        loop {
            let consensus = self.status().await?.consensus.map_err(Error::Stopped)?;
            let now = self.now();
            let health = consensus.health_report.as_deref().map(|report| Liveness::of(report, now));
            if let Some(health) = health.filter(Liveness::is_fresh) {
                match health.check(&members, changes) {
                    // A learner that has nearly caught up is ready in a moment.
                    Err(Error::NotCaughtUp { member, behind: Some(_) }) if now < deadline => {
                        // It may have published its data folder in the meantime.
                        if members.iter().any(|it| it.id == member.get() && it.data_id == 0) {
                            members = self.members_to_change().await?.members;
                        }
                    }
                    // A new leader may not have heard from all members yet, and the report may be
                    // older than the start of a learner.
                    Err(Error::UnsafeChange { .. } | Error::NotCaughtUp { .. })
                        if now < asked + HEARD_WITHIN => {}
                    Err(refused) => return Err(refused),
                    Ok(()) => {
                        let since = (now - asked).saturating_sub(DELIVERED_WITHIN);
                        let heard = health.heard_within(since).check(&members, changes);
                        if heard.is_ok() || now >= deadline {
                            return heard;
                        }
                    }
                }
            }
            if now >= deadline {
                return Err(Error::TimedOut);
            }
            drop(self.backend.query(Query::HealthReport, self.timeout));
            self.after(POLL_INTERVAL).await?;
        }
    }

    /// Waits until the new membership is in effect and a quorum knows the members and their
    /// addresses, so that this survives a crash of all members. If this member is removed by the
    /// change, it stops instead, which is as good.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M150))]
    async fn settled(&self, changed: &MembersResponse, deadline: Instant) -> Result<(), Error> {
        let ids = |learners: bool| -> Vec<u64> {
            let listed = changed.members.iter().filter(|it| it.is_learner == learners);
            listed.map(|it| it.id).collect()
        };
        let voters = ids(false);
        let learners = ids(true);
        let counts = |membership: &Membership| {
            !membership.is_joint()
                && membership.voters().map(MemberId::get).eq(voters.iter().copied())
                && membership.learners().map(MemberId::get).eq(learners.iter().copied())
        };
        // Leaders of earlier versions do not report this.
        let is_known = |report: &HealthReport| {
            report.known_change.is_none_or(|known| known.get() >= changed.changed)
        };
        let mut status = self.status();
        loop {
            let consensus = match status.await?.consensus {
                Ok(consensus) => consensus,
                Err(StopCause::Core(CoreError::Removed)) => break,
                Err(_) => return Err(Error::OutcomeUnknown),
            };
            let is_known = consensus.health_report.as_deref().is_some_and(is_known);
            let is_late = self.now() >= deadline;
            if is_known && (is_late || counts(&consensus.membership)) {
                break;
            }
            if is_late {
                return Err(Error::OutcomeUnknown);
            }
            let left = deadline.saturating_since(self.now());
            status = self.backend.status(Some((&consensus, left)));
        }
        Ok(())
    }
}

/// Returns the ids of the members, and whether each is a learner.
fn roles_of(members: &[Member]) -> Vec<(u64, bool)> {
    members.iter().map(|member| (member.id, member.is_learner)).collect()
}

/// How often the leader is asked for a health report. The response takes a round trip.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What a member sent before it crashed arrives in less time, as does the health report about it.
const DELIVERED_WITHIN: Duration = Duration::from_millis(250);

/// A member that is alive responds to the leader in less time, also on a busy machine.
const HEARD_WITHIN: Duration = Duration::from_millis(500);

/// How long a membership change waits for a leader.
const LEADER_WITHIN: Duration = Duration::from_secs(3);

/// How often a change that waits for a leader reads the members.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);
