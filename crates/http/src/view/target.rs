//! The topic that the page writes to: where keys go in it, and which records it would get wrong.
//!
//! What `ottla produce` refuses is a doubt here. The page writes such records only if the user confirms it.

use ottla_client::partitioner::KeyHash;
use ottla_client::producer::{NewRecord, Producer, ProducerSettings};
use ottla_client::{Client, ClientError};
use ottla_formats::origin::has_record;
use ottla_formats::placement::Placement;
use ottla_formats::reader::{DECODING_DOUBTS, JsonRecord, LIKELY_SECONDS};
use ottla_formats::schemas::{Encoding, Part, SchemaId};
use ottla_formats::timestamps::Timestamps;
use ottla_metadata::cluster::Topic;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResponse;
use ottla_security::acl::{Operation, ResourceType};
use ottla_types::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Source, TIMEOUT};

const MAX_DOUBTS: usize = 10;
/// Binary data can look like a new schema id in each record.
const MAX_CHECKED_IDS: usize = 100;
/// So many keys of an input are compared with the topic. An export has one partition after the other.
const MAX_KEYS: usize = 200;
const MAX_KEYS_OF_PARTITION: usize = 20;

/// What the records so far tell about their source. An upload carries it from piece to piece.
#[derive(Default, Deserialize, Serialize)]
pub struct Evidence {
    /// These are the hashes of some keys, with their partitions.
    keys: Vec<([u32; 3], i32)>,
    highest_partition: Option<i32>,
    /// This is the topic of the first record that was read from a topic.
    origin: Option<String>,
    /// This is its number of partitions, if it is in this cluster.
    origin_count: Option<i32>,
}

impl Evidence {
    /// Returns the evidence of records that are read from a topic of this cluster.
    pub fn of_topic(topic: &Topic) -> Self {
        let origin_count = Some(topic.partitions.len() as i32);
        Self { origin: Some(topic.name.to_string()), origin_count, ..Self::default() }
    }

    /// Takes note of the partition that a record has in the input.
    pub fn add_partition(&mut self, key: Option<&[u8]>, partition: i32) {
        self.highest_partition = self.highest_partition.max(Some(partition));
        if let Some(key @ [_, ..]) = key
            && self.keys.len() < MAX_KEYS
            && self.keys.iter().filter(|it| it.1 == partition).count() < MAX_KEYS_OF_PARTITION
        {
            let placed = (KeyHash::ALL.map(|hash| hash.of(key)), partition);
            if !self.keys.contains(&placed) {
                self.keys.push(placed);
            }
        }
    }
}

/// The topic that one request writes to, or checks records for.
pub struct Target {
    name: String,
    count: i32,
    client: Client,
    may_read: bool,
    /// These two are looked up when they are first needed.
    hash: Option<KeyHash>,
    timestamps: Option<Timestamps>,
    checked_ids: Vec<(Part, SchemaId)>,
    /// These are the reasons not to write the records.
    pub doubts: Vec<String>,
}

impl Target {
    /// The caller checks the user's right to write.
    pub fn new(source: &Source<'_>, topic: &Topic) -> Self {
        Self {
            name: topic.name.to_string(),
            count: topic.partitions.len() as i32,
            client: source.client.fork(),
            may_read: source.allows(Operation::Read, ResourceType::Topic, &topic.name),
            hash: None,
            timestamps: None,
            checked_ids: Vec::new(),
            doubts: Vec::new(),
        }
    }

    /// Adds the doubts that are new.
    pub fn doubt(&mut self, doubts: impl IntoIterator<Item = impl Into<String>>) {
        for doubt in doubts.into_iter().map(Into::into) {
            if self.doubts.len() < MAX_DOUBTS && !self.doubts.contains(&doubt) {
                self.doubts.push(doubt);
            }
        }
    }

    /// Returns the hash that has certainly placed the topic's recent keys, or else Java's.
    fn hash(&mut self) -> Result<KeyHash, ClientError> {
        if self.hash.is_none() && self.may_read && self.count > 1 {
            let settings = ProducerSettings {
                is_idempotent: false,
                max_block: TIMEOUT,
                ..ProducerSettings::default()
            };
            let mut sampler = Producer::<()>::new(self.client.fork(), &self.name, settings)?;
            let mut placement = Placement::new(KeyHash::Murmur2, self.count);
            sampler.connect()?;
            sampler.recent_keys(&mut |key, partition| placement.add(Some(key), partition))?;
            self.hash = placement.other_hash(Some(self.count));
        }
        Ok(*self.hash.get_or_insert(KeyHash::Murmur2))
    }

    /// Returns the given partition, or else that of the key. `None` leaves it to the producer.
    pub fn partition(
        &mut self,
        given: Option<i32>,
        record: &NewRecord<'_>,
    ) -> Result<Option<i32>, ClientError> {
        let (None, Some(key @ [_, ..])) = (given, record.key) else { return Ok(given) };
        Ok(self.hash()?.of(key).checked_rem(self.count.unsigned_abs()).map(u32::cast_signed))
    }

    /// Checks where a JSON record comes from, and whether it is exact.
    pub fn check_fields(
        &mut self,
        source: &Source<'_>,
        json: &JsonRecord,
        is_encoded: bool,
        evidence: &mut Evidence,
    ) {
        let doubts = json.doubts.iter().copied();
        self.doubt(doubts.filter(|it| !(is_encoded && DECODING_DOUBTS.contains(it))));
        match (&evidence.origin, &json.topic) {
            (Some(first), Some(topic)) if first != topic => self.doubt([format!(
                "the records are from several topics, such as {first:.249} and {topic:.249}"
            )]),
            (None, _) if json.is_copy() => {
                let origin = json.topic.as_ref().unwrap_or(&self.name);
                let topic = source.topic(Operation::Read, origin).ok();
                evidence.origin_count = topic
                    .map(|topic| topic.partitions.len() as i32)
                    .filter(|it| has_record(&mut self.client, origin, *it, json) == Some(true));
                evidence.origin = Some(origin.clone());
            }
            _ => {}
        }
    }

    /// Checks that the topic would keep the record with its own timestamp.
    pub fn check_timestamp(&mut self, json: &JsonRecord, now: Timestamp) {
        let Some(timestamp) = json.timestamp else { return };
        if json.offset.is_none() && LIKELY_SECONDS.contains(&timestamp) {
            self.doubt(["a timestamp is in 1970, because timestamps count milliseconds"]);
        }
        let timestamps =
            self.timestamps.get_or_insert_with(|| timestamps(&mut self.client, &self.name));
        let problem = timestamps.problem(Timestamp(timestamp), now);
        self.doubt(problem.map(|it| format!("a record cannot keep its timestamp: {it}")));
    }

    /// Checks that the record's schema ids mean the same here as where it comes from.
    pub fn check_ids(
        &mut self,
        encoding: &Encoding<'_>,
        (record, json): (&NewRecord<'_>, &JsonRecord),
        evidence: &Evidence,
    ) {
        for part in Part::BOTH {
            if evidence.origin_count.is_none()
                && let Some(id) = encoding.kept_id(part, record)
                && self.checked_ids.len() < MAX_CHECKED_IDS
                && !self.checked_ids.contains(&(part, id))
            {
                self.checked_ids.push((part, id));
                if !encoding.may_keep_id(part, record, json.is_copy()) {
                    self.doubt([format!(
                        "a {} has the schema id {id}, which is not known to mean the same in this \
                         cluster. `ottla produce --schemas-from URL` copies the source's schemas",
                        part.name()
                    )]);
                }
            }
        }
    }

    /// Checks that new records of a key will go to the partition of its copies.
    pub fn check_partitions(
        &mut self,
        evidence: &Evidence,
        keeps_partitions: bool,
    ) -> Result<(), ClientError> {
        let Some(highest) = evidence.highest_partition else { return Ok(()) };
        let mut placement = Placement::new(KeyHash::Murmur2, self.count);
        placement.add(None, highest);
        for (hashes, partition) in evidence.keys.iter().take(MAX_KEYS) {
            placement.add_hashes(Some(*hashes), *partition);
        }
        let (name, count) = (self.name.clone(), self.count);
        if !keeps_partitions {
            if let Some(hash) = placement.other_hash(evidence.origin_count)
                && count > 1
                && hash != self.hash()?
            {
                self.doubt([format!(
                    "the keys were placed by another hash than {name} is known to use, so a key would \
                     miss its partition. `ottla produce -X partitioner={}_random` uses that hash",
                    hash.name()
                )]);
            }
            return Ok(());
        }
        // A partition that was written by hand is meant.
        let is_placed = evidence.origin.is_some() || placement.is_hashed();
        let source = evidence.origin_count.or_else(|| placement.likely_count());
        if is_placed && !placement.suits(count) && source != Some(count) {
            let source = source.map_or_else(|| "another number".into(), |it| it.to_string());
            self.doubt([format!(
                "{name} has {count} partitions, but the keys seem to be placed for {source}, so new \
                 records of a key would go to another partition than its copies. Choose “By key”"
            )]);
        }
        Ok(())
    }
}

/// Asks for the topic's configs as the user, who may lack the right to read them.
fn timestamps(client: &mut Client, topic: &str) -> Timestamps {
    let resource = DescribeConfigsResource {
        resource_type: ottla_metadata::cluster::ResourceType::Topic.code(),
        resource_name: topic.into(),
        configuration_keys: None,
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response: DescribeConfigsResponse = client.call(&request).unwrap_or_default();
    Timestamps::from_configs(&|name| {
        let mut configs = response.results.iter().flat_map(|it| &it.configs);
        configs.find(|it| &*it.name == name)?.value.as_deref()
    })
}
