//! The coverage table.

use super::{Covered, Exempt};

/// Every public call that runs make.
pub const SURFACE: &[Covered] = &[
    // Writes.
    write("keys::put", &["put"], "write"),
    write("keys::put_with", PUT, "put"),
    write("keys::delete", &["delete.key"], "write"),
    write("keys::delete_prefix", &["delete.between"], "delete"),
    write("keys::delete_with", DELETE, "delete"),
    // Reads.
    read("keys::get", &["range.key"], "read"),
    read("keys::range", RANGE, "range"),
    read("request::key", &["range.key"], "span"),
    read("request::prefix", &["range.between"], "span"),
    read("request::between", &["range.between"], "span"),
    read("request::all", &["range.from"], "span"),
    read("request::limit", &["range.limit"], "range"),
    read("request::revision", &["range.revision"], "range"),
    read("request::keys_only", &["range.keys_only"], "range"),
    read("request::count_only", &["range.count_only"], "range"),
    read("request::sort", SORT, "range"),
    read("request::local", &["range.local", "txn.read_only.local"], "range"),
    read("request::lease_read", &["range.by_clock"], "lease"),
    read("request::impl From<RangeRequest> for Range", FILTERS, "range"),
    Covered {
        call: "compaction::hash",
        features: &["hash.now", "hash.then"],
        generator: "read",
        checkers: &["real-time-order", "member-order", "read-hash", "state-model"],
    },
    read("range_parts::range_parts", &["range.part"], "range"),
    read("request::without_count", &["range.part"], "range"),
    read("request::at_least", &["range.at_least"], "read"),
    read("request::min_mod_revision", &["range.min_mod_revision"], "range"),
    read("request::max_mod_revision", &["range.max_mod_revision"], "range"),
    read("request::min_create_revision", &["range.min_create_revision"], "range"),
    read("request::max_create_revision", &["range.max_create_revision"], "range"),
    // Compactions.
    Covered {
        call: "compaction::compact",
        features: &["compact"],
        generator: "compaction",
        checkers: &["apply-model", "answer-true", "read-replay", "read-hash", "state-model"],
    },
    Covered {
        call: "compaction::compact_with",
        features: &["compact.physical", "compact.swept"],
        generator: "compaction",
        checkers: &["apply-model", "answer-true", "swept", "state-agreement"],
    },
    // Leases.
    lease("lease::lease_grant_with", &["lease.grant", "lease.grant.unnamed"]),
    lease("lease::lease_revoke", &["lease.revoke"]),
    lease("lease::lease_keep_alive", &["lease.keep_alive"]),
    Covered {
        call: "lease::lease_time_to_live",
        features: &["lease.time_to_live", "lease.time_to_live.keys"],
        generator: "lease",
        checkers: &["real-time-order", "effect-after-call", "read-replay", "lease-time"],
    },
    read("lease::leases", &["lease.list"], "lease"),
    // Alarms.
    read("alarm::alarms", &["alarms", "alarm.list"], "alarm"),
    write("alarm::raise_alarm", &["alarm.raise"], "alarm"),
    write("alarm::clear_alarm", &["alarm.clear"], "clears"),
    write("alarm::alarm_with", &["alarm.raise", "alarm.clear"], "alarm"),
    // Transactions.
    txn("txn::txn", &["txn"], "txn"),
    txn("txn::txn_with", &["txn", "txn.read_only"], "txn"),
    txn("txn::commit", &["txn", "txn.read_only", "txn.only_compares"], "txn"),
    txn("txn::when", COMPARE, "compare"),
    txn("txn::then", &["txn.success"], "ops"),
    txn("txn::or_else", &["txn.failure"], "ops"),
    txn("txn::nested", &["txn.nested", "txn.nested_twice"], "ops"),
    txn("request::put", &["txn.put", "put.lease"], "ops"),
    txn("request::delete", &["txn.delete"], "ops"),
    txn("request::range", &["txn.range"], "ops"),
    txn("request::delete_prefix", &["txn.delete", "delete.between"], "ops"),
    txn("request::up_to", &["compare.span"], "compare"),
    txn("request::value", &["compare.value"], "compare"),
    txn("request::lease", &["compare.lease"], "compare"),
    txn("request::version", &["compare.version"], "compare"),
    txn("request::create_revision", &["compare.create_revision"], "compare"),
    txn("request::mod_revision", &["compare.mod_revision"], "compare"),
    txn("request::equals", &["compare.equals"], "compare"),
    txn("request::differs", &["compare.differs"], "compare"),
    txn("request::greater", &["compare.greater"], "compare"),
    txn("request::less", &["compare.less"], "compare"),
    // Watches.
    watch("watch::watch", &["watch.key", "watch.between", "watch.from"]),
    watch("watch::key", &["watch.key"]),
    watch("watch::prefix", &["watch.between"]),
    watch("watch::between", &["watch.between"]),
    watch("watch::all", &["watch.from"]),
    watch("watch::from_revision", &["watch.key", "watch.between", "watch.from"]),
    watch("watch::without_puts", &["watch.without_puts"]),
    watch("watch::without_deletes", &["watch.without_deletes"]),
    watch("watch::prev_kv", &["watch.prev_kv"]),
    watch("watch::fragmented", &["watch.fragmented"]),
    watch("watch::progress", &["watch.progress"]),
    watch("watch::impl Iterator for Watcher", &["watch.key", "watch.between", "watch.from"]),
    // The v2 store.
    v2_write("v2::set", &["tree.set"]),
    v2_write("v2::set_for", &["tree.set", "tree.ttl"]),
    v2_write("v2::create", &["tree.create"]),
    v2_write("v2::create_in_order", &["tree.create_in_order"]),
    v2_write("v2::create_directory", &["tree.directory"]),
    v2_write("v2::compare_and_swap", &["tree.compare_and_swap"]),
    v2_write("v2::delete", &["tree.delete"]),
    v2_write("v2::delete_all", &["tree.delete_all"]),
    v2_write("v2::change", &["tree.update", "tree.compare_and_delete", "tree.refresh"]),
    v2_read("v2::get", &["tree.get"]),
    v2_read("v2::list", &["tree.list"]),
    v2_read("v2::read", &["tree.local"]),
    v2_wait("v2::watch_from", &["tree.wait", "tree.wait.below"]),
    v2_wait("v2::impl Iterator for V2Watcher", &["tree.wait.below"]),
    // Members.
    Covered {
        call: "members::members",
        features: &["members"],
        generator: "change_members",
        checkers: &["real-time-order", "member-order", "read-replay", "members-model"],
    },
    members("members::change_members"),
    members("members::remove_member"),
    // Errors of all calls.
    Covered {
        call: "error::impl From<KvError> for Error",
        features: REFUSALS,
        generator: "flawed",
        checkers: &["refusal", "apply-model", "read-replay", "read-hash", "watch-end"],
    },
];

/// Public calls that runs do not make.
pub const EXEMPT: &[Exempt] = &[
    exempt("client::over", "creates a client, as the simulator does for actors"),
    exempt("client::apart", "creates a client, as the workloads do for their stages"),
    exempt("computed::describe_expiry", "a text for the program; used by the workload `values`"),
    exempt("prefix::ends_within_name", "inspects a text"),
    exempt("watch::next_revision", "position of a planned watcher; used by actors in watch_actors"),
    exempt("watch::next_timeout", "a wait for the same request; used by actors in watch_actors"),
    exempt("watch::events", "the same responses one by one; used by actors in watch_actors"),
    exempt("watch::into_events", "the same as watch::events, but owns the watcher"),
    exempt("watch::into_inner", "returns the watcher"),
    exempt("watch::poll_next", "the iterator without a thread; used by the recipes"),
    exempt("watch::stream", "implements a trait with watch::poll_next"),
    exempt("v2::poll_next", "the iterator without a thread; used by the gateway"),
    exempt("v2::stream", "implements a trait with v2::poll_next"),
    exempt("watch::progress_notify", "the deadline of each watch; used by actors in watch_actors"),
    exempt("watch::is_progress", "inspects a response; used by actors in watch_actors"),
    exempt("client::backend", "a field of the client; actors' calls are recorded through it"),
    exempt("client::timeout", "a field of the client"),
    exempt("members::add_member", "change_members with one step; tested with real members"),
    exempt("members::at", "the simulator sets the addresses of new members"),
    exempt("members::named", "the simulator sets the names of new members"),
    exempt("members::learner", "a field of the request, which change_members sends"),
    exempt("v2::watch", "v2::watch_from with the current index"),
    exempt("v2::peek", "v2::watch_from without waiting"),
    exempt("v2::next_index", "position of a watch of the v2 store"),
    exempt("v2::next_timeout", "a wait for the same request"),
    exempt("node::open", "the simulator opens members from the same parts, see world::process"),
    exempt("node::client", "a clone of a handle"),
    exempt("node::operator", "a clone of handles"),
    exempt("node::cluster_id", "an id set at bootstrap; tested with real members"),
    exempt("node::member_id", "an id set at bootstrap; tested with real members"),
    exempt("node::engine", "a setting of the data folder; tested with real members"),
    exempt("node::problems", "client::status as text; each case is tested with real members"),
    exempt("node::transfer_leader", "the fault TransferLeader uses the core directly"),
    exempt("node::close", "threads and folders only; tested with real members"),
    exempt("node::kill", "the fault Crash does this, and also loses unsynced bytes"),
    exempt("router::router", "sockets only; tested with real members"),
    exempt("router::serve", "sockets only; tested with real members"),
    exempt("remote_error::is_retryable", "inspects an error"),
    exempt("remote_error::is_outcome_unknown", "inspects an error"),
    exempt("conversions::seen", "for members; a part of client::status"),
    exempt("work_report::add_to", "for members; the samples of work_report::render_prometheus"),
    exempt("work_report::kind", "selects a row of the table of problems"),
    exempt("work_report::cause_text", "for members; a part of the text of a problem"),
    exempt("members::into_member", "for members; a part of change_members"),
    exempt("members::members_to_change", "for members; a part of change_members"),
    exempt("members::change_membership", "for members; a part of change_members"),
    exempt("pending::poll_result", "for members; what awaiting a request does"),
    exempt("request::header_only", "for members; a part of watch::watch"),
    exempt("streamed::new", "for members; a part of watch::stream"),
];

const PUT: &[&str] = &["put", "put.prev_kv", "put.ignore_value", "put.ignore_lease", "put.lease"];
const DELETE: &[&str] = &["delete.key", "delete.between", "delete.from", "delete.prev_kv"];
const RANGE: &[&str] = &["range.key", "range.between", "range.from"];
const SORT: &[&str] = &[
    "range.ascending",
    "range.descending",
    "range.by_key",
    "range.by_version",
    "range.by_create_revision",
    "range.by_mod_revision",
    "range.by_value",
];
const FILTERS: &[&str] = &[
    "range.min_mod_revision",
    "range.max_mod_revision",
    "range.min_create_revision",
    "range.max_create_revision",
];
const COMPARE: &[&str] =
    &["compare.span", "compare.lease", "compare.nothing", "compare.no_target", "compare.no_result"];
const REFUSALS: &[&str] = &[
    "refused.empty_key",
    "refused.key_not_found",
    "refused.value_provided",
    "refused.lease_provided",
    "refused.too_many_operations",
    "refused.too_deep",
    "refused.duplicate_key",
    "refused.invalid_sort_option",
    "refused.request_too_large",
    "refused.lease_not_found",
    "refused.compacted",
    "refused.future_revision",
    "refused.empty_watch_range",
    "refused.lease_exists",
    "refused.lease_ttl_too_large",
    "refused.key_too_large",
    "refused.value_too_large",
    "refused.no_space",
    "refused.corrupt",
    "refused.invalid_alarm",
    "refused.members",
    "refused.tree",
    "refused.malformed_command",
];

const fn write(
    call: &'static str,
    features: &'static [&'static str],
    generator: &'static str,
) -> Covered {
    Covered { call, features, generator, checkers: WRITE_CHECKERS }
}

const fn read(
    call: &'static str,
    features: &'static [&'static str],
    generator: &'static str,
) -> Covered {
    let checkers =
        &["real-time-order", "member-order", "effect-after-call", "read-revision", "read-replay"];
    Covered { call, features, generator, checkers }
}

const fn txn(
    call: &'static str,
    features: &'static [&'static str],
    generator: &'static str,
) -> Covered {
    let checkers = &["apply-model", "answer-true", "real-time-order", "read-replay"];
    Covered { call, features, generator, checkers }
}

const fn watch(call: &'static str, features: &'static [&'static str]) -> Covered {
    Covered { call, features, generator: "watch", checkers: WATCH_CHECKERS }
}

const fn lease(call: &'static str, features: &'static [&'static str]) -> Covered {
    let checkers =
        &["apply-model", "answer-true", "nothing-invented", "lease-early", "state-model"];
    Covered { call, features, generator: "lease", checkers }
}

const fn v2_write(call: &'static str, features: &'static [&'static str]) -> Covered {
    Covered { call, features, generator: "v2_change", checkers: WRITE_CHECKERS }
}

const fn v2_read(call: &'static str, features: &'static [&'static str]) -> Covered {
    let checkers = &["tree-read", "real-time-order", "member-order"];
    Covered { call, features, generator: "v2", checkers }
}

const fn v2_wait(call: &'static str, features: &'static [&'static str]) -> Covered {
    let checkers = &["tree-wait", "tree-wait-late", "member-order"];
    Covered { call, features, generator: "v2", checkers }
}

const fn members(call: &'static str) -> Covered {
    let checkers = &[
        "apply-model",
        "answer-true",
        "membership",
        "majorities-meet",
        "one-change",
        "living-quorum",
    ];
    Covered { call, features: &["members.change"], generator: "change_members", checkers }
}

const fn exempt(call: &'static str, reason: &'static str) -> Exempt {
    Exempt { call, reason }
}

const WATCH_CHECKERS: &[&str] = &[
    "watch-filter",
    "watch-order",
    "watch-unique",
    "watch-atomic",
    "watch-progress",
    "watch-resume",
    "watch-reliable",
    "watch-event",
    "watch-prev-kv",
    "watch-from-now",
    "watch-catch-up",
];
const WRITE_CHECKERS: &[&str] =
    &["apply-model", "answer-true", "nothing-invented", "failed-without-effect", "real-time-order"];
