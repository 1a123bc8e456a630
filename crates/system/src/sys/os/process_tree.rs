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

pub fn tcp_ports(processes: &[u32]) -> Vec<u16> {
    let descriptors = processes.iter().filter_map(|id| fs::read_dir(format!("/proc/{id}/fd")).ok());
    let inode = |entry: fs::DirEntry| {
        let target = fs::read_link(entry.path()).ok()?;
        Some(target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned())
    };
    let inodes = Vec::from_iter(descriptors.flatten().flatten().filter_map(inode));
    let port = |line: &str| {
        let mut columns = line.split_whitespace();
        let (address, inode) = (columns.nth(1)?, columns.nth(7)?);
        let port = u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok()?;
        inodes.iter().any(|it| it == inode).then_some(port)
    };
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
    tables.iter().flatten().flat_map(|table| table.lines()).filter_map(port).collect()
}
