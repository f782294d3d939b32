//! The times of ticks, in milliseconds since 1970.

use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;

#[derive(Clone, Debug)]
pub(super) enum Cadence {
    Interval(u64),
    #[cfg(feature = "cron")]
    Cron(Box<croner::Cron>, jiff::tz::TimeZone),
}

impl Cadence {
    #[cfg(feature = "cron")]
    pub(super) fn cron(expression: &str, zone: &str) -> Result<Self, Error> {
        use croner::parser::{CronParser, FixedTimeRule};
        let parser =
            CronParser::builder().sloppy_ranges(true).fixed_time_rule(FixedTimeRule::NoWildcard);
        let cron = parser.build().parse(expression.trim()).map_err(|cause| {
            RecipeError::invalid("cron expression", format!("{expression:?}: {cause}"))
        })?;
        // The zones of the system may be newer, but an image may have only some.
        let zone = jiff::tz::TimeZone::get(zone.trim())
            .or_else(|_| jiff::tz::TimeZoneDatabase::bundled().get(zone.trim()))
            .map_err(|cause| RecipeError::invalid("time zone", cause))?;
        let cadence = Self::Cron(Box::new(cron), zone);
        cadence.after(0).map(|_| cadence)
    }

    /// Returns a text that differs between cadences.
    pub(super) fn text(&self) -> String {
        match self {
            Self::Interval(every_ms) => format!("{every_ms} ms"),
            #[cfg(feature = "cron")]
            Self::Cron(cron, zone) => {
                let words = cron.as_str().split_whitespace().chain(zone.iana_name());
                Vec::from_iter(words).join(" ").to_uppercase()
            }
        }
    }

    pub(super) fn ticks_at(&self, time_ms: u64) -> bool {
        time_ms == 0 || self.after(time_ms - 1).is_ok_and(|it| it == time_ms)
    }

    /// Returns the time from a tick to the next one.
    pub(super) fn gap_ms(&self, time_ms: u64) -> u64 {
        self.after(time_ms).map_or(u64::MAX, |next_ms| next_ms - time_ms)
    }

    /// Returns the first tick after a time.
    pub(super) fn after(&self, time_ms: u64) -> Result<u64, Error> {
        match self {
            Self::Interval(0) => Err(RecipeError::invalid("interval", "it is zero")),
            Self::Interval(every_ms) => {
                Ok((time_ms - time_ms % every_ms).saturating_add(*every_ms))
            }
            #[cfg(feature = "cron")]
            Self::Cron(cron, zone) => {
                let time = jiff::Timestamp::from_second((time_ms / 1_000) as i64).ok();
                let time = time.map(|time| time.to_zoned_datetime(zone.clone()));
                let next = time.and_then(|time| cron.find_next_occurrence(&time, false).ok());
                let next_ms = next.map(|next| next.timestamp().as_second().unsigned_abs() * 1_000);
                let none = || RecipeError::invalid("cron expression", "it matches no further time");
                next_ms.filter(|next_ms| *next_ms > time_ms).ok_or_else(none)
            }
        }
    }

    /// Returns the last tick up to `last_ms`, given an earlier one. It searches only forwards, so
    /// that it agrees with [`Self::after`] when the clocks change.
    pub(super) fn latest(&self, mut tick_ms: u64, mut last_ms: u64) -> u64 {
        while tick_ms < last_ms {
            let middle_ms = tick_ms.midpoint(last_ms);
            match self.after(middle_ms) {
                Ok(next_ms) if next_ms <= last_ms => tick_ms = next_ms,
                _ => last_ms = middle_ms,
            }
        }
        tick_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_tick_at_their_multiples() {
        let cadence = Cadence::Interval(10);
        assert_eq!([9, 10].map(|time| cadence.after(time).unwrap()), [10, 20]);
        assert_eq!([10, 19, 20, 999].map(|now| cadence.latest(10, now)), [10, 10, 20, 990]);
    }

    #[cfg(feature = "cron")]
    #[test]
    fn a_nightly_time_ticks_once_when_the_clocks_change() {
        let millis = |text: &str| {
            let time: jiff::Timestamp = format!("2026-{text}:00Z").parse().unwrap();
            time.as_second().unsigned_abs() * 1_000
        };
        let cadence = Cadence::cron("30 2 * * *", "Europe/Berlin").unwrap();
        for ticks in [
            ["03-28T01:30", "03-29T01:00", "03-30T00:30"],
            ["10-24T00:30", "10-25T00:30", "10-26T01:30"],
        ] {
            let ticks = ticks.map(millis);
            for time in (ticks[0]..ticks[2]).step_by(600_000) {
                let index = usize::from(time >= ticks[1]);
                assert_eq!(cadence.after(time).unwrap(), ticks[index + 1], "after {time}");
                assert_eq!(cadence.latest(ticks[0], time), ticks[index], "up to {time}");
            }
        }
    }

    #[cfg(feature = "cron")]
    #[test]
    fn each_time_of_a_list_ticks_once_when_the_clocks_change() {
        let cadence = Cadence::cron("0 2,14 * * *", "Europe/Berlin").unwrap();
        for midnight_ms in [1_743_289_200_000, 1_761_429_600_000] {
            let ticks = std::iter::successors(Some(midnight_ms), |it| cadence.after(*it).ok());
            assert_eq!(ticks.skip(1).take_while(|it| *it < midnight_ms + 80_000_000).count(), 2);
        }
    }

    #[cfg(feature = "cron")]
    #[test]
    fn invalid_expressions_and_zones_are_named() {
        let error = |expression, zone| Cadence::cron(expression, zone).unwrap_err().to_string();
        assert!(error("61 * * * *", "UTC").contains("61 * * * *"));
        assert!(error("0 0 30 2 *", "UTC").contains("no further time"));
        assert!(error("* * * * *", "Mars/Base").contains("Mars/Base"));
    }
}
