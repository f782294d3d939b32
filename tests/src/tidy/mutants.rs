//! Rules about the seeded bugs that measure the tests.

use super::project::{Project, SourceFile, Violation};

const TABLE: &str = "crates/testkit/src/scenarios/mutants/table.rs";
const MACRO: &str = "seeded(";

/// Finds seeded bugs that stand in production code, and bugs whose function is not in the file that
/// the table names.
#[must_use]
pub fn mutants(project: &Project) -> Vec<Violation> {
    let sources = || project.rust_sources().filter(|file| !file.path.starts_with("tests/"));
    let mut violations: Vec<_> = sources().flat_map(in_production_code).collect();
    let Some(table) = sources().find(|file| file.path == TABLE) else { return violations };
    for (index, line) in table.text.lines().enumerate() {
        let Some((name, location)) = row(line) else { continue };
        let path = format!("crates/{location}");
        let stands = |text: &str| seeded_bugs(text).any(|bug| bug == name);
        if !sources().any(|file| file.path == path && stands(&file.text)) {
            violations.push(Violation::new(
                TABLE,
                index + 1,
                format!("{name} is not in {location}"),
            ));
        }
    }
    violations
}

/// Returns the name and the file of a bug from its line of the table.
fn row(line: &str) -> Option<(&str, &str)> {
    let name = line.split_once("(Mutant::")?.1.split_once(',')?.0;
    let location = line.split('"').find(|part| part.ends_with(".rs"))?;
    Some((name, location))
}

fn in_production_code(file: &SourceFile) -> Vec<Violation> {
    let path = &file.path;
    if !path.contains("/src/") || path.ends_with("/mutations.rs") {
        return Vec::new();
    }
    let lines = file.text.lines().take_while(|line| *line != "mod tests {").enumerate();
    let bugs =
        lines.filter(|(_, line)| line.contains("mutant!(") && !line.trim().starts_with("//"));
    let rule = "seeded bugs belong in src/mutations.rs";
    bugs.map(|(index, _)| Violation::new(path, index + 1, rule.to_owned())).collect()
}

/// Returns the bugs that the attributes of a file name.
fn seeded_bugs(text: &str) -> impl Iterator<Item = &str> {
    let lists = text.split(MACRO).skip(1).filter_map(|rest| rest.split_once(')'));
    lists.flat_map(|(list, _)| list.split(',').map(str::trim))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(files: &[(&str, &str)]) -> Vec<usize> {
        let file = |(path, text): &(&str, &str)| SourceFile {
            path: (*path).to_owned(),
            text: (*text).to_owned(),
        };
        let project = Project::from_files(files.iter().map(file).collect());
        mutants(&project).into_iter().map(|violation| violation.line).collect()
    }

    #[test]
    fn bugs_in_production_code_are_found() {
        let text = "// mutant!(M1, 1, 2)\nlet a = mutant!(M1, 1, 2);\n";
        assert_eq!(lines(&[("crates/a/src/b.rs", text)]), [2]);
        assert_eq!(lines(&[("crates/a/src/mutations.rs", text)]), []);
    }

    #[test]
    fn a_bug_that_moved_away_from_its_file_is_found() {
        let table = "\n    row(Mutant::M1, S, \"etcd\", \"a/src/b.rs\"),\n";
        let with = |text| lines(&[(TABLE, table), ("crates/a/src/b.rs", text)]);
        assert_eq!(with("seeded(M2,\n    M1)"), []);
        assert_eq!(with("seeded(M11)"), [2]);
    }
}
