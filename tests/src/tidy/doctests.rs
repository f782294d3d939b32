//! The rule that code in Markdown files can be pasted as it is shown.

use super::project::{Project, Violation};

/// Finds lines that rustdoc hides in the Rust code of Markdown files. Other viewers show them with
/// their `#`, and the compiler refuses that.
#[must_use]
pub fn hidden_doctest_lines(project: &Project) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in project.files().iter().filter(|file| file.path.ends_with(".md")) {
        let mut is_rust = false;
        for (index, line) in file.text.lines().map(str::trim).enumerate() {
            if let Some(language) = line.strip_prefix("```") {
                is_rust = language.starts_with("rust");
            } else if is_rust && (line == "#" || line.starts_with("# ")) {
                let rule = "show this line, so that the code can be pasted".to_owned();
                violations.push(Violation::new(&file.path, index + 1, rule));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::super::SourceFile;
    use super::*;

    fn lines(text: &str) -> Vec<usize> {
        let file = SourceFile { path: "docs/a.md".to_owned(), text: text.to_owned() };
        let found = hidden_doctest_lines(&Project::from_files(vec![file]));
        found.iter().map(|violation| violation.line).collect()
    }

    #[test]
    fn only_hidden_lines_of_rust_are_found() {
        assert_eq!(lines("```rust,no_run\n# use a;\n#[test]\n    # b();\n#\n```"), [2, 4, 5]);
        assert!(lines("```rust\n```\n# Title\n```sh\n# comment\n```").is_empty());
    }
}
