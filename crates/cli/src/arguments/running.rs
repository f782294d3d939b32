//! The arguments of the commands for a running cluster.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{ArgGroup, Args};
use jiff::civil::{DateTime, date};
use quorate::history::At;
use serde_json::{Value, json};

use super::ClusterAccess;

#[derive(Args)]
pub(crate) struct RunningCluster {
    /// HOST:PORT of replicas or members, separated by commas. A DNS name stands for its records.
    ///
    /// Leave it out where the variables of a replica are set, such as $QUORATE_REPLICAS_DNS.
    /// status, history, diff and undo also take the http:// or https:// URLs of gateways.
    pub(crate) address: String,
    #[command(flatten)]
    pub(crate) access: DirectAccess,
}

/// The credentials for the port of the members, or for a gateway.
#[derive(Args)]
pub(crate) struct DirectAccess {
    /// A file with the secret of the replicas or of workers. It can also be in $QUORATE_SECRET.
    #[arg(long, value_name = "FILE", conflicts_with = "cacert")]
    pub(crate) secret_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) identity: ClusterAccess,
}

#[derive(Args)]
pub(crate) struct Subject {
    #[command(flatten)]
    pub(crate) cluster: RunningCluster,
    /// Only the keys with this prefix.
    pub(crate) prefix: Option<OsString>,
    /// Take the prefix as one whole key.
    #[arg(long, requires = "prefix")]
    pub(crate) exact: bool,
}

#[derive(Args)]
pub(crate) struct Selection {
    #[command(flatten)]
    pub(crate) subject: Subject,
    /// Only the revisions after this point.
    #[arg(long, value_name = "POINT", value_parser = point)]
    pub(crate) after: Option<Value>,
    /// Only the revisions up to this point.
    #[arg(long, value_name = "POINT", value_parser = point)]
    pub(crate) until: Option<Value>,
    /// Only the revisions of this user.
    #[arg(long, value_name = "USER")]
    pub(crate) by: Option<String>,
    /// Only the revisions that have deleted a key.
    #[arg(long)]
    pub(crate) deletions: bool,
}

#[derive(Args)]
pub(crate) struct History {
    #[command(flatten)]
    pub(crate) selection: Selection,
    /// List at most so many revisions [default: all].
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<usize>,
    /// Print only the totals.
    #[arg(long, conflicts_with = "limit")]
    pub(crate) count: bool,
}

#[derive(Args)]
pub(crate) struct Diff {
    #[command(flatten)]
    pub(crate) subject: Subject,
    /// The first point.
    #[arg(long, value_name = "POINT", value_parser = point)]
    pub(crate) from: Value,
    /// The second point [default: now].
    #[arg(long, value_name = "POINT", value_parser = point)]
    pub(crate) to: Option<Value>,
    /// Print only the totals.
    #[arg(long)]
    pub(crate) count: bool,
}

#[derive(Args)]
#[command(group = ArgGroup::new("which").required(true).args(["revisions", "after"]))]
#[command(group = ArgGroup::new("keys").required(true).args(["prefix", "all"]))]
pub(crate) struct Undo {
    #[command(flatten)]
    pub(crate) selection: Selection,
    /// Undo the changes of all keys.
    #[arg(long)]
    pub(crate) all: bool,
    /// Accept a prefix that ends in a letter or a digit, and so also covers longer names.
    #[arg(long, requires = "prefix", conflicts_with = "exact")]
    pub(crate) partial: bool,
    /// The revisions, such as 17,20-25.
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = revisions)]
    #[arg(conflicts_with = "until")]
    pub(crate) revisions: Option<Vec<[i64; 2]>>,
    /// What happens to keys that have changed again since [default: nothing is undone].
    #[arg(long, value_name = "RULE", value_parser = ["skip", "overwrite"])]
    pub(crate) conflicts: Option<String>,
    /// Do it. Otherwise only the plan is printed.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// Reads a point of the history, as the calls of the gateway take it.
pub(super) fn point(text: &str) -> Result<Value, &'static str> {
    let text = text.trim();
    if let Ok(revision @ 0..) = text.parse::<i64>() {
        return Ok(revision.max(1).into());
    }
    let time = match quorate_types::parse_duration(text.trim_end_matches(" ago")) {
        Ok(age) => SystemTime::now().checked_sub(age),
        Err(_) => time_with_zone(&text.to_uppercase()),
    };
    let since = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()).ok_or(POINTS)?;
    Ok(json!({ "time": since.as_millis() as u64 }))
}

/// Reads a point of the history, as a client takes it.
pub(super) fn at(text: &str) -> Result<At, &'static str> {
    let point = point(text)?;
    let time = point["time"].as_u64().map(|ms| At::Time(UNIX_EPOCH + Duration::from_millis(ms)));
    point.as_i64().map(At::Revision).or(time).ok_or(POINTS)
}

/// A time without a zone is refused, because an undo must not guess it.
fn time_with_zone(text: &str) -> Option<SystemTime> {
    let (local, zone) = text.split_at(text.rfind(['Z', '+', '-'])?);
    // jiff would also take a time without seconds.
    if local.matches(':').count() != 2 {
        return None;
    }
    // A `Timestamp` ends before the last day of the year 9999, which people write for "forever".
    let local: DateTime = local.trim_end().parse().ok()?;
    let since_1970 = local.duration_since(date(1970, 1, 1).into());
    let local = UNIX_EPOCH + Duration::try_from(since_1970).ok()?;
    if zone == "Z" {
        return Some(local);
    }
    let digits = zone[1..].replace(':', "");
    let number: u64 = match digits.len() {
        2 => digits.parse::<u64>().ok()? * 100,
        4 => digits.parse().ok()?,
        _ => return None,
    };
    let offset = Duration::from_secs(number / 100 * 3600 + number % 100 * 60);
    if zone.starts_with('+') { local.checked_sub(offset) } else { local.checked_add(offset) }
}

fn revisions(text: &str) -> Result<[i64; 2], &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.trim().parse(), last.trim().parse()) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok([first, last]),
        _ => Err("expected a revision, or FIRST-LAST"),
    }
}

pub(super) const POINTS: &str = "A point is a revision (4711), an age (15m), or a time with its \
    zone (2026-03-01T02:30:00Z, 2026-03-01T03:30:00+01:00).";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_its_seconds_and_its_zone() {
        for (text, milliseconds) in [
            ("2026-03-01T02:30:00Z", 0),
            ("2026-03-01t02:30:00z", 0),
            ("2026-03-01 02:30:00 Z", 0),
            ("2026-03-01T03:30:00+01:00", 0),
            ("2026-03-01 03:30:00 +0100", 0),
            ("2026-02-28T21:00:00-05:30", 0),
            ("2026-03-01T02:30:00.25Z", 250),
            ("2026-03-01T03:30:00,250999999+01:00", 250),
            ("2026-03-01 03:30:00.250999+01", 250),
            ("2026-03-01T02:30:60Z", 59_000),
            ("9999-12-31T23:59:59Z", 251_629_968_599_000),
        ] {
            let expected = json!({ "time": 1_772_332_200_000_u64 + milliseconds });
            assert_eq!(point(text), Ok(expected), "{text}");
        }
        for text in [
            "2026-03-01",
            "2026-03-01T02:30:00",
            "2026-03-01T02:30Z",
            "2026-03-01T02:30:00+1",
            "20260301T023000Z",
            "2026-3-1T2:30:00Z",
            "2026-02-30T02:30:00Z",
            "1969-03-01T02:30:00Z",
        ] {
            assert_eq!(point(text), Err(POINTS), "{text}");
        }
    }
}
