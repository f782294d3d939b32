//! Rolls five replicas with volumes from a release to the present version, beside workers.

use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::service::{Pod, Shop, TIMEOUT, Version};
use crate::{Outcome, ports};

/// Three voters, a stand-by, and a replica without data.
const ROLES: [&str; 5] = ["Client", "Standby", "Voter", "Voter", "Voter"];

struct Fleet {
    pods: Vec<Box<dyn Pod>>,
    addresses: [String; ROLES.len()],
    folder: TempDir,
}

/// Updates replicas of the last release, goes back, and updates them again.
pub(crate) fn roll() -> Outcome {
    use Version::{Holding, Last, Present};
    let mut fleet = Fleet::of(Last)?;
    // The way back is open while one member has not been updated, or while they hold the version.
    // In the last round, the released worker finds the receipts of the present one.
    let kept = fleet.voter();
    let rounds = [(Present, kept), (Last, kept)].into_iter();
    let rounds = rounds.chain([Holding, Last, Present, Present].map(|version| (version, None)));
    beside_workers([Last, Present], &fleet.addresses.clone(), |workers| fleet.roll(rounds, workers))
}

/// Tries to update replicas of the older release directly, goes back, and takes the way through the
/// last release.
pub(crate) fn roll_from_older() -> Outcome {
    use Version::{Last, Older, Present};
    let mut fleet = Fleet::of(Older)?;
    beside_workers([Older; 2], &fleet.addresses.clone(), |workers| {
        for role in ["Ready(Voter)", "Ready(Client)"] {
            let pod = fleet.pods.iter().position(|pod| pod.state() == role).ok_or(role)?;
            fleet.pods[pod].stop()?;
            fleet.pods[pod] = fleet.start(pod, Present)?;
            await_gate(&*fleet.pods[pod])?;
            fleet.pods[pod].stop()?;
            fleet.pods[pod] = fleet.start(pod, Older)?;
            fleet.await_roles()?;
            let put_aside = ["aside-1", "kept-1"].map(|name| fleet.path(pod).join(name).exists());
            assert_eq!(put_aside, [false; 2], "the older release has refused its folder");
        }
        fleet.roll([(Last, None), (Present, None)].into_iter(), workers)
    })
}

/// Waits until a replica says that it is not ready because of the cluster version, and what to do.
pub(crate) fn await_gate(pod: &dyn Pod) -> Outcome {
    eventually(|| match pod.state() {
        state if state.contains("OldVersion") && state.contains("0.1.4") => Ok(()),
        state if state.starts_with("Ready") => panic!("it is ready beside the older release"),
        state => Err(format!("beside the older release, a replica stays at {state}").into()),
    })?;
    println!("beside the older release: {}", pod.state());
    await_cluster_version(pod, Version::Older)
}

/// Calls `roll` while two workers write. Checks that no write fails or is repeated, and that their
/// watches and locks last.
pub(crate) fn beside_workers(
    versions: [Version; 2],
    addresses: &[String],
    roll: impl FnOnce(&[Box<dyn Shop>]) -> Outcome,
) -> Outcome {
    let workers = [versions[0].connect(addresses)?, versions[1].connect(addresses)?];
    let counters = ["first", "second"];
    let watches = [workers[1].follow(counters[0])?, workers[0].follow(counters[1])?];
    let fences = [workers[0].hold("locks/first")?, workers[1].hold("locks/second")?];

    let is_over = &AtomicBool::new(false);
    let (rolled, counts) = thread::scope(|scope| {
        let writers = [0, 1].map(|index| {
            let worker = &*workers[index];
            scope.spawn(move || count_until(worker, counters[index], is_over))
        });
        // A panic must not keep the writers running.
        let rolled = panic::catch_unwind(AssertUnwindSafe(|| roll(&workers)));
        is_over.store(true, Ordering::Relaxed);
        (rolled, writers.map(|writer| writer.join().expect("a writer returns its errors")))
    });
    rolled.map_err(|_| "the roll has panicked")??;
    for ((count, watch), fence) in counts.into_iter().zip(watches).zip(fences) {
        let count = count?;
        let seen: Vec<i64> = watch.take(count.try_into()?).collect::<Outcome<_>>()?;
        assert!(seen.into_iter().eq(1..=count), "a watch has missed or repeated an event");
        assert!(fence()?, "a worker has lost its lock");
        println!("a worker has counted to {count}, and the other one has seen each step");
    }
    Ok(())
}

fn count_until(worker: &dyn Shop, counter: &str, is_over: &AtomicBool) -> Outcome<i64> {
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        count += 1;
        let found = worker.count(counter)?;
        if found != count {
            return Err(format!("the write {count} has returned {found}").into());
        }
    }
    Ok(count)
}

/// Checks that each shop repeats the result of an order, and that the first one ships it.
pub(crate) fn check_order(shops: &[&dyn Shop], order: &str, number: i64) -> Outcome {
    for shop in shops {
        if shop.order(order)? != [number; 2] {
            return Err(format!("{order} has another result when it is repeated").into());
        }
        if !shop.sees_refusals() {
            return Err("a refusal arrives as another error".into());
        }
    }
    if shops[0].ship()? != order {
        return Err(format!("another job comes before {order}").into());
    }
    Ok(())
}

/// Repeats a check until it passes. Returns its last error after the timeout.
pub(crate) fn eventually(check: impl Fn() -> Outcome) -> Outcome {
    let started = Instant::now();
    loop {
        match check() {
            Err(_) if started.elapsed() < TIMEOUT => thread::sleep(Duration::from_millis(20)),
            result => return result,
        }
    }
}

/// Waits until the cluster has the version that replicas of `version` lead to.
pub(crate) fn await_cluster_version(pod: &dyn Pod, version: Version) -> Outcome {
    eventually(|| match pod.cluster_version()? {
        found if found == version.cluster_version() => Ok(()),
        found => Err(format!("the cluster of {version:?} has the version {found}").into()),
    })
}

impl Fleet {
    fn of(version: Version) -> Outcome<Self> {
        let mut fleet = Self {
            pods: Vec::new(),
            addresses: ROLES.map(|_| format!("127.0.0.1:{}", ports::free_port())),
            folder: TempDir::new()?,
        };
        fleet.pods =
            (0..ROLES.len()).map(|pod| fleet.start(pod, version)).collect::<Outcome<_>>()?;
        fleet.await_roles()?;
        await_cluster_version(&*fleet.pods[0], version)?;
        Ok(fleet)
    }

    fn start(&self, pod: usize, version: Version) -> Outcome<Box<dyn Pod>> {
        version.start(&self.path(pod), pod, &self.addresses)
    }

    fn path(&self, pod: usize) -> PathBuf {
        self.folder.path().join(pod.to_string())
    }

    fn voter(&self) -> Option<usize> {
        self.pods.iter().position(|pod| pod.state() == "Ready(Voter)")
    }

    /// Replaces the replicas in each round, except for the one that it names. Each places an order
    /// before, and its successor ships that.
    fn roll(
        &mut self,
        rounds: impl Iterator<Item = (Version, Option<usize>)>,
        workers: &[Box<dyn Shop>],
    ) -> Outcome {
        let steps = rounds.flat_map(|(version, held)| {
            (0..ROLES.len()).filter(move |pod| Some(*pod) != held).map(move |pod| (pod, version))
        });
        for (number, (pod, version)) in (1..).zip(steps) {
            let order = format!("order {number}");
            self.pods[pod].shop().order(&order)?;
            self.replace(pod, version)?;
            let shops: Vec<Box<dyn Shop>> = self.pods.iter().map(|pod| pod.shop()).collect();
            let mut all: Vec<&dyn Shop> = shops.iter().chain(workers).map(Box::as_ref).collect();
            all.swap(0, pod);
            check_order(&all, &order, number)?;
        }
        await_cluster_version(&*self.pods[0], Version::Present)
    }

    /// Restarts a replica. One of them crashes, and another one loses its folder.
    fn replace(&mut self, pod: usize, version: Version) -> Outcome {
        match pod {
            1 => self.pods[pod].crash(),
            _ => self.pods[pod].stop()?,
        }
        if pod == 2 {
            std::fs::remove_dir_all(self.path(pod))?;
        }
        self.pods[pod] = self.start(pod, version)?;
        self.await_roles()?;
        println!("replica {pod} runs the version {version:?}: {}", self.pods[pod].state());
        Ok(())
    }

    fn await_roles(&self) -> Outcome {
        eventually(|| {
            let mut states: Vec<String> = self.pods.iter().map(|pod| pod.state()).collect();
            states.sort();
            if states != ROLES.map(|role| format!("Ready({role})")) {
                return Err(format!("the replicas stay at {states:?}").into());
            }
            Ok(())
        })
    }
}
