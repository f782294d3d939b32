//! Reads the entries to load.

mod document;
mod line;
mod lines;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _};

use bytes::Bytes;

use crate::arguments::Source;
use crate::failure::Failure;
use crate::text;
use line::{Line, Reason};

pub(crate) use line::LINE_SIZE_MAX;

/// The entries of the input. They are kept in memory, because the members are compared with them
/// later.
#[derive(Debug, Default)]
pub(crate) struct Input {
    /// The value of each key, from the last line with that key.
    pub(crate) entries: BTreeMap<Bytes, Bytes>,
    /// Number of lines. Each entry of a JSON document counts as one.
    pub(crate) line_count: u64,
    /// Number of blank lines and comments.
    pub(crate) skipped_count: u64,
    /// Number of lines with the key of an earlier line.
    pub(crate) repeated_count: u64,
    /// Number of invalid lines.
    pub(crate) bad_count: u64,
    /// The first few invalid lines.
    pub(crate) bad: Vec<BadLine>,
}

/// An invalid line.
#[derive(Debug)]
pub(crate) struct BadLine {
    /// Line number, from 1.
    pub(crate) number: u64,
    /// What is wrong with it.
    pub(crate) reason: Reason,
    /// Start of its text.
    pub(crate) start: String,
}

impl Input {
    /// Reads the whole input.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::Input`] if it cannot be read, [`Failure::InputTooLarge`], and
    /// [`Failure::NothingUsable`] if all lines are invalid.
    pub(crate) fn read(source: &Source) -> Result<Self, Failure> {
        let name = source.name();
        let opened: io::Result<Box<dyn BufRead>> = match source {
            Source::Standard => Ok(Box::new(io::stdin().lock())),
            Source::File(path) => {
                File::open(path).map(|file| Box::new(BufReader::new(file)) as Box<dyn BufRead>)
            }
        };
        let read = opened.and_then(|source| Self::read_lines(source, INPUT_SIZE_MAX));
        let input = match read {
            Ok(Some(input)) => input,
            Ok(None) => return Err(Failure::InputTooLarge { name, limit: INPUT_SIZE_MAX }),
            Err(source) => return Err(Failure::Input { name, source }),
        };
        match input.bad.first() {
            Some(bad) if input.entries.is_empty() => {
                let count = input.bad_count;
                let reason = bad.reason.to_string();
                Err(Failure::NothingUsable { name, count, reason })
            }
            _ => Ok(input),
        }
    }

    /// Reads lines; returns `None` if they have more than `size_max` bytes.
    fn read_lines(source: impl BufRead, size_max: u64) -> io::Result<Option<Self>> {
        let mut bytes = Vec::new();
        if source.take(size_max + 1).read_to_end(&mut bytes)? as u64 > size_max {
            return Ok(None);
        }
        let text = lines::decode(&bytes)?;
        let mut input = Self::default();
        match document::parse(&text)? {
            Some(entries) => {
                entries.into_iter().for_each(|(it, text)| input.add(it, text.as_bytes()))
            }
            None => lines::split(&text).for_each(|text| input.add(Line::parse(text), text)),
        }
        Ok(Some(input))
    }

    fn add(&mut self, line: Line, text: &[u8]) {
        self.line_count += 1;
        match line {
            Line::Skipped => self.skipped_count += 1,
            Line::Entry { key, value } => {
                self.repeated_count += u64::from(self.entries.insert(key, value).is_some())
            }
            Line::Bad(reason) => self.add_bad(text, reason),
        }
    }

    fn add_bad(&mut self, line: &[u8], reason: Reason) {
        self.bad_count += 1;
        if self.bad.len() < BAD_SHOWN_MAX {
            let start = &line[..line.len().min(EXCERPT_WIDTH * 4)];
            let start = text::excerpt(&String::from_utf8_lossy(start), EXCERPT_WIDTH);
            self.bad.push(BadLine { number: self.line_count, reason, start });
        }
    }

    /// Returns the size of all keys and values in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.entries.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }

    /// Returns remarks about the lines.
    pub(crate) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.entries.is_empty() {
            notes.push("note: there is nothing to load; the run continues without it".to_owned());
        }
        if self.repeated_count > 0 {
            let lines = text::counted(self.repeated_count, "line");
            notes
                .push(format!("note: {lines} with the key of an earlier line; the later one wins"));
        }
        if self.bad_count > 0 {
            notes.push(format!("skipped {}:", text::counted(self.bad_count, "invalid line")));
        }
        for BadLine { number, reason, start } in &self.bad {
            notes.push(format!("  line {number:>6}  {:<26} {start}", reason.to_string()));
        }
        let hidden = self.bad_count - self.bad.len() as u64;
        if hidden > 0 {
            notes.push(format!("  and {} more", text::grouped(hidden)));
        }
        notes
    }
}

/// Limit on the input, because everything is kept in memory.
const INPUT_SIZE_MAX: u64 = 1 << 30;

/// Number of invalid lines that are shown. Further ones only prove that this is the wrong file.
const BAD_SHOWN_MAX: usize = 10;

/// Space for the text of an invalid line within 80 columns.
const EXCERPT_WIDTH: usize = 34;

#[cfg(test)]
mod tests {
    use super::*;

    fn data(name: &str) -> Input {
        let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("data");
        Input::read(&Source::File(folder.join(name))).unwrap()
    }

    fn read(text: &[u8]) -> Input {
        Input::read_lines(text, 1 << 20).unwrap().unwrap()
    }

    #[test]
    fn invalid_lines_are_found_and_valid_ones_kept() {
        let input = data("with-bad-lines.txt");
        let bad: Vec<(u64, String)> =
            input.bad.iter().map(|bad| (bad.number, bad.reason.to_string())).collect();
        let bad: Vec<(u64, &str)> = bad.iter().map(|(line, why)| (*line, why.as_str())).collect();
        let expected = [
            (8, "no '='"),
            (9, "no '='"),
            (10, "broken JSON at byte 33"),
            (12, "empty key"),
            (13, "empty key"),
            (16, "invalid UTF-8"),
            (17, "invalid UTF-8"),
            (18, "invalid UTF-8"),
            (23, "longer than 8,192 bytes"),
        ];
        assert_eq!(bad, expected);
        assert_eq!((input.line_count, input.bad_count), (30, 9));
        assert_eq!(input.repeated_count, 3);
        let entries: Vec<(&[u8], &[u8])> =
            input.entries.iter().map(|(key, value)| (&key[..], &value[..])).collect();
        let expected = [
            ("/good/after-empty-keys", "2"),
            ("/good/before-duplicates", "3"),
            ("/good/empty-value", ""),
            ("/good/equals-in-value", "a=b==c"),
            ("/good/first", "1"),
            ("/good/last", "6"),
            ("/good/spaces-in-value", "two words and a # sign"),
            ("/good/twin", "5"),
            ("/good/utf-8", "Grüße, 東京, 🚚"),
        ];
        assert_eq!(entries, expected.map(|(key, value)| (key.as_bytes(), value.as_bytes())));
    }

    #[test]
    fn json_lines_and_text_have_the_same_entries() {
        let sample = data("sample.jsonl");
        let full = data("config-entries.txt");
        assert_eq!((sample.entries.len(), sample.bad_count, sample.line_count), (200, 0, 200));
        for (key, value) in &sample.entries {
            assert_eq!(full.entries.get(key), Some(value), "{key:?}");
        }
        assert_eq!((full.entries.len(), full.bad_count, full.repeated_count), (15_758, 0, 0));
        let counted = full.entries.len() as u64 + full.skipped_count;
        assert_eq!(counted, full.line_count);
    }

    #[test]
    fn all_forms_of_the_input_have_the_same_entries() {
        let expected = read(b"a=1\nb=\n").entries;
        let utf16: Vec<u8> =
            "\u{feff}a=1\r\nb=".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for text in [
            &utf16[..],
            b"\xef\xbb\xbfa=1\r\rb=\r",
            b"[\n{\"key\": \"a\", \"value\": 1},\n{\"key\": \"b\", \"value\": \"\"}]",
            br#"{"a": "1", "b": ""}"#,
            br#"{"header":{"revision":3},"kvs":[{"key":"YQ==","value":"MQ=="},{"key":"Yg=="}]}"#,
        ] {
            let input = read(text);
            assert_eq!(
                (&input.entries, input.bad_count),
                (&expected, 0),
                "{}",
                text.escape_ascii()
            );
        }
        assert!(read(br#"{"header":{"revision":3}}"#).entries.is_empty());
        let error = Input::read_lines(&b"[\n{\"key\": \"a=\""[..], 100).unwrap_err().to_string();
        assert!(error.starts_with("broken JSON") && error.contains("line 2"), "{error}");
    }

    #[test]
    fn only_the_first_invalid_lines_are_shown() {
        let input = read(&b"bad\n".repeat(25));
        let notes = input.notes();
        assert_eq!(input.bad.len(), BAD_SHOWN_MAX);
        assert_eq!(notes.last().unwrap(), "  and 15 more");
        assert!(notes.iter().all(|note| note.chars().count() <= 76), "{notes:?}");
    }

    #[test]
    fn an_endless_input_is_rejected() {
        let endless = BufReader::new(io::repeat(b'x'));
        assert!(Input::read_lines(endless, 100_000).unwrap().is_none());
        assert!(Input::read_lines(&b"a=1\n"[..], 4).unwrap().is_some());
        assert!(Input::read_lines(&b"a=1\nb"[..], 4).unwrap().is_none());
    }

    #[test]
    fn an_empty_input_is_valid_and_one_without_entries_is_not() {
        assert!(read(b"").entries.is_empty());
        let missing = Input::read(&Source::File("no/such/file".into())).unwrap_err();
        assert_eq!(missing.to_string(), "cannot read no/such/file");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("words");
        std::fs::write(&file, "some words\nmore\n").unwrap();
        let failure = Input::read(&Source::File(file)).unwrap_err();
        assert!(matches!(failure, Failure::NothingUsable { count: 2, .. }), "{failure}");
    }
}
