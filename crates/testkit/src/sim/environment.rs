//! Environment variables that change a run.

use std::ops::Range;

use crate::plan::Plan;

/// Settings that override those of the test.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct EnvVars<P = Plan> {
    pub(crate) seeds: Option<Range<u64>>,
    pub(crate) plan: Option<P>,
    pub(crate) leave_as_found: bool,
}

impl<P> EnvVars<P> {
    /// Reads the settings from the environment of the process.
    ///
    /// # Panics
    ///
    /// Panics if a variable has an invalid value: a test that silently ran something else would
    /// mislead.
    pub(crate) fn of_process(decode: impl Fn(&str) -> Result<P, String>) -> Self {
        let read = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        match Self::parse(read, decode) {
            Ok(wishes) => wishes,
            Err(problem) => panic!("{problem}"),
        }
    }

    fn parse(
        read: impl Fn(&str) -> Option<String>,
        decode: impl Fn(&str) -> Result<P, String>,
    ) -> Result<Self, String> {
        let bad = |name: &str, value: &str| {
            let example = if name == "QUORATE_SEEDS" { "0..100" } else { "0" };
            format!("{name} cannot be {value:?}; a valid value is {example}")
        };
        let mut wishes = Self { seeds: None, plan: None, leave_as_found: false };
        if let Some(value) = read("QUORATE_SEEDS") {
            let parsed = value.split_once("..").and_then(|(first, end)| {
                let (first, end): (u64, u64) = (first.parse().ok()?, end.parse().ok()?);
                (first < end).then_some(first..end)
            });
            wishes.seeds = Some(parsed.ok_or_else(|| bad("QUORATE_SEEDS", &value))?);
        }
        if let Some(value) = read("QUORATE_SEED") {
            let seed: u64 = value.parse().map_err(|_| bad("QUORATE_SEED", &value))?;
            let end = seed.checked_add(1).ok_or_else(|| bad("QUORATE_SEED", &value))?;
            wishes.seeds = Some(seed..end);
        }
        if let Some(path) = read("QUORATE_PLAN") {
            let text = std::fs::read_to_string(&path)
                .map_err(|error| format!("QUORATE_PLAN {path}: {error}"))?;
            let plan = decode(&text).map_err(|error| format!("QUORATE_PLAN {path}: {error}"))?;
            wishes.plan = Some(plan);
        }
        wishes.leave_as_found = match read("QUORATE_SHRINK").as_deref() {
            Some("0") => true,
            Some("1") | None => false,
            Some(value) => return Err(bad("QUORATE_SHRINK", value)),
        };
        Ok(wishes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &str, value: &str) -> Result<EnvVars, String> {
        EnvVars::parse(
            |asked| (asked == name).then(|| value.to_owned()),
            |text| Plan::from_json(text).map_err(|it| it.to_string()),
        )
    }

    #[test]
    fn variables_select_seeds_and_plans() {
        assert_eq!(
            parse("OTHER", "1"),
            Ok(EnvVars { seeds: None, plan: None, leave_as_found: false })
        );
        let seeds = |name, value| parse(name, value).map(|wishes| wishes.seeds);
        assert_eq!(seeds("QUORATE_SEED", "17"), Ok(Some(17..18)));
        assert_eq!(seeds("QUORATE_SEEDS", "3..9"), Ok(Some(3..9)));
        assert!(parse("QUORATE_SHRINK", "0").is_ok_and(|wishes| wishes.leave_as_found));
    }

    #[test]
    fn a_saved_plan_is_read_from_its_file() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let plan = Plan::from_seed(7, &crate::runner::Options::default());
        std::fs::write(file.path(), plan.to_json()).expect("the file can be written");
        let path = file.path().to_str().expect("its name is text");
        assert_eq!(parse("QUORATE_PLAN", path).map(|wishes| wishes.plan), Ok(Some(plan)));
    }

    #[test]
    fn invalid_values_are_reported() {
        for (name, value) in [
            ("QUORATE_SEED", "x"),
            ("QUORATE_SEED", "18446744073709551615"),
            ("QUORATE_SEEDS", "9..3"),
            ("QUORATE_SEEDS", "9"),
            ("QUORATE_SHRINK", "2"),
            ("QUORATE_PLAN", "no such file"),
        ] {
            let problem = parse(name, value).expect_err("it cannot be used");
            assert!(problem.contains(name) && problem.contains(value), "{problem}");
        }
    }
}
