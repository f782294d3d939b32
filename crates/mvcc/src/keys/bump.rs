//! The record that `etcdutl snapshot restore --bump-revision` leaves in etcd's history.
//!
//! It has a revision, but no key. No compaction removes it, except that of a later bump, and it is
//! part of `HashKV`. An imported store keeps its revision, so that its hash stays that of etcd.

use bytes::Bytes;
use quorate_storage::View;

use crate::keys::record::Revision;
use crate::tables::codec::Decoder;
use crate::{META, StoreError};

/// The key in the table `meta`.
pub(crate) const BUMP_KEY: &[u8] = b"bump";

const BUMP_VERSION: u8 = 1;

pub(crate) fn encode(revision: i64) -> Bytes {
    [&[BUMP_VERSION][..], &revision.to_be_bytes()].concat().into()
}

pub(crate) fn decode(record: &[u8]) -> Result<Revision, StoreError> {
    let decode = || {
        let mut decoder = Decoder::new(record);
        decoder.version(BUMP_VERSION)?;
        let main = decoder.i64()?;
        decoder.end()?;
        if main > 0 { Ok(Revision::new(main, 0)) } else { Err("revision is out of range") }
    };
    decode().map_err(|detail| StoreError::corrupt(META, BUMP_KEY, detail))
}

/// Returns the revision of the record, if the store has one.
pub(crate) fn read(view: &dyn View) -> Result<Option<Revision>, StoreError> {
    view.get(META, BUMP_KEY)?.map(|record| decode(&record)).transpose()
}
