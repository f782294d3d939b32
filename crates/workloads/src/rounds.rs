//! The workloads, each with its rounds.
//!
//! A *round* is one use of a feature, and may be dropped at any poll. It either contends with all
//! processes, or plays several parties in a namespace of its own, where it knows each right result.

mod caches;
mod deliveries;
mod expiry;
mod fences;
mod indexes;
mod jobs;
mod keys;
mod lagging_member;
mod locks;
mod queues;
mod registries;
mod routes;
pub mod runners;
mod schedules;
mod shards;
mod staged_member;
mod staged_writes;
mod tenants;
mod transactions;
mod values;
mod waiters;

use std::future::poll_fn;
use std::task::{Context, Poll};

use quorate_types::SplitMix64;

use crate::caller::{AT_ONCE, Caller, SLACK, Tried};
use crate::platform::LocalFuture;
use crate::unreliable::UnreliableBackend;

/// Makes some calls, and checks one promise.
pub type Round = fn(&Caller) -> LocalFuture<'_, Tried>;

/// The rounds that check one feature.
pub struct Workload {
    /// The name by which `simulate platform` selects it.
    pub name: &'static str,
    /// The rounds, each with its name.
    pub rounds: &'static [(&'static str, Round)],
    /// Runs alone after all rounds.
    pub audit: Round,
}

macro_rules! workloads {
    ($($name:ident: $($round:ident),+ $(=> $audit:ident)?;)*) => {
        // A constant would be compiled again by each crate that reaches it, with all its rounds.
        static WORKLOADS: &[Workload] = &[$(Workload {
            name: stringify!($name),
            rounds: &[$((
                concat!(stringify!($name), "::", stringify!($round)),
                |me| Box::pin($name::$round(me)),
            ),)+],
            audit: |_me| Box::pin(async move {
                $($name::$audit(_me).await?;)?
                Ok(())
            }),
        },)*];
    };
}

workloads! {
    keys: read, pipeline, watch, resume, scan, read_cut_off, notify;
    routes: change, pass_a_write, fail_over, reconnect;
    waiters: wake, time_out, line_up, give_up, succeed;
    jobs: step_by_step, work, work_hindered, bury, visit_states, roll_versions, step_late,
        undo_a_job, lose_a_claim, contend => audit;
    runners: take_turns, keep_order, outlast_a_cut, drop_at_work, treat_handlers, shut_down;
    locks: contend, act_late, lock_again, wait_in_vain, share, elect;
    registries: register, discover, beat, crowd;
    caches: follow, load, restart, catch_up, feed;
    schedules: step_by_step, claim_late, run_hindered, keep_time, contend => audit;
    transactions: contend, count_rows, read_slowly, read_fresh, once, take_the_last,
        run_programs, take_turns, read_much, repeat, meet_phantoms, serve_a_list;
    shards: hand_over, rearrange, lead, contend;
    expiry: expire, keep_lease, lose_lease, limit_rate;
    deliveries: step_by_step, interrupt, persevere, unblock, contend => audit;
    indexes: contend, insert_once, strip_a_rival,
        query_beside_writes, reindex, read_late, roll, fill_last_seat,
        follow_model, build, keep_values, make_permanent, change_form => audit;
    queues: take, outnumber, take_restored, lose_responses, meet, meet_again, meet_narrowly,
        close_again, look_at_once;
    tenants: restrict, limit, count_calls, work_at_the_limit, go_back, revisit, confine;
    fences: write_late, nest_names;
    values: guess, revert_an_expiry, mix_tenants, count_a_login, duplicate_during_a_build,
        change_a_function;
}

/// Returns the workloads of a turn. Three turns in a row have all, each time in other company.
pub fn of(turn: u64) -> Vec<&'static Workload> {
    let mut order = Vec::from_iter(0..WORKLOADS.len());
    order.sort_by_key(|number| SplitMix64::new((turn / 3) << 8 | *number as u64).draw());
    order
        .into_iter()
        .skip((turn % 3) as usize)
        .step_by(3)
        .map(|number| &WORKLOADS[number])
        .collect()
}

/// Returns the number in a key; 0 without one.
fn number_in(found: Option<&quorate::KeyValue>) -> i64 {
    found.and_then(|it| quorate_kv_api::extended::parse_number(&it.value)).unwrap_or(0)
}

/// Polls a call until it must have begun to wait. Ends the round if the call ends instead.
async fn keeps_waiting<T>(me: &Caller, call: impl Future<Output = Tried<T>>) -> Tried {
    let waits = tokio::time::timeout(SLACK, call).await.ok().transpose()?.is_none();
    me.expect(waits, "a caller waits for its turn", std::any::type_name::<T>());
    if waits { Ok(()) } else { Err(quorate::Error::TimedOut) }
}

/// Fails the first request that the drop of `handle` sends. The next follows within three seconds.
fn drop_in_outage<T>(backend: &UnreliableBackend, handle: T) {
    backend.cut(SLACK);
    drop(handle);
    backend.cut(AT_ONCE);
}

/// Returns the remaining items of a stream.
async fn rest_of<T>(
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<Option<Tried<T>>>,
) -> Tried<Vec<T>> {
    let mut items = Vec::new();
    while let Some(item) = poll_fn(&mut poll).await {
        items.push(item?);
    }
    Ok(items)
}
