//! The simulation as the workloads of `quorate-workloads` see it.

use std::fmt::Debug;
use std::pin::Pin;
use std::time::Duration;

use quorate::{Client, Pending};
use quorate_workloads::platform::{self as workloads, LocalFuture, Platform, SharedValues};

use super::pods;
use crate::exemptions::Exemption;
use crate::service::links::LINKS;
use crate::service::{env, executor, journal, machines};

pub(super) struct SimulatedPlatform;

impl Platform for SimulatedPlatform {
    fn now(&self) -> Duration {
        executor::now()
    }

    fn random_below(&self, bound: u64) -> u64 {
        pods::random(|stream| stream.below(bound))
    }

    fn ensure(&self, holds: bool, promise: &'static str, found: &dyn Debug) {
        journal::ensure(holds, promise, found);
    }

    fn count_exemption(&self, exemption: workloads::Exemption) {
        match exemption {
            workloads::Exemption::Disturbed => Exemption::Disturbed.applies(true),
            workloads::Exemption::Compacted => Exemption::Compacted.applies(true),
        };
    }

    fn with_shared(&self, work: &mut dyn FnMut(&mut SharedValues)) {
        env::with_shared(work);
    }

    fn name(&self) -> String {
        machines::current_env().name()
    }

    fn number(&self) -> usize {
        machines::current_env().number()
    }

    fn is_dns_down(&self) -> bool {
        LINKS.with_borrow(|links| links.is_dns_down)
    }

    fn connect(&self) -> Pending<Client> {
        machines::current_env().connect()
    }

    fn shutdown(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(machines::current_env().shutdown())
    }

    fn spawn_after(&self, delay: Duration, task: LocalFuture<'static, ()>) {
        executor::spawn(executor::current(), async move {
            executor::sleep(delay).await;
            task.await;
        });
    }
}
