//! Where the records of a copy come from.

use ottla_client::partitioner::KeyHash;
use ottla_client::producer::ProducerSettings;
use ottla_client::{Client, ClientError, check};
use ottla_formats::origin::has_record;
use ottla_formats::placement::KeySample;
use ottla_formats::reader::JsonRecord;
use serde::{Deserialize, Serialize};

use super::topic::Recent;
use super::{Producer, WritePlan};

/// A topic that records are copied from.
#[derive(Clone, Debug)]
pub struct SourceTopic {
    /// This is its name.
    pub name: String,
    /// This is its number of partitions.
    pub partitions: i32,
    /// Its recent keys fit this hash.
    pub hash: Option<KeyHash>,
    /// It is in the target's cluster.
    pub shares_cluster: bool,
    /// Its schema ids are those of the target's registry.
    pub shares_registry: bool,
}

impl SourceTopic {
    /// Reads the recent keys of a topic that exists, and takes it for one of the target's cluster.
    pub fn read(client: &mut Client, name: &str, partitions: i32) -> Result<Self, ClientError> {
        let mut hash = None;
        if partitions > 1 {
            let max_block = client.api_timeout();
            let settings =
                ProducerSettings { is_idempotent: false, max_block, ..Default::default() };
            let mut reader = Producer::new(client.lend(), name, settings)?;
            reader.use_known_leaders();
            reader.connect()?;
            hash = Recent::read(&mut reader)?.keys.hash();
            reader.close(client);
        }
        Ok(Self {
            name: name.to_owned(),
            partitions,
            hash,
            shares_cluster: true,
            shares_registry: true,
        })
    }
}

/// What the records so far tell about their source. The web UI carries it from one piece of a file to the
/// next. Any values are harmless, because they only describe another file.
#[derive(Default, Deserialize, Serialize)]
pub struct Survey {
    /// These are the keys of copied records, with their partitions in the source.
    pub(super) keys: KeySample,
    /// These are the few keys that the target had before the input.
    pub(super) target_keys: Option<KeySample>,
    /// This is the first topic that a record has named.
    topic: Option<String>,
    /// This is the first copied record, until it is looked up.
    #[serde(skip)]
    first_copy: Option<JsonRecord>,
    is_looked_up: bool,
    /// This cluster has that record, in a topic with this many partitions.
    own_count: Option<i32>,
}

impl Survey {
    /// Takes note of a record. Returns the topic of earlier records, if this one names another.
    pub(super) fn add_origin(&mut self, json: &JsonRecord) -> Option<&str> {
        if !self.is_looked_up && self.first_copy.is_none() && json.is_copy() {
            self.first_copy = Some(json.clone());
        }
        let topic = json.topic.as_ref()?;
        Some(self.topic.get_or_insert_with(|| topic.clone()).as_str()).filter(|it| it != topic)
    }
}

impl WritePlan<'_> {
    /// Returns what is known about the input, for a plan that continues with it.
    pub fn take_survey(&mut self, producer: &Producer) -> Survey {
        self.own_source_count(producer.client());
        Survey {
            target_keys: self.topic.take_earlier_keys(),
            ..std::mem::take(&mut self.options.survey)
        }
    }

    /// Returns the number of partitions of the topic that the input was exported from, if that is in this
    /// cluster and still has the first record.
    pub(super) fn own_source_count(&mut self, client: &Client) -> Option<i32> {
        let survey = &mut self.options.survey;
        if let Some(json) = survey.first_copy.take() {
            let name = json.topic.as_deref().unwrap_or(&self.topic.name);
            let may_read = self.options.may_read.as_ref().is_none_or(|may_read| may_read(name));
            survey.is_looked_up = true;
            survey.own_count = may_read.then(|| count_if_stored(client, name, &json)).flatten();
        }
        survey.own_count
    }
}

fn count_if_stored(client: &Client, topic: &str, json: &JsonRecord) -> Option<i32> {
    let client = &mut client.fork();
    let metadata = client.retry(|client| client.metadata(Some(&[topic]))).ok()?;
    let found = metadata.topics.last()?;
    check(found.error_code, None).ok()?;
    let count = found.partitions.len().try_into().ok()?;
    client.remember_leaders(&metadata);
    has_record(client, topic, count, json)?.then_some(count)
}
