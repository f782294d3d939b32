//! Shows the difference of two values, field by field.
//!
//! It compares the debug output of the values, so it works for every kind of response, including
//! those of later versions.

use std::fmt::Debug;
use std::str::Lines;

use super::words;

/// Lists each field of `found` that differs from `expected`, with both values: `header.revision:
/// found 5, expected 4`. Elements of lists are identified by their key if they have one.
pub(crate) fn difference(found: &impl Debug, expected: &impl Debug) -> String {
    let mut differences = Vec::new();
    compare(&Node::of(found), &Node::of(expected), "", &mut differences);
    let more = differences.len().saturating_sub(SHOWN_MAX);
    differences.truncate(SHOWN_MAX);
    match (differences.is_empty(), more) {
        (true, _) => "found and expected look the same".to_owned(),
        (false, 0) => differences.join("; "),
        (false, more) => format!("{}; and {more} more", differences.join("; ")),
    }
}

/// A value, parsed from its debug output.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Node {
    /// A value without parts: a number, a text, a name.
    Leaf(String),
    /// A value with parts between brackets.
    Inner { name: String, bracket: char, parts: Vec<Part> },
}

/// A part of a value; only fields of structures have names.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Part {
    name: String,
    node: Node,
}

impl Node {
    fn of(value: &impl Debug) -> Self {
        // In this format each part begins a line, and a bracket at its end begins a nested value.
        let text = format!("{value:#?}");
        let mut lines = text.lines();
        let first = lines.next().unwrap_or_default();
        Self::read(first, &mut lines)
    }

    fn read(first: &str, lines: &mut Lines<'_>) -> Self {
        let text = first.strip_suffix(',').unwrap_or(first);
        if text == "[]" {
            return Self::Inner { name: String::new(), bracket: '[', parts: Vec::new() };
        }
        let Some(bracket) = text.chars().last().filter(|last| "{[(".contains(*last)) else {
            // Bytes are shown as text.
            let text = text.strip_prefix('b').filter(|rest| rest.starts_with('"')).unwrap_or(text);
            return Self::Leaf(text.to_owned());
        };
        let name = text[..text.len() - 1].trim_end().to_owned();
        let mut parts = Vec::new();
        while let Some(line) = lines.next().map(str::trim_start) {
            if line.starts_with(['}', ']', ')']) {
                break;
            }
            let (name, rest) = match line.split_once(": ") {
                Some((name, rest)) if bracket == '{' => (name, rest),
                _ => ("", line),
            };
            parts.push(Part { name: name.to_owned(), node: Self::read(rest, lines) });
        }
        Self::Inner { name, bracket, parts }
    }

    /// Returns the text of the value.
    fn words(&self) -> String {
        match self {
            Self::Leaf(text) if text == "None" => "nothing".to_owned(),
            Self::Leaf(text) => text.clone(),
            Self::Inner { parts, .. } if parts.is_empty() => "nothing".to_owned(),
            Self::Inner { .. } => words::plain(&self.line(), &[]),
        }
    }

    /// Returns the debug output of the value on one line.
    fn line(&self) -> String {
        match self {
            Self::Leaf(text) => text.clone(),
            Self::Inner { name, parts, .. } => {
                let parts = parts.iter().map(|part| format!("{} {}", part.name, part.node.line()));
                format!("{name} {}", parts.collect::<Vec<_>>().join(", "))
            }
        }
    }

    /// Returns the key of an element of a list.
    fn key(&self) -> Option<&str> {
        let Self::Inner { parts, .. } = self else { return None };
        match &parts.iter().find(|part| part.name == "key")?.node {
            Self::Leaf(text) => Some(text.trim_matches('"')),
            Self::Inner { .. } => None,
        }
    }
}

fn compare(found: &Node, expected: &Node, path: &str, differences: &mut Vec<String>) {
    if found == expected {
        return;
    }
    if let (Node::Inner { name, bracket, parts }, Node::Inner { name: other, parts: others, .. }) =
        (found, expected)
        && name == other
    {
        if *bracket == '[' {
            return compare_lists(parts, others, path, differences);
        }
        if parts.len() == others.len() {
            for (part, other) in parts.iter().zip(others) {
                let dot = if path.is_empty() || part.name.is_empty() { "" } else { "." };
                let path = format!("{path}{dot}{}", part.name);
                compare(&part.node, &other.node, &path, differences);
            }
            return;
        }
    }
    let (found, expected) = from_difference(&found.words(), &expected.words());
    let colon = if path.is_empty() { "" } else { ": " };
    differences.push(format!("{path}{colon}found {found}, expected {expected}"));
}

/// Compares the parts of two lists between their equal beginnings and their equal ends.
fn compare_lists(found: &[Part], expected: &[Part], path: &str, differences: &mut Vec<String>) {
    let same = |(left, right): &(&Part, &Part)| left == right;
    let first = found.iter().zip(expected).take_while(same).count();
    let found = &found[first..];
    let expected = &expected[first..];
    let last = found.iter().rev().zip(expected.iter().rev()).take_while(same).count();
    let found = &found[..found.len() - last];
    let expected = &expected[..expected.len() - last];
    let nothing = Node::Leaf("nothing".to_owned());
    for slot in 0..found.len().max(expected.len()) {
        let node = |list: &[Part]| list.get(slot).map_or(nothing.clone(), |p| p.node.clone());
        let found = node(found);
        let expected = node(expected);
        let key = expected.key().or(found.key()).map_or((first + slot).to_string(), str::to_owned);
        compare(&found, &expected, &format!("{path}[{key}]"), differences);
    }
}

/// Returns two long texts without most of their equal beginning, cut to a limit.
fn from_difference(found: &str, expected: &str) -> (String, String) {
    let same = found.chars().zip(expected.chars()).take_while(|(left, right)| left == right);
    let same = same.count().saturating_sub(CHARS_BEFORE);
    let from = |text: &str| match text.chars().count() <= CHARS_MAX {
        true => text.to_owned(),
        false if same == 0 => words::cut(text, CHARS_MAX),
        false => {
            let rest: String = text.chars().skip(same).collect();
            format!("…{}", words::cut(&rest, CHARS_MAX))
        }
    };
    (from(found), from(expected))
}

/// Largest number of differences shown.
const SHOWN_MAX: usize = 4;

/// Largest number of characters shown of a value.
const CHARS_MAX: usize = 80;

/// Number of equal characters shown before a difference.
const CHARS_BEFORE: usize = 8;

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_kv_api::{KeyValue, KvError, RangeResponse, ResponseHeader};

    use super::*;

    fn kv(key: &'static str, value: impl Into<Bytes>) -> KeyValue {
        KeyValue { key: key.into(), value: value.into(), ..KeyValue::default() }
    }

    fn range(revision: i64, kvs: Vec<KeyValue>) -> Result<RangeResponse, KvError> {
        let header = ResponseHeader::at(revision);
        Ok(RangeResponse { header, count: 3, kvs, more: false })
    }

    #[test]
    fn only_different_fields_are_shown_with_both_values() {
        let check = |found, expected, text| assert_eq!(difference(&found, &expected), text);
        let keys = || vec![kv("a", "1"), kv("b", "2")];
        check(range(4, keys()), range(5, keys()), "header.revision: found 4, expected 5");
        check(
            range(4, vec![kv("a", "1"), kv("b", "x")]),
            range(4, keys()),
            "kvs[b].value: found \"x\", expected \"2\"",
        );
        check(range(4, keys()), range(4, keys()), "found and expected look the same");
        assert_eq!(difference(&1, &2), "found 1, expected 2");
    }

    #[test]
    fn a_missing_element_does_not_make_all_others_differ() {
        let all = || vec![kv("a", "1"), kv("b", "2"), kv("c", "3")];
        let some = || vec![kv("a", "1"), kv("c", "3")];
        let text = difference(&range(4, some()), &range(4, all()));
        assert!(text.starts_with("kvs[b]: found nothing, expected key value key \"b\""), "{text}");
        let text = difference(&range(4, all()), &range(4, Vec::new()));
        assert!(text.starts_with("kvs[a]: found key value key \"a\""), "{text}");
        assert_eq!(text.matches("expected nothing").count(), 3);
    }

    #[test]
    fn an_error_differs_as_a_whole() {
        let refused: Result<RangeResponse, KvError> = Err(KvError::KeyNotFound);
        let text = difference(&refused, &range(4, Vec::new()));
        assert!(text.starts_with("found err key not found, expected ok range response"), "{text}");
    }

    #[test]
    fn only_the_difference_of_long_values_is_shown() {
        let value = |end: &str| vec![kv("a", format!("{}{end}", "x".repeat(200)))];
        let text = difference(&range(4, value("1")), &range(4, value("2")));
        assert_eq!(text, "kvs[a].value: found …xxxxxxxx1\", expected …xxxxxxxx2\"");
        let many = |first: i64| (0..9).map(|number| number + first).collect::<Vec<_>>();
        let text = difference(&many(0), &many(10));
        assert!(text.ends_with("; [3]: found 3, expected 13; and 5 more"), "{text}");
    }
}
