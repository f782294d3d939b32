//! Prints tables, and writes the same data for programs.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use quorate_benches::error::Outcome;
use quorate_benches::latency::{Latencies, micros};
use serde_json::json;

use crate::load::LoadResult;
use crate::references::References;
use crate::subject::Kind;

pub(crate) struct Report {
    json: Option<File>,
}

/// Results of one subject.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) measured: LoadResult,
}

impl Report {
    pub(crate) fn new(json: Option<&Path>) -> Outcome<Self> {
        Ok(Self { json: json.map(File::create).transpose()? })
    }

    pub(crate) fn references(&mut self, when: &str, references: &References) -> Outcome {
        let sync = &references.sync;
        let all = [
            ("sync of a file that grows", &sync.growing),
            ("sync of a file written before", &sync.preallocated),
            ("wake of a thread", &references.wake),
        ];
        println!("\n{when}:");
        for (name, taken) in all {
            let [p10, p50, p99, _] = micros(taken);
            println!("- {name}: {p50:.0} µs (10 % below {p10:.0}, 1 % above {p99:.0})");
            self.write(json!({ "reference": name, "when": when, "p50_us": p50, "p99_us": p99 }))?;
        }
        Ok(())
    }

    pub(crate) fn head(&mut self, members: u32) -> Outcome {
        println!("\n{members} member(s)\n");
        println!(
            "| request                   | callers | of           |  a second | p50 µs | p99 µs \
             | CPU µs | client | beside etcd |"
        );
        println!("|---|---|---|---|---|---|---|---|---|");
        Ok(())
    }

    /// Prints the results of all subjects for one case, one after the other.
    pub(crate) fn case(
        &mut self,
        members: u32,
        name: &str,
        callers: usize,
        rows: &[Row],
    ) -> Outcome {
        // The better rate of etcd counts, with shared connections or without.
        let of_etcd = rows.iter().filter(|row| row.name.starts_with(Kind::Etcd.name()));
        let etcd = of_etcd.max_by(|one, other| one.measured.rate.total_cmp(&other.measured.rate));
        for Row { name: subject, measured } in rows {
            let ratio = etcd.map(|etcd| measured.rate / etcd.measured.rate);
            let [_, p50, p99, _] = micros(&measured.taken);
            let cpus = [measured.cpu, measured.client_cpu];
            let [cpu, client_cpu] = cpus.map(|cpu| cpu.map(|cpu| cpu.as_secs_f64() * 1e6));
            let ratio_shown = ratio.map_or(String::new(), |ratio| format!("{ratio:.1} ×"));
            println!(
                "| {name:<25} | {callers:>7} | {subject:<12} | {:>9.0} | {:>6} | {:>6} | {:>6} \
                 | {:>6} | {:>11} |",
                measured.rate,
                shown(&measured.taken, p50),
                shown(&measured.taken, p99),
                cpu.map_or(String::new(), |cpu| format!("{cpu:.1}")),
                client_cpu.map_or(String::new(), |cpu| format!("{cpu:.1}")),
                ratio_shown,
            );
            self.write(json!({
                "members": members, "request": name, "callers": callers, "of": subject,
                "a_second": measured.rate, "p50_us": p50, "p99_us": p99, "cpu_us": cpu,
                "client_cpu_us": client_cpu, "beside_etcd": ratio, "budget": measured.budget,
            }))?;
        }
        Ok(())
    }

    fn write(&mut self, object: serde_json::Value) -> Outcome {
        let Some(file) = &mut self.json else { return Ok(()) };
        Ok(writeln!(file, "{object}")?)
    }
}

/// Returns the text of a latency; empty if none was measured.
fn shown(taken: &Latencies, micros: f64) -> String {
    if taken.is_empty() { String::new() } else { format!("{micros:.0}") }
}
