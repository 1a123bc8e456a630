//! Removes what the container image has put into a directory that the user chose for the logs.
//!
//! A new volume is a copy of the image's directory, which has mount points and links for other
//! image families. A log directory may contain only partitions.

use std::fs;
use std::path::{Path, PathBuf};

/// As `docker/prepare` makes them; inner ones come first.
const DIRECTORIES: [&str; 6] = [
    "bitnami/kafka/data",
    "bitnami/kafka",
    "kafka/data",
    "kafka/kafka-logs",
    "tmp/kafka-logs",
    "tmp/kraft-combined-logs",
];
const LINKS: [&str; 2] = ["kafka/bin", "kafka/config"];

/// Removes only links and empty directories. If another stays, opening the logs reports it.
pub fn remove(log_dirs: &[PathBuf], root: &Path) {
    let is_inside = |path: &PathBuf| {
        !log_dirs.contains(path) && log_dirs.iter().any(|dir| path.starts_with(dir))
    };
    for dir in DIRECTORIES.iter().map(|dir| root.join(dir)).filter(is_inside) {
        let _ = fs::remove_dir(dir);
    }
    for link in LINKS.iter().map(|link| root.join(link)).filter(is_inside) {
        if fs::read_link(&link).is_ok_and(|target| target.starts_with("/opt/kafka")) {
            let _ = fs::remove_file(link);
        }
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_directories_and_links_in_a_log_directory_are_removed() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path();
        for dir in DIRECTORIES.into_iter().chain(["kafka/data/1"]) {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        std::os::unix::fs::symlink("/opt/kafka/bin", root.join("kafka/bin")).unwrap();
        fs::write(root.join("kafka/config"), "mine").unwrap();
        remove(&["bitnami", "kafka", "tmp/kafka-logs"].map(|dir| root.join(dir)), root);
        let count = |dir: &str| fs::read_dir(root.join(dir)).unwrap().count();
        assert_eq!([count("bitnami"), count("kafka"), count("tmp")], [0, 2, 2]);
        assert!(root.join("kafka/data/1").exists() && root.join("kafka/config").exists());
    }
}
