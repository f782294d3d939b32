//! JSON that can be read back, and a tree of it whose numbers keep all their digits.

mod losses;

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use self::losses::JsonLosses;
use super::malformed::{Malformed, fault};

/// Encodes a value, unless a part of it may not be read back.
pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, Malformed> {
    let (json, losses) = encode_with_losses(value)?;
    check_options(losses.option_count == 0)?;
    Ok(json)
}

/// Does the same, but accepts a `Some(None)` that the type reads back with a function of its own.
pub(crate) fn encode_readable<T>(value: &T) -> Result<Vec<u8>, Malformed>
where
    T: Serialize + DeserializeOwned,
{
    let (json, losses) = encode_with_losses(value)?;
    if losses.option_count > 0 {
        check_options(JsonLosses::of(&serde_json::from_slice::<T>(&json)?)? == losses)?;
    }
    Ok(json)
}

fn encode_with_losses(value: &impl Serialize) -> Result<(Vec<u8>, JsonLosses), Malformed> {
    let json = serde_json::to_vec(value)?;
    let mut losses = JsonLosses::default();
    if str::from_utf8(&json)?.contains("null") {
        losses = JsonLosses::of(value)?;
    }
    if losses.number_count > 0 {
        return Err(fault("JSON has no NaN and no infinite number"));
    }
    check_depth(&json)?;
    Ok((json, losses))
}

fn check_options(are_kept: bool) -> Result<(), Malformed> {
    if are_kept {
        return Ok(());
    }
    Err(fault("JSON would read `Some(None)` or `Some(())` back as `None`; use an enum instead"))
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JsonNode<'a> {
    Object(BTreeMap<String, Self>),
    Array(Vec<Self>),
    /// Any other value, as it is written.
    Scalar(&'a str),
}

impl<'a> JsonNode<'a> {
    pub(crate) fn parse(json: &'a [u8]) -> Result<Self, Malformed> {
        check_depth(json)?;
        Ok(Self::of(serde_json::from_slice(json)?)?)
    }

    fn of(raw: &'a RawValue) -> serde_json::Result<Self> {
        let text = raw.get();
        if text.starts_with('{') {
            let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
            let fields = fields.into_iter().map(|(name, raw)| Ok((name, Self::of(raw)?)));
            fields.collect::<Result<_, _>>().map(Self::Object)
        } else if text.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(text)?;
            items.into_iter().map(Self::of).collect::<Result<_, _>>().map(Self::Array)
        } else {
            Ok(Self::Scalar(text))
        }
    }

    /// Calls `change` with each node, after those within it.
    pub(crate) fn visit(&mut self, change: &impl Fn(&mut Self)) {
        match self {
            Self::Object(fields) => fields.values_mut().for_each(|it| it.visit(change)),
            Self::Array(items) => items.iter_mut().for_each(|it| it.visit(change)),
            Self::Scalar(_) => {}
        }
        change(self);
    }

    pub(crate) fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all scalars were parsed")
    }
}

impl Serialize for JsonNode<'_> {
    fn serialize<S: serde::Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Object(fields) => fields.serialize(out),
            Self::Array(items) => items.serialize(out),
            Self::Scalar(text) => serde_json::from_str::<&RawValue>(text)
                .map_err(serde::ser::Error::custom)?
                .serialize(out),
        }
    }
}

/// Returns an object or array with sorted fields, and without those that are `null`. Stored digests
/// depend on this form.
pub(crate) fn canonical_json(json: &[u8]) -> Option<Vec<u8>> {
    json.first().filter(|first| b"{[".contains(first) && json.contains(&b'{'))?;
    let mut node = JsonNode::parse(json).ok()?;
    node.visit(&|node| {
        if let JsonNode::Object(fields) = node {
            fields.retain(|_, value| *value != JsonNode::Scalar("null"));
        }
    });
    Some(node.to_json())
}

/// Refuses more levels than `serde_json` reads.
fn check_depth(json: &[u8]) -> Result<(), Malformed> {
    let mut depth = 0;
    let mut is_text = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_text = !is_text,
            b'{' | b'[' if !is_text => depth += 1,
            b'}' | b']' if !is_text => depth -= 1,
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err(fault(format!("it has more than {DEPTH_MAX} levels")));
        }
    }
    Ok(())
}

const DEPTH_MAX: i64 = 127;
