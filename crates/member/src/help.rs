//! The output of `--help`.

use crate::failure::EXIT_STATUS;
use crate::flags::{Flag, FlagEffect, SECTIONS};

const BEGINNING: &str = "\
One member of a Quorate cluster.

  member [--FLAG VALUE | --FLAG=VALUE | --SWITCH]...

Each flag can also be set in the environment (--data-dir as ETCD_DATA_DIR), or in a YAML file. If
there is a file, all other flags and variables are ignored:

  --config-file FILE
  --version
";

/// Returns the whole text.
pub(crate) fn text() -> String {
    let mut text = BEGINNING.to_owned();
    let mut without = Vec::new();
    for section in SECTIONS {
        text += &format!("\n{}:\n", section.title);
        for flag in section.flags {
            match flag.meaning {
                FlagEffect::Heeded(help) => text += &describe(flag, help),
                FlagEffect::Without(reason) | FlagEffect::Fixed(reason) => {
                    without.push((flag, reason))
                }
            }
        }
    }
    text += "\nFlags of etcd that have no effect:\n";
    for (flag, reason) in without {
        text += &describe(flag, &format!("{reason}."));
    }
    text + "\n" + EXIT_STATUS
}

fn describe(flag: &Flag, help: &str) -> String {
    let mut text = format!("  --{} '{}'\n", flag.name, flag.default);
    let mut line = String::new();
    for word in help.split_whitespace() {
        if line.len() + word.len() >= LINE_LEN {
            text += &format!("     {line}\n");
            line.clear();
        }
        line += " ";
        line += word;
    }
    text + &format!("     {line}\n")
}

/// Fits a terminal of 80 columns.
const LINE_LEN: usize = 74;
