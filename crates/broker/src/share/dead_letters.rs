//! Writes rejected and undeliverable records to the dead-letter topic of their group (KIP-1191).
//!
//! The state Archiving is stored until they are written, so the next leader repeats the work. As in
//! Kafka, records are archived without a dead letter if the topic stays unusable, because they would
//! hold up their partition.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::keys;
use ottla_groups::Quoted;
use ottla_groups::share::partition::{DeadLetters, SharePartition};
use ottla_metadata::cluster::ConfigResource;
use ottla_metadata::controller::CreateTopic;
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::page_cache::run_blocking;
use tracing::error;

use super::LedPartition;
use super::dead_letter_batch::{Source, build};
use crate::BrokerParts;
use crate::own_produce::{Target, produce};

/// The setting by which a topic accepts dead letters.
const ENABLE: &str = "errors.deadletterqueue.group.enable";

/// The pause before the first retry. It doubles up to [`MAX_BACKOFF`].
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// How long one batch is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

enum Failure {
    /// The topic may be unusable only for a while.
    Code(ErrorCode),
    /// The records must come from remote storage first.
    Remote,
    /// Only an operator can mend it.
    Permanent(String),
}

pub(super) async fn run(parts: &BrokerParts, partition: &LedPartition) -> ! {
    loop {
        partition.wake_dead_letters.notified().await;
        let letters = partition.change(SharePartition::dead_letters).unwrap_or_default();
        if !letters.is_empty() {
            // Boxed, so that partitions without dead letters do not grow.
            Box::pin(write_all(parts, partition, letters)).await;
        }
    }
}

async fn write_all(parts: &BrokerParts, partition: &LedPartition, mut letters: Vec<DeadLetters>) {
    let (mut backoff, mut since) = (MIN_BACKOFF, parts.clock.monotonic());
    while !letters.is_empty() {
        let result = write_batch(parts, partition, &letters).await;
        if partition.queue.is_closed() {
            // It is the next leader's work now.
            return std::future::pending().await;
        }
        let reason = match result {
            Ok((written, rest)) => {
                partition.figures.lock().dead_letters += count(&written);
                partition.change(|state| state.archive(&written));
                (letters, backoff, since) = (rest, MIN_BACKOFF, parts.clock.monotonic());
                continue;
            }
            Err(Failure::Code(code))
                if is_temporary(code) && parts.clock.monotonic() < since + RETRY_TIMEOUT =>
            {
                sleep(backoff).await;
                backoff = (backoff * 2).min(MAX_BACKOFF);
                continue;
            }
            Err(Failure::Remote) => {
                sleep(MIN_BACKOFF).await;
                since = parts.clock.monotonic();
                continue;
            }
            Err(Failure::Code(code)) => code.name().to_owned(),
            Err(Failure::Permanent(reason)) => reason,
        };
        let (group, name) = (Quoted(&partition.key.group_id), partition.log.name());
        let (lost, first) = (count(&letters), letters[0].first_offset);
        error!(
            "Share group {group} archives {lost} records of {name} from offset {first} without \
             dead letters: {reason}"
        );
        partition.figures.lock().failed_dead_letters += lost;
        partition.change(|state| state.archive(&letters));
        return;
    }
}

/// Also for the creation of the topic.
fn is_temporary(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::RequestTimedOut
            | ErrorCode::NetworkException
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::KafkaStorageError
            | ErrorCode::NotController
            | ErrorCode::TopicAlreadyExists
            | ErrorCode::ThrottlingQuotaExceeded
    )
}

fn count(letters: &[DeadLetters]) -> u64 {
    letters.iter().map(|it| (it.last_offset - it.first_offset).unsigned_abs() + 1).sum()
}

/// Writes as many as fit into a batch, and returns those and the others.
async fn write_batch(
    parts: &BrokerParts,
    partition: &LedPartition,
    letters: &[DeadLetters],
) -> Result<(Vec<DeadLetters>, Vec<DeadLetters>), Failure> {
    let settings = parts.shares.settings(parts, &partition.key.group_id);
    let topic = settings.dead_letter_topic.as_deref();
    let topic = topic.ok_or_else(|| Failure::Permanent("it has no topic for them".to_owned()))?;
    let (target, max_bytes) = find_target(parts, topic, partition.key.partition).await?;
    let source = Source {
        group_id: Arc::clone(&partition.key.group_id),
        log: Arc::clone(&partition.log),
        copies_records: settings.copies_dead_letters,
    };
    let (all, now) = (letters.to_vec(), parts.clock.wall());
    let built = run_blocking(move || build(&source, &all, max_bytes, now)).await;
    let (batch, end) = built.map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => Failure::Remote,
        _ => Failure::Permanent(error.to_string()),
    })?;
    let error = match partition.queue.is_closed() {
        true => ErrorCode::NotLeaderOrFollower,
        false => produce(parts, &target, batch).await,
    };
    if error != ErrorCode::None {
        return Err(Failure::Code(error));
    }
    let written = letters.iter().filter(|it| it.first_offset < end);
    let written =
        written.map(|it| DeadLetters { last_offset: it.last_offset.min(end + -1), ..*it });
    let rest = letters.iter().filter(|it| it.last_offset >= end);
    let rest = rest.map(|it| DeadLetters { first_offset: it.first_offset.max(end), ..*it });
    Ok((written.collect(), rest.collect()))
}

/// The broker writes with its own rights, so the topic must consent, and have the reserved prefix.
/// Also returns its `max.message.bytes`.
async fn find_target<'a>(
    parts: &BrokerParts,
    topic: &'a str,
    source_partition: i32,
) -> Result<(Target<'a>, usize), Failure> {
    let (config, image) = (parts.config.current(), Arc::clone(&parts.image.borrow()));
    let refusal = |problem: &str| Failure::Permanent(format!("topic {} {problem}", Quoted(topic)));
    let prefix = config.get(keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX);
    if topic.starts_with("__") || !topic.starts_with(&prefix) {
        return Err(refusal("does not comply with errors.deadletterqueue.topic.name.prefix"));
    }
    let Some(found) = image.topic(topic) else {
        return Err(match config.get(keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE) {
            true => create(parts, topic).await,
            false => refusal("does not exist"),
        });
    };
    let settings = image.settings(&ConfigResource::topic(topic));
    let setting = |name| settings.and_then(|all| all.get(name)).map(|value| value.trim());
    if !setting(ENABLE).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err(refusal(&format!("does not have {ENABLE}=true")));
    }
    let max_bytes = setting("max.message.bytes").and_then(|value| value.parse().ok());
    let max_bytes = max_bytes.unwrap_or_else(|| config.get(keys::MESSAGE_MAX_BYTES));
    let partitions = i32::try_from(found.partitions.len()).unwrap_or(i32::MAX);
    let partition = source_partition % partitions.max(1);
    Ok((Target { topic, topic_id: found.id, partition }, usize::try_from(max_bytes).unwrap_or(0)))
}

/// Even success is a reason to retry, because the topic takes a moment to arrive here.
async fn create(parts: &BrokerParts, topic: &str) -> Failure {
    let settings = [(ENABLE, "true"), ("message.timestamp.type", "CreateTime")];
    let topic = CreateTopic {
        name: topic.to_owned(),
        partitions: -1,
        replication_factor: -1,
        assignments: Vec::new(),
        settings: settings.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into(),
    };
    match parts.controller.create_topic(topic).await {
        Err(error) if !is_temporary(error.code) => {
            Failure::Permanent(format!("their topic cannot be created: {error}"))
        }
        _ => Failure::Code(ErrorCode::UnknownTopicOrPartition),
    }
}
