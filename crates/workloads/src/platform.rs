//! What workloads need of the simulation that runs them.

use std::any::Any;
use std::cell::RefCell;
use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::OnceLock;
use std::time::Duration;

use quorate::{Client, Pending};

/// A future that stays on its thread.
pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A simulation. Each method concerns the run and the process from which it is called.
pub trait Platform: Sync {
    /// Returns the virtual time since the start of the run.
    fn now(&self) -> Duration;

    /// Draws a number below `bound` from the seeded numbers of the process.
    fn random_below(&self, bound: u64) -> u64;

    /// Counts a check of a promise, and fails the run unless it holds.
    fn ensure(&self, holds: bool, promise: &'static str, found: &dyn Debug);

    /// Counts a check that would have failed without its exemption.
    fn count_exemption(&self, exemption: Exemption);

    /// Lends the values that all processes share. A process that has ended gets new ones.
    fn with_shared(&self, work: &mut dyn FnMut(&mut SharedValues));

    /// Returns the host name of the machine.
    fn name(&self) -> String;

    /// Returns the number of the machine among those of its kind.
    fn number(&self) -> usize;

    /// Returns whether no name can be resolved at present.
    fn is_dns_down(&self) -> bool;

    /// Connects a new remote client to the replicas.
    fn connect(&self) -> Pending<Client>;

    /// Returns a future that completes when the process gets the signal to stop.
    fn shutdown(&self) -> Pin<Box<dyn Future<Output = ()> + Send>>;

    /// Runs `task` after `delay`, outside of the runtime of the process.
    fn spawn_after(&self, delay: Duration, task: LocalFuture<'static, ()>);
}

/// A case to which a promise does not extend.
#[derive(Clone, Copy, Debug)]
pub enum Exemption {
    /// A fault has failed a call, or broken a promise that needs a healthy cluster.
    Disturbed,
    /// A compaction has overtaken a reader.
    Compacted,
}

/// One value of each type.
#[derive(Default)]
pub struct SharedValues(Vec<Rc<dyn Any>>);

static PLATFORM: OnceLock<&dyn Platform> = OnceLock::new();

/// Sets the simulation of all workloads in this program, unless it has one.
pub fn install(platform: &'static dyn Platform) {
    PLATFORM.get_or_init(|| platform);
}

pub(crate) fn platform() -> &'static dyn Platform {
    *PLATFORM.get().expect("a simulation installs itself before it runs a workload")
}

impl Exemption {
    /// Returns `condition`, and counts a use if it holds. Call it only if a check would fail.
    pub(crate) fn applies(self, condition: bool) -> bool {
        if condition {
            platform().count_exemption(self);
        }
        condition
    }
}

impl SharedValues {
    fn get_or_default<T: Default + 'static>(&mut self) -> Rc<RefCell<T>> {
        if let Some(found) = self.0.iter().find_map(|value| value.clone().downcast().ok()) {
            return found;
        }
        let value = Rc::<RefCell<T>>::default();
        self.0.push(value.clone());
        value
    }
}

/// Calls `work` with the value of its type that all processes share.
pub(crate) fn with_shared<T: Default + 'static, R>(work: impl FnOnce(&mut T) -> R) -> R {
    let mut value = None;
    platform().with_shared(&mut |all| value = Some(all.get_or_default::<T>()));
    work(&mut value.expect("the platform has lent its values").borrow_mut())
}

pub(crate) fn now() -> Duration {
    platform().now()
}

pub(crate) fn ensure(holds: bool, promise: &'static str, found: impl Debug) {
    platform().ensure(holds, promise, &found);
}

pub(crate) fn random(range: Range<u64>) -> u64 {
    assert!(!range.is_empty(), "the range {range:?} is empty");
    range.start + platform().random_below(range.end - range.start)
}

/// Returns a position in a list of `count` items.
pub(crate) fn position(count: usize) -> usize {
    random(0..count as u64) as usize
}

pub(crate) fn chance(percent: u64) -> bool {
    random(0..1_000_000) < percent * 10_000
}

pub(crate) fn pick<T: Copy>(choices: &[T]) -> T {
    choices[position(choices.len())]
}

/// Returns a duration from zero to `longest`, which is included.
pub(crate) fn up_to(longest: Duration) -> Duration {
    let nanos = u64::try_from(longest.as_nanos()).unwrap_or(u64::MAX);
    Duration::from_nanos(random(0..nanos.saturating_add(1)))
}

pub(crate) const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub(crate) const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}
