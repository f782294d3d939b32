//! Moves three replicas without volumes from a release to the present version: through their
//! encrypted archive, and in rolling updates.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::{fs, thread};

use tempfile::TempDir;

use crate::replicas::{await_cluster_version, await_gate, beside_workers, check_order, eventually};
use crate::service::{Pod, Shop, Version};
use crate::{Outcome, ports};

const POD_COUNT: usize = 3;
/// More than any test starts.
const ADDRESS_COUNT: usize = 6 * POD_COUNT;

struct Deployment {
    /// The running replicas with their numbers, from the oldest.
    pods: VecDeque<(usize, Box<dyn Pod>)>,
    /// One for each replica that ever starts, because no name returns.
    addresses: Vec<String>,
    started_count: usize,
    order_count: i64,
    folder: TempDir,
    archive: TempDir,
}

/// Goes from the last release to the present version and back, both ways.
pub(crate) fn roll() -> Outcome {
    use Version::{Holding, Last, Present};
    let mut deployment = Deployment::of(Last)?;
    [Holding, Last].into_iter().try_for_each(|version| deployment.recreate(version))?;
    beside_workers([Last, Present], &deployment.addresses.clone(), |workers| {
        [Holding, Last, Present]
            .into_iter()
            .try_for_each(|version| deployment.update(version, workers))
    })
}

/// Tries to update replicas of the older release directly, and then goes through the last release.
pub(crate) fn roll_from_older() -> Outcome {
    use Version::{Last, Older, Present};
    let mut deployment = Deployment::of(Older)?;
    beside_workers([Older; 2], &deployment.addresses.clone(), |workers| {
        deployment.start(Present)?;
        await_gate(deployment.newest())?;
        // The platform takes the replica back that never gets ready.
        deployment.pods.rotate_right(1);
        deployment.scale_down(1)?;
        [Last, Present].into_iter().try_for_each(|version| deployment.update(version, workers))
    })
}

/// Stops all replicas of the older release, and continues from their final backup. That holds a
/// frozen cluster of version 7.
pub(crate) fn recreate_from_older() -> Outcome {
    let mut deployment = Deployment::of(Version::Older)?;
    deployment.recreate(Version::Present)?;
    deployment.roll_back_too_late()
}

impl Deployment {
    fn of(version: Version) -> Outcome<Self> {
        let address = |_| format!("127.0.0.1:{}", ports::free_port());
        let mut deployment = Self {
            pods: VecDeque::new(),
            addresses: (0..ADDRESS_COUNT).map(address).collect(),
            started_count: 0,
            order_count: 0,
            folder: TempDir::new()?,
            archive: TempDir::new()?,
        };
        deployment.scale_up(version, POD_COUNT)?;
        await_cluster_version(deployment.newest(), version)?;
        Ok(deployment)
    }

    /// Stops all replicas, and lets their successors continue from the archive.
    fn recreate(&mut self, version: Version) -> Outcome {
        let order = self.order()?;
        self.scale_down(POD_COUNT)?;
        self.scale_up(version, POD_COUNT)?;
        self.check(&order, &[])?;
        println!("the version {version:?} continues the archive");
        await_cluster_version(self.newest(), version)
    }

    /// Starts the older release beside an archive of the later cluster version. It must wait, and
    /// leave the archive to the present version.
    fn roll_back_too_late(&mut self) -> Outcome {
        let order = self.order()?;
        self.scale_down(POD_COUNT)?;
        self.start(Version::Older)?;
        let order_file = self.path(self.started_count - 1).join("CONTINUE");
        eventually(|| match self.newest().state() {
            // It knows no final segment, and learns of the format when it gets the order.
            state if state.contains("NoFinalBackup") && !state.contains("format") => {
                fs::write(&order_file, "")?;
                Err(format!("0.1.3 stays at {state} after the order").into())
            }
            // Damage would make it offer to continue from an older backup.
            state if state.contains("damaged") => Err(format!("0.1.3 reports {state}").into()),
            state if state.starts_with("Waiting") && state.contains("format") => Ok(()),
            state => Err(format!("0.1.3 stays at {state} beside a later archive").into()),
        })?;
        println!("0.1.3 is refused: {}", self.newest().state());
        self.scale_down(1)?;
        self.scale_up(Version::Present, POD_COUNT)?;
        self.check(&order, &[])
    }

    /// Stops the oldest replica whenever a new one is ready, as with `maxUnavailable: 0`.
    fn update(&mut self, version: Version, workers: &[Box<dyn Shop>]) -> Outcome {
        for _ in 0..POD_COUNT {
            let order = self.order()?;
            self.scale_up(version, 1)?;
            self.scale_down(1)?;
            self.check(&order, workers)?;
            println!("a replica without a volume runs the version {version:?}");
        }
        await_cluster_version(self.newest(), version)
    }

    /// Places an order at the oldest replica, and returns its name.
    fn order(&mut self) -> Outcome<String> {
        self.order_count += 1;
        let order = format!("order {}", self.order_count);
        self.pods[0].1.shop().order(&order)?;
        Ok(order)
    }

    /// Repeats the last order everywhere, and lets the newest replica ship it.
    fn check(&self, order: &str, workers: &[Box<dyn Shop>]) -> Outcome {
        let shops: Vec<Box<dyn Shop>> = self.pods.iter().rev().map(|(_, pod)| pod.shop()).collect();
        let all: Vec<&dyn Shop> = shops.iter().chain(workers).map(Box::as_ref).collect();
        check_order(&all, order, self.order_count)
    }

    /// Starts a replica with an empty folder.
    fn start(&mut self, version: Version) -> Outcome {
        let number = self.started_count;
        self.started_count += 1;
        let archive = self.archive.path();
        let pod =
            version.start_without_volume(&self.path(number), number, &self.addresses, archive)?;
        self.pods.push_back((number, pod));
        Ok(())
    }

    /// Starts replicas, and waits until all are ready.
    fn scale_up(&mut self, version: Version, count: usize) -> Outcome {
        (0..count).try_for_each(|_| self.start(version))?;
        eventually(|| {
            let states: Vec<String> = self.pods.iter().map(|(_, pod)| pod.state()).collect();
            if !states.iter().all(|state| state.starts_with("Ready")) {
                return Err(format!("the replicas without volumes stay at {states:?}").into());
            }
            Ok(())
        })
    }

    /// Stops the oldest replicas together, and deletes their folders.
    fn scale_down(&mut self, count: usize) -> Outcome {
        let ending: Vec<(usize, Box<dyn Pod>)> = self.pods.drain(..count).collect();
        thread::scope(|scope| {
            let stops: Vec<_> = ending.iter().map(|(_, pod)| scope.spawn(|| pod.stop())).collect();
            stops.into_iter().try_for_each(|stop| stop.join().expect("a stop returns its errors"))
        })?;
        for (number, _) in ending {
            fs::remove_dir_all(self.path(number))?;
        }
        Ok(())
    }

    fn newest(&self) -> &dyn Pod {
        &*self.pods.back().expect("a replica runs").1
    }

    fn path(&self, number: usize) -> PathBuf {
        self.folder.path().join(number.to_string())
    }
}
