//! Parses an input that is one JSON document.

use std::collections::BTreeMap;
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::value::RawValue;

use super::line::{Line, Reason, json_entry, json_value};

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Returns the entries of a document, each with its text; `None` if the input consists of lines.
pub(super) fn parse(text: &[u8]) -> io::Result<Option<Vec<(Line, &str)>>> {
    let document = match serde_json::from_slice::<&RawValue>(text) {
        Ok(document) => document,
        Err(error) if begins_as_document(text) => {
            return Err(io::Error::other(format!("broken JSON: {error}")));
        }
        Err(_) => return Ok(None),
    };
    if document.get().starts_with('[') {
        return items(document, |text| Line::of(json_entry(text))).map(Some);
    }
    let Ok(fields) = serde_json::from_str::<Fields<'_>>(document.get()) else { return Ok(None) };
    if fields.get("header").is_some_and(|header| header.get().contains("\"revision\"")) {
        let entries = fields.get("kvs").map(|kvs| items(kvs, |text| Line::of(etcdctl_entry(text))));
        return entries.unwrap_or(Ok(Vec::new())).map(Some);
    }
    if fields.contains_key("key") && fields.contains_key("value") {
        return Ok(Some(vec![(Line::of(json_entry(document.get())), document.get())]));
    }
    let entries = fields
        .into_iter()
        .map(|(key, value)| (Line::of(json_value(value).map(|value| (key, value))), value.get()));
    Ok(Some(entries.collect()))
}

/// Returns whether the first line cannot be an entry, and only makes sense in a document.
fn begins_as_document(text: &[u8]) -> bool {
    let first = super::lines::split(text.trim_ascii_start()).next().unwrap_or_default();
    matches!(first.trim_ascii_end(), b"[" | b"{") || first.starts_with(b"[{\"")
}

fn items(array: &RawValue, parse: fn(&str) -> Line) -> io::Result<Vec<(Line, &str)>> {
    let items: Vec<&RawValue> = serde_json::from_str(array.get())?;
    Ok(items.into_iter().map(|item| (parse(item.get()), item.get())).collect())
}

/// Parses an entry of `etcdctl get -w json`, which omits empty values.
fn etcdctl_entry(text: &str) -> Result<(Vec<u8>, Vec<u8>), Reason> {
    let fields: Fields<'_> = serde_json::from_str(text).map_err(|_| Reason::NoJsonKey)?;
    let decode = |name: &str| match fields.get(name) {
        Some(value) => BASE64.decode(json_value(value)?).map_err(|_| Reason::InvalidBase64),
        None => Ok(Vec::new()),
    };
    Ok((decode("key")?, decode("value")?))
}
