//! Writing of backups while the member is in use.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_mvcc::{SnapshotReader, StoreError};
use quorate_raft_node::driver::StopCause;
use quorate_types::{ByteSize, ClusterId};

use super::file::{BLOCK_SIZE_MAX, End, Head};
use super::{BackupError, BackupInfo};
use crate::bootstrap::config::{Config, Data};
use crate::client::Client;
use crate::member::Member;
use crate::member::node::Node;
use crate::operation::repair::{RepairError, Survivor};

/// Options of a backup. Start with [`Options::new`] and change what you need.
#[derive(Default)]
pub struct Options<'a> {
    rate_max: Option<ByteSize>,
    progress: Option<Box<dyn FnMut(u64, u64) + 'a>>,
}

impl<'a> Options<'a> {
    /// Creates options without a rate limit or a progress report.
    pub fn new() -> Self {
        Self::default()
    }

    /// Limits the write rate to about `bytes` per second, at least 1, to leave disk bandwidth to
    /// other work. The longer the backup takes, the longer the member keeps data that is deleted in
    /// the meantime.
    ///
    /// ```
    /// # use quorate::{ByteSize, backup};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let options = backup::Options::new().rate_max(ByteSize::mib(50));
    /// node.backup_source().write(Vec::new(), options)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn rate_max(mut self, bytes: ByteSize) -> Self {
        self.rate_max = Some(bytes);
        self
    }

    /// Calls `progress` after each block, with the number of bytes written and the maximum size of
    /// the file. At the end, both are equal.
    ///
    /// ```
    /// # use quorate::backup;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let options = backup::Options::new().progress(|done, all| println!("{done} of {all}"));
    /// node.backup_source().write(Vec::new(), options)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn progress(mut self, progress: impl FnMut(u64, u64) + 'a) -> Self {
        self.progress = Some(Box::new(progress));
        self
    }

    /// Returns how long to wait before the next block, given that `written` bytes were written in
    /// `elapsed`.
    fn early(&self, written: u64, elapsed: Duration) -> Duration {
        let Some(rate_max) = self.rate_max else { return Duration::ZERO };
        let seconds = written as f64 / rate_max.bytes().max(1) as f64;
        let due = Duration::try_from_secs_f64(seconds).unwrap_or(WAIT_MAX);
        due.saturating_sub(elapsed).min(WAIT_MAX)
    }

    fn tell(&mut self, done: u64, of: u64) {
        if let Some(progress) = &mut self.progress {
            progress(done, of.max(done));
        }
    }
}

impl std::fmt::Debug for Options<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("rate_max", &self.rate_max).finish_non_exhaustive()
    }
}

impl Node {
    /// Writes the whole state of this member, as of one moment, while the member remains in use. It
    /// works without a quorum, too. The backup includes all writes that this member has
    /// acknowledged; other members may be ahead.
    ///
    /// The call blocks until the backup is complete, which may take long. It does not sync the
    /// file; call `File::sync_all` before you rely on it. See [`backup`](crate::backup) for how to
    /// use the backup.
    ///
    /// ```
    /// # use quorate::backup;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut file = Vec::new();
    /// node.backup(&mut file)?;
    /// backup::verify(&file[..])?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`BackupError::Write`] if `writer` fails.
    /// - [`BackupError::Stopped`] if the member stops.
    /// - [`BackupError::Store`] if the state cannot be read.
    ///
    /// An incomplete backup is rejected when it is read.
    pub fn backup(&self, writer: impl Write) -> Result<BackupInfo, BackupError> {
        self.backup_source().write(writer, Options::new())
    }

    /// Returns a handle that writes backups on any thread. It does not keep the member open:
    /// closing the member aborts the backups in progress.
    ///
    /// ```
    /// # use quorate::backup;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let source = node.backup_source();
    /// let writing = std::thread::spawn(move || source.write(Vec::new(), backup::Options::new()));
    /// writing.join().unwrap()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn backup_source(&self) -> Source {
        self.operator.backup_source()
    }
}

/// Writes backups of one member. Created by [`Node::backup_source`].
///
/// ```
/// use quorate::{ByteSize, Config, MemoryData, Node, backup::Options};
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let source = node.backup_source();
/// let writing = std::thread::spawn(move || {
///     let options = Options::new().rate_max(ByteSize::mib(20));
///     let options = options.progress(|done, of| println!("{done} of {of} bytes"));
///     source.write(std::io::sink(), options)
/// });
/// assert_eq!(writing.join().unwrap()?.revision, 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Source {
    member: Arc<Member>,
    client: Client,
}

impl Source {
    pub(crate) fn new(member: &Arc<Member>, client: &Client) -> Self {
        Self { member: member.clone(), client: client.clone() }
    }

    /// Writes a backup as [`Node::backup`] does, with options.
    ///
    /// ```
    /// # use quorate::backup;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mut file = Vec::new();
    /// node.backup_source().write(&mut file, backup::Options::new())?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Node::backup`].
    pub fn write(
        &self,
        writer: impl Write,
        mut options: Options<'_>,
    ) -> Result<BackupInfo, BackupError> {
        // The state is held only while the consistent view is created and while a block is read: a
        // slow writer must not prevent the member from closing.
        let reader = self.member.reader().map_err(|_| self.stopped())?;
        let snapshot = reader.snapshot().map_err(BackupError::Store)?;
        let mut file = Writing::new(writer, self.member.cluster_id, &snapshot)?;
        let picture = self.member.store.lend(snapshot);
        drop(reader);
        let begun = self.client.now();
        let mut pacer = self.member.driver.pacer();
        loop {
            let block = picture.step(SnapshotReader::next_block).ok_or_else(|| self.stopped())?;
            let Some(block) = block.map_err(|failure| self.unreadable(failure))? else { break };
            file.put_block(&block, &mut options)?;
            let early = options.early(file.size, self.client.now().saturating_since(begun));
            if !early.is_zero() {
                self.client.after(early).wait().map_err(|_| self.stopped())?;
            }
            while early.is_zero()
                && let Some(end) = pacer.paused_until()
            {
                self.client.sleep(end.saturating_since(self.client.now()));
            }
            if self.member.stop_error().is_some() {
                return Err(self.stopped());
            }
        }
        file.finish(&mut options)
    }

    /// Reports damage also to the background maintenance, which notifies all members.
    fn unreadable(&self, failure: StoreError) -> BackupError {
        if let Ok(reader) = self.member.reader() {
            reader.note(&failure);
        }
        BackupError::Store(failure)
    }

    fn stopped(&self) -> BackupError {
        BackupError::Stopped(self.member.driver.stop_cause().unwrap_or(StopCause::Closed))
    }
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Source({:?})", self.member.name)
    }
}

/// Writes a backup of a member that is not running, with everything that it knows to be committed.
///
/// Use [`Node::backup`] for a running member. If the member was killed, other members of its
/// cluster may have committed more than it knows.
///
/// ```
/// use quorate::backup::{self, Options};
/// use quorate::{Config, MemoryData, Node};
/// let data = MemoryData::new();
/// let node = Node::open(Config::in_memory(&data))?;
/// let revision = node.put("k", "v").wait()?.header.revision;
/// node.close().wait()?;
/// assert_eq!(backup::save(&data, std::io::sink(), Options::new())?.revision, revision);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// - [`RepairError::Backup`] with [`BackupError::Write`] if `writer` fails, or with
///   [`BackupError::Store`].
/// - [`RepairError::Open`], [`RepairError::Recovery`], [`RepairError::Store`] or
///   [`RepairError::Log`] if the data cannot be opened or read.
pub fn save(
    data: impl Into<Data>,
    writer: impl Write,
    mut options: Options<'_>,
) -> Result<BackupInfo, RepairError> {
    let mut survivor = Survivor::open(&Config::with_data(data.into()))?;
    survivor.apply_through(survivor.commit)?;
    let mut snapshot = survivor.store.snapshot()?;
    let mut file = Writing::new(writer, survivor.data.identity.cluster_id, &snapshot)?;
    let begun = std::time::Instant::now();
    while let Some(block) = snapshot.next_block()? {
        file.put_block(&block, &mut options)?;
        std::thread::sleep(options.early(file.size, begun.elapsed()));
    }
    Ok(file.finish(&mut options)?)
}

/// No block takes longer at a sensible rate.
const WAIT_MAX: Duration = Duration::from_secs(86_400);

/// A backup file that is being written.
struct Writing<W> {
    writer: W,
    head: Head,
    /// The maximum size of the file in bytes.
    bound: u64,
    blocks: u64,
    size: u64,
    /// The CRC-32C of all bytes so far.
    sum: u32,
}

impl<W: Write> Writing<W> {
    fn new(
        writer: W,
        cluster_id: ClusterId,
        snapshot: &SnapshotReader,
    ) -> Result<Self, BackupError> {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let head = Head {
            cluster_id,
            revision: snapshot.revision(),
            applied: snapshot.position(),
            made_at: since.as_secs(),
        };
        let bound = snapshot.size_max().map_err(BackupError::Store)?;
        Ok(Self { writer, head, bound, blocks: 0, size: 0, sum: 0 })
    }

    fn put_block(&mut self, block: &[u8], options: &mut Options<'_>) -> Result<(), BackupError> {
        let size = u32::try_from(block.len()).ok().filter(|size| *size <= SIZE_MAX);
        let size = size.expect("a block has one row more than fits, and rows are bounded");
        // Not earlier, while the state of the member is held.
        if self.blocks == 0 {
            self.put(&self.head.encode())?;
        }
        self.put(&size.to_be_bytes())?;
        self.put(block)?;
        self.blocks += 1;
        options.tell(self.size, self.bound);
        Ok(())
    }

    fn finish(mut self, options: &mut Options<'_>) -> Result<BackupInfo, BackupError> {
        let end = End { blocks: self.blocks, size: self.size };
        self.put(&[0; 4])?;
        self.put(&end.encode(self.sum))?;
        let flushed = self.writer.flush();
        flushed.map_err(|error| self.failed(error))?;
        options.tell(self.size, self.size);
        Ok(self.head.info(self.size))
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        let written = self.writer.write_all(bytes);
        written.map_err(|error| self.failed(error))?;
        self.size += bytes.len() as u64;
        self.sum = crc32c::crc32c_append(self.sum, bytes);
        Ok(())
    }

    fn failed(&self, error: io::Error) -> BackupError {
        BackupError::Write { offset: self.size, cause: Arc::new(error) }
    }
}

const SIZE_MAX: u32 = BLOCK_SIZE_MAX.bytes() as u32;
