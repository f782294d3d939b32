//! Zeros that are written ahead of the records in a new file.
//!
//! The first write to a preallocated block changes the file's metadata, which doubles the time of
//! its sync. With zeros ahead, many syncs share one such change. Those blocks read as zeros anyway,
//! so a crash leaves the same content.

use std::ops::Range;

use super::file::LogFile;

/// The part of a file that is preallocated and was never written.
#[derive(Default)]
pub(super) struct UnwrittenSpace(Range<u64>);

impl UnwrittenSpace {
    /// Notes that space was preallocated at the end of the file.
    pub(super) fn add(&mut self, space: Range<u64>) {
        let start = if self.0.end == space.start { self.0.start } else { space.start };
        self.0 = start..space.end;
    }

    /// Writes zeros behind a short record that has reached this space.
    pub(super) fn zero_after(&mut self, record: Range<u64>, file: &LogFile) {
        let zeroed = self.take_after(record);
        if !zeroed.is_empty() {
            let zeros = &ZEROS[..(zeroed.end - zeroed.start) as usize];
            // No record needs them. If the disk fails, so does the next write or sync.
            let _optional = file.write_at(zeros, zeroed.start);
        }
    }

    fn take_after(&mut self, record: Range<u64>) -> Range<u64> {
        if record.end <= self.0.start {
            return 0..0;
        }
        let is_short = record.end - record.start <= RECORD_SIZE_MAX;
        let end = if is_short { record.end.next_multiple_of(STEP_SIZE) } else { record.end };
        self.0.start = end.min(self.0.end);
        record.end..self.0.start
    }
}

static ZEROS: [u8; STEP_SIZE as usize] = [0; STEP_SIZE as usize];

/// More would delay the sync that writes them.
const STEP_SIZE: u64 = 256 << 10;

/// For longer records, writing each block twice costs more than it saves.
const RECORD_SIZE_MAX: u64 = 48 << 10;

#[cfg(test)]
mod tests {
    use quorate_types::SplitMix64;

    use super::*;

    /// Fills a reused file and its preallocated end, and returns the number of writes of zeros.
    fn zeroings_count(mut record_size: impl FnMut() -> u64) -> u64 {
        let mut space = UnwrittenSpace::default();
        let mut file_size = 1 << 20;
        let mut written = file_size;
        let mut record = 0..0;
        let mut count = 0;
        while record.end < 9 << 20 {
            record = record.end..record.end + record_size();
            if record.end > file_size {
                space.add(file_size..file_size + (2 << 20));
                file_size += 2 << 20;
            }
            written = written.max(record.end);
            let zeroed = space.take_after(record.clone());
            if !zeroed.is_empty() {
                assert!(written <= zeroed.start && zeroed.end <= file_size, "{zeroed:?}");
                written = zeroed.end;
                count += 1;
            }
        }
        count
    }

    #[test]
    fn zeros_begin_behind_the_record_and_end_with_the_step() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut content = vec![1; 2 * ZEROS.len()];
        std::fs::write(&file, &content).unwrap();
        let mut space = UnwrittenSpace(0..2 * STEP_SIZE);
        space.zero_after(10..100, &LogFile::create(file.path()).unwrap());
        content[100..ZEROS.len()].fill(0);
        assert!(std::fs::read(&file).unwrap() == content);
    }

    #[test]
    fn only_unwritten_space_behind_short_records_is_zeroed() {
        assert_eq!(zeroings_count(|| 512), 32);
        assert_eq!(zeroings_count(|| RECORD_SIZE_MAX + 1), 0);
        for mut random in (0..20).map(SplitMix64::new) {
            assert!((1..=33).contains(&zeroings_count(|| 1 + random.below(200_000))));
        }
    }
}
