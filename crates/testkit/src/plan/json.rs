//! Files with plans.

use std::io;
use std::time::Duration;

use quorate_types::Instant;
use serde::{Deserialize, Serialize};
use serde_json::ser::{CompactFormatter, Formatter, PrettyFormatter};

use super::Plan;
use crate::rng::nanos;

/// An error while reading the file of a plan.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PlanError {
    /// The text is no plan: it is no JSON, or a field is missing, unknown or of another type.
    #[error("invalid plan at line {line}, column {column}: {detail}")]
    Malformed {
        /// Line of the error, counted from 1.
        line: usize,
        /// Column of the error, counted from 1.
        column: usize,
        /// What was expected there.
        detail: String,
    },
    /// The file has a format that this program does not support.
    #[error("unknown plan format {found}, expected {supported}")]
    UnknownFormat {
        /// Format number of the file.
        found: u64,
        /// Supported format number.
        supported: u64,
    },
    /// A field has an invalid value.
    #[error("{field} is {found}, expected {expected}")]
    Invalid {
        /// The field, with its position in lists: `operations[3].member`.
        field: String,
        /// The value found.
        found: String,
        /// The values permitted.
        expected: String,
    },
}

impl PlanError {
    pub(super) fn invalid(
        field: impl Into<String>,
        found: impl ToString,
        expected: impl Into<String>,
    ) -> Self {
        Self::Invalid { field: field.into(), found: found.to_string(), expected: expected.into() }
    }

    /// Returns `false`: the same plan fails again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: reading a plan changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

impl From<serde_json::Error> for PlanError {
    fn from(error: serde_json::Error) -> Self {
        let line = error.line();
        let column = error.column();
        // The text repeats the position at its end.
        let detail = error.to_string();
        let detail = detail.split(" at line ").next().unwrap_or_default().to_owned();
        Self::Malformed { line, column, detail }
    }
}

/// Returns whether a field can be omitted.
pub(super) fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// The content of a file.
#[derive(Serialize)]
struct PlanFile<'a> {
    format: u64,
    plan: &'a Plan,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ParsedPlan {
    #[serde(rename = "format")]
    _format: u64,
    plan: Plan,
}

/// The part of a file that is read first.
#[derive(Deserialize)]
struct FormatOnly {
    format: u64,
}

impl Plan {
    /// Returns the text of a file with the plan: the same text for the same plan, byte for byte.
    /// Faults, operations and watches have a line each.
    ///
    /// ```
    /// use quorate_testkit::{Options, Plan};
    /// let plan = Plan::from_seed(7, &Options::default());
    /// assert_eq!(Plan::from_json(&plan.to_json())?, plan);
    /// # Ok::<(), quorate_testkit::PlanError>(())
    /// ```
    pub fn to_json(&self) -> String {
        let mut bytes = Vec::new();
        let formatter =
            LineFormatter { depth: 0, outer: PrettyFormatter::new(), inner: CompactFormatter };
        let mut serializer = serde_json::Serializer::with_formatter(&mut bytes, formatter);
        let written = PlanFile { format: FORMAT, plan: self };
        written.serialize(&mut serializer).expect("JSON supports all values of plans");
        bytes.push(b'\n');
        String::from_utf8(bytes).expect("JSON is text")
    }

    /// Parses text that [`Plan::to_json`] wrote, possibly with later changes, and checks it with
    /// [`Plan::validate`].
    ///
    /// # Errors
    ///
    /// Returns [`PlanError::Malformed`] if the text is no plan, [`PlanError::UnknownFormat`] if it
    /// has the format of another version, [`PlanError::Invalid`] if a value is invalid.
    pub fn from_json(text: &str) -> Result<Self, PlanError> {
        let FormatOnly { format } = serde_json::from_str(text)?;
        if format != FORMAT {
            return Err(PlanError::UnknownFormat { found: format, supported: FORMAT });
        }
        let ParsedPlan { plan, .. } = serde_json::from_str(text)?;
        plan.validate()?;
        Ok(plan)
    }
}

/// Format number; increases when an older file would be misread.
const FORMAT: u64 = 1;

/// Formats JSON with line breaks in the outer levels, and everything within them on one line.
struct LineFormatter<'a> {
    depth: usize,
    outer: PrettyFormatter<'a>,
    inner: CompactFormatter,
}

impl LineFormatter<'_> {
    fn open(&mut self) -> bool {
        self.depth += 1;
        self.depth <= OUTER_DEPTH
    }

    fn close(&mut self) -> bool {
        self.depth -= 1;
        self.depth < OUTER_DEPTH
    }

    fn is_outer(&self) -> bool {
        self.depth <= OUTER_DEPTH
    }
}

/// Levels with line breaks: the file, the plan, and its lists.
const OUTER_DEPTH: usize = 3;

impl Formatter for LineFormatter<'_> {
    fn begin_array<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        if self.open() { self.outer.begin_array(out) } else { self.inner.begin_array(out) }
    }

    fn end_array<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        if self.close() { self.outer.end_array(out) } else { self.inner.end_array(out) }
    }

    fn begin_array_value<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        first: bool,
    ) -> io::Result<()> {
        if self.is_outer() {
            self.outer.begin_array_value(out, first)
        } else {
            self.inner.begin_array_value(out, first)
        }
    }

    fn end_array_value<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        if self.is_outer() { self.outer.end_array_value(out) } else { Ok(()) }
    }

    fn begin_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        if self.open() { self.outer.begin_object(out) } else { self.inner.begin_object(out) }
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        if self.close() { self.outer.end_object(out) } else { self.inner.end_object(out) }
    }

    fn begin_object_key<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        first: bool,
    ) -> io::Result<()> {
        if self.is_outer() {
            self.outer.begin_object_key(out, first)
        } else {
            self.inner.begin_object_key(out, first)
        }
    }

    fn begin_object_value<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.outer.begin_object_value(out)
    }

    fn end_object_value<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        if self.is_outer() { self.outer.end_object_value(out) } else { Ok(()) }
    }
}

/// Serializes a time as whole nanoseconds.
pub(super) mod span {
    use super::{Duration, nanos};
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::plan) fn serialize<S: Serializer>(
        time: &Duration,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        out.serialize_u64(nanos(*time))
    }

    pub(in crate::plan) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Duration, D::Error> {
        u64::deserialize(from).map(Duration::from_nanos)
    }
}

/// Serializes times as whole nanoseconds.
pub(super) mod spans {
    use super::{Duration, nanos};
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::plan) fn serialize<S: Serializer>(
        times: &[Duration],
        out: S,
    ) -> Result<S::Ok, S::Error> {
        out.collect_seq(times.iter().map(|time| nanos(*time)))
    }

    pub(in crate::plan) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Vec<Duration>, D::Error> {
        let times = Vec::<u64>::deserialize(from)?;
        Ok(times.into_iter().map(Duration::from_nanos).collect())
    }
}

/// Serializes a point in time as whole nanoseconds since the run began.
pub(super) mod moment {
    use super::Instant;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::plan) fn serialize<S: Serializer>(
        at: &Instant,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        out.serialize_u64(at.as_nanos())
    }

    pub(in crate::plan) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Instant, D::Error> {
        u64::deserialize(from).map(Instant::from_nanos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::Options;

    fn plan() -> Plan {
        Plan::from_seed(3, &Options::default())
    }

    #[test]
    fn plans_and_files_are_converted_without_loss() {
        for seed in 0..32 {
            let plan = Plan::from_seed(seed, &Options::default());
            let text = plan.to_json();
            let read = Plan::from_json(&text).expect("own text");
            assert_eq!(read, plan);
            assert_eq!(read.to_json(), text);
        }
    }

    #[test]
    fn large_numbers_are_converted_without_loss() {
        let plan = Plan { seed: u64::MAX - 1, ..plan() };
        assert_eq!(Plan::from_json(&plan.to_json()), Ok(plan));
    }

    #[test]
    fn faults_operations_and_watches_have_a_line_each() {
        let plan = plan();
        let others = plan.operations.len() + plan.watches.len();
        let text = plan.to_json();
        let lines = text.lines().filter(|line| line.starts_with("      {\"at\""));
        assert_eq!(lines.count(), plan.faults.len() + others);
    }

    /// Checks that the text of a plan with a change is rejected, with this line and message.
    fn check_malformed(from: &str, to: &str, line: usize, expected: &str) {
        let text = plan().to_json();
        assert!(text.contains(from), "{text}");
        match Plan::from_json(&text.replacen(from, to, 1)) {
            Err(PlanError::Malformed { line: found, detail, .. }) => {
                assert!(detail.contains(expected), "{detail}");
                assert_eq!(found, line, "{detail}");
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn invalid_plans_are_rejected_with_their_position() {
        check_malformed("\"seed\": 3,", "\"seed\": 3, \"color\": 1,", 4, "unknown field `color`");
        check_malformed("\"seed\": 3,", "\"seed\": \"three\",", 4, "expected u64");
        check_malformed("\"seed\": 3,", "\"seed\": -3,", 4, "expected u64");
        check_malformed("\"seed\": 3,", "seed: 3,", 4, "key must be a string");
        let cut = Plan::from_json(&plan().to_json()[..200]);
        assert!(matches!(cut, Err(PlanError::Malformed { .. })), "{cut:?}");
        let missing = Plan::from_json("{\"format\": 1, \"plan\": {\"seed\": 1}}");
        let Err(PlanError::Malformed { detail, .. }) = missing else { panic!("{missing:?}") };
        assert_eq!(detail, "missing field `members`");
    }

    #[test]
    fn another_format_has_its_own_error() {
        let text = plan().to_json().replacen("\"format\": 1", "\"format\": 2", 1);
        let error = Plan::from_json(&text);
        assert_eq!(error, Err(PlanError::UnknownFormat { found: 2, supported: 1 }));
    }

    #[test]
    fn plans_with_invalid_values_are_rejected() {
        let plan = Plan { members: 9, ..plan() };
        let read = Plan::from_json(&plan.to_json());
        assert!(matches!(read, Err(PlanError::Invalid { .. })), "{read:?}");
        let text = read.map_err(|error| error.to_string());
        assert_eq!(text, Err("members is 9, expected 1 to 7".to_owned()));
    }
}
