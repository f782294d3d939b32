//! The writes of all processes, and the promises about data that hold at any time.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate::monitoring::Role;
use quorate::{Client, MemoryData, Range, put};
use quorate_kv_api::{RangeRequest, ResponseHeader};
use quorate_mvcc::Store;
use quorate_raft_node::committed_entry;
use quorate_storage::LogStore as _;
use quorate_types::ClusterId;

use super::conditions::{IDLE_UNTIL, REQUEST_TIME_MAX, is_calm_since};
use super::pods::{self, random, up_to};
use super::shape::SHAPE;
use crate::exemptions::Exemption;
use crate::service::devices::{DECISIONS, Decision};
use crate::service::disk::WRITTEN;
use crate::service::executor::{self, now};
use crate::service::journal::ensure;
use crate::service::links::LINKS;
use crate::service::machines;
use crate::sim::{millis, secs};

#[derive(Default)]
pub(super) struct Ledger {
    /// The cluster that may have leaders, and when it last had one.
    pub(super) cluster: Option<(ClusterId, Duration)>,
    /// The clusters that the operator has given up.
    pub(super) former: BTreeSet<u64>,
    /// The writes that must exist. Only an [`Exemption`] takes one out.
    pub(super) acknowledged: BTreeSet<u64>,
    /// The writes that must not exist.
    refused: BTreeSet<u64>,
    write_count: u64,
    /// The revision of each acknowledged write, and the highest one.
    pub(super) revisions: BTreeMap<u64, i64>,
    pub(super) revision: i64,
    /// When each write was acknowledged.
    pub(super) times: BTreeMap<u64, Duration>,
    /// The writes that their callers have seen arrive in the archive.
    pub(super) awaited: BTreeSet<u64>,
    /// The cluster of the latest acknowledgement.
    latest_cluster: u64,
    /// The highest revision of the clusters before that one.
    former_revision: i64,
    /// The cluster that has acknowledged each revision.
    pub(super) issuers: BTreeMap<i64, u64>,
    pub(super) was_set_back: bool,
    /// Whether old copies may serve, because no replica with newer data runs.
    pub(super) is_forked: bool,
    /// The terms and the voters of all members, and when they last changed.
    roles: (Vec<(u64, u64, usize)>, Duration),
    /// Since when each pod has had a member without a vote. Its route changes soon after that.
    standby_since: BTreeMap<usize, Duration>,
    /// When each member that ever ran was last seen running.
    pub(super) members: BTreeMap<u64, Duration>,
    /// The data that replicas have put aside, and keep.
    pub(super) kept: Vec<MemoryData>,
    /// The last member whose promotion was proposed.
    pub(super) promoted: Option<u64>,
}

impl Ledger {
    /// Checks the revision of a write, at whose start `highest` was known.
    fn note_token(&mut self, header: ResponseHeader, highest: i64) {
        if std::mem::replace(&mut self.latest_cluster, header.cluster_id) != header.cluster_id {
            self.former_revision = self.revision;
        }
        // Only volumes can be set back within one cluster.
        let lowest = if SHAPE.get().stateless.is_some() { highest } else { 0 };
        let lowest = lowest.max(self.former_revision);
        let found = (lowest, header);
        ensure(header.revision > lowest, "fencing tokens rise through all recoveries", found);
        let issuer = *self.issuers.entry(header.revision).or_insert(header.cluster_id);
        ensure(issuer == header.cluster_id, "no fencing token repeats", header);
        self.revision = self.revision.max(header.revision);
    }
}

thread_local! {
    static LEDGER: RefCell<Ledger> = RefCell::default();
}

pub(super) fn ledger<T>(work: impl FnOnce(&mut Ledger) -> T) -> T {
    LEDGER.with_borrow_mut(work)
}

/// Writes and reads whenever the process gets requests. All processes make about five writes a
/// second. Some always have a request in flight while roles change.
pub(super) async fn keep_writing(db: Client, is_serving: impl Fn() -> bool) {
    // Nothing deletes these writes, so a store with a limit gets few and short ones.
    let is_sparing = SHAPE.get().rooms.is_some();
    let is_eager = random(|it| it.index(pods::wanted().len().max(3))) == 0 && !is_sparing;
    let mut cluster = None;
    let mut previous = None;
    let mut due = Duration::ZERO;
    loop {
        let since = ledger(|it| it.standby_since.get(&executor::current().machine).copied());
        let is_moving = since.is_some_and(|since| now() < since + secs(2)) && !is_sparing;
        let pause = tokio::time::sleep(if is_eager || is_moving {
            millis(20)
        } else {
            due.saturating_sub(now()).min(millis(300))
        });
        let is_due = now() >= due;
        if is_due {
            let slowness = if now() < IDLE_UNTIL.get() { 100 } else { 1 };
            let slowness = if is_sparing { 5 } else { slowness };
            due = now() + up_to(millis(400) * (pods::wanted().len() as u32 + 1) * slowness);
            if now() < IDLE_UNTIL.get() {
                due = due.min(IDLE_UNTIL.get());
            }
        }
        let is_changing = is_moving || (is_eager && now() < ledger(|it| it.roles.1) + millis(400));
        let is_promised = is_serving();
        let size = if is_due && !is_sparing { VALUE_SIZE } else { 0 };
        let is_regular = is_due && (is_promised || is_eager);
        if (is_regular || is_changing)
            && let Some((ResponseHeader { cluster_id: own, .. }, number)) =
                write_some(&db, size, is_promised).await
        {
            ensure(*cluster.get_or_insert(own) == own, "a client belongs to one cluster", own);
            if let Some(previous) = previous.replace(number) {
                check_history(&db, previous).await;
            }
            read(&db, number, Range::local, "a client reads its own writes").await;
            if is_due
                && is_promised
                && let Some(number) = ledger(|it| it.acknowledged.last().copied())
            {
                read(&db, number, |range| range, "a read finds an acknowledged write").await;
            }
        }
        pause.await;
    }
}

/// Looks for an earlier write of the client, if the cluster may have lost some.
async fn check_history(db: &Client, number: u64) {
    if ledger(|it| it.was_set_back)
        && let Ok(found) = db.get(format!("write/{number}")).await
    {
        ensure(found.is_some(), "a client does not go on without a write that it has seen", number);
    }
}

/// At times it sends a second write before the first one has ended.
async fn write_some(db: &Client, size: usize, is_serving: bool) -> Option<(ResponseHeader, u64)> {
    let begun = now();
    if is_calm_since(begun) && pods::chance(30) {
        let key = format!("dropped/{}", executor::current().machine);
        drop(db.put(key.clone(), "dropped"));
        tokio::time::sleep(up_to(millis(20))).await;
        let later = db.put_with(put(key, "later").prev_kv()).await.ok()?.prev_kv;
        let follows = later.as_ref().is_some_and(|it| it.value == "dropped");
        ensure(
            follows || Exemption::Disturbed.applies(!is_calm_since(begun)),
            "writes keep their order",
            later,
        );
    }
    let mut ended = begun;
    let second = async {
        pods::chance(30).then_some(())?;
        tokio::time::sleep(millis(1) + up_to(millis(20))).await;
        let written = write(db, 0, is_serving).await;
        ended = now();
        written
    };
    let (first, second) = tokio::join!(write(db, size, is_serving), second);
    if let Some((first, second)) = first.zip(second) {
        let is_lossy = LINKS.with_borrow(|links| links.last_loss >= begun);
        let was_held_up = now() > ended + millis(100);
        let was_repeated = is_lossy || (!is_calm_since(begun) && was_held_up);
        ensure(
            first.0.revision < second.0.revision || Exemption::Repeated.applies(was_repeated),
            "writes keep their order",
            (first, second),
        );
    }
    second.or(first)
}

/// Returns the acknowledgement of a new write, and its number.
pub(super) async fn write(
    db: &Client,
    size: usize,
    is_serving: bool,
) -> Option<(ResponseHeader, u64)> {
    let number = ledger(|it| {
        it.write_count += 1;
        it.write_count
    });
    let begun = now();
    let revision = ledger(|it| it.revision);
    let result = db.put(format!("write/{number}"), &[0; VALUE_SIZE][..size]).await;
    let own = executor::current();
    let resumed = executor::with_process(own, |it| it.paused_until).max(begun);
    let found = (now() - begun, &result);
    ensure(
        now() <= resumed + REQUEST_TIME_MAX + millis(500),
        "a request ends at its timeout",
        found,
    );
    if is_serving && is_calm_since(begun) {
        let is_served = result.is_ok() && now() < begun + secs(1);
        ensure(is_served, "orderly changes fail no write, and delay none by a second", found);
        if machines::with(own.machine, |it| it.disk.is_full || it.disk.is_stuck) {
            let member = result.as_ref().ok().map(|it| it.header.member_id);
            ensure(
                member != pods::owner(own.machine).map(|it| it.0),
                "requests avoid a bad disk",
                member,
            );
        }
    }
    ledger(|it| match result {
        Ok(put) => {
            let cluster = put.header.cluster_id;
            ensure(
                stranger().is_none_or(|it| it.get() != cluster),
                "no write goes to another service",
                number,
            );
            ensure(
                !it.former.contains(&cluster),
                "a cluster that was given up takes no write",
                number,
            );
            it.note_token(put.header, revision);
            it.revisions.insert(number, put.header.revision);
            it.times.insert(number, now());
            it.acknowledged.insert(number);
            Some((put.header, number))
        }
        Err(error) => {
            it.refused.extend((!error.is_outcome_unknown()).then_some(number));
            None
        }
    })
}

async fn read(db: &Client, number: u64, mode: fn(Range) -> Range, promise: &'static str) {
    let begun = now();
    let range = mode(Range::key(format!("write/{number}")));
    let found = match pods::chance(50) {
        true => db.range(range).await.map(|it| (it.header, it.count == 1)),
        false => db.txn().then(range).commit().await.map(|it| (it.header, it.kv(0).is_some())),
    };
    ensure(found.is_ok() || Exemption::Disturbed.applies(!is_calm_since(begun)), promise, &found);
    let Ok((header, exists)) = found else { return };
    let is_set_back =
        WRITTEN.with_borrow(|it| it.set_back.iter().any(|it| it.get() == header.cluster_id));
    let holds = exists
        || ledger(|it| !it.acknowledged.contains(&number))
        || Exemption::SecondHistory.applies(is_set_back && ledger(|it| it.is_forked));
    ensure(holds, promise, number);
}

/// Returns the writes in the state and the log of a pod.
pub(super) fn writes_at(pod: usize) -> BTreeSet<u64> {
    let writes = writes_in(&machines::volume(pod).data);
    ensure(writes.is_some(), "the data of a replica can be read", pod);
    writes.unwrap_or_default()
}

pub(super) fn writes_in(data: &MemoryData) -> Option<BTreeSet<u64>> {
    let data = data.after_crash();
    let (log, engine) = data.stores();
    let mut store = Store::open(Arc::new(engine.clone())).ok()?;
    while store.applied().index < log.state().last {
        let entries =
            log.reader().entries(store.applied().index.next(), log.state().last.next(), u64::MAX);
        let entries: Vec<_> = entries.ok()?.into_iter().flat_map(committed_entry).collect();
        store.apply_entries(&entries, &mut Vec::new()).ok()?;
    }
    let request = RangeRequest { range_end: "write0".into(), ..RangeRequest::key("write/") };
    let found = store.reader().range(&request).ok()?.kvs;
    let twice = found.iter().find(|it| it.version > 1).map(|it| &it.key);
    ensure(twice.is_none(), "a write is applied at most once", twice);
    found
        .iter()
        .map(|it| {
            quorate_kv_api::extended::parse_number(&it.key["write/".len()..]).map(|it| it as u64)
        })
        .collect()
}

/// Checks the data of a leader against the writes that have ended so far.
pub(super) async fn check_writes(leader: usize) {
    let due = ledger(|it| it.acknowledged.clone());
    // Its followers may have been faster than its disk.
    executor::sleep(millis(10)).await;
    let held = writes_at(leader);
    let missing = Vec::from_iter(due.difference(&held));
    ensure(missing.is_empty(), "no acknowledged write is lost", missing);
    let invented = ledger(|it| it.refused.intersection(&held).next().copied());
    ensure(invented.is_none(), "a write that has failed for certain has no effect", invented);
}

/// Excuses the loss of those of some writes that a pod lacks.
pub(super) fn excuse(pod: usize, exemption: Exemption, is_meant: impl Fn(&u64) -> bool) {
    let held = writes_at(pod);
    ledger(|it| it.acknowledged.retain(|it| held.contains(it) || !exemption.applies(is_meant(it))));
}

/// Returns the cluster of the second service, while there is one.
pub(super) fn stranger() -> Option<ClusterId> {
    Some(machines::volume(pods::STRANGER.get()?).data.owner()?.0)
}

/// Checks the leaders, and the decisions of the replicas since the last call.
pub(super) fn observe(ledger: &mut Ledger) {
    let members = pods::members();
    let role = |it: &pods::PodMember| {
        (it.id, it.consensus.term.get(), it.consensus.membership.voters().count())
    };
    let roles = Vec::from_iter(members.iter().map(role));
    if roles != ledger.roles.0 {
        ledger.roles = (roles, now());
    }
    let mut led = WRITTEN.with_borrow_mut(|it| std::mem::take(&mut it.led));
    led.retain(|it| Some(*it) != stranger());
    let mut standbys = Vec::new();
    for member in members {
        ledger.members.insert(member.id, now());
        led.extend((member.consensus.role == Role::Leader).then_some(member.cluster));
        let votes = member.consensus.membership.voters().any(|it| it.get() == member.id);
        standbys.extend((!votes).then_some(member.pod));
    }
    ledger.standby_since.retain(|pod, _| standbys.contains(pod));
    standbys.iter().for_each(|pod| _ = ledger.standby_since.entry(*pod).or_insert(now()));
    LINKS.with_borrow_mut(|links| links.lagging = standbys);
    for cluster in led.into_iter().filter(|it| !ledger.former.contains(&it.get())) {
        let before = ledger.cluster.replace((cluster, now()));
        ensure(before.is_none_or(|it| it.0 == cluster), "replicas form one cluster", cluster);
    }
    check_decisions(ledger);
}

fn check_decisions(ledger: &mut Ledger) {
    for (pod, decision) in
        DECISIONS.with_borrow_mut(|all| all.replace(Vec::new())).into_iter().flatten()
    {
        match decision {
            Decision::Voters(voters, promoted) => {
                ledger.promoted = promoted.or(ledger.promoted);
                // A leader knows of an orderly stop beforehand, but this is looked at later.
                let delay = if is_calm_since(now()) { millis(250) } else { NOTICED_WITHIN };
                let has_run =
                    |id: &&u64| ledger.members.get(id).is_some_and(|at| now() < *at + delay);
                let is_sound = voters.iter().filter(has_run).count() > voters.len() / 2;
                ensure(
                    is_sound,
                    "roles change only if a quorum is alive afterwards",
                    (pod, voters),
                );
            }
            Decision::Close { is_in_use } => {
                let is_harmless = !is_in_use || Exemption::Disturbed.applies(!is_calm_since(now()));
                ensure(is_harmless, "a replica closes no member that has its requests", pod);
            }
            Decision::PutAside { data, is_kept } => {
                ledger.kept.extend(is_kept.then(|| data.clone()));
                let is_led = data
                    .owner()
                    .zip(ledger.cluster)
                    .is_some_and(|(own, (led, at))| own.0 == led && now() < at + LED_WITHIN);
                let is_blank = data.stores().0.state().last.get() == 0;
                ensure(
                    is_kept || is_led || is_blank,
                    "data are kept unless a quorum works without them",
                    pod,
                );
            }
        }
    }
}

/// Forty writes make a member with a short log flush its state.
const VALUE_SIZE: usize = 1_600;

/// The time within which a leader knows that a member has stopped.
const NOTICED_WITHIN: Duration = secs(3);

/// Longer than a report about a leader counts.
const LED_WITHIN: Duration = secs(10);
