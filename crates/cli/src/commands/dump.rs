//! `dump`: the keys and values of one revision as JSON lines.

use std::path::Path;

use quorate::history::At;
use quorate::repair::Inspection;
use quorate::{KeyValue, backup};
use quorate_kv_api::RangeRequest;
use quorate_mvcc::Reader;
use serde_json::Value;

use super::archive;
use super::inspect::{attributes, for_each_page, with_prefix};
use super::keys::internal::{KeyFilter, KeyLookup};
use super::keys::{bytes_of, chosen_range, exists};
use crate::arguments::data::Dump;
use crate::direct;
use crate::failure::Failure;
use crate::report::{Field, Output};
use crate::source::{Kind, OpenSource, Scratch, frugal};
use crate::terminal::json_line;

struct Writer<'a> {
    arguments: &'a Dump,
    filter: KeyFilter,
    out: &'a mut Output,
}

pub(super) fn run(arguments: &Dump, scratch: &Scratch, out: &mut Output) -> Result<(), Failure> {
    let mut writer = Writer { arguments, filter: KeyFilter::new(arguments.keys.internal), out };
    let path = &arguments.source;
    let text = path.to_string_lossy();
    let revision = if path.exists() && !is_archive_folder(path) {
        writer.of_files(path, scratch)?
    } else if !path.exists() && text.split(',').all(|part| direct::is_address(part.trim())) {
        writer.of_cluster(&text)?
    } else if path.exists() || text.contains("://") {
        writer.of_archive(&text, scratch)?
    } else {
        let failure = Failure::usage(format!("\"{text}\" is no HOST:PORT, URL, folder or file"));
        return Err(failure.advice("The source comes first, and then the prefix."));
    };
    writer.out.remark(&writer.filter.summary(revision))
}

/// Each of the first four writes the keys of a source, and returns their revision.
impl Writer<'_> {
    fn of_cluster(&mut self, addresses: &str) -> Result<i64, Failure> {
        let client = direct::connect(addresses, &self.arguments.access)?;
        let (range, revision) = chosen_range(&client, &self.arguments.keys)?;
        for kv in client.scan(range) {
            self.write(&kv?, &|key| exists(&client, key, revision))?;
        }
        Ok(revision)
    }

    fn of_archive(&mut self, location: &str, scratch: &Scratch) -> Result<i64, Failure> {
        let archive = archive::open(location, self.arguments.key_file.as_deref())?;
        let folder = scratch.folder()?;
        let config = frugal(&folder.path().join("data"));
        let until = self.arguments.keys.at;
        let restored = archive::restore(
            &archive,
            until,
            &config,
            backup::Restore::default().keeping_revisions(),
        )?;
        for warning in &restored.warnings {
            self.out.remark(warning)?;
        }
        self.of_reader(&Inspection::of_member(&config)?.reader(), restored.info.revision)
    }

    fn of_files(&mut self, path: &Path, scratch: &Scratch) -> Result<i64, Failure> {
        let source = OpenSource::new(path, Kind::of(path)?, scratch)?;
        let reader = source.content.reader();
        match self.arguments.keys.at {
            None => self.of_reader(&reader, reader.revision()),
            Some(At::Revision(revision)) => self.of_reader(&reader, revision),
            Some(_) => Err(Failure::usage("for a backup or a data folder, --at takes a revision")),
        }
    }

    fn of_reader(&mut self, reader: &Reader, revision: i64) -> Result<i64, Failure> {
        let prefix = bytes_of(self.arguments.keys.prefix.as_deref().unwrap_or_default());
        let request = RangeRequest { revision, ..with_prefix(prefix) };
        let exists = |key| {
            let mut is_found = false;
            for_each_page(reader, RangeRequest { revision, ..RangeRequest::key(key) }, |page| {
                is_found |= !page.is_empty();
                Ok(())
            })?;
            Ok(is_found)
        };
        for_each_page(reader, request, |page| {
            page.iter().try_for_each(|kv| self.write(kv, &exists))
        })?;
        Ok(revision)
    }

    fn write(&mut self, kv: &KeyValue, exists: KeyLookup<'_>) -> Result<(), Failure> {
        if self.filter.shows(kv, exists)? {
            self.out.line(&json_line(&to_json(kv)))
        } else {
            Ok(())
        }
    }
}

fn is_archive_folder(path: &Path) -> bool {
    path.is_dir() && Kind::of(path).is_err()
}

/// A value that is JSON keeps its own text, so that no number is rounded.
fn to_json(kv: &KeyValue) -> String {
    let is_json = serde_json::from_slice::<Value>(&kv.value).is_ok();
    let record = attributes(kv).with("is_json", is_json);
    if !is_json {
        return record.with_field("value", Field::Bytes(kv.value.clone())).to_json().to_string();
    }
    let object = record.to_json().to_string();
    let fields = object.strip_suffix('}').expect("a record is an object");
    format!("{fields},\"value\":{}}}", String::from_utf8_lossy(&kv.value))
}
