//! Voters and learners, their changes, and their form in the `raft` crate.

mod change;
pub(crate) mod target;

pub use quorate_types::status::Membership;
use raft::eraftpb::ConfState;

pub(crate) use self::change::{MembershipChange, Step};

pub(crate) fn membership_of(state: &ConfState) -> Membership {
    let lists = [&state.voters, &state.learners, &state.voters_outgoing, &state.learners_next];
    Membership::from_lists(lists.map(Vec::clone), state.auto_leave)
}

pub(crate) fn conf_state_of(membership: &Membership) -> ConfState {
    let ([voters, learners, voters_outgoing, learners_next], auto_leave) = membership.to_lists();
    ConfState {
        voters,
        learners,
        voters_outgoing,
        learners_next,
        auto_leave,
        ..ConfState::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_membership_survives_the_form_of_the_raft_crate() {
        let membership = Membership::from_lists([vec![2, 1], vec![5], vec![3, 1], vec![3]], true);
        assert_eq!(membership_of(&conf_state_of(&membership)), membership);
    }
}
