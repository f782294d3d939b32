//! The project's rules for its own source code, as functions from files to violations.
//!
//! A rule gets files that were loaded before and returns its violations, each with file and line.
//! Nothing here runs cargo or writes files. Every rule has a test with a small invalid file, which
//! proves that the rule can fail.
//!
//! Rules about calls use tokens, so comments, strings and documentation do not match, and the
//! bodies of macros are checked like any other code.

mod calls;
mod conditions;
mod doctests;
mod errors_sections;
mod layers;
mod length;
mod messages;
mod mutants;
mod parts;
mod project;
mod rust_file;
mod test_code;
mod text;
mod tokens;
mod vocabulary;
mod words;

pub use calls::{forbidden_calls, pure_core_calls};
pub use conditions::mixed_conditions;
pub use doctests::hidden_doctest_lines;
pub use errors_sections::errors_sections;
pub use layers::layers;
pub use length::{file_lengths, function_lengths, line_widths};
pub use messages::{Message, message_forms, messages};
pub use mutants::mutants;
pub use parts::part_order;
pub use project::{Project, SourceFile, Violation};
pub use text::{crate_docs, machine_paths};
pub use vocabulary::vocabulary;
pub use words::plain_words;
