//! The text format of Prometheus, version 0.0.4. No other code writes that format.

use std::fmt::{self, Write as _};

use super::metric::{Metric, MetricKind, MetricValue};

/// Appends metrics to a page, in their order.
pub(super) fn render(metrics: &[Metric], page: &mut String) -> fmt::Result {
    for Metric { kind, name, help, samples } in metrics {
        if !help.is_empty() {
            writeln!(page, "# HELP {name} {help}")?;
        }
        let kind = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        writeln!(page, "# TYPE {name} {kind}")?;
        for sample in samples {
            write!(page, "{name}{}", sample.suffix)?;
            if !sample.labels.is_empty() {
                let labels: Vec<String> = sample.labels.iter().map(quoted_label).collect();
                write!(page, "{{{}}}", labels.join(","))?;
            }
            match sample.value {
                MetricValue::Whole(number) => writeln!(page, " {number}")?,
                MetricValue::Real(number) => writeln!(page, " {number}")?,
            }
        }
    }
    Ok(())
}

fn quoted_label((name, value): &(String, String)) -> String {
    let escaped = value.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n");
    format!(r#"{name}="{escaped}""#)
}
