//! The memory limit of the process's container, from the control groups of Linux.

use std::fs;
use std::path::Path;

use quorate_types::ByteSize;

/// Returns the lowest limit of the process's control group and its ancestors, of either version.
/// `root` is the root of the file system.
pub(super) fn memory_limit(root: &Path) -> Option<ByteSize> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let mut limits: Vec<u64> = Vec::new();
    for line in groups.lines() {
        let [_, controllers, group] = Vec::from_iter(line.splitn(3, ':'))[..] else { continue };
        let file = match controllers {
            "" => "memory.max",
            _ if controllers.split(',').any(|it| it == "memory") => "memory.limit_in_bytes",
            _ => continue,
        };
        // A container may see the path of its host, and have its own group mounted as the root.
        let mount = root.join("sys/fs/cgroup").join(controllers);
        for folder in Path::new(group.trim_start_matches('/')).ancestors() {
            let text = fs::read_to_string(mount.join(folder).join(file)).unwrap_or_default();
            limits.extend(text.trim().parse::<u64>());
        }
    }
    limits.into_iter().filter(|limit| *limit < UNLIMITED_MIN).min().map(ByteSize::new)
}

/// Version 1 shows the absence of a limit as a number near 2⁶³.
const UNLIMITED_MIN: u64 = 1 << 60;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_either_version_counts() {
        let v1 = "5:cpu:/other\n4:memory:/pod/app\n0::/\n";
        for (groups, files, expected) in [
            ("0::/\n", "memory.max=256", Some(256)),
            ("0::/\n", "memory.max=max", None),
            ("0::/pod/a:b\n", "pod/a:b/memory.max=512 pod/memory.max=256", Some(256)),
            ("0::/pod/a:b\n", "pod/a:b/memory.max=512 pod/memory.max=max", Some(512)),
            (v1, "memory/pod/app/memory.limit_in_bytes=256", Some(256)),
            (v1, "memory/memory.limit_in_bytes=256", Some(256)),
            (v1, "memory/memory.limit_in_bytes=9223372036854771712", None),
            (v1, "memory/other/memory.limit_in_bytes=256", None),
            ("unknown", "memory.max=256", None),
        ] {
            let root = tempfile::tempdir().unwrap();
            let write = |path: &str, text: &str| {
                let path = root.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, format!("{text}\n")).unwrap();
            };
            write("proc/self/cgroup", groups);
            for (path, text) in files.split(' ').filter_map(|it| it.split_once('=')) {
                write(&format!("sys/fs/cgroup/{path}"), text);
            }
            assert_eq!(memory_limit(root.path()), expected.map(ByteSize::new), "{files}");
        }
    }
}
