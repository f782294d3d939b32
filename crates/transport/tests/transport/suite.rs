//! One test for every check of the conformance suite.

/// Defines a test for each listed check, run on the network that `$network` creates.
macro_rules! conformance {
    ($network:expr; $($group:ident: $($check:ident)*;)*) => {
        #[test]
        fn all_checks_are_listed() {
            let named = [$($(concat!(stringify!($group), "::", stringify!($check)),)*)*];
            let all = quorate_transport::conformance::CHECKS;
            assert_eq!(all.iter().map(|(name, _)| *name).collect::<Vec<_>>(), named);
        }
        $(mod $group {
            $(#[test]
            fn $check() {
                quorate_transport::conformance::$group::$check(&$network);
            })*
        })*
    };
}

/// Defines a test for every check of the suite.
macro_rules! run_conformance {
    ($network:expr) => {
        crate::suite::conformance! {
            $network;
            cluster:
                starts_with_set_peers_alone follows_a_changed_address carries_the_largest_command
                never_blocks_a_sender lets_a_member_join finds_no_member_that_has_stopped;
            messages:
                arrive_unaltered to_unknown_peers_are_dropped stay_in_their_cluster
                of_strangers_are_refused have_a_size_limit to_a_stalled_peer_are_bounded;
            bulk:
                carries_nothing carries_ten_mebibytes several_at_once
                the_newest_of_one_sender_wins longer_than_announced announced_too_long
                broken_by_the_sender
                refused_before_reading refused_after_reading left_early_by_the_receiver
                needs_a_reachable_peer needs_the_same_cluster;
            peers:
                are_served_once_named are_hung_up_on_once_left_out notice_nothing_of_others
                are_named_at_any_time;
            contact_requests:
                get_responses are_refused are_given_up_in_time keep_no_peer_out
                end_when_the_member_stops of_members_who_are_unknown;
            lifecycle:
                starts_once stops_while_busy stops_in_the_middle_of_bulk
                stops_from_within_an_inbox_call rejoins_after_stop;
        }
    };
}

pub(crate) use {conformance, run_conformance};
