//! Coverage of the recipes by simulations.

use super::Exempt;

/// Calls that no actor of a simulation makes, with the reason.
pub const PLAYED_EXEMPT: &[Exempt] = &[
    exempt("recipes/election::stream", STREAM),
    exempt("recipes/registry::stream", STREAM),
    exempt("history::stream", STREAM),
    exempt("range_parts::stream", STREAM),
    exempt("scan::stream", STREAM),
    exempt("typed::stream", STREAM),
    exempt("streamed::get_ref", LOCAL),
    exempt("streamed::into_inner", LOCAL),
    exempt("recipes/election::below", OF_OBSERVERS),
    exempt("recipes/election::poll_with_header", OF_OBSERVERS),
    exempt("error::is_response_lost", LOCAL),
    exempt("error_kind::kind", LOCAL),
    exempt("recipe_error::is_retryable", LOCAL),
    exempt("recipe_error::is_outcome_unknown", LOCAL),
    exempt("status::is_leader", LOCAL),
    exempt("status::leader", LOCAL),
    exempt("status::behind", LOCAL),
    exempt("auth::new", LOCAL),
    exempt("auth::with_cost", LOCAL),
    exempt("auth::matches", LOCAL),
    exempt("auth::admit_v2_guests", "only the gateway has guests, and its tests call this"),
    exempt("write_order::wait_for_unsent_writes", OF_NODE),
    exempt("known::current", OF_BACKENDS),
    exempt("lazy_request::steps", OF_BACKENDS),
    exempt("pending::observed_by", OF_BACKENDS),
    exempt("pending::ready", OF_BACKENDS),
    exempt("pending::waiting", OF_BACKENDS),
    exempt("audit::audit", OF_NODE),
    exempt("writing::backup", OF_NODE),
    exempt("writing::backup_source", OF_NODE),
    exempt("change_stream::leader_changes", OF_NODE),
    exempt("change_stream::alarm_changes", OF_NODE),
    exempt("change_stream::member_changes", OF_NODE),
    exempt("change_stream::on_stop", OF_NODE),
    exempt("metrics::metrics", OF_NODE),
    exempt("readiness::on_ready", OF_NODE),
    exempt("recipes/assignment::set_process_name", "each simulated replica calls it at its start"),
    exempt("recipes/rate_limit::layer", OF_AXUM),
    exempt("recipes/rate_limit::with_permits", OF_AXUM),
    exempt("recipes/task::supervise", OF_AXUM),
];

const LOCAL: &str = "makes no request";
const OF_BACKENDS: &str = "creates the responses of backends, such as that of the simulator";
const OF_OBSERVERS: &str = "runs inside the simulated calls of an observer; public for the gateway";
const OF_NODE: &str = "needs the threads of a node; tested with real members";
const OF_AXUM: &str = "serves axum; the tests of services simulate it";
const STREAM: &str = "implements a trait with poll_next";

const fn exempt(call: &'static str, reason: &'static str) -> Exempt {
    Exempt { call, reason }
}
