//! Tests of identical replicas on the simulated platform.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;

use quorate_testkit::{Report, leadership, platform};

use crate::sampling;

/// A seed for which the episode "set a quorum back" counts the exemption "old copies have removed a
/// member".
const SEED_OF_KEPT_FORK: u64 = 299;

fn check(seed: u64, episode: Option<&str>) -> Report {
    let only = episode.map(|name| platform::episode(name).expect("the episode exists"));
    platform::run(seed, only, 0).unwrap_or_else(|failure| panic!("{}", failure.report()))
}

/// Uses odd seeds, which have no workloads.
fn check_episode(name: &str, seeds: Range<u64>) {
    sampling::seeds(seeds).for_each(|seed| drop(check(2 * seed + 1, Some(name))));
}

/// Returns the texts of the checks in the sources below a folder.
fn promises_in(path: &Path) -> BTreeSet<String> {
    let Ok(source) = fs::read_to_string(path) else {
        return fs::read_dir(path)
            .expect("it is a folder")
            .flat_map(|it| promises_in(&it.expect("it is a folder").path()))
            .collect();
    };
    let calls = [
        "ensure(",
        "me.expect(",
        ".within(",
        ".until(",
        "soon(",
        "bound(",
        ": &str = ",
        "let promise = ",
    ]
    .into_iter();
    let arguments =
        calls.flat_map(|call| source.split(call).skip(1)).map(|it| it.split(";\n").next());
    let is_sentence = |text: &&str| text.matches(' ').count() > 1 && !text.contains('{');
    let texts = arguments.filter_map(|it| it?.split('"').skip(1).step_by(2).find(is_sentence));
    texts.map(str::to_owned).collect()
}

#[test]
fn replicas_keep_their_promises() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut unchecked = promises_in(&folder.join("src/scenarios/platform"));
    unchecked.extend(promises_in(&folder.join("../workloads/src")));
    assert!(unchecked.len() > 100, "{unchecked:?}");
    let stateless =
        sampling::seeds(1..61).map(|seed| check(2 * seed, Some("deploy without volumes")));
    for report in sampling::seeds(0..120).map(|seed| check(seed, None)).chain(stateless) {
        unchecked.retain(|promise| !report.features.contains_key(&promise[..]));
    }
    // Few runs reach all checks of a fork, of a return, of a full store, or of unseen pods.
    let episodes =
        ["return after a purge", "set a quorum back", "fill the store", "pods that run on unseen"];
    let aimed = (0..30).flat_map(|seed| episodes.map(|episode| (2 * seed + 1, Some(episode))));
    for (seed, episode) in [(SEED_OF_KEPT_FORK, Some("set a quorum back"))].into_iter().chain(aimed)
    {
        if sampling::is_whole() && !unchecked.is_empty() {
            let report = check(seed, episode);
            unchecked.retain(|promise| !report.features.contains_key(&promise[..]));
        }
    }
    assert!(unchecked.is_empty() || !sampling::is_whole(), "no seed checks {unchecked:#?}");
}

#[test]
fn a_run_repeats_exactly() {
    assert_eq!(check(20, None), check(20, None));
}

#[test]
fn a_singleton_and_a_cache_outlast_the_loss_of_most_pods() {
    leadership::simulation().seeds(sampling::seeds(0..60)).run();
}

#[test]
fn old_copies_are_recognized() {
    check_episode("set a quorum back", 0..30);
}

#[test]
fn the_leadership_stays_outside_its_zone_while_that_cannot_use_the_archive() {
    check(3_155, Some("recover without volumes"));
}

#[test]
fn an_old_copy_that_has_led_for_a_moment_is_wiped_without_a_loss() {
    check(43, Some("set a quorum back"));
}

#[test]
fn a_member_that_old_copies_have_removed_reports_the_fork() {
    let checked = check(SEED_OF_KEPT_FORK, Some("set a quorum back")).features;
    assert!(checked.contains_key("a fork is reported with both of its sides"), "pick another seed");
}

#[test]
fn an_election_beside_a_second_cluster_ends_no_wait_and_loses_no_replica() {
    for seed in [1, 2, 3] {
        check(seed, Some("meet a second cluster"));
    }
    check_episode("meet a second cluster", 2..12);
}

#[test]
fn a_route_that_is_still_connecting_refuses_no_job() {
    check(12, Some("meet a second cluster"));
}

#[test]
fn slow_disks_and_links_move_no_role() {
    check_episode("slow all down", 0..10);
}

#[test]
fn a_full_store_takes_writes_again_without_an_operator() {
    check_episode("fill the store", 0..20);
}

#[test]
fn the_next_member_of_a_replica_gets_the_memory_of_the_former_state() {
    check(50, Some("fill the store"));
}

#[test]
fn a_member_that_catches_up_gets_the_memory_of_deleted_rows_and_keeps_to_its_quota() {
    for seed in [29, 37] {
        check(seed, Some("fill the store"));
    }
}

#[test]
fn a_new_leader_clears_the_alarm_of_a_member_that_it_has_never_heard() {
    check(247, Some("fill the store"));
}

#[test]
fn a_full_store_takes_the_number_of_voters() {
    check(20, Some("fill the store"));
}

#[test]
fn locks_that_are_traded_for_results_or_keys_leave_a_cleanup_its_reserve() {
    check(21, Some("fill the store"));
    if sampling::is_whole() {
        check(8, Some("fill the store"));
    }
}

#[test]
fn acknowledgements_after_lost_disks_hold() {
    check_episode("lose disks early", 0..200);
}

#[test]
fn an_update_that_skips_a_release_harms_nothing() {
    check_episode("skip a release", 0..40);
}

#[test]
fn tokens_rise_through_restores_and_forced_clusters() {
    check_episode("recover by hand", 0..10);
}

#[test]
fn a_night_counts_for_times_to_live() {
    check_episode("stop for the night", 0..20);
}

#[test]
fn deployments_without_volumes_lose_nothing() {
    check_episode("deploy without volumes", 0..200);
}

#[test]
fn two_pods_go_on_beside_a_third_voter_that_was_killed() {
    check(389, Some("deploy without volumes"));
}

#[test]
fn the_last_leader_records_a_name_that_changed_during_an_outage_of_the_archive() {
    check_episode("another name", 0..30);
}

#[test]
fn a_lagging_member_in_the_zone_denies_no_acknowledged_grant() {
    check(876, None);
}

#[test]
fn the_former_route_of_a_replica_keeps_no_reservation() {
    check(1064, None);
}

#[test]
fn a_read_that_meets_a_failed_store_takes_the_next_route() {
    check(1456, None);
}

#[test]
fn an_outdated_entry_goes_although_its_value_changes_during_the_tidying() {
    check(56, None);
}

#[test]
fn further_votes_leave_the_proven_voters_a_quorum() {
    check(1483, None);
}

#[test]
fn a_voter_outlasts_the_change_that_takes_its_vote_and_awaits_a_wiped_successor() {
    for seed in [917, 653] {
        check(seed, None);
    }
}

#[test]
fn voters_that_have_just_restarted_give_a_crashing_version_no_quorum() {
    check(4399, None);
}

#[test]
fn a_failed_put_of_the_leader_lets_no_pod_without_a_permission_pass() {
    check_episode("a missing permission", 0..30);
}

#[test]
fn a_new_generation_leads_on_from_the_last_one() {
    check_episode("starts without a backup", 0..30);
}

#[test]
fn a_stand_by_follows_its_restorer_to_another_restored_cluster() {
    check(909, Some("recover without volumes"));
}

#[test]
fn a_forked_replica_takes_the_order_although_the_log_of_another_one_is_longer() {
    check(943, Some("recover without volumes"));
}

#[test]
fn services_without_volumes_recover() {
    check_episode("recover without volumes", 0..60);
}

#[test]
fn forked_replicas_follow_the_order_and_a_failed_listing_lets_no_old_folder_serve() {
    check_episode("a drill on current copies", 0..20);
    check_episode("folders that were given up", 0..20);
}

#[test]
fn single_failed_requests_end_no_restore_and_cost_no_voter() {
    check(389, Some("deploy without volumes"));
    check_episode("the loss of all pods at a step", 0..20);
}

#[test]
fn a_failed_listing_is_repeated_and_ended_voters_lose_their_votes() {
    for seed in [1877, 2271] {
        check(seed, Some("deploy without volumes"));
    }
}

#[test]
fn a_crashing_version_gets_no_single_vote_and_is_ready_one_pod_at_a_time() {
    for seed in [374, 437, 497, 611, 3749] {
        check(seed, Some("deploy without volumes"));
    }
}
