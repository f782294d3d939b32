//! Durations as people write them in flags and files.

use std::time::Duration;

use jiff::fmt::friendly::SpanParser;

/// The error for a text that is not a valid duration.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected a duration with units, such as 500ms, 30s or 1h30m")]
#[non_exhaustive]
pub struct ParseDurationError;

/// Reads `0`, or a sum of numbers with units, such as `1h30m`, `1.5d` or `2 min 10 s`.
///
/// # Errors
///
/// [`ParseDurationError`] for any other text, and if the sum is too large.
pub fn parse_duration(text: &str) -> Result<Duration, ParseDurationError> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    // jiff reads one term at a time. In a whole text it wants falling units, and a fraction only in
    // the last one.
    let mut sum = Duration::ZERO;
    let mut rest = text;
    loop {
        let (number, tail) = rest.split_at(rest.find(char::is_alphabetic).unwrap_or(rest.len()));
        let unit = tail.split(|char: char| !char.is_alphabetic()).next().unwrap_or_default();
        let term = parse_term(number, unit).ok_or(ParseDurationError)?;
        sum = sum.checked_add(term).ok_or(ParseDurationError)?;
        rest = tail[unit.len()..].trim_start();
        if rest.is_empty() {
            return Ok(sum);
        }
    }
}

fn parse_term(number: &str, unit: &str) -> Option<Duration> {
    let number = number.replace(char::is_whitespace, "");
    if !number.chars().all(|char| char.is_ascii_digit() || char == '.') {
        return None;
    }
    // jiff gives days and longer units no fixed length. A year has 365.25 days, and a month 30.44.
    let (count, unit) = match unit {
        "ns" | "nsec" | "nanos" => (1, "ns"),
        "us" | "µs" | "usec" => (1, "us"),
        "ms" | "msec" | "millis" => (1, "ms"),
        "s" | "sec" | "secs" | "second" | "seconds" => (1, "s"),
        "m" | "min" | "mins" | "minute" | "minutes" => (1, "m"),
        "h" | "hr" | "hrs" | "hour" | "hours" => (1, "h"),
        "d" | "day" | "days" => (24, "h"),
        "w" | "wk" | "wks" | "week" | "weeks" => (7 * 24, "h"),
        "M" | "month" | "months" => (2_630_016, "s"),
        "y" | "yr" | "yrs" | "year" | "years" => (31_557_600, "s"),
        _ => return None,
    };
    SpanParser::new().parse_unsigned_duration(number + unit).ok()?.checked_mul(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_hours(24);

    #[test]
    fn each_unit_has_its_spellings() {
        for (units, length) in [
            ("ns nsec nanos", Duration::from_nanos(1)),
            ("us µs usec", Duration::from_micros(1)),
            ("ms msec millis", Duration::from_millis(1)),
            ("s sec secs second seconds", Duration::from_secs(1)),
            ("m min mins minute minutes", Duration::from_mins(1)),
            ("h hr hrs hour hours", Duration::from_hours(1)),
            ("d day days", DAY),
            ("w wk wks week weeks", DAY * 7),
            ("M month months", DAY * 3044 / 100),
            ("y yr yrs year years", DAY * 36525 / 100),
        ] {
            for unit in units.split(' ') {
                assert_eq!(parse_duration(&format!("3{unit}")), Ok(length * 3), "{unit}");
            }
        }
    }

    #[test]
    fn terms_are_added_in_any_order() {
        for (text, expected) in [
            ("0", Duration::ZERO),
            ("0s", Duration::ZERO),
            ("007s", Duration::from_secs(7)),
            ("1h30m", Duration::from_mins(90)),
            ("30m1h", Duration::from_mins(90)),
            ("1h 1h", Duration::from_hours(2)),
            (" 2 min\t10 s ", Duration::from_secs(130)),
            ("1 000ms", Duration::from_secs(1)),
            ("0.25s", Duration::from_millis(250)),
            ("1.5h10m", Duration::from_mins(100)),
            ("1.5d", Duration::from_hours(36)),
            ("0.5y", DAY * 36525 / 200),
            ("18446744073709551615s", Duration::from_secs(u64::MAX)),
        ] {
            assert_eq!(parse_duration(text), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn other_texts_are_refused() {
        let incomplete = ["", " ", "5", "00", "s", "1h30", ".5s", "1.s", "1.2.3s", "1.5ns", "1m s"];
        let foreign = ["-1s", "+1s", "1h ago", "1h, 2m", "1,5s", "1:30:00", "PT1H", "1e3s", "1_0s"];
        let units = ["1S", "1H", "1mo", "1msecs", "1milliseconds", "1x"];
        let too_large = ["18446744073709551616s", "18446744073709551615s 1s", "999999999999y"];
        for text in [&incomplete[..], &foreign, &units, &too_large].concat() {
            assert_eq!(parse_duration(text), Err(ParseDurationError), "{text:?}");
        }
    }
}
