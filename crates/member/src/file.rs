//! The configuration file: YAML with the names of the flags, like that of etcd.

use std::collections::BTreeMap;

use saphyr_parser::{Event, Parser, ScalarStyle, Span};

/// One value of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FileEntry {
    /// Name of the flag with the same meaning.
    pub(crate) name: String,
    /// Text of the value; items of a list are separated by commas.
    pub(crate) text: String,
    /// Line number, from 1.
    pub(crate) line: usize,
}

/// Reads a file with one mapping, which may contain nested mappings for groups of flags.
pub(crate) fn read(text: &str) -> Result<Vec<FileEntry>, String> {
    let events = Parser::new_from_str(text.trim_start_matches('\u{feff}'));
    let mut reading = YamlReader { events, entries: Vec::new(), anchors: BTreeMap::new() };
    loop {
        match reading.next()? {
            (Event::StreamStart | Event::DocumentStart(_), _) => {}
            (Event::MappingStart(..), _) => reading.mapping("", 0)?,
            (Event::StreamEnd | Event::DocumentEnd, _) => return Ok(reading.entries),
            // An empty file is a document with an empty value.
            (Event::Scalar(value, ..), _) if value.is_empty() || &*value == "~" => {}
            (_, line) => return Err(format!("line {line}: expected settings, as `name: a`")),
        }
    }
}

struct YamlReader<'a> {
    events: Parser<'a, saphyr_parser::StrInput<'a>>,
    entries: Vec<FileEntry>,
    /// The values that aliases can refer to.
    anchors: BTreeMap<usize, String>,
}

impl<'a> YamlReader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, usize), String> {
        let next = self.events.next().ok_or("the file ends too early")?;
        let (event, span): (_, Span) = next.map_err(|error| error.to_string())?;
        Ok((event, span.start.line()))
    }

    /// Reads a mapping and adds `prefix` to its names.
    fn mapping(&mut self, prefix: &str, depth: u32) -> Result<(), String> {
        loop {
            let (name, line) = match self.next()? {
                (Event::MappingEnd, _) => return Ok(()),
                (Event::Scalar(key, ..), line) => (format!("{prefix}{key}"), line),
                (_, line) => return Err(format!("line {line}: expected the name of a setting")),
            };
            let text = self.value(&name, depth)?.unwrap_or_default();
            self.entries.push(FileEntry { name: flag_name(&name).to_owned(), text, line });
        }
    }

    /// Reads the value of `name`; `None` at the end of a list. A group adds its own entries.
    fn value(&mut self, name: &str, depth: u32) -> Result<Option<String>, String> {
        let (event, line) = self.next()?;
        let (text, anchor) = match event {
            _ if depth > DEPTH_MAX => return Err(format!("line {line}: nested too deeply")),
            Event::SequenceEnd => return Ok(None),
            Event::Scalar(text, ScalarStyle::Plain, anchor, _) if NULLS.contains(&&*text) => {
                (String::new(), anchor)
            }
            Event::Scalar(text, _, anchor, _) => (text.trim_end().to_owned(), anchor),
            Event::SequenceStart(anchor, ..) => {
                let items = std::iter::from_fn(|| self.value(name, depth + 1).transpose());
                (items.collect::<Result<Vec<_>, _>>()?.join(","), anchor)
            }
            Event::MappingStart(..) => {
                self.mapping(&group_prefix(name), depth + 1)?;
                return Ok(Some(String::new()));
            }
            Event::Alias(anchor) => {
                let text = self.anchors.get(&anchor).cloned();
                return text
                    .map(Some)
                    .ok_or(format!("line {line}: aliases of groups are unsupported"));
            }
            _ => return Err(format!("line {line}: expected a value of {name:?}")),
        };
        if text.len() > VALUE_SIZE_MAX {
            return Err(format!("line {line}: the value has more than {VALUE_SIZE_MAX} bytes"));
        }
        self.anchors.insert(anchor, text.clone());
        Ok(Some(text))
    }
}

/// Returns the prefix that turns the names of a group into those of flags.
fn group_prefix(name: &str) -> String {
    let prefix = match name {
        "client-transport-security" => "",
        "peer-transport-security" => "peer-",
        "socket-options" => "socket-",
        "discovery-config" | "discovery-client" | "discovery-secure" | "discovery-auth" => {
            "discovery-"
        }
        unknown => return format!("{unknown}."),
    };
    prefix.to_owned()
}

/// Returns the name of a flag that has another one within its group.
fn flag_name(name: &str) -> &str {
    match name {
        "allowed-hostname" => "client-cert-allowed-hostname",
        "peer-allowed-cn" => "peer-cert-allowed-cn",
        "peer-allowed-hostname" => "peer-cert-allowed-hostname",
        "discovery-username" => "discovery-user",
        other => other,
    }
}

const NULLS: [&str; 4] = ["~", "null", "Null", "NULL"];

/// etcd's groups have three levels.
const DEPTH_MAX: u32 = 16;

/// Lists of aliases could otherwise grow exponentially.
const VALUE_SIZE_MAX: usize = 1 << 20;
