//! The ranges of keys that a visitor may read. Pages ask only for those, instead of being refused.

use bytes::Bytes;
use quorate::auth::Permission;
use quorate::history::Keys;
use quorate::{Range, Watch};
use quorate_kv_api::{key_after, prefix_end};

use super::failure::Failure;
use super::visitor::Visitor;

/// A range of keys that is not empty.
#[derive(PartialEq, Debug)]
pub(super) struct Span {
    start: Bytes,
    /// `None` if it has no end.
    end: Option<Bytes>,
}

impl Span {
    pub(super) fn key(key: &Bytes) -> Self {
        Self { start: key.clone(), end: Some(key_after(key)) }
    }

    fn prefix(prefix: &Bytes) -> Self {
        Self { start: prefix.clone().max(LOWEST_KEY), end: end_of(prefix) }
    }

    fn of(permission: &Permission) -> Self {
        let end = match &permission.range_end[..] {
            b"" => Some(key_after(&permission.key)),
            b"\0" => None,
            _ => Some(permission.range_end.clone()),
        };
        Self { start: permission.key.clone(), end }
    }

    /// Returns the part from `start` on.
    pub(super) fn from(&self, start: &Bytes) -> Option<Self> {
        let start = start.max(&self.start).clone();
        let has_keys = self.end.as_ref().is_none_or(|end| start < end);
        has_keys.then(|| Self { start, end: self.end.clone() })
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.start <= key && self.end.as_ref().is_none_or(|end| *key < *end)
    }

    pub(super) fn range(&self) -> Range {
        Range::between(self.start.clone(), self.range_end()).local()
    }

    pub(super) fn keys(&self) -> Keys {
        Keys::between(self.start.clone(), self.range_end())
    }

    pub(super) fn watch(&self) -> Watch {
        Watch::between(self.start.clone(), self.range_end())
    }

    fn range_end(&self) -> Bytes {
        self.end.clone().unwrap_or(LOWEST_KEY)
    }
}

/// Returns the parts of a prefix that the visitor may read, ascending and with gaps between.
pub(super) fn readable_spans(visitor: &Visitor, prefix: &Bytes) -> Vec<Span> {
    let whole = Span::prefix(prefix);
    match &visitor.readable {
        Some(permissions) => intersect(&whole, permissions),
        None => vec![whole],
    }
}

/// Returns the readable parts of a prefix, or else all of it, so that the member says why not.
pub(super) fn requested_spans(visitor: &Visitor, prefix: &Bytes) -> Vec<Span> {
    let readable = readable_spans(visitor, prefix);
    if readable.is_empty() { vec![Span::prefix(prefix)] } else { readable }
}

pub(super) fn may_read_prefix(visitor: &Visitor, prefix: &Bytes) -> bool {
    readable_spans(visitor, prefix) == [Span::prefix(prefix)]
}

/// Lets the member confirm that the visitor may still read all its spans. That follows each read
/// with the rights of the gateway, whose result is filtered by them.
pub(super) async fn confirm_rights(visitor: &Visitor) -> Result<(), Failure> {
    for span in readable_spans(visitor, &Bytes::new()) {
        visitor.client.range(span.range().limit(1).keys_only().without_count()).await?;
    }
    Ok(())
}

fn intersect(whole: &Span, permissions: &[Permission]) -> Vec<Span> {
    let mut permitted: Vec<Span> = permissions.iter().map(Span::of).collect();
    permitted.sort_by(|left, right| left.start.cmp(&right.start));
    let mut parts: Vec<Span> = Vec::new();
    let mut position = whole.start.clone();
    for Span { start, end } in permitted {
        let end = [end, whole.end.clone()].into_iter().flatten().min();
        let Some(part) = (Span { start, end }).from(&position) else { continue };
        let end = part.end.clone();
        match parts.last_mut() {
            Some(last) if last.end.as_ref() == Some(&part.start) => last.end = part.end,
            _ => parts.push(part),
        }
        let Some(end) = end else { break };
        position = end;
    }
    parts
}

/// Returns the first key after all keys with a prefix; `None` if there is no such key.
pub(super) fn end_of(prefix: &[u8]) -> Option<Bytes> {
    Some(prefix_end(prefix)).filter(|end| *end != LOWEST_KEY)
}

/// As the end of a range, it stands for no end.
const LOWEST_KEY: Bytes = Bytes::from_static(b"\0");

#[cfg(test)]
mod tests {
    use quorate::auth::Access::Read;

    use super::*;

    fn span(start: &'static str, end: Option<&'static str>) -> Span {
        Span { start: start.into(), end: end.map(Bytes::from) }
    }

    #[test]
    fn permissions_are_cut_to_the_prefix_and_do_not_overlap() {
        let permissions = [
            Permission::between("bx", "\0", Read),
            Permission::between("a", "bc", Read),
            Permission::key("bb", Read),
            Permission::key("bd", Read),
            Permission::prefix("z", Read),
        ];
        let expected = [span("b", Some("bc")), span("bd", Some("bd\0")), span("bx", Some("c"))];
        assert_eq!(intersect(&span("b", Some("c")), &permissions), expected);
        assert_eq!(intersect(&span("y", None), &permissions), [span("y", None)]);
    }
}
