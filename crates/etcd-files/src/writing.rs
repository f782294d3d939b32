//! Writes a snapshot of etcd.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, Write};

use prost::Message;
use quorate_kv_api::{Stored, StoredAuth};
use sha2::{Digest as _, Sha256};

use crate::bolt::writer::{BoltWriter, Layout};
use crate::schema::{self, Summary, encode_change, encode_revision};

/// Writes a snapshot that etcd can restore.
///
/// The start of the file depends on its size. So pass all records to [`Self::measuring`] first, and
/// then records of the same sizes to [`Self::new`].
pub struct SnapshotWriter<W> {
    database: BoltWriter<HashWriter<W>>,
    /// The layout that the file was begun with; `None` while it is measured.
    announced: Option<Layout>,
    /// The index of the current bucket in [`STREAMED`].
    bucket: usize,
    own_rows: u64,
}

impl SnapshotWriter<io::Sink> {
    /// Creates a writer that only computes the [`Layout`].
    pub fn measuring() -> Self {
        let out = HashWriter { out: io::sink(), sum: None };
        let database = BoltWriter::new(out, Layout::default()).expect("a sink never fails");
        Self { database, announced: None, bucket: 0, own_rows: 0 }
    }
}

impl<W: Write> SnapshotWriter<W> {
    /// Begins a file. Its writes are short, so `out` should have a buffer.
    ///
    /// # Errors
    ///
    /// The error of `out`.
    pub fn new(out: W, layout: Layout) -> io::Result<Self> {
        let database = BoltWriter::new(HashWriter { out, sum: Some(Sha256::new()) }, layout)?;
        Ok(Self { database, announced: Some(layout), bucket: 0, own_rows: 0 })
    }

    /// Adds a record. Changes come first, by revision. Then come leases, by their id as an unsigned
    /// number, and then Quorate's own rows.
    ///
    /// # Errors
    ///
    /// The error of the writer.
    pub fn add(&mut self, record: &Stored) -> io::Result<()> {
        let (bucket, (key, value)) = match record {
            Stored::Change(change) => (0, encode_change(change)),
            Stored::Lease(lease) => (1, (lease.id.to_be_bytes().to_vec(), lease.encode_to_vec())),
            Stored::Row(row) => {
                self.own_rows += 1;
                (2, (self.own_rows.to_be_bytes().to_vec(), row.encode_to_vec()))
            }
        };
        self.end_buckets_before(bucket)?;
        self.database.put(&key, &value)
    }

    /// Writes the remaining buckets and the checksum, and flushes the writer.
    ///
    /// # Errors
    ///
    /// The error of the writer; [`io::ErrorKind::InvalidInput`] if the records differ from those
    /// that were measured. The file then has no checksum.
    pub fn finish(mut self, summary: &Summary) -> io::Result<Layout> {
        self.end_buckets_before(STREAMED.len())?;
        self.write_meta(summary)?;
        self.write_auth(&summary.auth)?;
        let database = &mut self.database;
        let alarms: BTreeSet<_> = summary.alarms.iter().map(Message::encode_to_vec).collect();
        alarms.iter().try_for_each(|alarm| database.put(alarm, &[]))?;
        database.end_bucket(schema::ALARMS)?;
        if let Some(origin) = summary.origin {
            database.put(schema::ORIGIN, &origin.encode_to_vec())?;
        }
        database.end_bucket(schema::OWN_META)?;
        // A restore gives the database its members.
        for empty in [schema::MEMBERS, schema::REMOVED_MEMBERS, schema::CLUSTER] {
            database.end_bucket(empty)?;
        }
        let (HashWriter { mut out, sum }, layout) = self.database.finish()?;
        if self.announced.is_some_and(|announced| announced != layout) {
            let detail = "the records differ from the measured ones";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, detail));
        }
        if let Some(sum) = sum {
            out.write_all(&sum.finalize())?;
        }
        out.flush()?;
        Ok(layout)
    }

    fn end_buckets_before(&mut self, next: usize) -> io::Result<()> {
        assert!(next >= self.bucket, "a record of {} comes too late", STREAMED[next]);
        for name in &STREAMED[self.bucket..next] {
            self.database.end_bucket(name)?;
        }
        self.bucket = next;
        Ok(())
    }

    fn write_meta(&mut self, summary: &Summary) -> io::Result<()> {
        let origin = summary.origin.unwrap_or_default();
        // With this record and the term, etcd 3.6 takes the database for one of etcd 3.5.
        self.database.put(schema::CONF_STATE, br#"{"voters":[1],"auto_leave":false}"#)?;
        self.database.put(schema::APPLIED_INDEX, &origin.index.max(1).to_be_bytes())?;
        if let Some(revision) = summary.compact_revision {
            self.database.put(schema::FINISHED_COMPACTION, &encode_revision(revision, 0))?;
            self.database.put(schema::SCHEDULED_COMPACTION, &encode_revision(revision, 0))?;
        }
        self.database.put(schema::APPLIED_TERM, &origin.term.max(1).to_be_bytes())?;
        self.database.end_bucket(schema::META)
    }

    fn write_auth(&mut self, auth: &StoredAuth) -> io::Result<()> {
        let database = &mut self.database;
        database.put(schema::AUTH_ENABLED, &[auth.is_enabled.into()])?;
        database.put(schema::AUTH_REVISION, &auth.revision.max(1).to_be_bytes())?;
        database.end_bucket(schema::AUTH)?;
        for user in &auth.users {
            database.put(user.name.as_bytes(), &user.encode_to_vec())?;
        }
        database.end_bucket(schema::USERS)?;
        for role in &auth.roles {
            database.put(role.name.as_bytes(), &role.encode_to_vec())?;
        }
        database.end_bucket(schema::ROLES)
    }
}

impl<W> fmt::Debug for SnapshotWriter<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotWriter").field("layout", &self.announced).finish_non_exhaustive()
    }
}

/// Computes the SHA-256 of what is written, unless the file is only measured.
struct HashWriter<W> {
    out: W,
    sum: Option<Sha256>,
}

impl<W: Write> Write for HashWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        if let Some(sum) = &mut self.sum {
            sum.update(&bytes[..written]);
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// The buckets of [`Stored`] records, in their order.
const STREAMED: [&str; 3] = [schema::KEYS, schema::LEASES, schema::OWN_ROWS];
