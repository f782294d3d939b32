//! Data of the operating system about processes and disks.

use std::fs;
use std::path::Path;
use std::time::Duration;

/// Returns the processor time of all threads of a process so far, of this one without an id; `None`
/// if the system does not report it like Linux.
pub fn cpu_time(process: Option<u32>) -> Option<Duration> {
    let [_parent, own, _children] = stat_of(&name_of(process))?;
    Some(Duration::from_millis(own * MILLIS_PER_CLOCK_TICK))
}

/// Returns the processor time of a process and of its children, also of those that have ended.
pub fn cpu_time_of_family(process: u32) -> Option<Duration> {
    let [_parent, own, ended] = stat_of(&process.to_string())?;
    let names = fs::read_dir("/proc").ok()?.flatten().map(|it| it.file_name());
    let others = names.filter_map(|name| stat_of(name.to_str()?));
    let running: u64 = others.filter(|it| it[0] == u64::from(process)).map(|it| it[1]).sum();
    Some(Duration::from_millis((own + ended + running) * MILLIS_PER_CLOCK_TICK))
}

/// Returns the parent of a process, its clock ticks, and those of its children that have ended.
fn stat_of(name: &str) -> Option<[u64; 3]> {
    let stat = fs::read_to_string(format!("/proc/{name}/stat")).ok()?;
    // The second field is a name in parentheses and may contain anything; see proc(5).
    let fields = Vec::from_iter(stat.rsplit_once(')')?.1.split_whitespace());
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    Some([field(4)?, field(14)? + field(15)?, field(16)? + field(17)?])
}

/// Returns the present memory of a process in bytes, of this one without an id; `None` if the
/// system does not report it like Linux.
pub fn resident_size(process: Option<u32>) -> Option<u64> {
    status_size(process, "VmRSS:")
}

/// Returns the peak memory of this process since [`reset_resident_peak`], in bytes.
pub fn resident_peak() -> Option<u64> {
    status_size(None, "VmHWM:")
}

/// Resets the peak memory of this process. If the system does not support that, peaks count from
/// the start of the process.
pub fn reset_resident_peak() {
    // See clear_refs in proc(5).
    let _unsupported = fs::write("/proc/self/clear_refs", "5");
}

/// Returns the number of threads of this process; `None` if the system does not report it like
/// Linux.
pub fn threads_count() -> Option<u64> {
    status_number(None, "Threads:")
}

/// Returns the name of a process in `/proc`.
fn name_of(process: Option<u32>) -> String {
    process.map_or("self".to_owned(), |id| id.to_string())
}

fn status_size(process: Option<u32>, field: &str) -> Option<u64> {
    status_number(process, field).map(|kibibytes| kibibytes * 1024)
}

/// Returns a size in bytes; the file has it in KiB.
fn status_number(process: Option<u32>, field: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", name_of(process))).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(field))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The file system of a folder.
pub struct FileSystem {
    /// Its name, such as `ext4`.
    pub kind: String,
    /// Its device.
    pub device: String,
    /// Its mount point.
    pub mounted_at: String,
}

impl FileSystem {
    /// Returns the file system of a folder; `None` if the system does not report it like Linux.
    pub fn of(folder: &Path) -> Option<Self> {
        let mounts = fs::read_to_string("/proc/self/mounts").ok()?;
        let mut best: Option<Self> = None;
        for line in mounts.lines() {
            let mut fields = line.split_whitespace();
            let (Some(device), Some(mounted_at), Some(kind)) =
                (fields.next(), fields.next(), fields.next())
            else {
                continue;
            };
            // A later mount at the same place hides an earlier one.
            let nearer = best.as_ref().is_none_or(|best| mounted_at.len() >= best.mounted_at.len());
            if nearer && folder.starts_with(mounted_at) {
                best = Some(Self {
                    kind: kind.to_owned(),
                    device: device.to_owned(),
                    mounted_at: mounted_at.to_owned(),
                });
            }
        }
        best
    }

    /// Returns whether its files are only kept in memory.
    pub fn is_memory(&self) -> bool {
        matches!(self.kind.as_str(), "tmpfs" | "ramfs" | "devtmpfs")
    }
}

/// Linux reports times to programs in hundredths of a second on every common architecture.
const MILLIS_PER_CLOCK_TICK: u64 = 10;
