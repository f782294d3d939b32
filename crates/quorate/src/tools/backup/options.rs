//! Options of writing a backup.

use std::time::Duration;

use quorate_types::ByteSize;

/// The format of a backup. [`verify`](super::verify) and [`restore`](super::restore) read both.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Format {
    /// Quorate's own, which is written and read in one pass.
    #[default]
    Quorate,
    /// A snapshot that `etcdutl snapshot restore` accepts. The state is read once before the first
    /// byte is written. The v2 store is in a part of the file that etcd ignores.
    Etcd,
}

/// Options of a backup. Start with [`Options::new`] and change what you need.
#[derive(Default)]
pub struct Options<'a> {
    pub(super) format: Format,
    rate_max: Option<ByteSize>,
    progress: Option<Box<dyn FnMut(u64, u64) + 'a>>,
}

impl<'a> Options<'a> {
    /// Creates options without a rate limit or a progress report.
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the format of the file. Default: [`Format::Quorate`].
    ///
    /// ```
    /// use quorate::backup::{Format, Options};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.backup_source().write(Vec::new(), Options::new().format(Format::Etcd))?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn format(mut self, format: Format) -> Self {
        self.format = format;
        self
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
    pub(super) fn early(&self, written: u64, elapsed: Duration) -> Duration {
        let Some(rate_max) = self.rate_max else { return Duration::ZERO };
        let seconds = written as f64 / rate_max.bytes().max(1) as f64;
        let due = Duration::try_from_secs_f64(seconds).unwrap_or(WAIT_MAX);
        due.saturating_sub(elapsed).min(WAIT_MAX)
    }

    pub(super) fn report(&mut self, done: u64, of: u64) {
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

/// No block takes longer at a sensible rate.
const WAIT_MAX: Duration = Duration::from_hours(24);
