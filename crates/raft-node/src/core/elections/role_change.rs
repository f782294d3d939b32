//! Role changes of a member, with their causes.

use std::fmt;

use quorate_types::{MemberId, Term};
use raft::StateRole;

use crate::core::outputs::Role;

/// A change of a member's role, or of the leader that it follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleChange {
    /// The term of the new role.
    pub term: Term,
    /// The new role.
    pub role: Role,
    /// The current leader, if known.
    pub leader: Option<MemberId>,
    /// The cause of the change.
    pub cause: RoleCause,
}

/// Why a member's role or leader has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RoleCause {
    /// It was opened.
    Opened,
    /// It received nothing from a leader for an election timeout.
    NoLeader,
    /// The leader transferred its leadership to it.
    HandedOver,
    /// A quorum voted for it.
    Elected,
    /// It requested votes, and a quorum rejected it.
    NotElected,
    /// Another member is the leader.
    OtherLeads,
    /// It received a message of a later term.
    LaterTerm,
    /// It was leader, and received nothing from a quorum for an election timeout.
    NoMajority,
    /// It was leader, its disk did not finish a write for an election timeout, and a voter did
    /// better.
    StalledDisk,
}

impl fmt::Display for RoleCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Opened => "it was opened",
            Self::NoLeader => "it received nothing from a leader for an election timeout",
            Self::HandedOver => "the leader transferred its leadership to it",
            Self::Elected => "a quorum voted for it",
            Self::NotElected => "a quorum rejected its vote request",
            Self::OtherLeads => "another member is the leader",
            Self::LaterTerm => "it received a message with a later term",
            Self::NoMajority => "it received nothing from a quorum for an election timeout",
            Self::StalledDisk => "its disk did not finish a write for an election timeout",
        })
    }
}

/// Term, role and leader as reported by the `raft` crate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RoleState {
    pub(crate) term: u64,
    pub(crate) state: StateRole,
    pub(crate) leader: u64,
}

/// Causes since the last change that the `raft` crate does not report.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct RoleHints {
    /// The leader transferred its leadership to this member.
    pub(crate) is_handed_over: bool,
    /// This member stepped down because its disk stalled.
    pub(crate) has_stalled: bool,
}

impl RoleState {
    /// The standing of a member that has not started.
    pub(crate) const NONE: Self = Self { term: 0, state: StateRole::Follower, leader: 0 };

    pub(crate) fn role(self) -> Role {
        match self.state {
            StateRole::Leader => Role::Leader,
            StateRole::Follower => Role::Follower,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        }
    }

    /// Returns the change from `before` to `self`, if role, leader or leadership term differ.
    pub(crate) fn change_since(self, before: Self, hints: RoleHints) -> Option<RoleChange> {
        let role = self.role();
        let was = before.role();
        let is_new_leadership = role == Role::Leader && self.term != before.term;
        if role == was && self.leader == before.leader && !is_new_leadership {
            return None;
        }
        let cause = match role {
            _ if before == Self::NONE && role == Role::Follower => RoleCause::Opened,
            Role::Leader => RoleCause::Elected,
            Role::Candidate if hints.is_handed_over => RoleCause::HandedOver,
            Role::Candidate => RoleCause::NoLeader,
            Role::Follower if hints.has_stalled => RoleCause::StalledDisk,
            Role::Follower if self.leader != raft::INVALID_ID => RoleCause::OtherLeads,
            Role::Follower if was == Role::Leader && self.term == before.term => {
                RoleCause::NoMajority
            }
            Role::Follower if was == Role::Candidate && self.term == before.term => {
                RoleCause::NotElected
            }
            Role::Follower => RoleCause::LaterTerm,
        };
        let term = Term::new(self.term);
        let leader = MemberId::from_u64(self.leader);
        Some(RoleChange { term, role, leader, cause })
    }
}
