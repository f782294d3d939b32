//! Tests of application code with watches, on simulated members.

use std::time::Duration;

use quorate::{ByteSize, Error, Event, Watch, Watcher, create_revision, put, value};
use quorate_testkit::plan::{Fault, Target, TimedFault};
use quorate_testkit::rng::Stream;
use quorate_testkit::{
    Actor, ActorError, Faults, Instant, Nemesis, Shape, Sim, check, ensure, millis, secs,
};

const WRITES: u64 = 40;

/// Every node loses power, one after another, repeatedly.
struct KillEachInTurn;

impl Nemesis for KillEachInTurn {
    fn faults(&self, shape: &Shape, stream: &mut Stream) -> Vec<TimedFault> {
        let mut at = Instant::ZERO + millis(500);
        let mut faults = Vec::new();
        while at < Instant::ZERO + shape.duration {
            let target = Target::Member(faults.len() % shape.nodes);
            let down = millis(300);
            faults.push(TimedFault { at, fault: Fault::Crash { target, down } });
            at += stream.duration(millis(200), secs(1));
        }
        faults
    }
}

/// Writes numbers, each once: if the outcome is unknown, a retry detects whether it was written.
fn write(me: &Actor) -> Result<(), ActorError> {
    for number in 0..WRITES {
        let last = match number.checked_sub(1) {
            Some(last) => value("number").equals(last.to_string()),
            None => create_revision("number").equals(0),
        };
        let next = || me.db().txn().when(last.clone()).then(put("number", number.to_string()));
        while next().commit().wait().is_err() {
            me.sleep(millis(50));
        }
        me.sleep(millis(me.random(0..150)));
    }
    Ok(())
}

/// Reads available events; a new watch continues after them.
type EventReader = fn(&mut Watcher, &Actor) -> Result<Vec<Event>, Error>;

fn one_response(watcher: &mut Watcher, _: &Actor) -> Result<Vec<Event>, Error> {
    watcher.next().map_or(Ok(Vec::new()), |response| Ok(response?.events))
}

fn within_a_time(watcher: &mut Watcher, me: &Actor) -> Result<Vec<Event>, Error> {
    match watcher.next_timeout(millis(me.random(1..400))) {
        Some(response) => Ok(response?.events),
        None => {
            let from = watcher.next_revision();
            match watcher.progress().wait()? {
                Some(reported) => {
                    assert!(from <= reported + 1, "progress {reported} is before {from}")
                }
                None => assert!(from > 0),
            }
            Ok(Vec::new())
        }
    }
}

fn single_events(watcher: &mut Watcher, _: &Actor) -> Result<Vec<Event>, Error> {
    watcher.events().take(1).collect()
}

/// Watches from the first revision until the last number has arrived. Each time the node stops, a
/// new watch of the restarted node continues where the old one ended.
fn watch(me: &Actor, take: EventReader) -> Result<(), ActorError> {
    let mut revision = 1;
    let mut last = None;
    let mut stops: u64 = 0;
    while last != Some(WRITES - 1) {
        let watch = Watch::prefix("num").from_revision(revision).prev_kv();
        let watch = watch.fragmented(ByteSize::new(1)).progress_notify(secs(1));
        let mut watcher = me.db().watch(watch).wait()?;
        let ended = loop {
            match take(&mut watcher, me) {
                Ok(events) => {
                    for event in events {
                        last = Some(check_next(me, last, &event)?);
                    }
                }
                Err(error) => break Some(error),
            }
            if last == Some(WRITES - 1) {
                break None;
            }
        };
        if let Some(Error::Stopped(_)) = ended {
            ensure!(watcher.next().is_none(), "a watch returned events after its end");
            stops += 1;
        }
        ensure!(watcher.next_revision() >= revision, "it went back from {revision}: {watcher:?}");
        revision = watcher.next_revision();
    }
    me.note("stops", stops);
    Ok(())
}

/// Checks that each number arrives once and in order, with its previous value; returns the number.
fn check_next(me: &Actor, last: Option<u64>, event: &Event) -> Result<u64, ActorError> {
    let number = |value: &[u8]| String::from_utf8_lossy(value).parse::<u64>().ok();
    let reported = number(&event.kv.value);
    let Some(reported) = reported else { return Err(ActorError::broken(format!("{event:?}"))) };
    let before = event.prev_kv.as_ref().and_then(|kv| number(&kv.value));
    ensure!(before == last, "{me:?} received {last:?} before {event:?}");
    ensure!(reported == last.map_or(0, |last| last + 1), "{last:?}, then {reported}");
    Ok(reported)
}

fn numbers(faults: Faults) -> Sim {
    Sim::new("numbers")
        .nodes(3)
        .run_for(secs(6))
        .faults(faults)
        .nemesis(KillEachInTurn)
        .actors(1, write)
        .actors(1, |me| watch(me, one_response))
        .actors(1, |me| watch(me, within_a_time))
        .actors(1, |me| watch(me, single_events))
        .check(check::all())
}

#[test]
fn watches_continue_after_crashes_and_miss_no_event() {
    let sim = || {
        numbers(Faults::none()).seeds(0..6).check_end(|history, _| {
            let stops = history.notes("stops");
            let stops: u64 = stops.iter().map(|note| note.parse().unwrap_or(0)).sum();
            ensure!(stops >= 3, "watchers noticed {stops} crashes only");
            Ok(())
        })
    };
    let first = sim().run();
    assert_eq!(first.seeds, 6);
    assert_eq!(sim().threads(1).run(), first);
}

#[test]
fn watches_miss_no_event_under_any_faults() {
    assert_eq!(numbers(Faults::swarm()).seeds(0..10).run().seeds, 10);
}

#[test]
fn an_open_watch_does_not_prevent_the_end_of_the_run() {
    let sim = Sim::new("left").nodes(3).run_for(secs(1)).faults(Faults::none()).seeds(0..2);
    let summary = sim
        .actors(2, |me| {
            let mut watcher = me.db().watch(Watch::all()).wait()?;
            ensure!(watcher.next_timeout(millis(200)).is_none(), "there are no writes");
            Ok(())
        })
        .run();
    assert!(summary.time < Duration::from_mins(2), "{summary}");
}
