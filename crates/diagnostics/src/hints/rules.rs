//! The rules: which observation, after which others, gives which hint. `[P]`
//!
//! A hint has two sentences: the client and the evidence, and what to change.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::kafka3::ADVICE;
use ottla_config::overridden::ALTER_CLUSTER_DEFAULT;
use ottla_groups::{ChangeCause, MemberChange, Quoted};
use ottla_security::acl::ResourceType::{Group, Topic, TransactionalId};
use ottla_types::{Offset, ProducerEpoch, ProducerId, TopicPartition};

use super::{DEV_ADVICE, crash_loop};
use crate::recorder::observations::{
    Client, Ends, Kafka3, Limit, Observation, Observations, REBALANCE_WINDOW, Route, START_WINDOW,
    Subject,
};
use crate::recorder::{Cause, Finding};

/// A client is stuck if it has asked for an address so often within [`START_WINDOW`], and has begun
/// at least [`MIN_WAIT`] ago.
const MIN_LOOKUPS: usize = 4;
/// Shorter waits are normal.
pub const MIN_WAIT: Duration = Duration::from_secs(2);
/// A member is restless if it drops out so often within [`REBALANCE_WINDOW`].
const MIN_DEPARTURES: usize = 3;

/// The hint that an observation gives. `history` does not have it yet.
pub fn apply(observation: &Observation, history: &Observations, now: Duration) -> Option<Finding> {
    let past = Past { history, now };
    match observation {
        Observation::Arrived(..)
        | Observation::ToldCommit { .. }
        | Observation::ToldEnd { .. }
        | Observation::Resumed { .. }
        | Observation::Ended { .. }
        | Observation::ProducerBegan { .. } => None,
        Observation::Directed { client, route } => past.never_arrives(client, route),
        Observation::UnexpectedTls(ends) => Some(mismatch("tls", "uses TLS", ends)),
        Observation::MissingTls(ends) => Some(mismatch("tls", "does not use TLS", ends)),
        Observation::UnexpectedSasl(ends) => {
            Some(mismatch("sasl", "tries to log in with SASL", ends))
        }
        Observation::MissingSasl(ends) => Some(mismatch("sasl", "does not log in with SASL", ends)),
        Observation::Began { is_late: false, .. } => None,
        Observation::Began { client, partition, offset, is_at_end, .. } => {
            past.skips_records(client, partition, *offset, *is_at_end)
        }
        Observation::MemberChanged { group, change, is_closed } => {
            past.rebalances_often(group, change, *is_closed)
        }
        Observation::MemberIdle { group, client_id, topic, partitions, has_more_topics } => {
            Some(idle_member(group, client_id, topic, *partitions, *has_more_topics))
        }
        Observation::SubscriptionsDiffer { group, client_ids, topic } => {
            Some(different_subscriptions(group, client_ids, topic))
        }
        Observation::Fenced { client, id, epoch } => past.fenced_by_another(client, *id, *epoch),
        Observation::HeldBack { client, partition, offset, producer, waited } => {
            Some(past.held_back(client, partition, *offset, *producer, *waited))
        }
        Observation::CreatedSimilar { client, topic, other } => {
            Some(similar_topic(client, topic, other))
        }
        Observation::BatchTooLarge { client, topic, size, max, limit } => {
            Some(batch_too_large(client, topic, *size, *max, *limit))
        }
        Observation::RequestTooLarge { address, size, max } => {
            let text = format!(
                "A client at {address} sent a request of {size} bytes, and the broker's \
                 socket.request.max.bytes is {max}. Raise that, or send less at a time \
                 (max.request.size in Java, message.max.bytes in librdkafka)."
            );
            Some(Finding::new("too-large", None, text))
        }
        Observation::TooFewBrokers { client, topic, replicas, brokers, setting, allows_fewer } => {
            Some(too_few_brokers(client, topic, *replicas, *brokers, *setting, *allows_fewer))
        }
        Observation::FirstWriteFails { client, topic } => Some(first_write_fails(client, topic)),
        Observation::TooFewInSync { client, partition, in_sync, min, is_set_for_topic } => {
            Some(too_few_in_sync(client, partition, *in_sync, *min, *is_set_for_topic))
        }
        Observation::ExpectsKafka3 { client_id, topic, cause } => {
            Some(expects_kafka3(client_id, topic.as_ref(), cause))
        }
    }
}

/// A hint whose text goes on after the name of its client.
fn of_client(kind: &'static str, id: &Arc<str>, rest: &str) -> Finding {
    Finding::new(kind, Some(id), format!("Client {} {rest}", Quoted(id)))
}

/// The rules that need earlier observations.
struct Past<'a> {
    history: &'a Observations,
    now: Duration,
}

impl Past<'_> {
    /// Those of the last `window` with their ages, the newest first.
    fn within(
        &self,
        subject: Subject,
        window: Duration,
    ) -> impl Iterator<Item = (Duration, &Observation)> {
        let all = self.history.of(&subject).iter().rev();
        all.map(|(time, it)| (self.now.saturating_sub(*time), it))
            .take_while(move |it| it.0 <= window)
    }

    fn changes(
        &self,
        group: &Arc<str>,
        window: Duration,
    ) -> impl Iterator<Item = (Duration, &MemberChange)> {
        self.within(Subject::Group(Arc::clone(group)), window).filter_map(|(age, it)| match it {
            Observation::MemberChanged { change, .. } => Some((age, change)),
            _ => None,
        })
    }

    fn never_arrives(&self, client: &Client, route: &Route) -> Option<Finding> {
        let Route { listener, advertised, alternative } = route;
        if !self.history.of(&Subject::Arrival(client.address, Arc::clone(listener))).is_empty() {
            return None;
        }
        let lookups =
            self.within(Subject::Route(client.clone(), Arc::clone(listener)), START_WINDOW);
        let (count, first) =
            lookups.fold((1, Duration::ZERO), |(count, _), (age, _)| (count + 1, age));
        if count < MIN_LOOKUPS || first < MIN_WAIT {
            return None;
        }
        let advice = match alternative {
            // The broker cannot tell where the client runs: a published port hides that.
            Some(other) => format!(
                "runs {}, let it connect to {} instead (listener {}{}); elsewhere, {advertised} must \
                 lead to listener {listener}",
                if other.is_for_host { "on the host" } else { "in a container" },
                other.address,
                other.listener,
                other.protocol.map_or_default(|it| format!(", security.protocol={}", it.name()))
            ),
            None => format!(
                "cannot reach that address, give listener {listener} one in advertised.listeners \
                 that it can reach"
            ),
        };
        let rest = format!(
            "at {} was told {count} times in {} s to connect to {advertised}, and has sent no request \
             that would follow. If it needs more than metadata and {advice}.",
            client.address,
            first.as_secs()
        );
        Some(of_client("advertised-address", &client.id, &rest))
    }

    fn skips_records(
        &self,
        client: &Client,
        partition: &TopicPartition,
        offset: Offset,
        is_at_end: bool,
    ) -> Option<Finding> {
        let mut was_told_end = false;
        let reader = Subject::Reader(client.clone(), partition.clone());
        let (group, committed) =
            self.within(reader.clone(), START_WINDOW).find_map(|(_, it)| match it {
                Observation::ToldEnd { offset: end, .. } => {
                    was_told_end |= *end == offset;
                    None
                }
                Observation::ToldCommit { group, offset, .. } => Some((group, *offset)),
                _ => None,
            })?;
        if self.is_ambiguous(reader, group) {
            return None;
        }
        let name = Quoted(group);
        let (kind, rest) = match committed {
            None if was_told_end => (
                "began-at-end",
                format!(
                    "started at the end of {partition} (offset {offset}) and skipped the earlier \
                     records. Group {name} has no committed offset there. To read them, set \
                     auto.offset.reset=earliest, unless the client seeks by itself."
                ),
            ),
            Some(committed) if committed == offset && is_at_end && !self.takes_over(group) => (
                "already-committed",
                format!(
                    "begins at the end of {partition}, because group {name} has committed offset \
                     {offset} already; auto.offset.reset does not apply then. If it should read \
                     the earlier records, use another group.id or reset the group's offsets."
                ),
            ),
            _ => return None,
        };
        let is_committed = committed.is_some();
        let cause = Cause::Skipped { partition: partition.clone(), offset: offset.0, is_committed };
        let hint =
            of_client(kind, &client.id, &rest).only_on_request(is_committed).caused_by(cause);
        Some(hint.about(Topic, &partition.topic).about(Group, group))
    }

    /// True if this may be a consumer that has read the partition before and only reconnects, or one
    /// of another group with the same client id.
    fn is_ambiguous(&self, reader: Subject, group: &Arc<str>) -> bool {
        let join = self.changes(group, Duration::MAX).find(|it| it.1.cause == ChangeCause::Joined);
        self.within(reader, join.map_or(Duration::MAX, |it| it.0)).any(|(age, it)| match it {
            Observation::Began { .. } => true,
            Observation::ToldCommit { group: other, .. } => other != group && age <= START_WINDOW,
            _ => false,
        })
    }

    /// True if partitions have just moved between running members, who do not expect old records.
    fn takes_over(&self, group: &Arc<str>) -> bool {
        self.changes(group, REBALANCE_WINDOW).next().is_some_and(|it| it.1.has_others)
    }

    fn rebalances_often(
        &self,
        group: &Arc<str>,
        change: &MemberChange,
        is_closed: bool,
    ) -> Option<Finding> {
        // Tests that use one group in turn disturb nobody.
        let counts = |it: &MemberChange| it.cause != ChangeCause::Left || it.has_others;
        let (what, advice) = match change.cause {
            ChangeCause::Joined => return None,
            _ if !counts(change) => return None,
            ChangeCause::Left => (
                "left",
                "A consumer leaves when it is closed, or does not poll within max.poll.interval.ms",
            ),
            ChangeCause::TooSlow => {
                ("did not poll in time", "Raise max.poll.interval.ms, or lower max.poll.records")
            }
            ChangeCause::SessionExpired if is_closed => (
                "lost their connections",
                "They have crashed, were killed or were cut off, so look at their logs",
            ),
            ChangeCause::SessionExpired => (
                "stopped their heartbeats",
                "If they were neither killed nor cut off, raise the session timeout (session.timeout.ms)",
            ),
        };
        // Only departures with a join in between count: many consumers can have one client id.
        let (mut count, mut first, mut has_returned) = (1, Duration::ZERO, false);
        let changes = self.changes(group, REBALANCE_WINDOW).take_while(|it| counts(it.1));
        for (age, earlier) in changes.filter(|it| it.1.client_id == change.client_id) {
            has_returned |= earlier.cause == ChangeCause::Joined;
            if has_returned && earlier.cause == change.cause {
                (count, first, has_returned) = (count + 1, age, false);
            }
        }
        // No timeout would help a consumer that crashes, which has a hint of its own.
        (count >= MIN_DEPARTURES && crash_loop::find(self.history, group).is_none()).then(|| {
            let text = format!(
                "Members with the client id {} {what} {count} times in {} s, and each time group {} \
                 has rebalanced. {advice}.",
                Quoted(&change.client_id),
                first.as_secs().max(1),
                Quoted(group)
            );
            Finding::new("rebalances", Some(&change.client_id), text).about(Group, group)
        })
    }

    /// The latest instance of a transactional producer: its client, transactional id and first epoch.
    fn instance(&self, producer: ProducerId) -> Option<(&Client, &Arc<str>, ProducerEpoch)> {
        self.within(Subject::Producer(producer), Duration::MAX).find_map(|(_, observation)| {
            match observation {
                Observation::ProducerBegan { client, transactional_id, epoch, .. } => {
                    Some((client, transactional_id, *epoch))
                }
                _ => None,
            }
        })
    }

    /// A timeout fences a producer, too, but then no instance is newer than it.
    fn fenced_by_another(
        &self,
        client: &Client,
        id: ProducerId,
        epoch: ProducerEpoch,
    ) -> Option<Finding> {
        let (other, name, _) = self.instance(id).filter(|(.., newest)| *newest > epoch)?;
        let rest = format!(
            "is fenced, because another producer (client {} at {}) has since begun with the same \
             transactional.id {}. Producers that run at the same time need different ones.",
            Quoted(&other.id),
            other.address,
            Quoted(name)
        );
        Some(of_client("fenced-producer", &client.id, &rest).about(TransactionalId, name))
    }

    fn held_back(
        &self,
        client: &Client,
        partition: &TopicPartition,
        offset: Offset,
        producer: ProducerId,
        waited: Duration,
    ) -> Finding {
        let name = self.instance(producer).map(|(_, name, _)| name);
        let owner = name.map_or_else(
            || format!("producer id {producer}"),
            |name| format!("transactional.id {}", Quoted(name)),
        );
        let rest = format!(
            "reads with isolation.level=read_committed, and has waited for {} s at offset {offset} \
             of {partition}, where an open transaction of {owner} begins. It gets later records \
             when that producer commits or aborts, or after its transaction.timeout.ms.",
            waited.as_secs()
        );
        let hint = of_client("open-transaction", &client.id, &rest).about(Topic, &partition.topic);
        let hint = hint.caused_by(Cause::Watched);
        name.into_iter().fold(hint, |hint, name| hint.about(TransactionalId, name))
    }
}

fn mismatch(kind: &'static str, what: &str, ends: &Ends) -> Finding {
    let Ends { address, listener, protocol } = ends;
    let protocol = protocol.name();
    let text = format!(
        "A client at {address} {what}, but listener {listener} has the protocol {protocol}. Set the \
         client's security.protocol to {protocol}, or give it the port of another listener."
    );
    Finding::new(kind, None, text)
}

fn idle_member(
    group: &Arc<str>,
    client_id: &Arc<str>,
    topic: &Arc<str>,
    partitions: usize,
    has_more_topics: bool,
) -> Finding {
    let (name, topic_name) = (Quoted(group), Quoted(topic));
    let spread =
        if has_more_topics { ", use a partition.assignment.strategy other than range" } else { "" };
    let rest = match partitions {
        0 => format!(
            "has no partitions in group {name}, because its topic {topic_name} does not exist. \
             Create the topic, or correct the subscription."
        ),
        _ => format!(
            "has no partitions in group {name}, because other members have all those of its \
             topics ({topic_name} has {partitions}). Add partitions{spread}, or give it another \
             group.id if it should get all records."
        ),
    };
    // An application can have more threads than partitions.
    let hint = of_client("idle-member", client_id, &rest).only_on_request(partitions > 0);
    hint.caused_by(Cause::Watched).about(Topic, topic).about(Group, group)
}

fn different_subscriptions(
    group: &Arc<str>,
    client_ids: &[Arc<str>; 2],
    topic: &Arc<str>,
) -> Finding {
    let rest = format!(
        "subscribes to {} in group {}, and another member (client {}) does not. If they are \
         different applications, give each its own group.id, or each makes the other rebalance.",
        Quoted(topic),
        Quoted(group),
        Quoted(&client_ids[1])
    );
    of_client("different-subscriptions", &client_ids[0], &rest)
        .caused_by(Cause::Watched)
        .only_on_request(true)
        .about(Topic, topic)
        .about(Group, group)
}

fn similar_topic(client: &Client, topic: &Arc<str>, other: &Arc<str>) -> Finding {
    let rest = format!(
        "auto-created the topic {}. Did you mean {}? Set auto.create.topics.enable=false to turn \
         such typos into errors.",
        Quoted(topic),
        Quoted(other)
    );
    of_client("similar-topic", &client.id, &rest)
        .caused_by(Cause::ExistingTopics)
        .only_on_request(true)
        .about(Topic, topic)
        .about(Topic, other)
}

fn batch_too_large(
    client: &Client,
    topic: &Arc<str>,
    size: usize,
    max: u64,
    limit: Limit,
) -> Finding {
    let setting = match limit {
        Limit::OfTopic => "the topic's max.message.bytes",
        Limit::OfBroker => "the broker's message.max.bytes",
        Limit::Segment => "the topic's segment.bytes",
    };
    let rest = format!(
        "sent a batch that would take {size} bytes in {}, and {setting} is {max}. Raise that, or send smaller \
         records or batches (batch.size).",
        Quoted(topic)
    );
    of_client("too-large", &client.id, &rest).caused_by(Cause::TooLarge(max)).about(Topic, topic)
}

fn too_few_brokers(
    client: &Client,
    topic: &Arc<str>,
    replicas: i16,
    brokers: usize,
    setting: Option<&str>,
    allows_fewer: bool,
) -> Finding {
    let switch = if allows_fewer { "" } else { DEV_ADVICE };
    let rest = format!(
        "needs the topic {}, which cannot be created with {replicas} replicas: the number of \
         brokers is {brokers}. Lower {}, or add brokers.{switch}",
        Quoted(topic),
        setting
            .map_or_else(|| "its replication factor".to_owned(), |it| format!("the broker's {it}"))
    );
    of_client("replication-factor", &client.id, &rest)
        .caused_by(Cause::TooFewBrokers(brokers))
        .about(Topic, topic)
}

fn first_write_fails(client: &Client, topic: &Arc<str>) -> Finding {
    let rest = format!(
        "got UNKNOWN_TOPIC_OR_PARTITION while topic {} was being created automatically, which fails \
         the first write of kafka-go. Write again, or create the topic before.{DEV_ADVICE}",
        Quoted(topic)
    );
    of_client("new-topic", &client.id, &rest).about(Topic, topic)
}

fn too_few_in_sync(
    client: &Client,
    partition: &TopicPartition,
    in_sync: usize,
    min: usize,
    is_set_for_topic: bool,
) -> Finding {
    // An edit of the properties file would have no effect, because the cluster has stored the value.
    let alter = if is_set_for_topic {
        format!("ottla configs --alter --topic {}", partition.topic)
    } else {
        ALTER_CLUSTER_DEFAULT.to_owned()
    };
    let rest = format!(
        "cannot write to {partition} with acks=all: that needs {min} replicas in sync, and it has \
         {in_sync}. Bring the other brokers back, or lower min.insync.replicas: {alter} \
         --add-config min.insync.replicas={in_sync}"
    );
    of_client("min-isr", &client.id, &rest)
        .caused_by(Cause::TooFewInSync { partition: partition.clone(), in_sync, min })
        .about(Topic, &partition.topic)
}

fn expects_kafka3(client_id: &Arc<str>, topic: Option<&Arc<str>>, cause: &Kafka3) -> Finding {
    let target = topic.map_or_else(|| "a broker".to_owned(), |it| format!("topic {}", Quoted(it)));
    let what = match cause {
        Kafka3::UnknownWhileCreated => format!(
            "got UNKNOWN_TOPIC_OR_PARTITION while {target} was being created automatically, and has \
             not asked again. KafkaJS, NestJS and pykafka expect LEADER_NOT_AVAILABLE"
        ),
        Kafka3::ZeroTimeout(api) => {
            format!("sent {api} with a timeout of 0 or less, so nothing was changed")
        }
        Kafka3::FutureTimestamp => format!(
            "sent {target} a record whose timestamp is over an hour ahead, which Kafka 4 refuses \
             by default (message.timestamp.after.max.ms)"
        ),
        Kafka3::NoMinIsr => {
            "removed or left out the cluster's min.insync.replicas, which Kafka 4 refuses"
                .to_owned()
        }
        Kafka3::Setting(key) => {
            format!("gave {target} a {key} that Kafka 3 accepts, and Kafka 4 does not")
        }
    };
    let switch = if matches!(cause, Kafka3::UnknownWhileCreated) { DEV_ADVICE } else { "" };
    let hint = of_client("kafka-3", client_id, &format!("{what}. {ADVICE}{switch}"));
    match topic {
        Some(topic) => hint.about(Topic, topic),
        None => hint,
    }
}
