//! Data of the operating system about processes and disks.

use std::fs;
use std::path::Path;
use std::time::Duration;

use procfs_core::process::{Stat, Status};
use procfs_core::{FromRead as _, MountEntry};

/// Returns the processor time of all threads of a process so far, of this one without an id; `None`
/// if the system does not report it like Linux.
pub fn cpu_time(process: Option<u32>) -> Option<Duration> {
    let stat = stat_of(&name_of(process))?;
    Some(Duration::from_millis((stat.utime + stat.stime) * MILLIS_PER_CLOCK_TICK))
}

/// Returns the processor time of a process and of its children, also of those that have ended.
pub fn cpu_time_of_family(process: u32) -> Option<Duration> {
    let parent = stat_of(&process.to_string())?;
    let ended = u64::try_from(parent.cutime + parent.cstime).ok()?;
    let names = fs::read_dir("/proc").ok()?.flatten().map(|it| it.file_name());
    let others = names.filter_map(|name| stat_of(name.to_str()?));
    let children = others.filter(|other| other.ppid == parent.pid);
    let running: u64 = children.map(|child| child.utime + child.stime).sum();
    let ticks = parent.utime + parent.stime + ended + running;
    Some(Duration::from_millis(ticks * MILLIS_PER_CLOCK_TICK))
}

fn stat_of(name: &str) -> Option<Stat> {
    Stat::from_file(format!("/proc/{name}/stat")).ok()
}

/// Returns the present memory of a process in bytes, of this one without an id; `None` if the
/// system does not report it like Linux.
pub fn resident_size(process: Option<u32>) -> Option<u64> {
    Some(status_of(process)?.vmrss? * 1024)
}

/// Returns the peak memory of this process since [`reset_resident_peak`], in bytes.
pub fn resident_peak() -> Option<u64> {
    Some(status_of(None)?.vmhwm? * 1024)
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
    Some(status_of(None)?.threads)
}

/// Returns the name of a process in `/proc`.
fn name_of(process: Option<u32>) -> String {
    process.map_or("self".to_owned(), |id| id.to_string())
}

/// Returns the status of a process, whose sizes are in KiB.
fn status_of(process: Option<u32>) -> Option<Status> {
    Status::from_file(format!("/proc/{}/status", name_of(process))).ok()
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
        let mounts = Vec::<MountEntry>::from_file("/proc/self/mounts").ok()?;
        let above = mounts.into_iter().filter(|mount| folder.starts_with(&mount.fs_file));
        // A later mount at the same place hides an earlier one.
        let mount = above.max_by_key(|mount| mount.fs_file.len())?;
        Some(Self { kind: mount.fs_vfstype, device: mount.fs_spec, mounted_at: mount.fs_file })
    }

    /// Returns whether its files are only kept in memory.
    pub fn is_memory(&self) -> bool {
        matches!(self.kind.as_str(), "tmpfs" | "ramfs" | "devtmpfs")
    }
}

/// Linux reports times to programs in hundredths of a second on every common architecture.
const MILLIS_PER_CLOCK_TICK: u64 = 10;
