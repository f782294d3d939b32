//! Results, as text for people or as JSON for programs.

use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use indicatif::BinaryBytes;
use serde_json::{Map, Value};

use crate::failure::Failure;
use crate::terminal::{escaped, json_line, without_controls};

/// Named values in the order in which they are shown.
#[derive(Default)]
pub(crate) struct Record(Vec<(&'static str, Field)>);

pub(crate) enum Field {
    /// A number, a flag or a text.
    Plain(Value),
    /// A number of bytes.
    Size(u64),
    /// A key or a value. In JSON its name ends with `_base64` unless it is UTF-8.
    Bytes(Bytes),
    /// The same, but as text only its start is shown.
    Excerpt(Bytes),
    Table(Vec<Record>),
}

/// Standard output.
pub(crate) struct Output {
    out: BufWriter<Stdout>,
    is_json: bool,
    has_header: bool,
}

impl Record {
    #[must_use]
    pub(crate) fn with(self, name: &'static str, value: impl Into<Value>) -> Self {
        self.with_field(name, Field::Plain(value.into()))
    }

    /// Adds an id in hexadecimal digits, as etcd's tools show it; nothing for 0.
    #[must_use]
    pub(crate) fn with_id(self, name: &'static str, id: u64) -> Self {
        self.with(name, (id != 0).then(|| format!("{id:016x}")))
    }

    /// Adds these fields of a JSON object.
    #[must_use]
    pub(crate) fn with_copies(self, object: &Value, names: &[&'static str]) -> Self {
        names.iter().fold(self, |record, name| record.with(name, object[name].clone()))
    }

    #[must_use]
    pub(crate) fn with_field(mut self, name: &'static str, field: Field) -> Self {
        self.0.push((name, field));
        self
    }

    #[must_use]
    pub(crate) fn with_all(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    pub(crate) fn to_json(&self) -> Value {
        let mut object = Map::new();
        for (name, field) in &self.0 {
            let mut name = (*name).to_owned();
            let value = match field {
                Field::Plain(value) => value.clone(),
                Field::Size(size) => (*size).into(),
                Field::Table(rows) => rows.iter().map(Self::to_json).collect(),
                Field::Bytes(bytes) | Field::Excerpt(bytes) => str::from_utf8(bytes).map_or_else(
                    |_| {
                        name += "_base64";
                        STANDARD.encode(bytes).into()
                    },
                    Value::from,
                ),
            };
            object.insert(name, value);
        }
        object.into()
    }

    fn names(&self) -> Vec<String> {
        self.0.iter().map(|(name, _)| name.replace('_', " ")).collect()
    }

    fn cells(&self) -> Vec<String> {
        self.0.iter().map(|(_, field)| field.to_text()).collect()
    }

    /// Formats the plain fields one below the other, and then the tables.
    pub(crate) fn to_text(&self) -> String {
        let mut plain = Vec::new();
        let mut tables = String::new();
        for (name, (_, field)) in self.names().into_iter().zip(&self.0) {
            match field {
                Field::Table(rows) if !rows.is_empty() => {
                    let header = rows[0].names();
                    let lines = std::iter::once(header).chain(rows.iter().map(Self::cells));
                    tables += &format!("\n{name}:\n{}", aligned("  ", &lines.collect::<Vec<_>>()));
                }
                _ => plain.push(vec![name, field.to_text()]),
            }
        }
        aligned("", &plain) + &tables
    }
}

impl Field {
    /// Creates the field for a number of bytes in JSON, which may be `null`.
    pub(crate) fn size_in(number: &Value) -> Self {
        number.as_u64().map_or(Self::Plain(Value::Null), Self::Size)
    }

    /// Creates the field for Base64 in JSON, which may be `null`.
    pub(crate) fn bytes_in(text: &Value) -> Self {
        let bytes = text.as_str().and_then(|text| STANDARD.decode(text).ok());
        bytes.map_or(Self::Plain(Value::Null), |bytes| Self::Bytes(bytes.into()))
    }

    fn to_text(&self) -> String {
        match self {
            Self::Plain(value) => plain_text(value),
            Self::Size(size) => BinaryBytes(*size).to_string(),
            Self::Excerpt(bytes) if bytes.len() > EXCERPT_SIZE_MAX => {
                let is_inside_letter = |end: &usize| bytes[*end] & 0xc0 == 0x80;
                let end = (1..=EXCERPT_SIZE_MAX).rev().find(|end| !is_inside_letter(end));
                escaped(&bytes[..end.unwrap_or(EXCERPT_SIZE_MAX)]) + "…"
            }
            Self::Bytes(bytes) | Self::Excerpt(bytes) => escaped(bytes),
            Self::Table(_) => "none".to_owned(),
        }
    }
}

impl Output {
    pub(crate) fn new(is_json: bool) -> Self {
        Self { out: BufWriter::new(io::stdout()), is_json, has_header: false }
    }

    /// Writes `text`, or `record` if JSON is wanted.
    pub(crate) fn either(&mut self, text: &[u8], record: &Record) -> Result<(), Failure> {
        let written = match self.is_json {
            true => self.out.write_all(json_line(&record.to_json().to_string()).as_bytes()),
            false => self.out.write_all(text),
        };
        written.map_err(Failure::output)?;
        self.flush()
    }

    /// Writes a line of text, or `record` if JSON is wanted.
    pub(crate) fn say(&mut self, line: &str, record: &Record) -> Result<(), Failure> {
        self.either(format!("{}\n", line.trim_end()).as_bytes(), record)
    }

    pub(crate) fn report(&mut self, record: &Record) -> Result<(), Failure> {
        self.say(&record.to_text(), record)
    }

    /// Writes one row of a list of any length. As text, its cells are separated by tabs.
    pub(crate) fn row(&mut self, record: &Record) -> Result<(), Failure> {
        let mut line = String::new();
        if self.is_json {
            line = json_line(&record.to_json().to_string());
        } else {
            if !std::mem::replace(&mut self.has_header, true) {
                line = record.names().join("\t") + "\n";
            }
            line += &(record.cells().join("\t") + "\n");
        }
        self.line(&line)
    }

    /// Writes a line that has its end, and only text.
    pub(crate) fn line(&mut self, line: &str) -> Result<(), Failure> {
        self.out.write_all(line.as_bytes()).map_err(Failure::output)
    }

    /// Writes a value: as text to a terminal, and else byte for byte. Or `record`, as JSON.
    pub(crate) fn value(&mut self, value: &[u8], record: &Record) -> Result<(), Failure> {
        if !self.out.get_ref().is_terminal() {
            return self.either(value, record);
        }
        let line =
            |line: &[u8]| str::from_utf8(line).map_or_else(|_| escaped(line), without_controls);
        let lines: Vec<String> = value.split(|byte| *byte == b'\n').map(line).collect();
        self.say(&lines.join("\n"), record)
    }

    /// Writes a remark for people to standard error, after the results so far.
    pub(crate) fn remark(&mut self, text: &str) -> Result<(), Failure> {
        self.flush()?;
        // There is no other place to report this error.
        let _ = writeln!(io::stderr(), "{text}");
        Ok(())
    }

    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(Failure::output)
    }
}

/// Returns the items of a JSON array; none for anything else.
pub(crate) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

pub(crate) fn plain_text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(flag) => if *flag { "yes" } else { "no" }.to_owned(),
        Value::String(text) => without_controls(text),
        Value::Array(items) if items.is_empty() => "-".to_owned(),
        Value::Array(items) => items.iter().map(plain_text).collect::<Vec<_>>().join(", "),
        Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

fn aligned(indent: &str, lines: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let widths = lines.iter().filter_map(|line| Some(line.get(column)?.chars().count()));
        widths.max().unwrap_or(0).min(COLUMN_WIDTH_MAX)
    };
    let widths: Vec<usize> = (0..lines.first().map_or(0, Vec::len)).map(width).collect();
    let mut text = String::new();
    for line in lines {
        let cells = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}  "));
        text += &format!("{indent}{}\n", cells.collect::<String>().trim_end());
    }
    text
}

/// One long key should not widen all lines.
const COLUMN_WIDTH_MAX: usize = 60;

const EXCERPT_SIZE_MAX: usize = 200;
