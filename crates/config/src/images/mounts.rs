//! The volumes of a container, from `/proc/self/mountinfo`. `[P]`

use std::path::{Path, PathBuf};

/// The mount points besides the root.
#[derive(Debug)]
pub struct Mounts(Vec<Mount>);

#[derive(Debug)]
struct Mount {
    point: PathBuf,
    is_writable: bool,
    /// The engine has made up the volume's name, as it does for `VOLUME` in a Dockerfile.
    is_anonymous: bool,
}

impl Mounts {
    /// Reads the text of `/proc/self/mountinfo`.
    pub fn parse(text: &str) -> Self {
        let mount = |line: &str| {
            let mut fields = line.split(' ').skip(3);
            let (source, point, options) = (fields.next()?, fields.next()?, fields.next()?);
            (point != "/").then(|| Mount {
                point: point.replace("\\040", " ").into(),
                is_writable: options.split(',').any(|option| option == "rw"),
                is_anonymous: is_anonymous(source),
            })
        };
        Self(text.lines().filter_map(mount).collect())
    }

    /// True if something writable is mounted exactly here.
    pub fn is_writable_at(&self, point: &str) -> bool {
        self.0.iter().any(|mount| mount.point == Path::new(point) && mount.is_writable)
    }

    /// True if the directory is on a mount, and so not in the container's own files.
    pub fn contain(&self, dir: &str) -> bool {
        self.with(dir).is_some()
    }

    /// True if the directory is on a mount that a new container can name.
    pub fn keep(&self, dir: &str) -> bool {
        self.with(dir).is_some_and(|mount| !mount.is_anonymous)
    }

    /// The innermost mount above a directory; of several at one point, the last.
    fn with(&self, dir: &str) -> Option<&Mount> {
        let above = self.0.iter().filter(|mount| Path::new(dir).starts_with(&mount.point));
        above.max_by_key(|mount| mount.point.components().count())
    }
}

/// Docker and Podman have such volumes in `ID/_data`, containerd in `volumes/ID`.
fn is_anonymous(source: &str) -> bool {
    let is_id = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut names = source.rsplit('/');
    match (names.next(), names.next()) {
        (Some("_data"), Some(id)) | (Some(id), Some("volumes")) => is_id(id),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    fn example() -> String {
        let id = "5e".repeat(32);
        format!(
            "1 0 0:1 / / rw - overlay overlay rw\n\
             2 1 8:1 /docker/volumes/shop_data/_data /var/lib/kafka rw,relatime - ext4 /dev/a rw\n\
             3 2 8:1 /docker/volumes/{id}/_data /var/lib/kafka/data rw - ext4 /dev/a rw\n\
             4 1 8:1 /home/my\\040scripts /my\\040kafka ro,relatime - ext4 /dev/a rw\n"
        )
    }

    #[test]
    fn the_innermost_mount_decides() {
        let mounts = Mounts::parse(&example());
        assert!(mounts.keep("/var/lib/kafka/logs") && mounts.keep("/my kafka/a"));
        assert!(mounts.contain("/var/lib/kafka/data/a") && !mounts.keep("/var/lib/kafka/data/a"));
        assert!(!mounts.contain("/var/lib/kafka-logs"));
        assert!(mounts.is_writable_at("/var/lib/kafka") && !mounts.is_writable_at("/my kafka"));
    }

    #[test]
    fn damaged_lines_are_skipped() {
        fuzz(500, &[example().into_bytes()], |bytes| {
            let mounts = Mounts::parse(&String::from_utf8_lossy(bytes));
            assert!(mounts.contain("/var/lib/kafka/data") || !mounts.keep("/var/lib/kafka/data"));
        });
    }
}
