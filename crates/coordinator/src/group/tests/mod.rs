//! Groups with scripts, and with random sequences of events.

mod histories;

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::replicated::{Decision, Machine as _, Now, Ticket};
use ottla_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::{Message as _, Writer};
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::VerificationGuard;
use ottla_system::testing::script;
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, SortedMap, Timestamp};
use uuid::Uuid;

use super::command::{
    Answer, Command, Commit, CommitInTransaction, Delete, DeleteOffsets, Describe, EndTransaction,
    FetchOffsets, FetchStableOffsets, Heartbeat, Identity, Join, Leave, Leaver, List, OffsetErrors,
    PartitionCommit, Sync, TopicsDeleted, Transaction, WantedOffset,
};
use super::records::GroupRecord;
use super::{ClassicConfig, GroupConfig, GroupMachine, Out};
use crate::tests::environment;
use crate::{Producer, ShardMachine as _};

const ZEROS: &str = "-00000000-0000-0000-0000-00000000000";

/// A machine with its clock and log, and commands as text.
pub struct Rig {
    machine: GroupMachine,
    config: GroupConfig,
    now: Duration,
    log: Vec<GroupRecord>,
    high_watermark: Offset,
    /// The commands that have no answer yet.
    open: SortedMap<Ticket, Command>,
    last_id: u128,
    pub last_ticket: u64,
}

/// The `key=value` words of an input line.
struct Words<'a>(SortedMap<&'a str, &'a str>);

impl<'a> Words<'a> {
    fn producer(&self) -> Option<Producer> {
        let id = self.0.get("producer")?.parse().unwrap();
        Some((ProducerId(id), ProducerEpoch(0)))
    }

    fn text(&self, key: &str) -> Arc<str> {
        let word = self.0.get(key).copied().unwrap_or_default();
        // `c-1` stands for a client id and the first generated id.
        match word.rsplit_once('-') {
            Some((name, number)) if number.len() == 1 => format!("{name}{ZEROS}{number}").into(),
            _ => word.into(),
        }
    }

    fn optional(&self, key: &str) -> Option<Arc<str>> {
        self.0.contains_key(key).then(|| self.text(key))
    }

    fn number(&self, key: &str, default: i64) -> i64 {
        self.0.get(key).map_or(default, |word| word.parse().unwrap())
    }

    fn seconds(&self, key: &str, default: i64) -> Duration {
        Duration::from_secs(self.number(key, default).try_into().unwrap())
    }

    fn list(&self, key: &str) -> Vec<&'a str> {
        self.0.get(key).map_or_default(|words| words.split(',').collect())
    }
}

pub fn config() -> GroupConfig {
    GroupConfig {
        classic: ClassicConfig {
            initial_rebalance_delay: Duration::from_secs(3),
            max_size: 3,
            max_bytes: 100_000,
        },
        session_timeouts: (Duration::from_secs(6), Duration::from_secs(1800)),
        commit_timeout: Duration::from_secs(5),
        offset_metadata_max_bytes: 8,
        omits_topic_ids: false,
        offsets_retention: Duration::from_hours(7 * 24),
        offsets_retention_check_interval: Duration::from_secs(600),
    }
}

impl Rig {
    pub fn new(config: GroupConfig) -> Self {
        let mut machine = GroupMachine::new(config.clone(), environment());
        let now = Duration::ZERO;
        machine.activate(at(now));
        let high_watermark = Offset(i64::MAX);
        Self {
            machine,
            config,
            now,
            log: Vec::new(),
            high_watermark,
            open: SortedMap::new(),
            last_id: 0,
            last_ticket: 0,
        }
    }

    /// Keeps only the log.
    pub fn restart(&mut self) {
        self.machine = GroupMachine::new(self.config.clone(), environment());
        self.machine.committed(self.high_watermark);
        for (offset, record) in (0..).zip(&self.log) {
            self.machine.replay(Offset(offset), record).unwrap();
        }
        self.machine.activate(at(self.now));
    }

    pub fn submit(&mut self, command: Command) -> Out {
        self.last_ticket += 1;
        self.open.insert(Ticket(self.last_ticket), command.clone());
        let now = Now { next_offset: Offset(self.log.len().try_into().unwrap()), ..at(self.now) };
        let decision = self.machine.decide(now, Ticket(self.last_ticket), command);
        self.fold(decision)
    }

    pub fn tick(&mut self, by: Duration) -> Out {
        self.now += by;
        let decision = self.machine.expire(at(self.now));
        self.fold(decision)
    }

    fn fold(&mut self, decision: Out) -> Out {
        for (ticket, answer) in &decision.answers {
            let command = self.open.remove(ticket).unwrap();
            assert!(command.accepts(answer), "{answer:?} to {command:?}");
        }
        for record in &decision.records {
            let offset = Offset(self.log.len().try_into().unwrap());
            self.machine.replay(offset, record).unwrap();
            self.log.push(record.clone());
        }
        decision
    }

    fn step(&mut self, line: &str) -> String {
        print(&self.decide(line))
    }

    fn decide(&mut self, line: &str) -> Out {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap();
        let words = Words(words.map(|word| word.split_once('=').unwrap()).collect());
        match verb {
            "tick" => self.tick(words.seconds("seconds", 0)),
            "replicated" => {
                self.high_watermark = Offset(words.number("records", 0));
                self.machine.committed(self.high_watermark);
                Decision::nothing()
            }
            "restart" => {
                self.restart();
                Decision::nothing()
            }
            _ => {
                let command = self.command(verb, &words);
                self.submit(command)
            }
        }
    }

    fn command(&mut self, verb: &str, words: &Words<'_>) -> Command {
        let group: Arc<str> = words.optional("group").unwrap_or_else(|| "g".into());
        let identity = Identity {
            group: group.clone(),
            member: words.text("member"),
            instance: words.optional("instance"),
            generation: words.number("generation", -1).try_into().unwrap(),
        };
        match verb {
            "join" => self.join(identity, words),
            "sync" => {
                let part = |word: &str| {
                    let (member, part) = word.split_once(':').unwrap();
                    let member = Words([("member", member)].into()).text("member");
                    (member, Bytes::copy_from_slice(part.as_bytes()))
                };
                let assignments = words.list("assign").into_iter().map(part).collect();
                let (protocol_type, protocol) =
                    (words.optional("type"), words.optional("protocol"));
                Command::Sync(Sync { identity, protocol_type, protocol, assignments })
            }
            "heartbeat" => Command::from(Heartbeat(identity)),
            "leave" => {
                let reason = words.optional("reason");
                let leaver =
                    Leaver { member: identity.member, instance: identity.instance, reason };
                Command::from(Leave { group, members: vec![leaver] })
            }
            "end" => {
                let committed = words.text("outcome") == "commit".into();
                let marker = EndTransactionMarker { committed, coordinator_epoch: 0 };
                let producer = words.producer().unwrap();
                Command::from(EndTransaction { producer, marker, transaction_version: 0 })
            }
            "commit" => {
                let commit = Self::commit(identity, words);
                match words.producer() {
                    Some(producer) => {
                        let guard = VerificationGuard::NONE;
                        Command::from(CommitInTransaction(Transaction { producer, guard }, commit))
                    }
                    None => Command::Commit(commit),
                }
            }
            "fetch" => {
                let topic_id = Uuid::from_u128(words.number("topic-id", 0) as u128);
                let wanted = WantedOffset { topic: "t".into(), topic_id, partition: 0 };
                Command::from(FetchOffsets { group, partitions: Some(vec![wanted]) })
            }
            "fetch-all" => Command::from(FetchOffsets { group, partitions: None }),
            "fetch-unconfirmed" => {
                Command::from(FetchStableOffsets { group, partitions: None, is_confirmed: false })
            }
            "describe" => Command::from(Describe(group)),
            "list" => Command::from(List),
            "delete" => Command::from(Delete(group)),
            "forget" => Command::from(DeleteOffsets { group, partitions: vec![("t".into(), 0)] }),
            "drop-topic" => {
                let topic_id = Uuid::from_u128(words.number("topic-id", 0) as u128);
                Command::from(TopicsDeleted(vec![("t".into(), topic_id)]))
            }
            other => panic!("what is {other}?"),
        }
    }

    fn commit(identity: Identity, words: &Words<'_>) -> Commit {
        Commit {
            identity,
            offsets: vec![PartitionCommit {
                topic: "t".into(),
                topic_id: Uuid::from_u128(words.number("topic-id", 0) as u128),
                partition: 0,
                offset: Offset(words.number("offset", 0)),
                leader_epoch: LeaderEpoch(3),
                metadata: words.text("note"),
            }],
            retention: None,
            version: 9,
        }
    }

    pub fn fresh_id(&mut self) -> Uuid {
        self.last_id += 1;
        Uuid::from_u128(self.last_id)
    }

    fn join(&mut self, identity: Identity, words: &Words<'_>) -> Command {
        let fresh_id = self.fresh_id();
        let protocols = match words.0.get("protocols") {
            None => vec!["range"],
            Some(&"none") => Vec::new(),
            Some(_) => words.list("protocols"),
        };
        let long = usize::try_from(words.number("metadata-bytes", 0)).unwrap();
        let metadata = match words.list("topics") {
            topics if topics.is_empty() => "x".repeat(long).into(),
            topics => subscription(&topics),
        };
        let named = |name: &str| (Arc::from(name), metadata.clone());
        Command::Join(Join {
            group: identity.group,
            member: identity.member,
            fresh_id,
            instance: identity.instance,
            client_id: words.optional("client").unwrap_or_else(|| "c".into()),
            client_host: "/127.0.0.1".into(),
            rebalance_timeout: words.seconds("rebalance", 60),
            session_timeout: words.seconds("session", 10),
            protocol_type: words.optional("type").unwrap_or_else(|| "consumer".into()),
            protocols: protocols.into_iter().map(named).collect(),
            member_id_required: words.number("version", 3) >= 4
                && !words.0.contains_key("instance"),
            reason: words.optional("reason"),
            can_skip_assignment: words.number("version", 3) >= 9,
        })
    }
}

/// The metadata of a consumer that subscribes to these topics.
fn subscription(topics: &[&str]) -> Bytes {
    let topics = topics.iter().map(|topic| (*topic).into()).collect();
    let mut writer = Writer::new();
    writer.put(&0_i16.to_be_bytes());
    let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
    subscription.encode(&mut writer, 0).unwrap();
    writer.into_bytes()
}

fn at(now: Duration) -> Now {
    let wall = Timestamp(i64::try_from(now.as_millis()).unwrap());
    Now { wall, monotonic: now, next_offset: Offset::ZERO }
}

/// A decision as the script contains it, with short member ids.
fn print(decision: &Out) -> String {
    let mut text = String::new();
    for record in &decision.records {
        let _ = match record {
            GroupRecord::Group { group, value: None } => writeln!(text, "  log: {group} ends"),
            GroupRecord::Group { group, value: Some(value) } => {
                let members: Vec<_> =
                    value.members.iter().map(|member| member.member_id.to_string()).collect();
                writeln!(
                    text,
                    "  log: {group} generation {} members [{}]",
                    value.generation,
                    members.join(" ")
                )
            }
            GroupRecord::Offset { group, topic, partition, value } => {
                let value = value.as_ref().map(|value| value.offset.to_string());
                writeln!(
                    text,
                    "  log: {group} {topic}-{partition} {}",
                    value.unwrap_or_else(|| "ends".to_owned())
                )
            }
            GroupRecord::TransactionalOffset {
                producer, group, topic, partition, value, ..
            } => {
                let (offset, producer) = (value.offset, producer.0);
                writeln!(text, "  log: {group} {topic}-{partition} {offset} if {producer} commits")
            }
            GroupRecord::TransactionEnd { producer, marker, .. } => {
                let end = if marker.committed { "commits" } else { "aborts" };
                writeln!(text, "  log: {} {end}", producer.0)
            }
            other => writeln!(text, "  log: {other:?}"),
        };
    }
    for (ticket, answer) in &decision.answers {
        let _ = writeln!(text, "  #{}: {}", ticket.0, describe(answer));
    }
    text.replace(ZEROS, "-")
}

fn describe(answer: &Answer) -> String {
    match answer {
        Answer::Join(joined) if !joined.error.is_ok() => {
            format!("{} member [{}]", joined.error, joined.member)
        }
        Answer::Join(joined) => {
            let members: Vec<_> =
                joined.members.iter().map(|member| member.member.to_string()).collect();
            format!(
                "joined as {} generation {} {} leader {} skip {} members [{}]",
                joined.member,
                joined.generation,
                joined.protocol.as_deref().unwrap_or("-"),
                joined.leader,
                joined.skip_assignment,
                members.join(" ")
            )
        }
        Answer::Sync(synced) => {
            format!("{} [{}]", synced.error, String::from_utf8_lossy(&synced.assignment))
        }
        Answer::Done(error) | Answer::Fetched(Err(error)) => error.to_string(),
        Answer::Left(members) => format!("{members:?}"),
        Answer::Offsets(OffsetErrors { error, partitions }) => format!("{error} {partitions:?}"),
        Answer::Fetched(Ok(fetched)) => {
            let offsets = fetched.iter().map(|found| {
                let pending = if found.pending { " pending" } else { "" };
                format!("{}={}{pending}", found.topic, found.offset)
            });
            offsets.collect::<Vec<_>>().join(" ")
        }
        Answer::Described(None) => "no such group".to_owned(),
        Answer::Described(Some(group)) => {
            let members: Vec<_> = group
                .members
                .iter()
                .map(|member| format!("{} of {}", member.member, member.client_id))
                .collect();
            let (state, kind, protocol) = (group.state, &group.protocol_type, &group.protocol);
            format!("{state} {kind} {protocol} members [{}]", members.join(", "))
        }
        Answer::Listed(groups) => {
            let groups: Vec<_> =
                groups.iter().map(|group| format!("{} {}", group.group, group.state)).collect();
            groups.join(", ")
        }
        other => format!("{other:?}"),
    }
}

#[test]
fn notices() {
    let mut rig = Rig::new(config());
    script::run("group/scripts/notices.txt", |line| {
        let notices = rig.decide(line).notices.into_iter().map(|it| it.text().to_owned());
        notices
            .map(|notice| format!("  {}", notice.replace(ZEROS, "-")))
            .collect::<Vec<_>>()
            .join("\n")
    });
}

macro_rules! scripts {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() {
            let mut rig = Rig::new(config());
            script::run(concat!("group/scripts/", stringify!($name), ".txt"), |line| rig.step(line));
        }
    )*};
}

scripts! {
    first_rebalance
    second_member_joins_and_leaves
    static_member_is_replaced
    static_member_without_rebalance_timeout
    session_timeout
    waiting_member_does_not_expire
    joined_but_never_synced
    refusals
    offsets_of_subscribed_topics_stay
    offsets_expire
    commits
    transactions
    restart_keeps_members_and_offsets
    group_is_full
    member_is_too_large
    unconfirmed_coordinator
    deleted_topics
    reads_see_committed_state
}
