//! Chooses the topics of an export, and writes them with their settings.

use std::fmt::Write as _;

use ottla_client::{ClientError, check};
use ottla_config::{Scope, Value, table};
use ottla_formats::folder::TOPICS;
use ottla_operations::configs::{Entry, Resource, describe_each};
use ottla_operations::topics::{REGISTRY_TOPIC, is_internal};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::{Sort as _, SortedMap, SortedSet, TopicId, TopicPartition};

use super::{Export, listed};
use crate::Failure;
use crate::text_file::read_text;
use crate::topics::names::TopicPattern;

const HEADING: &str =
    "# Written by `ottla export`. Each line is NAME:PARTITIONS and the topic's settings.\n";
/// The lines of `topics.txt` below this one are the user's, and each export keeps them.
pub const OWN_LINES: &str = "# Add your own topics below this line. They stay.";
const GROUP_TOPIC: &str = "__consumer_offsets";
/// Those of Kafka, and of the monitoring and licences of vendors.
const INTERNAL_PREFIXES: [&str; 3] = ["__", "_confluent", "_redpanda"];
/// The source of a setting in DescribeConfigs.
const OWN: i8 = 1;
/// Their settings are more than 1 MB in a response, and 10 MB in memory.
const TOPICS_PER_REQUEST: usize = 500;

/// The number of partitions of each topic.
pub type Partitions = SortedMap<String, usize>;

/// Why a topic's own setting is not written.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Omission {
    /// The setting would mean nothing on another cluster.
    NotApplicable(&'static str),
    /// The topic will behave differently without it.
    Gap(&'static str),
}

pub struct Topics {
    pub partitions: Partitions,
    /// Also of the topics that are not taken.
    pub ids: SortedMap<String, TopicId>,
    /// By `--exclude`.
    pub excluded: SortedSet<String>,
    /// The cluster has the topic of a schema registry.
    pub has_registry: bool,
    /// Some groups have no coordinator, so no broker lists them.
    pub hides_groups: bool,
    has_group_topic: bool,
    pub compacted: SortedSet<String>,
}

impl Topics {
    pub fn has(&self, name: &TopicPartition) -> bool {
        self.partitions.get(&*name.topic).is_some_and(|count| (name.partition as usize) < *count)
    }

    pub fn partitions_of(&self, topic: &str) -> impl Iterator<Item = TopicPartition> + use<> {
        let first = TopicPartition::new(topic, 0);
        let indexes = (0..).take(self.partitions[topic]);
        indexes.map(move |partition| TopicPartition { partition, ..first.clone() })
    }
}

impl Export<'_> {
    pub(super) fn topics(&mut self) -> Result<Topics, Failure> {
        let mut topics = self.choose_topics()?;
        let path = &self.options.folder.join(TOPICS);
        // The user's lines are written again, so even a comment must have no invalid bytes.
        let previous = if path.exists() { read_text(path)? } else { String::new() };
        let names = Vec::from_iter(topics.partitions.keys());
        let mut text = HEADING.to_owned();
        let mut left_out = SortedMap::<(String, Omission), Vec<String>>::new();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            self.progress
                .show(format_args!("Reading the settings of {} topics", topics.partitions.len()));
            for (name, mut entries) in names.iter().zip(self.settings(names)?) {
                let _ = write!(text, "{name}:{}", topics.partitions[*name]);
                let compacts = |it: &Entry| {
                    &*it.name == "cleanup.policy"
                        && it.value.as_deref().is_some_and(|it| it.contains("compact"))
                };
                topics.compacted.extend(entries.iter().any(compacts).then(|| (*name).clone()));
                entries.order_by(|a, b| a.name.cmp(&b.name));
                for entry in &entries {
                    let key = &entry.name;
                    match value_to_write(entry) {
                        Ok(Some(value)) => _ = write!(text, " {key}={value}"),
                        Ok(None) => {}
                        Err(omission) => left_out
                            .entry((key.to_string(), omission))
                            .or_default()
                            .push((*name).clone()),
                    }
                }
                text.push('\n');
            }
        }
        for ((key, omission), names) in left_out {
            let names = listed(&names);
            let text = |reason| format!("The config {key} of {names} is left out, since {reason}.");
            match omission {
                Omission::NotApplicable(reason) => self.tell(&text(reason)),
                Omission::Gap(reason) => self.add_gap(&text(reason)),
            }
        }
        let own = previous.lines().skip_while(|line| !line.contains(OWN_LINES)).skip(1);
        for line in [OWN_LINES].into_iter().chain(own) {
            let name = line.trim().split([':', ' ', '\t']).next().unwrap_or_default();
            match topics.partitions.contains_key(name) {
                true if text.lines().any(|it| it == line.trim()) => {}
                true => self.replaced_lines.push(line.trim().to_owned()),
                false => _ = writeln!(text, "{line}"),
            }
        }
        self.files.write(TOPICS, text.as_bytes())?;
        Ok(topics)
    }

    fn choose_topics(&mut self) -> Result<Topics, Failure> {
        let named = &self.selection.topic;
        let all = self.client.topics()?;
        let names = || all.iter().filter_map(|it| it.name.as_deref());
        let pattern = |text: &str| TopicPattern::new(text).map(|it| it.among(names()));
        let include = self.selection.include.iter().map(|text| pattern(text));
        let include = include.collect::<Result<Vec<_>, _>>()?;
        let exclude = self.selection.exclude.as_deref().map(pattern).transpose()?;
        let exists = |name: &str| all.iter().any(|it| it.name.as_deref() == Some(name));
        self.report_unmatched(&all, &include);
        let mut partitions = Partitions::new();
        let mut internal = Vec::new();
        let mut excluded = SortedSet::new();
        for topic in &all {
            let name = topic.name.as_deref().unwrap_or_default().to_owned();
            let is_named = named.contains(&name);
            let is_included = named.is_empty() && include.is_empty()
                || include.iter().any(|it| it.is_match(&name));
            if !is_named && exclude.as_ref().is_some_and(|it| it.is_match(&name)) {
                excluded.insert(name);
                continue;
            } else if !is_named && !is_included {
                continue;
            }
            let is_reserved = is_internal(&name, topic.is_internal);
            if is_reserved && is_named {
                return Err(Failure::Usage(format!("{name} is internal, and cannot be exported")));
            } else if is_reserved {
                continue;
            } else if !is_named && INTERNAL_PREFIXES.iter().any(|it| name.starts_with(it)) {
                internal.push(name);
            } else if topic.partitions.is_empty() {
                let error =
                    check(topic.error_code, None).err().unwrap_or(ClientError::MissingResult);
                self.gap(&format!("the topic {name}"), &error);
            } else {
                partitions.insert(name, topic.partitions.len());
            }
        }
        if excluded.is_empty() {
            self.refuse_mistyped_exclusion(&partitions)?;
        }
        if !internal.is_empty() {
            self.tell(&format!(
                "Left out as internal, unless --topic names them: {}.",
                listed(&internal)
            ));
        }
        // Kafka hides topics from a user without rights, whose export would empty the folder.
        if partitions.is_empty() && self.gaps.is_empty() {
            self.gap(
                "any topic",
                &"no topics were found. Check the filters and your Describe \
                permission.",
            );
        }
        Ok(Topics {
            ids: all
                .iter()
                .filter_map(|it| Some((it.name.as_deref()?.to_owned(), it.topic_id)))
                .collect(),
            partitions,
            excluded,
            has_registry: exists(REGISTRY_TOPIC),
            hides_groups: hides_groups(&all),
            has_group_topic: exists(GROUP_TOPIC),
            compacted: SortedSet::new(),
        })
    }

    /// Reports a gap for each `--topic` and `--include` that selects nothing.
    fn report_unmatched(&mut self, all: &[MetadataResponseTopic], include: &[TopicPattern]) {
        let selection = self.selection;
        let names = || all.iter().filter_map(|topic| topic.name.as_deref());
        for name in selection.topic.iter().filter(|name| names().all(|it| it != *name)) {
            let reason = "it does not exist, or you may not describe it.";
            self.gap(&format!("the topic {name}"), &reason);
        }
        for (text, pattern) in selection.include.iter().zip(include) {
            if !names().any(|name| pattern.is_match(name)) {
                let reason = "no topic that you may describe has such a whole name.";
                self.gap(&format!("the topics that match {text}"), &reason);
            }
        }
    }

    /// An `--exclude` that matches nothing is harmless, unless it was meant to keep a topic out of the folder.
    fn refuse_mistyped_exclusion(&self, taken: &Partitions) -> Result<(), Failure> {
        let Some(text) = &self.selection.exclude else { return Ok(()) };
        let loose = TopicPattern::new(&format!("(?i).*(?:{}).*", text.replace(',', "|"))).ok();
        let is_meant = |name: &&String| {
            loose.as_ref().is_some_and(|it| it.is_match(name))
                && !self.selection.topic.contains(name)
        };
        let meant = Vec::from_iter(taken.keys().filter(is_meant).cloned());
        if meant.is_empty() {
            return Ok(());
        }
        Err(Failure::Message(format!(
            "--exclude {text} matches the whole name of no topic, so it would not leave out {}. Correct \
             it or remove it. The folder is unchanged.",
            listed(&meant)
        )))
    }

    /// [`Topics::hides_groups`] at present.
    pub(super) fn hides_groups_now(&mut self, topics: &Topics) -> Result<bool, ClientError> {
        if !topics.has_group_topic {
            return Ok(false);
        }
        let metadata = self.client.retry(|client| client.metadata(Some(&[GROUP_TOPIC])))?;
        Ok(hides_groups(&metadata.topics))
    }

    /// A topic whose settings cannot be read has none.
    fn settings(&mut self, names: &[&String]) -> Result<Vec<Vec<Entry>>, Failure> {
        let resources = names.iter().map(|name| Resource::Topic(name.as_str().into()));
        let results = describe_each(&mut self.client, &Vec::from_iter(resources), true)
            .map_err(|error| self.fatal("the settings of topics", &error))?;
        let mut all = Vec::new();
        for (name, result) in names.iter().zip(results) {
            if let Err(error) = &result {
                self.gap(&format!("the settings of {name} (DescribeConfigs)"), error);
            }
            all.push(result.unwrap_or_default());
        }
        Ok(all)
    }
}

fn hides_groups(topics: &[MetadataResponseTopic]) -> bool {
    let of_groups = topics.iter().filter(|it| it.name.as_deref() == Some(GROUP_TOPIC));
    of_groups.flat_map(|it| &it.partitions).any(|it| it.leader_id < 0)
}

/// `[P]` The error says why a topic's own setting is left out.
fn value_to_write(entry: &Entry) -> Result<Option<String>, Omission> {
    let key = &*entry.name;
    // A seeded topic reports that it keeps its records, and has its own retention only as a synonym.
    let own = entry.synonyms.iter().find(|it| it.source == OWN && &*it.name == "retention.ms");
    let text = own.map_or(&entry.value, |it| &it.value).as_deref().unwrap_or_default();
    // Blanks separate settings, and only lists can have any.
    let text: String = text.split_whitespace().collect();
    let definition = table().get(Scope::Topic, key);
    let value = definition.map(|it| it.parse(&text).ok());
    if entry.config_source != OWN {
        // A default of the brokers only counts if it changes what clients can write or will read.
        let counts = match (key, value.flatten(), definition.and_then(|it| it.default.as_ref())) {
            ("max.message.bytes", Some(Value::Int(size)), Some(Value::Int(usual))) => size > *usual,
            ("cleanup.policy" | "message.timestamp.type", Some(value), Some(usual)) => {
                value != *usual
            }
            _ => false,
        };
        return Ok(counts.then_some(text));
    }
    match value {
        None => Err(Omission::NotApplicable("Kafka 4.4 has no such setting")),
        _ if entry.is_sensitive || entry.value.is_none() => {
            Err(Omission::Gap("the cluster does not tell its value"))
        }
        Some(None) => Err(Omission::Gap("Kafka 4.4 refuses its value")),
        Some(Some(Value::Boolean(true))) if key == "remote.storage.enable" => {
            Err(Omission::NotApplicable("it needs the cluster's remote storage"))
        }
        _ if key.ends_with(".throttled.replicas") && !text.is_empty() => {
            Err(Omission::NotApplicable("it names the cluster's brokers"))
        }
        _ => Ok(Some(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_that_hold_on_another_cluster_are_written() {
        const OF_BROKER: i8 = 4;
        for (key, value, config_source, expected) in [
            ("cleanup.policy", "compact, delete", OWN, Ok(Some("compact,delete"))),
            ("cleanup.policy", "delete", OF_BROKER, Ok(None)),
            ("cleanup.policy", "compact", OF_BROKER, Ok(Some("compact"))),
            ("max.message.bytes", "1000012", OF_BROKER, Ok(None)),
            ("max.message.bytes", "2097164", OF_BROKER, Ok(Some("2097164"))),
            ("min.insync.replicas", "2", OF_BROKER, Ok(None)),
            ("confluent.tier.enable", "true", OF_BROKER, Ok(None)),
            ("confluent.value.schema.validation", "true", OWN, Err("note")),
            ("message.format.version", "2.8", OWN, Err("note")),
            ("segment.bytes", "100", OWN, Err("gap")),
            ("remote.storage.enable", "true", OWN, Err("note")),
            ("leader.replication.throttled.replicas", "0:1", OWN, Err("note")),
        ] {
            let entry = Entry {
                name: key.into(),
                value: Some(value.into()),
                config_source,
                ..Default::default()
            };
            let written = value_to_write(&entry);
            assert_eq!(
                written
                    .as_ref()
                    .map(Option::as_deref)
                    .map_err(|it| if matches!(it, Omission::Gap(_)) { "gap" } else { "note" }),
                expected,
                "{key}={value}"
            );
        }
    }
}
