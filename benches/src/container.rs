//! A control group with a memory limit, below that of this process.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use procfs_core::{FromRead as _, ProcessCGroups};
use quorate::ByteSize;

/// A control group, which is removed when this is dropped.
#[derive(Debug)]
pub struct Container(PathBuf);

impl Container {
    /// Creates the group, if the machine has version 1 and lets this process do that.
    pub fn new(limit: ByteSize) -> Option<Self> {
        let ProcessCGroups(groups) = ProcessCGroups::from_file("/proc/self/cgroup").ok()?;
        let own = groups.into_iter().find(|group| group.controllers == ["memory"])?.pathname;
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = format!("/sys/fs/cgroup/memory{own}/quorate-{}-{number}", std::process::id());
        fs::create_dir(&path).ok()?;
        let group = Self(path.into());
        fs::write(group.0.join("memory.limit_in_bytes"), limit.bytes().to_string()).ok()?;
        fs::write(group.0.join("memory.swappiness"), "0").ok()?;
        Some(group)
    }

    /// Returns the command that runs a program in the group.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", "echo $$ > \"$0/cgroup.procs\" && exec \"$@\""]);
        command.arg(&self.0).arg(program);
        command
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _busy = fs::remove_dir(&self.0);
    }
}
