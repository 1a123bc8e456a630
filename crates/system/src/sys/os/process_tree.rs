//! What Linux tells about the processes below a child. The parent module documents the functions.

use std::fs;

use rustix::process::{getpid, set_child_subreaper};

pub fn adopt_orphans() {
    let _ = set_child_subreaper(Some(getpid()));
}

pub fn descendants(process: u32) -> Vec<u32> {
    let with_parent = |entry: fs::DirEntry| {
        let id: u32 = entry.file_name().to_str()?.parse().ok()?;
        let status = fs::read(entry.path().join("stat")).ok()?;
        // The program's name comes before the state and the parent, and can have any character.
        let status = String::from_utf8_lossy(&status);
        let parent: u32 = status.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?;
        Some((id, parent))
    };
    let entries = fs::read_dir("/proc/").into_iter().flatten().flatten();
    let mut others = Vec::from_iter(entries.filter_map(with_parent));
    let (mut found, mut next) = (vec![process], 0);
    while let Some(&parent) = found.get(next) {
        found.extend(others.extract_if(.., |it| it.1 == parent).map(|it| it.0));
        next += 1;
    }
    found.split_off(1)
}
