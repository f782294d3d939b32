//! Detection of keys that one branch of a transaction writes twice.

use std::collections::{BTreeMap, BTreeSet};

use crate::{DeleteRangeRequest, KeySpan, KvError, OpRequest, RequestOp};

/// Refuses a branch that puts a key twice or puts and deletes it, as etcd's `checkIntervals` does.
///
/// At each level, deletions are collected first, then nested transactions in order, then puts. An
/// earlier nested put therefore does not conflict with a deletion in a later nested transaction,
/// and the two branches of one nested transaction may put the same key.
///
/// # Errors
///
/// [`KvError::DuplicateKey`].
pub(crate) fn check_branch(ops: &[RequestOp]) -> Result<(), KvError> {
    if ops.len() < 2 && !matches!(ops, [RequestOp { request: Some(OpRequest::Txn(_)) }]) {
        return Ok(());
    }
    collect(ops).map(|_| ())
}

/// The keys that a branch puts and deletes, nested transactions included.
#[derive(Default)]
struct WriteSet<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletions: SpanSet<'a>,
}

impl<'a> WriteSet<'a> {
    /// Adds a put that must not overlap a deletion. The caller has checked the other puts.
    fn put(&mut self, key: &'a [u8]) -> Result<(), KvError> {
        if self.deletions.contains(key) {
            return Err(KvError::DuplicateKey);
        }
        self.puts.insert(key);
        Ok(())
    }
}

fn collect(ops: &[RequestOp]) -> Result<WriteSet<'_>, KvError> {
    let mut written = WriteSet::default();
    for op in ops {
        if let Some(OpRequest::DeleteRange(request)) = &op.request {
            written.deletions.insert(request);
        }
    }
    for op in ops {
        let Some(OpRequest::Txn(nested)) = &op.request else { continue };
        let success = collect(&nested.success)?;
        let failure = collect(&nested.failure)?;
        for &key in &success.puts {
            if written.puts.contains(key) {
                return Err(KvError::DuplicateKey);
            }
        }
        for &key in &failure.puts {
            // Only one of the two branches is executed.
            if written.puts.contains(key) && !success.puts.contains(key) {
                return Err(KvError::DuplicateKey);
            }
        }
        for key in success.puts.into_iter().chain(failure.puts) {
            written.put(key)?;
        }
        written.deletions.union(success.deletions);
        written.deletions.union(failure.deletions);
    }
    for op in ops {
        let Some(OpRequest::Put(request)) = &op.request else { continue };
        if written.puts.contains(&request.key[..]) {
            return Err(KvError::DuplicateKey);
        }
        written.put(&request.key)?;
    }
    Ok(written)
}

/// A set of keys, stored as single keys and as ranges.
#[derive(Default)]
struct SpanSet<'a> {
    keys: BTreeSet<&'a [u8]>,
    /// Maps the start of each range to its end. Ranges neither overlap nor touch, so only the last
    /// range that starts at or before a key can contain it.
    ranges: BTreeMap<&'a [u8], &'a [u8]>,
}

impl<'a> SpanSet<'a> {
    fn insert(&mut self, request: &'a DeleteRangeRequest) {
        match request.span() {
            KeySpan::Key(_) => {
                self.keys.insert(&request.key);
            }
            // etcd treats this as a range that ends before it starts, which contains no key.
            KeySpan::From(_) => {}
            KeySpan::Range { .. } => self.insert_range(&request.key, &request.range_end),
        }
    }

    fn insert_range(&mut self, mut start: &'a [u8], mut end: &'a [u8]) {
        if end <= start {
            return;
        }
        if let Some((&before, &before_end)) = self.ranges.range(..=start).next_back()
            && before_end >= start
        {
            start = before;
            end = end.max(before_end);
        }
        while let Some((&next, &next_end)) = self.ranges.range(start..=end).next() {
            end = end.max(next_end);
            self.ranges.remove(next);
        }
        self.ranges.insert(start, end);
    }

    fn union(&mut self, other: Self) {
        self.keys.extend(other.keys);
        for (start, end) in other.ranges {
            self.insert_range(start, end);
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.keys.contains(key)
            || self.ranges.range(..=key).next_back().is_some_and(|(_, &end)| key < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PutRequest, TxnRequest};

    fn put(key: &'static str) -> RequestOp {
        PutRequest::new(key, "v").into()
    }

    fn delete(key: &'static str, end: &'static str) -> RequestOp {
        DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false }.into()
    }

    fn txn(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
        TxnRequest { compare: vec![], success, failure }.into()
    }

    #[test]
    fn branches_without_duplicate_keys_are_accepted() {
        for ops in [
            vec![put("a"), put("b")],
            vec![delete("a", ""), delete("a", ""), delete("a", "z")],
            vec![delete("a", "c"), put("c")],
            vec![delete("b", "a"), put("b")],
            vec![delete("a", "\0"), put("b")],
            vec![txn(vec![put("a")], vec![put("a")])],
            vec![txn(vec![put("a")], vec![]), txn(vec![delete("a", "")], vec![])],
            vec![txn(vec![delete("a", "")], vec![put("a")])],
        ] {
            assert_eq!(check_branch(&ops), Ok(()), "{ops:?}");
        }
    }

    #[test]
    fn branches_with_duplicate_keys_are_refused() {
        for ops in [
            vec![put("a"), put("a")],
            vec![put("a"), delete("a", "")],
            vec![delete("a", ""), put("a")],
            vec![delete("a", "c"), delete("c", "e"), put("d")],
            vec![delete("a", "z"), delete("b", "c"), put("x")],
            vec![delete("c", "e"), delete("a", "d"), put("d")],
            vec![put("a"), txn(vec![put("a")], vec![])],
            vec![put("a"), txn(vec![], vec![put("a")])],
            vec![txn(vec![put("a")], vec![]), txn(vec![], vec![put("a")])],
            vec![txn(vec![delete("a", "")], vec![]), txn(vec![put("a")], vec![])],
            vec![txn(vec![put("a")], vec![]), delete("a", "")],
            vec![txn(vec![txn(vec![put("a"), put("a")], vec![])], vec![])],
        ] {
            assert_eq!(check_branch(&ops), Err(KvError::DuplicateKey), "{ops:?}");
        }
    }
}
