//! The commands that the remedies of problems tell a person to run.

use quorate::monitoring::ProblemKind;

use crate::program::{Site, WORKS};

#[test]
fn a_remedy_names_a_command_alone_or_with_all_its_arguments() {
    let site = Site::new();
    let remedies = ProblemKind::ALL.iter().map(|kind| kind.row().remedy);
    let quoted = remedies.flat_map(|remedy| remedy.split('`').skip(1).step_by(2));
    let lines: Vec<&str> = quoted.filter_map(|text| text.strip_prefix("quorate ")).collect();
    assert!(lines.contains(&"status ADDRESS"), "{lines:?}");

    for line in lines {
        let has_arguments = line.contains(char::is_uppercase);
        if !has_arguments {
            site.text(&format!("{line} --help"));
            continue;
        }
        // The capitals name no address and no file, so the command ends once it has been parsed.
        let output = site.quorate(&line.replace("REVISION", "7")).output().expect(WORKS);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!said.contains("--help"), "quorate {line}: {said}");
    }
}
