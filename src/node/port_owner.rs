//! Names the Ottla that has a port.

use std::io::read_to_string;

use ottla_storage::log::file_names::{LOCK, METADATA_LOG};
use ottla_system::sys::os::lock_holder::LockHolder;
use ottla_system::sys::os::terminal::command_word;
use ottla_system::sys::os::{find_listener, process};
use ottla_types::Sort as _;

/// Returns sentences with the process, its data directory and the command that stops it, without the last
/// full stop. Returns `None` for any other program, and for a process of another user.
pub fn describe(port: u16) -> Option<String> {
    // This process would release its own lock by looking at it.
    let (id, files) = find_listener(port).filter(|(id, _)| *id != std::process::id())?;
    let mut locks = Vec::from_iter(files.iter().filter(|file| file.ends_with(LOCK)));
    locks.order_by_key(|lock| !lock.with_file_name(METADATA_LOG).exists());
    let Some(lock) = locks.first() else {
        // Such a broker would have ended by itself, unless it is suspended or of an earlier version.
        let has_lost_lock = files.iter().any(|file| file.ends_with(format!("{LOCK} (deleted)")));
        return (has_lost_lock && is_named_ottla(id)).then(|| {
            format!(
                "Port {port} belongs to Ottla's process {id}, whose data directory has been deleted. \
                 To stop it, run `kill -9 {id}`"
            )
        });
    };
    LockHolder::find(lock).ok()?.filter(|it| it.process() == Some(id) && it.is_ottla())?;
    let directory = lock.parent()?;
    let shown = command_word(&directory.to_string_lossy());
    let owner =
        format!("Port {port} belongs to Ottla's process {id}, whose data directory is {shown}");
    Some(match (directory.with_file_name("node-1.properties").exists(), parent_of(id)) {
        (false, _) => format!("{owner}. To stop it, run `ottla stop --data-dir {shown}`"),
        (true, Some(cluster)) => {
            format!("{owner}. To stop its `ottla cluster`, run `kill {cluster}`")
        }
        (true, None) => format!("{owner}. To stop it, press Ctrl-C where its `ottla cluster` runs"),
    })
}

/// Returns the parent of a process, if that is Ottla and the system tells.
fn parent_of(id: u32) -> Option<u32> {
    let status = process::open_proc(&format!("{id}/status")).and_then(read_to_string).ok()?;
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()?;
    is_named_ottla(parent).then_some(parent)
}

fn is_named_ottla(id: u32) -> bool {
    let name = |process: &str| {
        process::open_proc(&format!("{process}/comm")).and_then(read_to_string).ok()
    };
    name(&id.to_string()).is_some_and(|it| it == "ottla\n" || Some(it) == name("self"))
}
