//! The limits of Linux's control groups, which containers and systemd set.

use std::path::Path;

/// Version 1 has no word for "no limit", and shows about 2⁶³.
const UNLIMITED: u64 = 1 << 62;

/// The lowest limit of the process's group and those above it. `memberships` is `/proc/self/cgroup`.
pub fn memory_limit(memberships: &str, mount: &Path) -> Option<u64> {
    let limits = memberships.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let file = match controllers {
            "" => "memory.max",
            _ if controllers.split(',').any(|it| it == "memory") => "memory.limit_in_bytes",
            _ => return None,
        };
        // A container can be told its path on the host, while its own group is mounted as the root.
        let paths = Path::new(group).ancestors().map(|it| mount.join(controllers).join(it));
        paths
            .filter_map(|it| std::fs::read_to_string(it.join(file)).ok()?.trim().parse().ok())
            .min()
    });
    limits.min().filter(|limit| *limit < UNLIMITED)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(memberships: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (name, value) in files {
            let path = mount.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{value}\n")).unwrap();
        }
        memory_limit(memberships, mount.path())
    }

    #[test]
    fn the_lowest_limit_up_to_the_root_counts() {
        let files = [("pod/a:b/memory.max", "max"), ("pod/memory.max", "5"), ("memory.max", "7")];
        assert_eq!(limit("0::/pod/a:b\n", &files), Some(5));
        assert_eq!(limit("0::/\n", &files), Some(7));
        assert_eq!(limit("0::/pod/a:b\n", &files[..1]), None);
    }

    #[test]
    fn in_version_1_the_own_group_can_be_the_root() {
        let memberships = "5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/\n";
        let file = "memory/memory.limit_in_bytes";
        assert_eq!(limit(memberships, &[(file, "134217728")]), Some(128 << 20));
        assert_eq!(limit(memberships, &[(file, "9223372036854771712")]), None);
    }
}
