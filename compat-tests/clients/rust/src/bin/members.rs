//! The group columns of the Rust rows; the argument is the row. rig/group_columns.py describes the input and the output.

use std::collections::HashMap;
use std::time::Duration;

use compat_clients::{Failure, Outcome};
use krafka::consumer::{AutoOffsetReset, ConsumerRecord, GroupProtocol};
use krafka::share_consumer::{AcknowledgementMode, ShareConsumer};
use rdkafka::Message as _;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};

const POLL: Duration = Duration::from_millis(100);

enum Member {
    Rdkafka(BaseConsumer),
    Krafka(Box<krafka::consumer::Consumer>),
    /// With the records of its last poll.
    KrafkaShare(ShareConsumer, Vec<ConsumerRecord>),
}

async fn join(row: &str, fields: &[&str]) -> Outcome<Member> {
    let [protocol, address, group, topic, pattern, instance, assignor] = fields.try_into()?;
    if row == "rdkafka" {
        let mut config = rdkafka::ClientConfig::new();
        let settings = [
            ("bootstrap.servers", address),
            ("group.id", group),
            ("group.protocol", protocol),
            ("group.instance.id", instance),
            ("group.remote.assignor", assignor),
            ("heartbeat.interval.ms", if protocol == "classic" { "200" } else { "" }),
            ("auto.offset.reset", "earliest"),
            ("enable.auto.commit", "false"),
            ("fetch.wait.max.ms", "100"),
        ];
        for (key, value) in settings.into_iter().filter(|(_, value)| !value.is_empty()) {
            config.set(key, value);
        }
        let consumer: BaseConsumer = config.create()?;
        consumer.subscribe(&[if pattern.is_empty() { topic } else { pattern }])?;
        return Ok(Member::Rdkafka(consumer));
    }
    if !pattern.is_empty() {
        return Err(Failure::Skip("no subscription by pattern"));
    }
    let kafka = krafka::Kafka::builder(address).connect().await?;
    if protocol == "share" {
        let builder = kafka.share_consumer(group).fetch_max_wait(POLL);
        let consumer = builder.acknowledgement_mode(AcknowledgementMode::Explicit).build().await?;
        consumer.subscribe([topic]).await?;
        return Ok(Member::KrafkaShare(consumer, Vec::new()));
    }
    let mut builder = kafka
        .consumer(group)
        .auto_offset_reset(AutoOffsetReset::Earliest)
        .enable_auto_commit(false)
        .fetch_max_wait(POLL);
    builder = match protocol {
        "classic" => builder.heartbeat_interval(2 * POLL).group_protocol(GroupProtocol::Classic),
        _ => builder.group_protocol(GroupProtocol::Consumer),
    };
    if !instance.is_empty() {
        builder = builder.group_instance_id(instance);
    }
    if !assignor.is_empty() {
        builder = builder.group_remote_assignor(assignor);
    }
    let consumer = builder.build().await?;
    consumer.subscribe([topic]).await?;
    Ok(Member::Krafka(Box::new(consumer)))
}

fn word(record: &ConsumerRecord) -> String {
    let count = record.delivery_count.unwrap_or(0);
    format!("{}:{}:{}:{count}", record.topic, record.partition, record.offset)
}

async fn run(member: &mut Member, command: &str, fields: &[&str]) -> Outcome<Vec<String>> {
    let mut words = Vec::new();
    match (member, command) {
        (Member::Rdkafka(consumer), "poll") => {
            if let Some(message) = consumer.poll(POLL).transpose()? {
                let (topic, partition) = (message.topic(), message.partition());
                words.push(format!("{topic}:{partition}:{}:0", message.offset()));
            }
        }
        (Member::Rdkafka(consumer), "assignment") => {
            for each in consumer.assignment()?.elements() {
                words.push(format!("{}:{}", each.topic(), each.partition()));
            }
        }
        (Member::Rdkafka(consumer), "commit") => {
            consumer.commit_consumer_state(CommitMode::Sync)?
        }
        // It closes when it is dropped.
        (Member::Rdkafka(_), _) => {}
        (Member::Krafka(consumer), "poll") => {
            words.extend(consumer.poll(POLL).await?.iter().map(word))
        }
        (Member::Krafka(consumer), "assignment") => {
            for (topic, partitions) in consumer.assignment().await {
                words.extend(partitions.iter().map(|partition| format!("{topic}:{partition}")));
            }
        }
        (Member::Krafka(consumer), "commit") => consumer.commit().await?,
        (Member::Krafka(consumer), _) => consumer.close().await?,
        (Member::KrafkaShare(consumer, polled), "poll") => {
            *polled = consumer.poll(POLL).await?;
            words.extend(polled.iter().map(word));
        }
        (Member::KrafkaShare(consumer, polled), "acknowledge") => {
            for (record, kind) in polled.iter().zip(fields) {
                match *kind {
                    "accept" => consumer.ack(record)?,
                    "release" => consumer.release(record)?,
                    "reject" => consumer.reject(record)?,
                    _ => consumer.renew(record)?,
                }
            }
            consumer.commit().await?.into_values().collect::<Result<(), _>>()?;
        }
        (Member::KrafkaShare(consumer, _), _) => consumer.close().await?,
    }
    Ok(words)
}

async fn answer(row: &str, members: &mut HashMap<String, Member>, line: &str) -> Outcome<String> {
    let fields: Vec<_> = line.split('\t').collect();
    let (command, name, fields) = (fields[0], fields[1].to_owned(), &fields[2..]);
    if command == "join" {
        members.insert(name, join(row, fields).await?);
        return Ok(String::new());
    }
    let words = run(members.get_mut(&name).ok_or("no such member")?, command, fields).await?;
    if command == "close" {
        members.remove(&name);
    }
    Ok(words.join(" "))
}

#[tokio::main]
async fn main() {
    let row = std::env::args().nth(1).unwrap_or_default();
    let mut members = HashMap::new();
    for line in std::io::stdin().lines().map_while(Result::ok) {
        match answer(&row, &mut members, &line).await {
            Ok(words) => println!("ok\t{words}"),
            Err(Failure::Skip(reason)) => println!("skip\t{reason}"),
            Err(Failure::Wrong(reason)) => println!("error\t{}", reason.replace('\n', " ")),
        }
    }
}
