//! What the leader knows of each member, and of each replica that could become one.
//!
//! Four words describe a member. Each includes those before it:
//!
//! | word | the member |
//! |---|---|
//! | alive | is heard by the leader |
//! | staying | is not *stopping* |
//! | healthy | has a disk that works |
//! | eligible | has the data, and has reported to this leader. So it could vote or lead now |
//!
//! A replica is stopping once it begins to hand over. That is at its stop signal, or up to a third
//! of the grace period later while handlers of jobs run.
//!
//! A member that is not alive is *absent*. It is *gone* once the leader no longer counts on it,
//! which `Situation::is_gone` decides.

use std::time::Duration;

use super::tenure::Tenure;
use crate::deadlines::{Milestone, StopProgress};

/// A member as its leader sees it.
#[derive(Clone, Debug, Default)]
pub struct Seat {
    pub(crate) id: u64,
    pub(crate) name: String,
    /// Whether its replica has lately reported to this leader.
    pub(crate) has_reported: bool,
    /// `None` without such a report.
    pub(crate) zone: Option<String>,
    pub(crate) is_voter: bool,
    pub(crate) is_leader: bool,
    /// The voter that is removed when this learner is promoted; 0 for none.
    pub(crate) replaces: u64,
    /// For how long no replica has heard the member; `None` while the leader hears it.
    pub(crate) absent: Option<Duration>,
    /// Whether the leader is too new to know that the member runs. The former leader may have let
    /// it stop.
    pub(crate) is_unconfirmed: bool,
    /// Whether the member is absent, and its replica has come back without the data.
    pub(crate) is_superseded: bool,
    /// Whether a candidate has its address.
    pub(crate) is_in_the_way: bool,
    /// Whether it runs at another address than the recorded one.
    pub(crate) has_moved: bool,
    pub(crate) is_caught_up: bool,
    /// Whether it has been catching up for longer than a member may be absent.
    pub(crate) is_slow: bool,
    /// For how long its disk has been full or stuck, while that of another member works.
    pub(crate) impaired: Option<Duration>,
    /// Whether it cannot use the archive, while another member can. It may vote, but it must not
    /// lead, nor be left alone with the data.
    pub(crate) lacks_archive: bool,
    /// It fails at the archive, but this leader may not have seen that for long enough.
    pub(crate) may_lack_archive: bool,
    /// `None` unless its replica is stopping.
    pub(crate) stop: Option<StopProgress>,
    pub(crate) tenure: Tenure,
    /// Whether no request of its replica goes through the member.
    pub(crate) is_detached: bool,
}

/// A replica without data that could become a member.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    /// The id that it would get as a member.
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) zone: String,
    /// Whether a member still has its address, or it has yet to show that it can use the archive.
    pub(crate) is_blocked: bool,
    pub(crate) tenure: Tenure,
}

impl Seat {
    /// Describes a member of a fixed cluster, which has neither zones nor stop signals.
    pub fn of_fixed(
        member: &quorate_kv_api::Member,
        absent: Option<Duration>,
        is_caught_up: bool,
    ) -> Self {
        Self {
            id: member.id,
            has_reported: true,
            zone: Some(String::new()),
            is_voter: !member.is_learner,
            replaces: member.replaces,
            absent,
            is_caught_up,
            ..Self::default()
        }
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.absent.is_none()
    }

    pub(crate) fn is_staying(&self) -> bool {
        self.is_alive() && !self.is_stopping()
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.is_staying() && self.impaired.is_none()
    }

    pub(crate) fn is_eligible(&self) -> bool {
        self.is_healthy() && self.is_caught_up && self.has_reported
    }

    /// Returns whether its replica has begun to stop. It may have ended since.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.is_some()
    }

    /// Returns whether it is stopping, and still runs.
    pub(crate) fn waits_to_stop(&self) -> bool {
        self.is_stopping() && self.is_alive()
    }

    /// Returns whether its grace period is about to end.
    pub(super) fn is_late(&self) -> bool {
        self.stop.is_some_and(|stop| stop.has_reached(Milestone::Late))
    }

    /// Returns whether it is healthy, and still lacks data.
    pub(super) fn is_fetching(&self) -> bool {
        self.is_healthy() && !self.is_caught_up
    }

    pub(super) fn is_in(&self, zone: &str) -> bool {
        self.zone.as_deref() == Some(zone)
    }
}
