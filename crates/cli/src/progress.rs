//! Progress bars, which are shown only if standard error is a terminal.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate::backup::{Format, Options};

use crate::failure::Failure;

/// A file whose bar shows how much was read, in any order.
pub(crate) struct ShownFile {
    file: File,
    bar: ProgressBar,
}

impl ShownFile {
    /// Wraps a file that is going to be read `passes` times.
    pub(crate) fn new(file: File, passes: u64) -> Self {
        let size = file.metadata().map_or(0, |metadata| metadata.len());
        Self { file, bar: bar("reading", size.saturating_mul(passes)) }
    }

    /// Returns the bar, which should be cleared before other output.
    pub(crate) fn bar(&self) -> ProgressBar {
        self.bar.clone()
    }
}

impl Read for ShownFile {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.file.read(bytes).inspect(|size| self.bar.inc(*size as u64))
    }
}

impl Seek for ShownFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

pub(crate) fn open(path: &Path) -> Result<File, Failure> {
    File::open(path).map_err(|error| Failure::io("read", path, &error))
}

/// Returns options that show the progress of writing a backup.
pub(crate) fn writing(format: Format) -> Options<'static> {
    let bar = bar("writing", 0);
    Options::new().format(format).progress(move |done, size| {
        bar.set_length(size);
        bar.set_position(done);
    })
}

/// Returns a bar that disappears when it is dropped.
pub(crate) fn bar(action: &'static str, length: u64) -> ProgressBar {
    styled(ProgressBar::new(length), "{msg} {bar:32} {percent:>3} %  {elapsed}", action)
}

/// Returns a sign of life for work of unknown length.
pub(crate) fn spinner(action: &'static str) -> ProgressBar {
    styled(ProgressBar::new_spinner(), "{msg} {spinner} {elapsed}", action)
}

fn styled(bar: ProgressBar, template: &str, action: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates are constants");
    let bar = bar.with_style(style.progress_chars("=> ")).with_finish(ProgressFinish::AndClear);
    bar.set_message(action);
    if !bar.is_hidden() {
        bar.enable_steady_tick(Duration::from_millis(200));
    }
    bar
}
