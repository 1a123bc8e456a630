//! Finds the process behind a port in Linux's `/proc`.

use std::fs;
use std::path::PathBuf;

/// The state of a listening socket in the tables.
const LISTEN: &str = "0A";

pub fn find_listener(port: u16) -> Option<(u32, Vec<PathBuf>)> {
    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/self/net/{name}")));
    let lines = tables.iter().flatten().flat_map(|table| table.lines());
    let sockets = Vec::from_iter(lines.filter_map(|line| listening_socket(line, port)));
    if sockets.is_empty() {
        return None;
    }
    fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let process = entry.file_name().to_str()?.parse().ok()?;
        let descriptors = fs::read_dir(entry.path().join("fd")).ok()?.flatten();
        let files = Vec::from_iter(descriptors.filter_map(|it| fs::read_link(it.path()).ok()));
        sockets.iter().all(|socket| files.contains(socket)).then_some((process, files))
    })
}

/// Returns the name under which a process has the socket of a line, if that socket listens on the port.
fn listening_socket(line: &str, port: u16) -> Option<PathBuf> {
    let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] =
        Vec::from_iter(line.split_whitespace())[..]
    else {
        return None;
    };
    local.ends_with(&format!(":{port:04X}")).then(|| format!("socket:[{inode}]").into())
}
