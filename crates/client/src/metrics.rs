//! Metrics as a page for Prometheus, and as samples for other registries.
//!
//! The samples are read from the page, so the two cannot differ.

#[cfg(feature = "metrics")]
pub(crate) mod bridge;

use std::fmt::Write as _;

/// Metrics at one moment. `docs/metrics.md` lists them.
///
/// ```
/// # fn show(replica: &quorate::Replica) {
/// for sample in replica.metrics().samples() {
///     println!("{} {:?} = {}", sample.name, sample.labels, sample.value);
/// }
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct MetricSet(String);

/// One value of a metric.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct MetricSample {
    /// Its name. A histogram has counters whose names end with `_bucket`, `_sum` and `_count`.
    pub name: String,
    /// The names and values of its labels.
    pub labels: Vec<(String, String)>,
    /// The value.
    pub value: f64,
    /// Whether it only grows, until its member or client starts again. Otherwise it is a gauge.
    pub is_counter: bool,
    /// What it measures.
    pub help: String,
}

impl MetricSet {
    /// Returns all values, for a registry of the application.
    pub fn samples(&self) -> impl Iterator<Item = MetricSample> + use<> {
        let mut samples = Vec::new();
        let mut help = "";
        let mut is_counter = false;
        for line in self.0.split('\n') {
            if let Some(rest) = line.strip_prefix("# HELP ") {
                help = rest.split_once(' ').unwrap_or_default().1;
            } else if line.starts_with("# TYPE ") {
                is_counter = !line.ends_with(" gauge");
            } else if let Some((series, value)) = line.rsplit_once(' ')
                && let Ok(value) = value.parse()
            {
                let (name, labels) = series.split_once('{').unwrap_or((series, ""));
                let labels = parse_labels(labels);
                samples.push(MetricSample {
                    name: name.into(),
                    labels,
                    value,
                    is_counter,
                    help: help.into(),
                });
            }
        }
        samples.into_iter()
    }

    /// Renders the metrics in the text format of Prometheus, version 0.0.4.
    pub fn render_prometheus(&self) -> String {
        self.0.clone()
    }

    /// Appends rendered metrics. Not for applications.
    #[doc(hidden)]
    #[must_use]
    pub fn and(self, page: &str) -> Self {
        Self(self.0 + page)
    }

    /// Adds whether a process serves, and in which role. Not for applications.
    #[doc(hidden)]
    pub fn add_role(&mut self, role: Option<&str>, all: &[&str]) {
        self.add(
            "quorate_ready",
            "whether requests are served",
            [(String::new(), role.is_some().into())],
        );
        let roles = all.iter().map(|it| (format!(r#"{{role="{it}"}}"#), (role == Some(it)).into()));
        self.add("quorate_role", "1 for the role in which they are served", roles);
    }

    /// Adds a metric whose samples have their labels in braces.
    pub(crate) fn add(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (String, u64)>,
    ) {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}").expect("a string grows");
        for (labels, value) in samples {
            writeln!(self.0, "{name}{labels} {value}").expect("a string grows");
        }
    }
}

fn parse_labels(mut rest: &str) -> Vec<(String, String)> {
    let mut labels = Vec::new();
    while let Some((name, quoted)) = rest.split_once("=\"") {
        let mut value = String::new();
        let mut characters = quoted.chars();
        while let Some(next) = characters.next().filter(|it| *it != '"') {
            match next {
                '\\' => value.extend(characters.next().map(|it| if it == 'n' { '\n' } else { it })),
                _ => value.push(next),
            }
        }
        labels.push((name.trim_start_matches(',').to_owned(), value));
        rest = characters.as_str();
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_of_users_stay_text() {
        let mut set = MetricSet::default();
        set.add("a_total", "some help", [(r#"{b="x=\"} 1\n\\",c=""}"#.to_owned(), 7)]);
        set.add("d", "", [(String::new(), 0)]);
        let [first, second] = &Vec::from_iter(set.samples())[..] else { panic!("{set:?}") };
        let labels =
            [("b", "x=\"} 1\n\\"), ("c", "")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(first.labels, labels);
        assert_eq!((&*first.name, &*first.help, first.value), ("a_total", "some help", 7.0));
        assert!(first.is_counter && !second.is_counter && second.labels.is_empty());
    }
}
