//! The rule that keeps the client independent of a running member.

use super::project::{Project, Violation};

/// Finds code in the client's part of `quorate` that names another part of that crate. Such code
/// could not run in the simulator.
#[must_use]
pub fn client_imports(project: &Project) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in project.rust_sources().filter(|file| file.path.starts_with(CLIENT)) {
        let code = file.text.lines().take_while(|line| *line != "mod tests {");
        for (index, line) in code.enumerate().filter(|(_, line)| !line.trim().starts_with("//")) {
            let is_permitted = |path: &str| PERMITTED.iter().any(|it| path.starts_with(it));
            if !line.split("crate::").skip(1).all(is_permitted) {
                let rule = format!("the client may only use {}", PERMITTED.join(", "));
                violations.push(Violation::new(&file.path, index + 1, rule));
            }
        }
    }
    violations
}

const CLIENT: &str = "crates/quorate/src/client";

const PERMITTED: [&str; 3] = ["client::", "error::", "status::"];

#[cfg(test)]
mod tests {
    use super::super::SourceFile;
    use super::*;

    #[test]
    fn other_parts_are_found_also_through_re_exports() {
        let text = "use crate::error::Error;\n/// crate::Node\nuse crate::member::A;\ncrate::Node";
        let file = SourceFile { path: format!("{CLIENT}/a.rs"), text: text.to_owned() };
        let found = client_imports(&Project::from_files(vec![file]));
        assert_eq!(found.iter().map(|violation| violation.line).collect::<Vec<_>>(), [3, 4]);
    }
}
