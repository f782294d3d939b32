//! JSON whose numbers keep all their digits.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use super::malformed::Malformed;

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

impl serde::Serialize for JsonNode<'_> {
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
pub(crate) fn check_depth(json: &[u8]) -> Result<(), Malformed> {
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
            return Err(format!("it has more than {DEPTH_MAX} levels").into());
        }
    }
    Ok(())
}

const DEPTH_MAX: i64 = 127;
