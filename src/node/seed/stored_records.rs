//! Compares the records in this broker's replicas with those of the seed folder.
//!
//! Only keys and values count, without their schema ids, because a registry can have chosen other ids.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::seed::read_batches;
use ottla_formats::folder::{Folder, Target};
use ottla_formats::schemas::wire::split;
use ottla_partition::Partition;
use ottla_types::{SortedSet, Timestamp};

use super::on_thread;

/// Returns true if a topic has none of the seed's records any more. That is known only if this broker has
/// all its partitions. `is_from_load` says that a load has created the topic.
pub async fn are_gone(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    name: &str,
    is_from_load: bool,
) -> bool {
    let Some(replicas) = replicas(parts, name) else { return false };
    let offsets = || replicas.iter().map(|it| it.offsets());
    if offsets().all(|it| it.log_start == it.log_end) {
        return true;
    }
    if is_from_load && offsets().all(|it| it.log_start.0 == 0) {
        return false;
    }
    let (folder, name) = (Arc::clone(folder), name.to_owned());
    // The seed's records are the oldest, so if any is left, one of them begins a partition.
    let search = on_thread(move || {
        let mut oldest = SortedSet::new();
        for replica in &replicas {
            oldest.extend(stored_hashes(replica, 1)?);
        }
        let mut is_found = false;
        let read = read_seed(&folder, &name, replicas.len(), &mut |_, hash| {
            is_found = oldest.contains(&hash);
            !is_found
        });
        if is_found { Ok(false) } else { read.map(|()| true) }
    });
    search.await.unwrap_or(false)
}

/// Returns true if each partition of a topic begins with the seed's records, and unless `allows_more`,
/// has no others.
pub async fn match_seed(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    name: &str,
    allows_more: bool,
) -> bool {
    let Some(replicas) = replicas(parts, name) else { return false };
    let (folder, name) = (Arc::clone(folder), name.to_owned());
    let comparison = on_thread(move || {
        let mut wanted = vec![Vec::new(); replicas.len()];
        read_seed(&folder, &name, replicas.len(), &mut |partition, hash| {
            wanted[partition].push(hash);
            true
        })?;
        for (replica, wanted) in replicas.iter().zip(wanted) {
            if stored_hashes(replica, wanted.len() + usize::from(!allows_more))? != wanted {
                return Ok(false);
            }
        }
        Ok(true)
    });
    comparison.await.unwrap_or(false)
}

fn replicas(parts: &BrokerParts, name: &str) -> Option<Vec<Arc<Partition>>> {
    let count = parts.controller.image().topic(name)?.partitions.len();
    (0..).take(count).map(|index| parts.partitions.get(name, index).ok()).collect()
}

fn hash(key: Option<&[u8]>, value: Option<&[u8]>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for bytes in [key, value] {
        let payload = bytes.and_then(|it| split(it, None)).map(|(_, payload)| payload);
        payload.as_deref().or(bytes).hash(&mut hasher);
    }
    hasher.finish()
}

/// Returns the hashes of a replica's first `count` records.
fn stored_hashes(replica: &Partition, count: usize) -> Result<Vec<u64>, String> {
    let mut hashes = Vec::new();
    read_batches(replica, &mut |fetched| {
        let read = fetched.read(|record, _| {
            hashes.push(hash(record.key, record.value));
            Ok(hashes.len() < count)
        });
        read.map(|()| hashes.len() < count)
    })?;
    hashes.truncate(count);
    Ok(hashes)
}

/// Passes the partition and the hash of each record in the seed to `take`. Fails once that returns false.
fn read_seed(
    folder: &Folder,
    name: &str,
    partitions: usize,
    take: &mut dyn FnMut(usize, u64) -> bool,
) -> Result<(), String> {
    let Some(topic) = folder.topics.get(name) else { return Ok(()) };
    let target = Target::for_reading(partitions.try_into().unwrap_or(i32::MAX));
    let read = folder.read_records(topic, target, Timestamp(0), &mut |chunk| {
        chunk.read(&mut |record| {
            let goes_on = take(chunk.name.partition as usize, hash(record.key, record.value));
            if goes_on { Ok(()) } else { Err("the search has ended".to_owned()) }
        })
    });
    read.map(drop)
}
