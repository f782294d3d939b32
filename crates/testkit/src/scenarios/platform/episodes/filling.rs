//! A store that fills, and whose program makes room without an operator.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use quorate::Client;
use quorate::monitoring::ProblemKind;
use quorate_workloads::caller::Tried;
use quorate_workloads::filling::{self, Load, Nuisance, TurnPhase, TurnShape, turn};

use super::{first_pods, pause};
use crate::scenarios::platform::on_call::kinds_at;
use crate::scenarios::platform::pods::{self, chance, pick, wanted};
use crate::scenarios::platform::roles::{self, reaches};
use crate::scenarios::platform::{at_work, processes, rooms};
use crate::service::executor::{self, SIMULATION, now, sleep};
use crate::service::journal::{self, ensure};
use crate::service::machines;
use crate::service::plan::Episode;
use crate::service::platform::leader;
use crate::sim::{millis, secs};

/// Returns a noise that selects the load at a position of a deck, which all seeds share.
pub(in crate::scenarios::platform) fn deal_load(position: u64, noise: u32) -> u32 {
    let count = LOADS.len() as u32;
    (noise >> 8) * count + (position % u64::from(count)) as u32
}

pub(super) async fn fill_the_store(noise: u32) {
    let rooms = rooms::shape();
    if rooms.has_container && chance(40) {
        peak_beside_hold().await;
    }
    let shape = draw_turn(LOADS[noise as usize % LOADS.len()]);
    journal::log(0, format!("the program begins {shape:?}"));
    filling::begin(shape);
    note_calm();
    if chance(30) {
        pause(secs(5)).await;
        disturb().await;
    }
    await_fullness(shape.load).await;
    turn(|it| it.phase = TurnPhase::Full);
    sleep(secs(pick(&[1, 6]))).await;
    if chance(30) {
        restart_beside_load(shape.load).await;
    } else if chance(60) {
        disturb().await;
    }
    let is_checked = succeeds(secs(10), || call(any_pod(), filling::check_items)).await;
    ensure(is_checked, "a full store serves reads", ());

    journal::log(0, "the load ends".to_owned());
    turn(|it| it.phase = TurnPhase::Emptying);
    if chance(40) {
        pause(secs(2)).await;
        disturb().await;
    }
    await_room(shape.load).await;
    await_writes().await;
    turn(|it| it.phase = TurnPhase::Idle);
    sleep(secs(1)).await;
    let is_clean = succeeds(secs(10), || call(any_pod(), filling::clean_up)).await;
    ensure(is_clean, "a program makes room in a full store", "a prefix that stays");
}

fn draw_turn(load: Load) -> TurnShape {
    use Nuisance::{Results, Schedules, Sessions, Trades};
    let streams: [&[Nuisance]; 7] = [
        &[],
        &[Sessions],
        &[Sessions],
        &[Schedules],
        &[Results],
        &[Trades],
        &[Sessions, Schedules, Results, Trades],
    ];
    let value_size = if load == Load::Overwrites { 8_000 } else { pick(&[200, 1_000, 4_000]) };
    let is_late = chance(40);
    let nuisances = if load == Load::Overwrites { &[] } else { pick(&streams) };
    TurnShape {
        load,
        value_size,
        // No store can tell a new schedule that makes room from those that have used up its share.
        is_schedule_late: is_late && !nuisances.contains(&Schedules),
        nuisances,
    }
}

/// Waits until the load is refused for good, or has overwritten twice the room.
async fn await_fullness(load: Load) {
    let room = rooms::shape().size;
    let expiry = now() + filling::TIME_TO_LIVE / 2;
    let is_full = || {
        turn(|it| match load {
            Load::Overwrites => it.written_size > 2 * room,
            // From then on, items may expire as fast as they are written.
            _ if load.expires() && now() > expiry => !it.last_refusal.is_zero(),
            _ => it.last_refusal > it.last_write + secs(2),
        })
    };
    let is_reached = reaches(secs(120), is_full).await;
    let sizes = Vec::from_iter(wanted().map(rooms::state_size));
    ensure(is_reached, "a store with a limit refuses growth", &sizes);
    journal::log(0, format!("the store is full at {sizes:?}"));
    if load != Load::Overwrites && !load.expires() {
        let says_so = || wanted().any(|pod| kinds_at(pod).contains(&ProblemKind::StoreFull));
        let is_reported = reaches(secs(10), says_so).await;
        ensure(is_reported, "a full store is a problem", Vec::from_iter(wanted().map(kinds_at)));
    }
}

/// Plays a fault or an update, perhaps beside peaks of the applications, and waits for the roles.
async fn disturb() {
    turn(|it| it.undisturbed_since = None);
    for pod in first_pods().into_iter().filter(|_| chance(30)) {
        let (delay, lasting) = (pods::up_to(secs(3)), pods::up_to(secs(2)));
        executor::spawn(SIMULATION, async move {
            sleep(delay).await;
            rooms::peak(pod, lasting).await;
        });
    }
    let peaks_end = now() + secs(5);
    let episode = pick(DISTURBANCES);
    journal::log(0, format!("the platform plays \"{}\"", episode.name()));
    episode.body().await;
    roles::settle().await;
    sleep(peaks_end.saturating_sub(now())).await;
    note_calm();
}

fn note_calm() {
    turn(|it| {
        it.undisturbed_since = Some(now());
        it.writer_count = processes::working_count() as u32;
    });
}

/// Restarts all pods of a full store, which must then take no more than the pod with most room.
async fn restart_beside_load(load: Load) {
    let largest = || wanted().filter_map(rooms::state_size).max().unwrap_or(0);
    let before = largest();
    turn(|it| it.undisturbed_since = None);
    journal::log(0, "the platform kills all pods".to_owned());
    wanted().for_each(pods::kill);
    pause(secs(2)).await;
    roles::settle().await;
    note_calm();
    sleep(secs(5)).await;
    // With other loads the size goes up and down.
    if matches!(load, Load::Values | Load::Jobs) {
        let fits = largest() <= before + rooms::shape().spread + RESTART_MARGIN;
        ensure(fits, "a restart lifts no limit", (before, largest()));
    }
}

/// Waits until the program has removed its items.
async fn await_room(load: Load) {
    let limit =
        EMPTIED_WITHIN + if load.expires() { filling::TIME_TO_LIVE } else { Duration::ZERO };
    let is_emptied = async || call(any_pod(), filling::is_emptied).await.filter(|it| *it);
    let is_emptied = succeeds(limit, is_emptied).await;
    let found = (turn(|it| it.last_error.clone()), leader().and_then(rooms::state_size));
    ensure(is_emptied, "a program makes room in a full store", found);
    journal::log(0, "the program has made room".to_owned());
}

/// Checks that every replica takes a write, and that no alarm is left.
async fn await_writes() {
    let due = now() + WRITES_WITHIN;
    for pod in first_pods() {
        let limit = due.saturating_sub(now());
        let writes = succeeds(limit, || call(pod, filling::write_new_key)).await;
        let found = (pod, Vec::from_iter(wanted().map(rooms::state_size)), alarms());
        ensure(writes, "a store that has room again takes writes", found);
    }
    reaches(due.saturating_sub(now()), || alarms().is_empty()).await;
    ensure(alarms().is_empty(), "an alarm ends without an operator", alarms());
}

/// Returns the members that have an alarm in the state of any member.
fn alarms() -> Vec<u64> {
    let readers = wanted().filter_map(|pod| machines::replica(pod)?.reader());
    readers.flat_map(|reader| reader.alarms()).map(|alarm| alarm.member_id).collect()
}

/// Lets all applications take the room of the state, while a delivery holds its history.
async fn peak_beside_hold() {
    let is_held = succeeds(WRITES_WITHIN, || call(any_pod(), filling::hold_changes)).await;
    ensure(is_held, "a store that has room again takes writes", "a delivery that is refused");
    let lasting = secs(pick(&[1, 4]));
    wanted().for_each(|pod| executor::spawn(SIMULATION, rooms::peak(pod, lasting)));
    sleep(lasting).await;
    await_writes().await;
    let is_checked = succeeds(secs(10), || call(any_pod(), filling::check_held_changes)).await;
    ensure(is_checked, "a full store serves reads", "a delivery without a lag");
}

/// Repeats an attempt until it has a result, for at most `limit`. Returns whether it has one.
async fn succeeds<T, F>(limit: Duration, attempt: impl Fn() -> F) -> bool
where
    F: Future<Output = Option<T>>,
{
    let end = now() + limit;
    while attempt().await.is_none() {
        if now() >= end {
            return false;
        }
        sleep(millis(500)).await;
    }
    true
}

/// Lets the process in a pod make calls with its client. Returns `None` after an error.
async fn call<T: 'static, F>(pod: usize, calls: fn(Client) -> F) -> Option<T>
where
    F: Future<Output = Tried<T>> + 'static,
{
    let (process, db) = machines::process(pod).zip(at_work::client_of(pod))?;
    let result = Rc::new(Cell::new(None));
    let shared = result.clone();
    executor::spawn(process, async move { shared.set(calls(Client::clone(&db)).await.ok()) });
    reaches(secs(30), || Rc::strong_count(&result) == 1).await;
    result.take()
}

fn any_pod() -> usize {
    pick(&first_pods())
}

const LOADS: [Load; 6] = [
    Load::Values,
    Load::Jobs,
    Load::ExpiringKeys,
    Load::Overwrites,
    Load::Values,
    Load::LeasedKeys,
];

/// The episodes that lose no data, and do not count on writes.
const DISTURBANCES: &[Episode] = &[
    Episode::Roll,
    Episode::Roll,
    Episode::RollOntoNewVolumes,
    Episode::Scale,
    Episode::ChangeTheVoters,
    Episode::PauseAReplica,
    Episode::CutALink,
    Episode::LoseAZone,
    Episode::RestartTheMembers,
    Episode::RestartAll,
    Episode::StayAway,
    Episode::ReturnAfterAPurge,
];

/// The time in which the program empties the store, once the faults have ended.
const EMPTIED_WITHIN: Duration = secs(40);
/// The time after that in which all replicas take writes again.
const WRITES_WITHIN: Duration = secs(10);
/// For the reserve, and for memory that the allocator has kept until the restart.
const RESTART_MARGIN: u64 = 256 << 10;
