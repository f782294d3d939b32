//! The rule about error messages, and a list of all of them.

use super::project::{Project, SourceFile, Violation};

/// One error message, with its placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Path below the project's root.
    pub path: String,
    /// Line, counted from 1.
    pub line: usize,
    /// The text of the attribute `#[error("…")]`.
    pub text: String,
}

/// Returns the messages of all error types of the published crates, in the order of their files.
#[must_use]
pub fn messages(project: &Project) -> Vec<Message> {
    let files = project.rust_sources().filter(|file| file.path.starts_with("crates/"));
    files.flat_map(messages_of).collect()
}

/// Finds messages that are not one line, begin with a capital letter or end with a full stop. They
/// are parts of longer lines, behind the errors that they caused.
#[must_use]
pub fn message_forms(project: &Project) -> Vec<Violation> {
    let mut violations = Vec::new();
    for message in messages(project) {
        let first_word = message.text.split_whitespace().next().unwrap_or_default();
        let is_capitalized = first_word.chars().next().is_some_and(char::is_uppercase)
            && first_word.chars().skip(1).all(char::is_lowercase);
        let has_form = !is_capitalized
            && !message.text.ends_with('.')
            && !message.text.contains('\n')
            && !message.text.to_lowercase().starts_with("error:");
        if !has_form {
            let rule = format!("`{}` must be one line, lower case, no full stop", message.text);
            violations.push(Violation::new(&message.path, message.line, rule));
        }
    }
    violations
}

fn messages_of(file: &SourceFile) -> Vec<Message> {
    let mut found = Vec::new();
    for (start, _) in file.text.match_indices(ATTRIBUTE) {
        let rest = file.text[start + ATTRIBUTE.len()..].trim_start();
        // `transparent` has no text of its own.
        let Some(text) = rest.strip_prefix('"').and_then(string) else { continue };
        let line =
            file.text[..start].lines().count() + usize::from(file.text[..start].ends_with('\n'));
        found.push(Message { path: file.path.clone(), line: line.max(1), text });
    }
    found
}

/// Returns the value of a string literal, from behind its opening quotation mark.
fn string(source: &str) -> Option<String> {
    let mut text = String::new();
    let mut rest = source.chars().peekable();
    loop {
        match rest.next()? {
            '"' => return Some(text),
            '\\' => match rest.next()? {
                // The literal continues on the next line, without its indentation.
                '\n' => while rest.next_if(|c| c.is_whitespace()).is_some() {},
                'n' => text.push('\n'),
                escaped => text.push(escaped),
            },
            plain => text.push(plain),
        }
    }
}

// Split into parts so that this file has no message itself.
const ATTRIBUTE: &str = concat!("#[err", "or(");

#[cfg(test)]
mod tests {
    use super::*;

    fn project(messages: &str) -> Project {
        let text = format!("enum Error {{\n    {ATTRIBUTE}{messages})]\n    One,\n}}\n");
        Project::from_files(vec![SourceFile { path: "crates/a/src/error.rs".to_owned(), text }])
    }

    #[test]
    fn messages_are_listed_with_their_location() {
        let found = messages(&project("\n    \"cannot open {path}: \\\n     {cause}\"\n"));
        let expected = Message {
            path: "crates/a/src/error.rs".to_owned(),
            line: 2,
            text: "cannot open {path}: {cause}".to_owned(),
        };
        assert_eq!(found, [expected]);
        assert!(messages(&project("transparent")).is_empty());
    }

    #[test]
    fn messages_that_are_sentences_are_found() {
        for (message, count) in [
            ("the member is closed", 0),
            ("TLS is required by {peer}", 0),
            ("The member is closed", 1),
            ("the member is closed.", 1),
            ("error: it is closed", 1),
        ] {
            let found = message_forms(&project(&format!("\"{message}\"")));
            assert_eq!(found.len(), count, "{message}");
        }
    }
}
