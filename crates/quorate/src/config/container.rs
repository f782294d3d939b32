//! The memory of the process's container, from the control groups of Linux.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_types::ByteSize;

/// The control group with the lowest limit among that of the process and its ancestors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Container {
    pub(crate) limit: ByteSize,
    /// The file that has the limit.
    pub(crate) source: PathBuf,
}

impl Container {
    /// Finds the group, of either version. `root` is the root of the file system.
    pub(crate) fn find(root: &Path) -> Option<Self> {
        let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
        let mut lowest: Option<Self> = None;
        for line in groups.lines() {
            let [_, controllers, group] = Vec::from_iter(line.splitn(3, ':'))[..] else { continue };
            let files = match controllers {
                "" => ["memory.high", "memory.max"],
                _ if controllers.split(',').any(|it| it == "memory") => [STAT, LIMIT_OF_VERSION_1],
                _ => continue,
            };
            // A container may see the path of its host, and have its own group mounted as the root.
            let mount = root.join("sys/fs/cgroup").join(controllers);
            for folder in Path::new(group.trim_start_matches('/')).ancestors() {
                for source in files.map(|file| mount.join(folder).join(file)) {
                    let Some(limit) = read_limit(&source) else { continue };
                    // Of equal limits the outer one counts, because more processes share it.
                    if lowest.as_ref().is_none_or(|lowest| limit <= lowest.limit) {
                        lowest = Some(Self { limit, source });
                    }
                }
            }
        }
        lowest
    }

    /// Returns the memory of the group that the kernel cannot take back, unlike pages of files.
    pub(crate) fn used(&self) -> Option<ByteSize> {
        let stat = fs::read_to_string(self.source.with_file_name(STAT)).ok()?;
        let is_of_version_1 = number_after(&stat, KEPT_IN_VERSION_1[0]).is_some();
        let names = if is_of_version_1 { KEPT_IN_VERSION_1 } else { KEPT_IN_VERSION_2 };
        let used: u64 = names.iter().filter_map(|name| number_after(&stat, name)).sum();
        (used > 0).then(|| ByteSize::new(used))
    }
}

fn read_limit(path: &Path) -> Option<ByteSize> {
    let text = fs::read_to_string(path).ok()?;
    // Only this shows the limit of an ancestor that is not mounted, as with ECS.
    let limit = match path.ends_with(STAT) {
        true => number_after(&text, "hierarchical_memory_limit")?,
        false => text.trim().parse().ok()?,
    };
    (limit < UNLIMITED_MIN).then(|| ByteSize::new(limit))
}

/// Returns the number in the line of `memory.stat` with this name.
fn number_after(stat: &str, name: &str) -> Option<u64> {
    stat.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

const STAT: &str = "memory.stat";
const LIMIT_OF_VERSION_1: &str = "memory.limit_in_bytes";

/// The lines of `memory.stat` with memory that stays.
const KEPT_IN_VERSION_1: &[&str] = &["total_rss", "total_shmem"];
const KEPT_IN_VERSION_2: &[&str] =
    &["anon", "shmem", "kernel_stack", "pagetables", "sock", "slab_unreclaimable"];

/// Version 1 shows the absence of a limit as a number near 2⁶³.
const UNLIMITED_MIN: u64 = 1 << 60;

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "5:cpu:/other\n4:memory:/pod/app\n0::/\n";

    /// `files` has paths with their contents, in which `:` is a space and `,` ends a line.
    fn check(groups: &str, files: &str, limit: Option<u64>, used: Option<u64>) {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/self/cgroup", groups);
        for (path, text) in files.split(' ').filter_map(|it| it.split_once('=')) {
            write(&format!("sys/fs/cgroup/{path}"), &text.replace(':', " ").replace(',', "\n"));
        }
        let found = Container::find(root.path());
        assert_eq!(found.as_ref().map(|it| it.limit.bytes()), limit, "{files}");
        assert_eq!(found.and_then(|it| it.used()).map(ByteSize::bytes), used, "{files}");
    }

    #[test]
    fn the_lowest_limit_of_either_version_counts() {
        for (groups, files, expected) in [
            ("0::/\n", "memory.max=256", Some(256)),
            ("0::/\n", "memory.max=max", None),
            ("0::/\n", "memory.max=256 memory.high=200", Some(200)),
            ("0::/\n", "memory.max=256 memory.high=max", Some(256)),
            ("0::/pod/a:b\n", "pod/a:b/memory.max=512 pod/memory.max=256", Some(256)),
            ("0::/pod/a:b\n", "pod/a:b/memory.max=512 pod/memory.max=max", Some(512)),
            (V1, "memory/pod/app/memory.limit_in_bytes=256", Some(256)),
            (V1, "memory/memory.limit_in_bytes=256", Some(256)),
            (V1, "memory/memory.limit_in_bytes=9223372036854771712", None),
            (V1, "memory/memory.stat=cache:7,hierarchical_memory_limit:256", Some(256)),
            (V1, "memory/other/memory.limit_in_bytes=256", None),
            ("unknown", "memory.max=256", None),
        ] {
            check(groups, files, expected, None);
        }
    }

    #[test]
    fn the_use_is_that_of_the_limited_group_without_its_files() {
        let stat = "anon:100,anon_thp:64,file:90,shmem:5,slab_reclaimable:9,sock:2";
        let files = format!("pod/memory.max=256 pod/memory.stat={stat} pod/app/memory.stat=anon:1");
        check("0::/pod/app\n", &files, Some(256), Some(107));
        let stat = "hierarchical_memory_limit:256,rss:1,shmem:5,total_rss:100,total_shmem:5";
        let inner = "memory/pod/app/memory.stat=hierarchical_memory_limit:256,total_rss:1";
        check(V1, &format!("memory/pod/memory.stat={stat} {inner}"), Some(256), Some(105));
    }
}
