//! The clocks of a run, and whether they meet the requirements of lease reads.

use std::time::Duration;

use super::{Fault, Plan};
use crate::rng::{MILLION, nanos};

impl Plan {
    /// Returns whether no clock runs at twice the rate of another or faster, or stands still while
    /// others continue. Otherwise lease reads are unsafe, and reads that request one are made
    /// without it.
    pub(crate) fn clocks_keep_rates(&self) -> bool {
        let rates = || self.clocks.iter().map(|clock| clock.nanos_per_milli);
        let slowest = rates().min().unwrap_or(1);
        let fastest = rates().max().unwrap_or(1);
        let freezes = |fault: &Fault| matches!(fault, Fault::Pause { frozen: true, .. });
        fastest < 2 * slowest && !self.faults.iter().any(|timed| freezes(&timed.fault))
    }

    /// Returns the true duration of a time that is measured by the fastest clock.
    pub(crate) fn shortest(&self, counted: Duration) -> Duration {
        let rates = self.clocks.iter().map(|clock| clock.nanos_per_milli);
        let rate = u128::from(rates.max().unwrap_or(MILLION).max(1));
        let truly = u128::from(nanos(counted)) * u128::from(MILLION) / rate;
        Duration::from_nanos(u64::try_from(truly).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Faults;
    use crate::runner::Options;

    #[test]
    fn many_runs_with_faults_keep_rates_and_many_do_not() {
        let keeps = |seed| {
            let faults = Faults::swarm();
            Plan::from_seed(seed, &Options { faults, ..Options::default() }).clocks_keep_rates()
        };
        let count = (0..100).filter(|seed| keeps(*seed)).count();
        assert!((30..90).contains(&count), "{count}");
    }

    #[test]
    fn clocks_that_differ_by_a_factor_of_two_do_not() {
        let mut plan =
            Plan::from_seed(1, &Options { faults: Faults::none(), ..Options::default() });
        assert!(plan.clocks_keep_rates());
        plan.clocks[0].nanos_per_milli = 600_000;
        plan.clocks[1].nanos_per_milli = 1_199_999;
        assert!(plan.clocks_keep_rates());
        plan.clocks[1].nanos_per_milli = 1_200_000;
        assert!(!plan.clocks_keep_rates());
    }
}
