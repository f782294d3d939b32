//! Writing of backups while the member is in use.

use std::io::{self, Write};
use std::sync::Arc;

use quorate_mvcc::{Exporter, Reader, SnapshotReader, StoreError};
use quorate_raft_node::driver::{Pacer, StopCause};
use quorate_types::{ClusterId, Instant};

use super::file::{BLOCK_SIZE_MAX, End, Head};
use super::{BackupError, BackupInfo, Format, Options};
use crate::client::Client;
use crate::config::{Config, Data};
use crate::member::Member;
use crate::member::node::Node;
use crate::member::open_store::OpenRead;
use crate::member::operator::Operator;
use crate::tools::migration::exporting::{ExportSource, export};
use crate::tools::repair::{RepairError, Survivor};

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

impl Operator {
    /// Returns a handle that writes backups; see [`Node::backup_source`].
    pub fn backup_source(&self) -> Source {
        Source { member: self.member.clone(), client: self.client.clone() }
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
        options: Options<'_>,
    ) -> Result<BackupInfo, BackupError> {
        match options.format {
            Format::Quorate => self.write_view(&self.view()?, writer, options),
            Format::Etcd => self.export(writer, options),
        }
    }

    /// Returns the state as of now. It is held only while a block is read, because a slow writer
    /// must not prevent the member from closing.
    pub(crate) fn view(&self) -> Result<BackupView, BackupError> {
        let reader = self.member.reader().map_err(|_| self.stopped())?;
        let snapshot = reader.snapshot().map_err(BackupError::Store)?;
        let (head, bound) = describe(self.member.cluster_id, &snapshot)?;
        let origin = Some(reader.members().generation().origin).filter(|origin| *origin != 0);
        let origin = origin.unwrap_or(head.cluster_id.get());
        Ok(BackupView { head, origin, bound, blocks: self.member.store.lend(snapshot) })
    }

    pub(crate) fn write_view(
        &self,
        view: &BackupView,
        writer: impl Write,
        mut options: Options<'_>,
    ) -> Result<BackupInfo, BackupError> {
        let mut pace = self.pace();
        let mut file = BackupWriter::new(writer, view.head, view.bound);
        while let Some(block) = self.step(&view.blocks, SnapshotReader::next_block)? {
            file.put_block(&block, &mut options)?;
            pace.wait(&options, file.size)?;
        }
        file.finish(&mut options).inspect(|info| self.member.repairs.note_backup(info))
    }

    fn export(
        &self,
        writer: impl Write,
        mut options: Options<'_>,
    ) -> Result<BackupInfo, BackupError> {
        let reader = self.member.reader().map_err(|_| self.stopped())?;
        let exporter = self.member.store.lend(reader.exporter().map_err(BackupError::Store)?);
        drop(reader);
        let mut source = LiveExport { exporter, pace: self.pace(), options: &mut options };
        let info = export(&mut source, self.member.cluster_id, writer)?;
        drop(source);
        options.report(info.size, info.size);
        self.member.repairs.note_backup(&info);
        Ok(info)
    }

    fn pace(&self) -> Pace<'_> {
        Pace { source: self, begun: self.client.now(), pacer: self.member.driver.pacer() }
    }

    fn step<W, T>(
        &self,
        work: &OpenRead<W>,
        step: impl FnOnce(&mut W) -> Result<T, StoreError>,
    ) -> Result<T, BackupError> {
        work.step(step).ok_or_else(|| self.stopped())?.map_err(|failure| self.unreadable(failure))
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

/// The state of a running member at one moment.
pub(crate) struct BackupView {
    pub(crate) head: Head,
    /// The first cluster that had these data. Each start from an archive makes a new one.
    pub(crate) origin: u64,
    bound: u64,
    blocks: OpenRead<SnapshotReader>,
}

/// The pauses of a backup of a running member.
struct Pace<'a> {
    source: &'a Source,
    begun: Instant,
    pacer: Pacer,
}

impl Pace<'_> {
    /// Waits for the rate limit, or else while the member's writes need the machine.
    fn wait(&mut self, options: &Options<'_>, written: u64) -> Result<(), BackupError> {
        let Source { member, client } = self.source;
        let early = options.early(written, client.now().saturating_since(self.begun));
        if !early.is_zero() {
            client.after(early).wait().map_err(|_| self.source.stopped())?;
        }
        // A cluster that refuses commands may be waiting for this backup.
        let yields =
            early.is_zero() && !member.reader().is_ok_and(|it| member.may_be_outdated(&it));
        while yields && let Some(end) = self.pacer.paused_until() {
            client.sleep(end.saturating_since(client.now()));
        }
        member.stop_error().map_or(Ok(()), |_| Err(self.source.stopped()))
    }
}

/// The export of a running member.
struct LiveExport<'a, 'o> {
    exporter: OpenRead<Exporter>,
    pace: Pace<'a>,
    options: &'a mut Options<'o>,
}

impl ExportSource for LiveExport<'_, '_> {
    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut Exporter) -> Result<T, StoreError>,
    ) -> Result<T, BackupError> {
        self.pace.source.step(&self.exporter, read)
    }

    fn stepped(&mut self, written: u64, size: Option<u64>) -> Result<(), BackupError> {
        if let Some(size) = size {
            self.options.report(written, size);
        }
        self.pace.wait(self.options, written)
    }
}

/// The export of a member that is not running.
struct OfflineExport<'a, 'o> {
    exporter: Exporter,
    begun: std::time::Instant,
    options: &'a mut Options<'o>,
}

impl ExportSource for OfflineExport<'_, '_> {
    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut Exporter) -> Result<T, StoreError>,
    ) -> Result<T, BackupError> {
        read(&mut self.exporter).map_err(BackupError::Store)
    }

    fn stepped(&mut self, written: u64, size: Option<u64>) -> Result<(), BackupError> {
        if let Some(size) = size {
            self.options.report(written, size);
        }
        std::thread::sleep(self.options.early(written, self.begun.elapsed()));
        Ok(())
    }
}

/// Writes a backup of a member that is not running, with everything that it knows to be committed.
///
/// Use [`Node::backup`] for a running member. If the member was killed, other members of its
/// cluster may have committed more than it knows. The folder is not written to; see
/// [`repair`](crate::repair).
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
    options: Options<'_>,
) -> Result<BackupInfo, RepairError> {
    let mut survivor = Survivor::look(&Config::with_data(data.into()))?;
    survivor.apply_through(survivor.commit)?;
    let cluster_id = survivor.data.identity.cluster_id;
    write_stopped(&survivor.store.reader(), cluster_id, writer, options).map_err(|it| match it {
        BackupError::Store(cause) => survivor.explain(RepairError::Store(cause)),
        other => RepairError::Backup(other),
    })
}

/// Writes a backup of a state that no member runs on.
pub(crate) fn write_stopped(
    state: &Reader,
    cluster_id: ClusterId,
    writer: impl Write,
    mut options: Options<'_>,
) -> Result<BackupInfo, BackupError> {
    let begun = std::time::Instant::now();
    if options.format == Format::Etcd {
        let exporter = state.exporter().map_err(BackupError::Store)?;
        let info = export(
            &mut OfflineExport { exporter, begun, options: &mut options },
            cluster_id,
            writer,
        )?;
        options.report(info.size, info.size);
        return Ok(info);
    }
    let mut snapshot = state.snapshot().map_err(BackupError::Store)?;
    let (head, bound) = describe(cluster_id, &snapshot)?;
    let mut file = BackupWriter::new(writer, head, bound);
    while let Some(block) = snapshot.next_block().map_err(BackupError::Store)? {
        file.put_block(&block, &mut options)?;
        std::thread::sleep(options.early(file.size, begun.elapsed()));
    }
    file.finish(&mut options)
}

/// Returns the header of a backup, and its maximum size.
fn describe(cluster_id: ClusterId, snapshot: &SnapshotReader) -> Result<(Head, u64), BackupError> {
    let head = Head::now(cluster_id, snapshot.revision(), snapshot.position());
    Ok((head, snapshot.size_max().map_err(BackupError::Store)?))
}

/// A backup file that is being written.
struct BackupWriter<W> {
    writer: W,
    head: Head,
    /// The maximum size of the file in bytes.
    bound: u64,
    blocks: u64,
    size: u64,
    /// The CRC-32C of all bytes so far.
    sum: u32,
}

impl<W: Write> BackupWriter<W> {
    fn new(writer: W, head: Head, bound: u64) -> Self {
        Self { writer, head, bound, blocks: 0, size: 0, sum: 0 }
    }

    fn put_block(&mut self, block: &[u8], options: &mut Options<'_>) -> Result<(), BackupError> {
        let size = u32::try_from(block.len()).ok().filter(|size| *size <= SIZE_MAX);
        let size = size.expect("a block has one row more than fits, and rows are bounded");
        if self.blocks == 0 {
            self.put(&self.head.encode())?;
        }
        self.put(&size.to_be_bytes())?;
        self.put(block)?;
        self.blocks += 1;
        options.report(self.size, self.bound);
        Ok(())
    }

    fn finish(mut self, options: &mut Options<'_>) -> Result<BackupInfo, BackupError> {
        let end = End { blocks: self.blocks, size: self.size };
        self.put(&[0; 4])?;
        self.put(&end.encode(self.sum))?;
        let flushed = self.writer.flush();
        flushed.map_err(|error| self.failed(error))?;
        options.report(self.size, self.size);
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
