//! Empty log directories beside formatted ones, on a broker that formats itself.
//!
//! Such a directory was added to `log.dirs`, or its disk is not mounted, and only the metadata can
//! tell which. So it has no `meta.properties` until they were read: a start that fails before leaves
//! nothing that the next one would take for an operator's decision.

use ottla_metadata::cluster::ClusterImage;
use ottla_storage::log::file_names::META_PROPERTIES;
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::disk::Disk;
use ottla_types::{BrokerId, TopicPartition, directory};

use super::StartError;

/// Formats the added directories, unless one may stand for a disk with records that
/// exist nowhere else.
pub fn confirm(
    store: &LogStore,
    node_id: BrokerId,
    image: &ClusterImage,
    disk: &dyn Disk,
) -> Result<(), StartError> {
    for added in store.online().filter(|it| !disk.exists(&it.path().join(META_PROPERTIES))) {
        let dir = added.path().to_owned();
        if let Some(name) = missing_sole_replica(store, node_id, image) {
            return Err(StartError::Storage(format!(
                "{} is not formatted, and the log directory with the only replica of {name} is \
                 missing. Mount its disk. To give up its records, run `ottla storage format \
                 --ignore-formatted` or remove the directory from log.dirs",
                dir.display()
            )));
        }
        let stored = added.store_identity(store.cluster_id(), node_id);
        stored.map_err(|source| StartError::Format { dir, source })?;
    }
    Ok(())
}

fn missing_sole_replica(
    store: &LogStore,
    node: BrokerId,
    image: &ClusterImage,
) -> Option<TopicPartition> {
    let is_missing = |id| !directory::is_reserved(id) && store.online().all(|it| it.id() != id);
    image.topics.values().find_map(|topic| {
        let (number, _) = (0..).zip(&topic.partitions).find(|(_, partition)| {
            partition.replicas == [node] && partition.directory_of(node).is_some_and(is_missing)
        })?;
        Some(TopicPartition::new(topic.name.clone(), number))
    })
}

#[cfg(test)]
mod tests {
    use ottla_config::Config;
    use ottla_system::sys::memory_disk::{Fault, MemoryDisk};

    use super::*;
    use crate::open_storage;
    use crate::storage::Platform;

    #[test]
    fn a_start_that_fails_while_formatting_leaves_no_directory_formatted() {
        let disk = MemoryDisk::new();
        let platform = Platform { disk: disk.shared(), ..crate::system_platform() };
        let open = |dirs| {
            open_storage(&Config::from_overrides(&[("log.dirs", dirs)]).unwrap(), &platform).is_ok()
        };
        assert!(open("/a"));
        disk.break_with(Fault::read_only().under("/c"));
        assert!(!open("/a,/b,/c"));
        assert!(disk.exists("/b".as_ref()) && !disk.exists("/b/meta.properties".as_ref()));
    }
}
