//! Which process has which TCP port, from Linux's `/proc`. The parent module documents the functions.

use std::fs;
use std::path::PathBuf;

/// The state of a listening socket in the tables.
const LISTEN: &str = "0A";

struct Socket {
    port: u16,
    is_listening: bool,
    /// The name that it has among the open files of a process.
    name: PathBuf,
}

pub fn find_listener(port: u16) -> Option<(u32, Vec<PathBuf>)> {
    let mut sockets = sockets();
    sockets.retain(|it| it.port == port && it.is_listening);
    if sockets.is_empty() {
        return None;
    }
    fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let process = entry.file_name().to_str()?.parse().ok()?;
        let files = open_files(process);
        sockets.iter().all(|it| files.contains(&it.name)).then_some((process, files))
    })
}

pub fn tcp_ports(processes: &[u32]) -> Vec<u16> {
    let files = Vec::from_iter(processes.iter().copied().flat_map(open_files));
    sockets().iter().filter(|it| files.contains(&it.name)).map(|it| it.port).collect()
}

fn open_files(process: u32) -> Vec<PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    descriptors.filter_map(|it| fs::read_link(it.path()).ok()).collect()
}

/// Returns the sockets in this process's network namespace.
fn sockets() -> Vec<Socket> {
    let socket = |line: &str| {
        let [_, local, _, state, _, _, _, _, _, inode, ..] =
            Vec::from_iter(line.split_whitespace())[..]
        else {
            return None;
        };
        let port = u16::from_str_radix(local.rsplit_once(':')?.1, 16).ok()?;
        Some(Socket {
            port,
            is_listening: state == LISTEN,
            name: format!("socket:[{inode}]").into(),
        })
    };
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
    tables.iter().flatten().flat_map(|table| table.lines()).filter_map(socket).collect()
}
