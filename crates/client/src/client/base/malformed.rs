//! Values that cannot be encoded or decoded.
//!
//! The error of a decoder quotes what it has found, which may be a card number. So texts of errors
//! and events show only a [`description`] of it, and the error itself stays in a field.

use std::sync::Arc;

use bytes::Bytes;

use super::error::Error;

/// The reason why a value cannot be encoded or decoded.
pub type Malformed = Box<dyn std::error::Error + Send + Sync>;

/// A reason that has no part of a value, and so may be shown.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ValueFault(String);

/// Returns the error for the value of a key at a revision.
pub(crate) fn malformed(key: Bytes, revision: i64, cause: Malformed) -> Error {
    Error::Malformed { key, revision, cause: Arc::from(cause) }
}

/// Returns a reason whose text has no part of a value.
pub(crate) fn fault(reason: impl Into<String>) -> Malformed {
    Box::new(ValueFault(reason.into()))
}

/// Returns what may be shown of the error of an encoding.
pub(crate) fn description(cause: &(dyn std::error::Error + 'static)) -> String {
    #[cfg(feature = "serde")]
    if cause.downcast_ref::<serde_json::Error>().is_some_and(|error| !error.is_data()) {
        return cause.to_string();
    }
    if cause.is::<ValueFault>() || cause.is::<std::string::FromUtf8Error>() {
        return cause.to_string();
    }
    description_of_text(&cause.to_string())
}

/// Returns the position and the expected type in a message of `serde`. All else is left out,
/// because a type may put anything into a message of its own.
pub(crate) fn description_of_text(message: &str) -> String {
    let is_position = |text: &&str| {
        let numbers = text.split_once(" column ");
        numbers
            .is_some_and(|(line, column)| [line, column].iter().all(|it| it.parse::<u64>().is_ok()))
    };
    let (message, position) = match message.rsplit_once(" at line ") {
        Some((message, position)) if is_position(&position) => {
            (message, format!(" at line {position}"))
        }
        _ => (message, String::new()),
    };
    let begins_with = |start: &&str| message.starts_with(start);
    if WITHOUT_VALUE.iter().any(begins_with) {
        return format!("{message}{position}");
    }
    let Some(kind) = WITH_VALUE.into_iter().find(begins_with) else {
        return format!("its type refuses it{position}");
    };
    // What was found comes first, and may have these words too.
    match message.rsplit_once(", expected ") {
        Some((_, expected)) if !message.contains(", there are no ") => {
            format!("{kind}, expected {expected}{position}")
        }
        _ => format!("{kind}{position}"),
    }
}

/// The starts of the messages that quote what they have found, and then say what they expect.
const WITH_VALUE: [&str; 4] = ["invalid type", "invalid value", "unknown variant", "unknown field"];

/// Those of the messages that have only names and lengths.
const WITHOUT_VALUE: [&str; 4] =
    ["missing field `", "duplicate field `", "invalid length ", "data did not match any variant"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_has_the_position_and_the_type_but_no_value() {
        let cases = [
            (
                r#"invalid type: string "4111, expected 7", expected u64 at line 1 column 26"#,
                "invalid type, expected u64 at line 1 column 26",
            ),
            ("invalid value: integer `4111`, expected u8", "invalid value, expected u8"),
            ("unknown variant `4111`, expected `A` or `B`", "unknown variant, expected `A` or `B`"),
            ("unknown field `x, expected 4111`, there are no fields", "unknown field"),
            ("missing field `card` at line 2 column 3", "missing field `card` at line 2 column 3"),
            ("4111 is no card at line 1 column 9", "its type refuses it at line 1 column 9"),
            ("no card at line 4111", "its type refuses it"),
        ];
        for (message, expected) in cases {
            assert_eq!(description_of_text(message), expected);
        }
    }
}
