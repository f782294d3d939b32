//! The rule that deprecated items are hidden, and name their replacement.

use super::project::{Project, Violation};

/// Finds deprecated items without `#[doc(hidden)]`, or without a note that says what to use.
///
/// It reads lines, so that it also finds the items in macros.
#[must_use]
pub fn deprecations(project: &Project) -> Vec<Violation> {
    let mut violations = Vec::new();
    for source in project.rust_sources().filter(|source| source.path.starts_with("crates/")) {
        for (line, attributes) in deprecated_items(&source.text) {
            let mut report = |rule: &str| {
                violations.push(Violation::new(&source.path, line, rule.to_owned()));
            };
            if !attributes.contains("#[doc(hidden)]") {
                report("a deprecated item needs `#[doc(hidden)]`");
            }
            let note = attributes.split_once("note = \"").map_or("", |(_, note)| note);
            if !note.starts_with("use ") {
                report("the note of a deprecated item begins with \"use\" and its replacement");
            }
        }
    }
    violations
}

/// Returns the line of each deprecated item, from 1, and the text of all its attributes.
fn deprecated_items(text: &str) -> Vec<(usize, String)> {
    let mut items = Vec::new();
    let mut attributes = String::new();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        let is_open = attributes.matches('[').count() > attributes.matches(']').count();
        if is_open || line.starts_with("#[") {
            attributes += line;
        } else if !line.starts_with("//") {
            if attributes.contains("#[deprecated") {
                items.push((index + 1, attributes.clone()));
            }
            attributes.clear();
        }
    }
    items
}

#[cfg(test)]
mod tests {
    use super::super::SourceFile;
    use super::*;

    fn count(text: &str) -> usize {
        let file = SourceFile { path: "crates/quorate/src/a.rs".to_owned(), text: text.to_owned() };
        deprecations(&Project::from_files(vec![file])).len()
    }

    #[test]
    fn deprecated_item_is_hidden_and_names_its_replacement() {
        assert_eq!(count("#[doc(hidden)]\n#[deprecated(note = \"use `g`\")]\nfn f() {}"), 0);
        assert_eq!(count("#[deprecated(\nnote = \"use `g`\"\n)]\n#[doc(hidden)]\nfn f() {}"), 0);
        assert_eq!(count("#[doc(hidden)]\n#[deprecated(note = \"old\")]\nfn f() {}"), 1);
        assert_eq!(count("#[doc(hidden)]\nfn g() {}\n#[deprecated]\nfn f() {}"), 2);
    }
}
