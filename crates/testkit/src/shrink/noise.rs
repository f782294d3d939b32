//! Reduces the noise: network, disks, clocks and limits as they are without faults.

use serde_json::Value;

use super::ShrinkSearch;
use super::values::{from_value, to_value};
use crate::plan::{Faults, Limits, Plan};
use crate::runner::Options;

impl ShrinkSearch<'_> {
    /// Removes all noise at once, or else from one section of the plan after another.
    pub(super) fn calm_sections(&mut self) {
        let calm = calm(&self.plan);
        let mut all = to_value(&self.plan);
        let sections = sections(&all);
        for section in &sections {
            all[section] = calm[section].clone();
        }
        if self.accepts_value(all) {
            return;
        }
        for section in sections {
            let mut value = to_value(&self.plan);
            value[&section] = calm[&section].clone();
            self.accepts_value(value);
        }
    }

    /// Removes the noise from one field after another.
    pub(super) fn calm_fields(&mut self) {
        let calm = calm(&self.plan);
        for section in sections(&calm) {
            let mut paths = Vec::new();
            collect_paths(&calm[&section], format!("/{section}"), &mut paths);
            for path in paths {
                let mut value = to_value(&self.plan);
                let (Some(old), Some(new)) = (value.pointer_mut(&path), calm.pointer(&path)) else {
                    continue;
                };
                if old != new {
                    *old = new.clone();
                    self.accepts_value(value);
                }
            }
        }
    }

    /// Lowers limits that cannot have their usual values: then fewer operations reach them.
    pub(super) fn smaller_limits(&mut self) {
        let calm = calm(&self.plan);
        let mut paths = Vec::new();
        collect_paths(&calm["limits"], "/limits".to_owned(), &mut paths);
        for path in paths {
            let mut value = to_value(&self.plan);
            let found = value.pointer(&path).and_then(Value::as_u64);
            let usual = calm.pointer(&path).and_then(Value::as_u64);
            let Some(limit) = found.filter(|limit| found != usual && *limit < COUNT_MAX) else {
                continue;
            };
            for smaller in [1, 2, 4, limit / 4, limit / 2] {
                if let Some(leaf) = value.pointer_mut(&path).filter(|_| smaller < limit) {
                    *leaf = smaller.into();
                    if self.accepts_value(value.clone()) {
                        break;
                    }
                }
            }
        }
    }

    pub(super) fn accepts_value(&mut self, value: Value) -> bool {
        from_value(value).is_some_and(|plan: Plan| self.accepts(plan))
    }
}

/// Greater than every lowered limit of a count or a size; larger values are times.
const COUNT_MAX: u64 = 100_000;

/// Returns the plan without any noise.
fn calm(plan: &Plan) -> Value {
    let members = Some(plan.members);
    let options = Options { members, faults: Faults::none(), ..Options::default() };
    let calm = Plan { limits: Limits::default(), ..Plan::from_seed(plan.seed, &options) };
    to_value(&calm)
}

/// Returns the sections of a plan that contain noise or limits.
fn sections(plan: &Value) -> Vec<String> {
    let subject = [
        "seed",
        "origin",
        "members",
        "newcomers",
        "duration",
        "faults",
        "operations",
        "watches",
        "actors",
    ];
    let Value::Object(fields) = plan else { return Vec::new() };
    fields.keys().filter(|name| !subject.contains(&name.as_str())).cloned().collect()
}

/// Collects the paths of all single values within a value.
fn collect_paths(value: &Value, path: String, paths: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                collect_paths(value, format!("{path}/{name}"), paths);
            }
        }
        Value::Array(list) => {
            for (position, value) in list.iter().enumerate() {
                collect_paths(value, format!("{path}/{position}"), paths);
            }
        }
        _ => paths.push(path),
    }
}
