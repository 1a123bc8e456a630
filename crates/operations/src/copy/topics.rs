//! What a copy asks about its two topics, and how it creates the target.

use ottla_client::offsets::log_offsets;
use ottla_client::producer::{ProducerSettings, max_size};
use ottla_client::{Client, ClientError};
use ottla_records::batch::HEADER_LEN;
use ottla_records::compression::{Codec, Compression};
use ottla_types::{SortedMap, TopicPartition};

use super::buffer::RecordBuffer;
use super::{CopyError, CopySource, CopyTarget, Ranges, Result};
use crate::configs::{self, Resource};
use crate::plan::Mode;
use crate::topics::NewTopic;
use crate::topics::requests::create_one;

const SIZE_LIMIT: &str = "max.message.bytes";
/// A new topic gets these configs of the source.
const COPIED_CONFIGS: [&str; 2] = ["cleanup.policy", SIZE_LIMIT];
/// This is Kafka's default of `max.message.bytes`, which goes with that of `max.request.size`.
const USUAL_SIZE_LIMIT: usize = 1_048_588;

/// Returns the parts of the ranges that still exist, up to the first open transaction of each partition.
pub fn committed_part(
    client: &mut Client,
    topic: &str,
    ranges: &Ranges,
) -> Result<Ranges, ClientError> {
    let names = ranges.keys().map(|partition| TopicPartition::new(topic, *partition));
    let mut parts = Ranges::new();
    for (name, log) in log_offsets(client, &names.collect(), true)? {
        let (log, Some(range)) = (log?, ranges.get(&name.partition)) else { continue };
        parts.insert(name.partition, range.start.max(log.start)..range.end.min(log.end));
    }
    parts.retain(|_, range| !range.is_empty());
    Ok(parts)
}

/// Returns true if the target exists in the source's cluster, by whatever addresses they are reached. Two
/// clusters can have the same id, so it also compares that of the source topic.
pub(super) fn share_cluster(source: &mut CopySource, target: &mut CopyTarget<'_>) -> Result<bool> {
    if !target.exists {
        return Ok(false);
    }
    let identify = |client: &mut Client| {
        let metadata = client.retry(|client| client.metadata(Some(&[&source.topic])))?;
        Ok((metadata.cluster_id, metadata.topics.last().map(|it| it.topic_id)))
    };
    let of_source = identify(&mut source.client).map_err(CopyError::of_source)?;
    Ok(of_source == identify(&mut target.client).map_err(CopyError::of_target)?)
}

/// These are the source's [`COPIED_CONFIGS`]. There are none if the user may not read them.
pub(super) struct SourceConfigs(SortedMap<String, String>);

impl SourceConfigs {
    pub fn read(source: &mut CopySource) -> Result<Self> {
        let resource = Resource::Topic(source.topic.clone());
        let described = match configs::describe(&mut source.client, &[resource], false) {
            Err(error) if configs::are_hidden(&error) => Vec::new(),
            described => described.map_err(CopyError::of_source)?,
        };
        let entries = described.iter().flatten();
        let entries = entries.filter(|it| COPIED_CONFIGS.contains(&&*it.name));
        let pairs =
            entries.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())));
        Ok(Self(pairs.collect()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Lets the producer send the records that the source has accepted.
    pub fn make_room(&self, settings: &mut ProducerSettings, start: &RecordBuffer) {
        let limit =
            self.0.get(SIZE_LIMIT).and_then(|it| it.parse().ok()).unwrap_or(USUAL_SIZE_LIMIT);
        let largest = start.iter().map(|it| HEADER_LEN + max_size(&it.record)).max().unwrap_or(0);
        if limit > USUAL_SIZE_LIMIT {
            settings.max_request_size = settings.max_request_size.max(limit);
        }
        settings.max_request_size = settings.max_request_size.max(largest);
        // The limit counts compressed bytes, so the source must have such a record in that form.
        if largest > limit {
            settings.max_request_size = settings.max_request_size.max(settings.buffer_memory);
            if settings.compression.codec == Codec::None {
                settings.compression = Compression::of(Codec::Zstd);
            }
        }
    }

    /// Creates the target with these configs. In a dry run, the broker only validates that.
    pub fn create(
        &self,
        client: &mut Client,
        topic: &str,
        partitions: i32,
        is_dry_run: bool,
    ) -> Result<()> {
        let configs = self.0.clone().into_iter().collect();
        let new = NewTopic { partitions: Some(partitions), configs, ..NewTopic::named(topic) };
        let mode = if is_dry_run { Mode::Preview } else { Mode::Run };
        create_one(client, &new, mode).map(drop).map_err(CopyError::of_target)
    }
}
