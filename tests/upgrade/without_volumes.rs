//! Moves three replicas without volumes from 0.1.3 to the present version and back: first through
//! their encrypted archive, and then in rolling updates.

use std::collections::VecDeque;
use std::fs;
use std::path::PathBuf;
use std::thread;

use tempfile::TempDir;

use crate::replicas::{await_cluster_version, beside_workers, check_order, eventually};
use crate::service::{Pod, Release, Shop, Version};
use crate::{Outcome, ports};

const POD_COUNT: usize = 3;
const RELEASED: Version = Version::Released(Release::Fourth);
const HOLDING: Version = Version::Holding(Release::Fourth);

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

pub(crate) fn roll() -> Outcome {
    let recreated = [HOLDING, RELEASED];
    let rolled = [HOLDING, RELEASED, Version::Present];
    let address_count = POD_COUNT * (1 + recreated.len() + rolled.len() + 2);
    let addresses: Vec<String> =
        (0..address_count).map(|_| format!("127.0.0.1:{}", ports::free_port())).collect();
    let mut deployment = Deployment {
        pods: VecDeque::new(),
        addresses: addresses.clone(),
        started_count: 0,
        order_count: 0,
        folder: TempDir::new()?,
        archive: TempDir::new()?,
    };
    deployment.scale_up(RELEASED, POD_COUNT)?;
    await_cluster_version(deployment.newest(), RELEASED)?;
    recreated.into_iter().try_for_each(|version| deployment.recreate(version))?;
    beside_workers(Release::Fourth, &addresses, |workers| {
        rolled.into_iter().try_for_each(|version| deployment.update(version, workers))
    })?;
    deployment.roll_back_too_late()
}

impl Deployment {
    /// Stops all replicas, and lets their successors continue from the archive.
    fn recreate(&mut self, version: Version) -> Outcome {
        let order = self.order()?;
        self.scale_down(POD_COUNT)?;
        self.scale_up(version, POD_COUNT)?;
        self.check(&order, &[])?;
        println!("the version {version:?} continues the archive");
        await_cluster_version(self.newest(), version)
    }

    /// Starts the release beside an archive of the later cluster version. It must wait, and leave
    /// the archive to the present version.
    fn roll_back_too_late(&mut self) -> Outcome {
        let order = self.order()?;
        self.scale_down(POD_COUNT)?;
        self.start(RELEASED)?;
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
