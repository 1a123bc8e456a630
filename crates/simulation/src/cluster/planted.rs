//! Errors that the simulation must find. They test its faults and checks.
//!
//! The broker's code is not changed for them. They are in settings (`deployment.rs`), disks, the fetches
//! of followers, and the start of a process.

use std::panic::catch_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_broker::BrokerParts;
use ottla_metadata::cluster::{ClusterDelta, ClusterImage};
use ottla_node::{replication, storage};
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::{Message, Reader, Writer};
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_types::Offset;

use super::World;
use super::copies::file_name;

/// An error that the simulation must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    Nothing,
    /// Replicas that leave the ISR below its minimum do not stay eligible (KIP-966).
    NoEligibleReplicas,
    /// acks=all is satisfied with the leader alone.
    NoMinimum,
    /// Any replica may lead.
    UncleanElections,
    /// The metadata log and the votes are not synced.
    MetadataNotSynced,
    /// The log in this folder is not synced.
    NotSynced(&'static str),
    /// Leaders send followers a high watermark that is one too high.
    HighWatermarkTooHigh,
    /// Followers keep records that their leader does not have.
    NotTruncated,
    /// Leaders do not notice that a follower has restarted (KIP-903).
    NoBrokerEpochs,
    /// After a power failure the files with leader epochs are old ones.
    OldEpochFile,
    /// A restarted broker leads and follows as before, although it has not registered again.
    LeadsUnregistered,
    /// Remote segments are deleted before their retention has passed.
    ExpiresEarly,
    /// A full store acknowledges uploads, so local segments are deleted without a copy.
    DeletedWithoutCopy,
    /// A node uses a disk with Windows' rules as it would use one of Unix.
    ExpectsUnix,
}

/// With `PLANTED=1`, the tests also look for the errors that a usual run has no time for.
pub fn wants_all() -> bool {
    std::env::var_os("PLANTED").is_some()
}

/// Each error fails one of so many seeds with one of the texts in its message. An error can break other
/// rules too, and which one it breaks first depends on the seed.
pub fn expect_found(all: &[(Planted, u64)], texts: &[&str], run: fn(u64, Planted) -> World) {
    for &(planted, most) in all {
        let finds_it = |seed: &u64| {
            let panic = catch_unwind(|| drop(run(*seed, planted))).err();
            let message = panic.and_then(|panic| panic.downcast::<String>().ok());
            message.is_some_and(|message| texts.iter().any(|text| message.contains(text)))
        };
        let Some(seed) = (0..most).find(finds_it) else { panic!("{planted:?} is not found") };
        println!("{planted:?}: seed {seed}");
    }
}

impl Planted {
    pub fn alter_disk(self, disk: &MemoryDisk) {
        let folder = match self {
            Self::MetadataNotSynced => "__cluster_metadata-0",
            Self::NotSynced(folder) => folder,
            _ => return,
        };
        disk.ignore_syncs(&Path::new("/data").join(folder));
    }

    /// A follower's fetch as its leader gets it.
    pub fn alter_fetch(self, request: Bytes) -> Bytes {
        let change: fn(&mut FetchRequest) = match self {
            Self::NoBrokerEpochs => |fetch| fetch.replica_state.replica_epoch = -1,
            Self::NotTruncated => |fetch| {
                let partitions = fetch.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.last_fetched_epoch = -1);
            },
            _ => return request,
        };
        // Key, version, correlation id, client id with its length, and no tagged fields.
        let header = 10 + number_at(&request, 8) as usize + 1;
        alter(&request, header, number_at(&request, 2), change)
    }

    /// The response to that fetch as the follower gets it.
    pub fn alter_fetched(self, request: &Bytes, response: Bytes) -> Bytes {
        if self != Self::HighWatermarkTooHigh {
            return response;
        }
        // Correlation id, and no tagged fields.
        alter(&response, 5, number_at(request, 2), |fetched: &mut FetchResponse| {
            let partitions = fetched.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| partition.high_watermark += 1);
        })
    }
}

fn number_at(frame: &[u8], at: usize) -> i16 {
    i16::from_be_bytes([frame[at], frame[at + 1]])
}

/// Changes the message that follows a header of so many bytes.
fn alter<M: Message>(frame: &Bytes, header: usize, version: i16, change: fn(&mut M)) -> Bytes {
    let mut message = M::decode(&mut Reader::new(frame.slice(header..)), version).unwrap();
    change(&mut message);
    let mut writer = Writer::new();
    writer.put(&frame[..header]);
    message.encode(&mut writer, version).unwrap();
    writer.into_bytes()
}

/// The files with the leader epochs of a disk's partitions, as they were.
#[derive(Debug, Default)]
pub struct EpochFiles(Vec<(PathBuf, Vec<u8>)>);

impl EpochFiles {
    pub fn of(disk: &MemoryDisk) -> Self {
        let mut files = disk.files(Path::new("/data"));
        files.retain(|file| file_name(file) == "leader-epoch-checkpoint");
        files.retain(|file| !file.starts_with("/data/__cluster_metadata-0"));
        Self(files.iter().map(|file| (file.clone(), disk.bytes(file))).collect())
    }

    pub fn restore(&self, disk: &MemoryDisk) {
        for (file, old) in self.0.iter().filter(|(file, _)| disk.shared().exists(file)) {
            disk.tamper(file, |text| text.clone_from(old));
        }
    }
}

/// Takes over the roles of the broker's previous process, unless that is fenced. Returns a future that
/// ends when it is.
pub async fn lead_unregistered(parts: &BrokerParts) -> Option<impl Future<Output = ()>> {
    let (id, config) = (parts.node_id, parts.config.current());
    let is_fenced = move |image: &Arc<ClusterImage>| image.broker(id).is_none_or(|it| it.fenced);
    if !config.node().is_broker {
        return None;
    }
    let mut images = parts.controller.watch();
    let image = images.wait_for(|image| image.offset > Offset::NONE).await.ok()?.clone();
    if is_fenced(&image) {
        return None;
    }
    storage::load(&parts.log_store, &config, &image).unwrap();
    let delta = ClusterDelta::between(&ClusterImage::empty(""), &image);
    parts.partitions.apply(&delta, &image);
    replication::apply(parts, &delta, &image);
    parts.image.send_replace(image);
    Some(async move { drop(images.wait_for(is_fenced).await) })
}
