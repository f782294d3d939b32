//! The results that the state keeps for receipts and for idempotency keys.
//!
//! For the crates of this workspace; applications must not use this module.

use bytes::Bytes;
use quorate_types::codec::{Output, Record};
use quorate_types::positional::Wire;
use quorate_types::since;

use crate::bookkeeping;
use crate::extended::ReceiptKey;

/// The start of the keys with the results of users. It sorts before the keys that are usually
/// granted.
pub const OWNED_PREFIX: &str = "!quorate/results/";

/// Appends a result as all members of a cluster version encode it.
pub fn append(result: &(impl Record + Wire), cluster_version: u32, out: &mut Vec<u8>) {
    match cluster_version {
        ..since::OWNED_RESULTS => result.put(out),
        _ => result.write_fields(&mut Output::stored(out)),
    }
}

impl ReceiptKey {
    /// Returns the start of a kept result: the digest, and the canonical one in a form that release
    /// 0.1.2 skips before JSON.
    pub fn stamp(&self, with_canonical: bool) -> Vec<u8> {
        let canonical = self.canonical.as_deref().filter(|_| with_canonical).map(as_blanks);
        [&self.digest[..], &canonical.unwrap_or_default()].concat()
    }

    /// Returns the result in a kept value, unless that belongs to another request.
    pub fn result_in<'a>(&self, value: &'a [u8], with_canonical: bool) -> Option<&'a [u8]> {
        let (digest, rest) = bookkeeping::unmarked(value).split_at_checked(self.digest.len())?;
        if !with_canonical {
            return (digest == self.digest).then_some(rest);
        }
        let canonical = self.canonical.as_ref().unwrap_or(&self.digest);
        let own = as_blanks(canonical);
        let stored = rest.split_at_checked(own.len()).filter(|_| rest.starts_with(&own[..1]));
        let (blanks, result) = stored.unwrap_or((&[], rest));
        (digest == self.digest || digest == canonical || blanks == own).then_some(result)
    }
}

/// Returns a carriage return, and 64 bits of a digest as white space.
fn as_blanks(digest: &[u8]) -> Vec<u8> {
    let digits = digest.iter().take(8).flat_map(|byte| [6, 4, 2, 0].map(|shift| byte >> shift & 3));
    [0].into_iter().chain(digits).map(|digit| b"\r\n\t "[usize::from(digit)]).collect()
}

/// Returns the value that stands in an idempotency key for a result below [`OWNED_PREFIX`]. It has
/// the size of the result, so that the limits of the key's prefix count that. A worker of release
/// 0.1.2 takes it for the result of another request, and so does not repeat this one.
pub fn stand_in(size: usize) -> Bytes {
    bookkeeping::marked(vec![0; size.max(NO_DIGEST.len())])
}

/// Returns whether a value is a [`stand_in`].
pub fn is_stand_in(value: &[u8]) -> bool {
    value.starts_with(&NO_DIGEST) && bookkeeping::is_marked(value)
}

/// Returns whether a result in an idempotency key is known to be that of the application. After the
/// digest, it begins with white space: a blank before JSON, or the tag of the header in protobuf.
/// No result of release 0.1.2 does.
pub fn is_of_application(value: &[u8]) -> bool {
    value.get(NO_DIGEST.len()).is_some_and(u8::is_ascii_whitespace)
}

const NO_DIGEST: [u8; 20] = [0; 20];
