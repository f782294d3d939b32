//! Clients that write and read during faults: no acknowledged write may be lost, and all responses
//! must be linearizable.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{assert_matches, thread};

use quorate::api::RangeRequest;
use quorate_etcd_tests::operation::{OpResult, Operation as Call, Responder as _};
use quorate_etcd_tests::wire::Wire;
use quorate_testkit::linear::{
    Limits, Operation, Register, RegisterInput, RegisterOutput, Verdict, check,
};

use crate::cluster::{Cluster, TIMEOUT, get, put};

type History = Vec<Operation<RegisterInput<String>, RegisterOutput<String>>>;

/// The observations of the clients.
pub(crate) struct Load {
    began: Instant,
    ends: AtomicBool,
    history: Mutex<History>,
    /// Acknowledged keys that are written once, with their values.
    acknowledged: Mutex<BTreeMap<String, String>>,
}

/// Runs clients while `disturb` runs, and checks their observations.
pub(crate) fn under_load(cluster: &mut Cluster, disturb: impl FnOnce(&mut Cluster, &Load)) {
    let load = Load {
        began: Instant::now(),
        ends: AtomicBool::new(false),
        history: Mutex::default(),
        acknowledged: Mutex::default(),
    };
    thread::scope(|scope| {
        for number in 0..CLIENTS {
            let members = (0..cluster.members.len()).map(|slot| cluster.client(slot)).collect();
            let load = &load;
            scope.spawn(move || load.play(number, members));
        }
        let _end = End(&load.ends);
        disturb(cluster, &load);
    });
    load.judge(cluster);
}

/// Keeps a fault active for a while, in which each of the `well` members must accept writes; then
/// removes it, and waits until all members serve.
pub(crate) fn outlive(
    round: usize,
    what: &str,
    cluster: &Cluster,
    well: &[usize],
    mend: impl FnOnce(),
) {
    let began = Instant::now();
    let write = |slot: &usize| {
        let mut client = cluster.client(*slot);
        let began = Instant::now();
        while !put(&mut client, "well", what) {
            assert!(began.elapsed() < TIMEOUT, "{what}: member {slot} accepts no writes");
        }
    };
    well.iter().for_each(write);
    let wrote = began.elapsed();
    let lasts = if round % 10 == 9 { LONG } else { SHORT };
    thread::sleep(lasts.saturating_sub(wrote));
    well.iter().for_each(write);
    let mended = Instant::now();
    mend();
    (0..cluster.members.len()).for_each(|slot| cluster.until_served(slot));
    let healed = mended.elapsed();
    eprintln!(
        "{what}: {well:?} wrote after {wrote:.1?}, {lasts:?} later all serve in {healed:.1?}"
    );
}

/// Returns the number of rounds of faults: `QUORATE_ROUNDS`, or a small number for everyday use.
pub(crate) fn rounds(usual: usize) -> usize {
    let rounds = std::env::var("QUORATE_ROUNDS").ok().and_then(|text| text.parse().ok());
    rounds.unwrap_or(usual)
}

/// Stops the clients, also after a panic, which would otherwise wait for them.
pub(crate) struct End<'a>(pub(crate) &'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Load {
    fn now(&self) -> u64 {
        self.began.elapsed().as_nanos().try_into().expect("tests are shorter than centuries")
    }

    /// Waits until clients have written some more.
    pub(crate) fn goes_on(&self) {
        let count = || self.acknowledged.lock().expect("no thread panicked").len();
        let before = count();
        let until = Instant::now() + TIMEOUT;
        while count() < before + PROGRESS {
            assert!(Instant::now() < until, "{} writes were acknowledged", count() - before);
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Writes and reads until the end is signalled, through one member after the other.
    fn play(&self, number: usize, mut members: Vec<Wire>) {
        let count = members.len();
        let mut slot = number;
        for step in 0_usize.. {
            if self.ends.load(Ordering::Relaxed) {
                return;
            }
            let member = &mut members[slot % count];
            let register = format!("register/{}", step % REGISTERS);
            let value = format!("{number}-{step}");
            // A client without a response may still have written, and continues as another process.
            let process = (number * 1_000_000 + step) as u64;
            let (input, called) = match step % 2 {
                0 => (RegisterInput::Write(value.clone()), self.now()),
                _ => (RegisterInput::Read, self.now()),
            };
            let operation = Operation::called(process, called, input).of(register.clone());
            let output = match step % 2 {
                0 => put(member, &register, &value).then_some(RegisterOutput::Done),
                _ => get(member, &register).map(RegisterOutput::Value),
            };
            let Some(output) = output else {
                // A write may have been applied, now or later; a read proves nothing.
                if step % 2 == 0 {
                    self.history.lock().expect("no thread panicked").push(operation);
                }
                slot += 1;
                thread::sleep(PAUSE);
                continue;
            };
            let operation = operation.returned(self.now(), output);
            self.history.lock().expect("no thread panicked").push(operation);
            let key = format!("once/{value}");
            if put(member, &key, &value) {
                self.acknowledged.lock().expect("no thread panicked").insert(key, value);
            }
            slot += usize::from(step % STAY == 0);
            thread::sleep(BREATH);
        }
    }

    fn judge(self, cluster: &Cluster) {
        let acknowledged = self.acknowledged.into_inner().expect("no thread panicked");
        for slot in 0..cluster.members.len() {
            cluster.until_served(slot);
            let found = written(&mut cluster.client(slot));
            let lost = acknowledged.iter().find(|(key, value)| found.get(*key) != Some(value));
            assert_eq!(lost, None, "at member {slot}");
        }
        let history = self.history.into_inner().expect("no thread panicked");
        let verdict = check(&Register::new(String::new()), &history, &Limits::default());
        eprintln!("{} writes acknowledged, {} calls checked", acknowledged.len(), history.len());
        assert_matches!(verdict, Verdict::Linearizable(_));
    }
}

/// Returns all keys that are written once, by linearizable reads.
fn written(member: &mut Wire) -> BTreeMap<String, String> {
    let range = RangeRequest {
        key: b"once/".to_vec().into(),
        range_end: b"once0".to_vec().into(),
        ..RangeRequest::default()
    };
    let Ok(OpResult::Range(found)) = member.respond(&Call::Range(range)) else {
        panic!("the member serves");
    };
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("tests write text");
    found.kvs.iter().map(|it| (text(&it.key), text(&it.value))).collect()
}

/// A few election timeouts.
const SHORT: Duration = Duration::from_millis(1_500);
/// Longer than the timeouts of connections.
const LONG: Duration = Duration::from_secs(20);
const CLIENTS: usize = 4;
const REGISTERS: usize = 20;
/// Number of writes that prove that a cluster works.
const PROGRESS: usize = 20;
/// Number of successive calls to one member, if it responds.
const STAY: usize = 5;
/// Pause between calls: the members need the processor, too.
const BREATH: Duration = Duration::from_millis(3);
/// Pause after a call without a response. Each such write doubles the number of possible orders.
const PAUSE: Duration = Duration::from_millis(100);
