//! The rule that each documented error says whether to retry, and whether its outcome is unknown.

use std::collections::BTreeSet;

use crate::exports::{Crates, ItemId, ids, name};

const METHODS: [&str; 2] = ["is_retryable", "is_outcome_unknown"];

/// Returns the methods that documented errors lack or hide, as `Type::method`.
pub(crate) fn missing_methods(crates: &Crates) -> BTreeSet<String> {
    let documented = crates.exports().items;
    let mut missing = BTreeSet::new();
    for &id in &documented {
        let ("struct" | "enum", details) = crates.details(id) else { continue };
        let implementations = ids(id, details, &["impls"]);
        if !implementations.iter().any(|it| implements_error(crates, *it)) {
            continue;
        }
        let methods: Vec<&str> = implementations
            .iter()
            .flat_map(|it| ids(*it, crates.details(*it).1, &["items"]))
            .filter(|method| documented.contains(method))
            .map(|method| name(crates.item(method)))
            .collect();
        for method in METHODS.iter().filter(|method| !methods.contains(method)) {
            missing.insert(format!("{}::{method}", name(crates.item(id))));
        }
    }
    missing
}

fn implements_error(crates: &Crates, implementation: ItemId) -> bool {
    let implemented = crates.details(implementation).1["trait"]["id"].as_u64();
    implemented.is_some_and(|id| crates.path((implementation.0, id)) == ["core", "error", "Error"])
}
