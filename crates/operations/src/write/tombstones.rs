//! Deletes keys from a compacted topic wherever they still have a value.
//!
//! A tombstone deletes its key only in its own partition, and only with the same bytes. But a key may be in
//! a partition from before others were added, may be a binary number, or may have an older id of its type. So
//! the topic is read once, after the ordinary tombstones have been written.

use std::time::Duration;

use ottla_client::consumer::{FetchSettings, RangeReader};
use ottla_client::offsets::log_offsets;
use ottla_client::producer::NewRecord;
use ottla_client::{Client, ClientError};
use ottla_formats::key_type::KeyType;
use ottla_formats::schemas::wire::split;
use ottla_formats::schemas::{Part, RegistryError, SchemaId};
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::{Choice, InputRecord, Producer, RecordPlace, Result, WritePlan};

/// The keys that are searched for may take this much memory. Each counts for this much more than its bytes.
const MAX_KEY_BYTES: usize = 64 << 20;
const BYTES_PER_KEY: usize = 48;

/// A search ends when it has reached one of these.
#[derive(Clone, Copy, Debug)]
pub struct SearchLimit {
    /// It reads this many records.
    pub records: u64,
    /// It takes this long.
    pub time: Duration,
}

type Header = (Vec<u8>, Option<Vec<u8>>);

/// The keys that are to be deleted.
#[derive(Default)]
pub(super) struct DeletedKeys {
    exact: SortedSet<Vec<u8>>,
    /// These are keys that were encoded with a schema, without its id, each with the ids that it had.
    payloads: SortedMap<Vec<u8>, Vec<SchemaId>>,
    /// These were typed as numbers, without a type.
    numbers: SortedSet<i64>,
    /// All tombstones get the headers of the first one.
    headers: Option<Vec<Header>>,
    bytes: usize,
}

impl DeletedKeys {
    fn contains(&self, key: &[u8]) -> bool {
        self.exact.contains(key)
            || KeyType::guess(key).decode(key).is_some_and(|it| self.numbers.contains(&it))
    }

    /// Returns true also for a key that differs in its schema id, which may be that of another type.
    fn may_contain(&self, key: &[u8]) -> bool {
        self.contains(key)
            || split(key, None).is_some_and(|(_, payload)| self.payloads.contains_key(&*payload))
    }
}

impl WritePlan<'_> {
    /// Takes note of a key that is to be deleted. Returns true if only the search can find its partition.
    pub(super) fn leaves_to_search(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        record: &NewRecord<'_>,
    ) -> Result<bool> {
        let (Some(key), Some(typed), None) = (record.key, input.record.key, record.value) else {
            return Ok(false);
        };
        if !self.options.deletes_keys || !self.topic.may_be_compacted(producer)? {
            return Ok(false);
        }
        let has_schema = self.options.key_type.is_none() && self.encodes(producer, Part::Key);
        let keys = &mut self.deleted;
        keys.bytes = keys.bytes.saturating_add(2 * (key.len() + BYTES_PER_KEY));
        if keys.bytes <= MAX_KEY_BYTES {
            keys.exact.insert(key.to_vec());
            let number = str::from_utf8(typed).ok().and_then(|it| it.parse::<i64>().ok());
            match split(key, None).filter(|_| has_schema) {
                Some((id, payload)) => {
                    let ids = keys.payloads.entry(payload.into_owned()).or_default();
                    if !ids.contains(&id) {
                        ids.push(id);
                    }
                }
                None if self.options.key_type.is_none() => {
                    keys.numbers.extend(number.filter(|it| it.to_string().as_bytes() == typed));
                }
                None => {}
            }
            let owned =
                |(name, value): &(&[u8], Option<&[u8]>)| (name.to_vec(), value.map(<[u8]>::to_vec));
            keys.headers.get_or_insert_with(|| record.headers.iter().map(owned).collect());
        }
        Ok(self.options.partition.is_none() && self.is_guess(producer, record.key)?)
    }

    /// Ends the input. With [`super::WriteOptions::deletes_keys`], it searches a compacted topic for the
    /// deleted keys, and sends a tombstone wherever one still has a value. The caller flushes the producer
    /// before and after this. Returns the reason if the search has ended early, so that a key may still have
    /// a value.
    pub fn finish(
        &mut self,
        producer: &mut Producer,
        limit: SearchLimit,
    ) -> Result<Option<String>> {
        let keys = std::mem::take(&mut self.deleted);
        let Some(headers) = &keys.headers else { return Ok(None) };
        let partitions = (0..producer.partition_count())
            .filter(|it| self.options.partition.is_none_or(|only| only == *it));
        let names = partitions.map(|it| TopicPartition::new(&*self.topic.name, it)).collect();
        let mut alive = SortedSet::new();
        let searched = match self.topic.may_read {
            true => search(&mut producer.client().fork(), &names, &keys, limit, &mut alive),
            false => Err(ErrorCode::TopicAuthorizationFailed.into()),
        };
        let gap = match searched {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                self.findings.choose(Choice::UnsearchedKeys);
                None
            }
            Err(error) => Some(error.to_string().trim_end_matches('.').to_owned()),
            Ok(_) if keys.bytes > MAX_KEY_BYTES => {
                Some(format!("it holds at most {} MiB of keys", MAX_KEY_BYTES >> 20))
            }
            Ok(gap) => gap,
        };
        let gap = self.drop_other_types(&keys, &mut alive).or(gap);
        if !alive.is_empty() {
            self.findings.choose(Choice::MoreTombstones(alive.len()));
        }
        let headers =
            Vec::from_iter(headers.iter().map(|(name, value)| (&name[..], value.as_deref())));
        for (partition, key) in &alive {
            let record = NewRecord { key: Some(key), value: None, headers: headers.clone() };
            let now = producer.client().clock().wall();
            producer.send_to(Some(*partition), &record, now, RecordPlace::of_number(0))?;
        }
        Ok(gap)
    }

    /// Takes the keys out of `alive` that are not known to have the type of a deleted key. Returns the reason
    /// if the registry has not told.
    fn drop_other_types(
        &self,
        keys: &DeletedKeys,
        alive: &mut SortedSet<(i32, Vec<u8>)>,
    ) -> Option<String> {
        let (subject, mut verdicts) = (Part::Key.subject(&self.topic.name), SortedMap::new());
        let mut is_same_type = |ids: [SchemaId; 2], payload: &[u8]| {
            let verdict = verdicts.entry(ids).or_insert_with(|| match &self.subjects.registry {
                Some(registry) => registry.is_same_type(&subject, ids, payload),
                None => Err(RegistryError::Unavailable("there is no schema registry".into())),
            });
            *verdict == Ok(true)
        };
        alive.retain(|(_, key)| {
            keys.contains(key)
                || split(key, None).is_some_and(|(id, payload)| {
                    let mut deleted = keys.payloads.get(&*payload).into_iter().flatten();
                    deleted.any(|own| is_same_type([*own, id], &payload))
                })
        });
        let error = verdicts.into_values().find_map(std::result::Result::err)?.to_string();
        Some(format!("the type of a key is unknown: {}", error.trim_end_matches('.')))
    }
}

/// Puts the keys that have a value into `alive`, with their partitions. Returns the limit that it has reached.
fn search(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
    keys: &DeletedKeys,
    limit: SearchLimit,
    alive: &mut SortedSet<(i32, Vec<u8>)>,
) -> Result<Option<String>, ClientError> {
    let deadline = client.clock().monotonic().saturating_add(limit.time);
    // An open transaction must not hide the records behind it.
    let logs = log_offsets(client, names, false)?;
    let topics = Vec::from_iter(names.first().map(|it| it.topic.to_string()));
    let mut reader = RangeReader::new(client, topics, FetchSettings::default())?;
    reader.set_read_committed(false);
    for (name, log) in logs {
        let log = log?;
        reader.add(name, log.start..log.end);
    }
    let mut count = 0;
    while let Some((name, fetched)) = reader.next()? {
        if client.clock().monotonic() >= deadline {
            return Ok(Some(format!("it takes at most {} seconds", limit.time.as_secs())));
        }
        fetched?.read(|record, batch| {
            count += 1;
            if count > limit.records {
                return Ok(false);
            }
            if let Some(key) = record.key.filter(|key| keys.may_contain(key)) {
                let place = (name.partition, key.to_vec());
                if record.value.is_some() {
                    alive.insert(place);
                } else if !batch.header().attributes.is_transactional() {
                    // The tombstone of a transaction may have been aborted.
                    alive.remove(&place);
                }
            }
            Ok::<_, ClientError>(true)
        })?;
        if count > limit.records {
            return Ok(Some(format!("it reads at most {} records", limit.records)));
        }
    }
    Ok(None)
}
