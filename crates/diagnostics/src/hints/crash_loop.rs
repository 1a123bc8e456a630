//! The hint for a consumer that ends at the same offset again and again. `[P]`
//!
//! An attempt lasts from a consumer's first fetch on a new connection to its departure from the group.
//! A rebalance alone makes no attempt, and a consumer that commits starts its next one elsewhere.
//!
//! | the attempt ends | the group has an offset there | attempts from one offset that make a loop |
//! |---|---|---|
//! | with a closed connection, and without leaving | yes | 2, after a third that may have come further |
//! | the same, within [`BRIEF_MS`] | no | the same. A consumer that lives longer may never commit on purpose. |
//! | by leaving, as the only member | yes | 3. With other members, it may be a rolling restart. |
//! | in any other way | | none |

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::faults::recent::cut;
use ottla_broker::members::MemberStatus;
use ottla_groups::{ChangeCause, MemberChange, Quoted};
use ottla_security::acl::ResourceType;
use ottla_types::{Offset, TopicPartition};

use super::Finding;
use crate::recorder::Cause;
use crate::recorder::observations::{
    Client, Ending, Observation, Observations, START_WINDOW, Start, Subject,
};

/// A consumer that dies within this time after it got its partitions has hardly run.
const BRIEF_MS: i64 = 10_000;
/// A loop has at least so many attempts.
const MIN_ATTEMPTS: usize = 3;
/// The hint names so many further partitions.
const MAX_NAMED: usize = 3;

/// The last attempts of a group's consumer, which all started at one offset.
#[derive(Debug)]
pub struct CrashLoop {
    client_id: Arc<str>,
    attempts: usize,
    /// Where the last attempt got records, with the repeated start first. Any of them can be the cause.
    pub starts: Vec<Start>,
}

/// Returns how a member has ended, or `None` if it has joined.
pub fn ending(change: &MemberChange, contact: Option<&MemberStatus>) -> Option<Ending> {
    let lifetime = |it: &MemberStatus| Some(it.disconnected()?.0 - it.membership.first_assigned?.0);
    Some(match (change.cause, contact.and_then(lifetime)) {
        (ChangeCause::Joined, _) => return None,
        (ChangeCause::Left, _) if !change.has_others => Ending::LeftAlone,
        (ChangeCause::Left, _) | (_, None) => Ending::Other,
        (_, Some(lifetime)) => Ending::Died { is_brief: lifetime <= BRIEF_MS },
    })
}

/// Returns the group whose offset a client's first fetch continues from, if only one fits best.
///
/// Consumers of several groups can share a client id. A group fits better if no fetch has followed its
/// answer yet, and then if it has committed this very offset, because one without a commit fits any.
pub fn resumed(
    history: &Observations,
    now: Duration,
    client: &Client,
    partition: &TopicPartition,
    offset: Offset,
) -> Option<Observation> {
    let all = history.of(&Subject::Reader(client.clone(), partition.clone())).iter().rev();
    let recent = all.take_while(|(time, _)| now.saturating_sub(*time) <= START_WINDOW);
    let (mut fitting, mut is_unused) = (Vec::new(), true);
    for (_, observation) in recent {
        match observation {
            Observation::Began { .. } => is_unused = false,
            Observation::ToldCommit { group, offset: told, .. }
                if told.is_none_or(|told| told == offset) =>
            {
                fitting.push(((is_unused, told.is_some()), group));
            }
            _ => {}
        }
    }
    let &(best @ (_, is_committed), group) = fitting.iter().max_by_key(|it| it.0)?;
    // Among answers that fetches have followed, nothing tells which consumer has reconnected.
    let is_only = fitting.iter().all(|it| it.1 == group || best.0 && it.0 < best);
    let start = Start { partition: partition.clone(), offset, is_committed };
    let (group, client_id) = (Arc::clone(group), Arc::clone(&client.id));
    is_only.then_some(Observation::Resumed { group, client_id, start })
}

struct Attempt<'h> {
    client_id: &'h Arc<str>,
    ending: Ending,
    starts: Vec<&'h Start>,
}

impl Attempt<'_> {
    fn has_failed_at(&self, start: &Start) -> bool {
        let is_suspect = match self.ending {
            Ending::Died { is_brief } => is_brief || start.is_committed,
            Ending::LeftAlone => start.is_committed,
            Ending::Other => false,
        };
        is_suspect && self.starts.contains(&start)
    }
}

/// Returns the attempts that have ended, the oldest first.
fn attempts<'h>(history: &'h Observations, group: &Arc<str>) -> Vec<Attempt<'h>> {
    let (mut attempts, mut running) = (Vec::new(), Vec::new());
    for (_, observation) in history.of(&Subject::Attempts(Arc::clone(group))) {
        match observation {
            Observation::Resumed { client_id, start, .. } => running.push((client_id, start)),
            Observation::Ended { client_id, ending, .. } => {
                let own = running.extract_if(.., |it| it.0 == client_id).map(|it| it.1);
                attempts.push(Attempt { client_id, ending: *ending, starts: own.collect() });
            }
            _ => {}
        }
    }
    attempts
}

/// Returns the loop that the group's last attempts form. The last one may still have committed.
pub fn find(history: &Observations, group: &Arc<str>) -> Option<CrashLoop> {
    let attempts = attempts(history, group);
    let with_records = || attempts.iter().rev().filter(|it| !it.starts.is_empty());
    let last = with_records().next().filter(|_| attempts.len() >= MIN_ATTEMPTS)?;
    let repeats = |start: &Start| with_records().take_while(|it| it.has_failed_at(start)).count();
    let (count, repeated) =
        last.starts.iter().map(|it| (repeats(it), *it)).max_by_key(|it| it.0)?;
    let has_died = with_records().take(count).all(|it| matches!(it.ending, Ending::Died { .. }));
    let others = last.starts.iter().copied().filter(|it| it.partition != repeated.partition);
    (count + usize::from(has_died) >= MIN_ATTEMPTS).then(|| CrashLoop {
        client_id: Arc::clone(last.client_id),
        attempts: count,
        starts: [repeated].into_iter().chain(others).cloned().collect(),
    })
}

/// `records` has the first record of each of the loop's starts that the group has still not committed.
pub fn hint(group: &str, found: &CrashLoop, records: &[(&TopicPartition, i64)]) -> Option<Finding> {
    let ((partition, offset), others) = records.split_first()?;
    let start = found.starts.first()?;
    if **partition != start.partition {
        return None;
    }
    let named = others.iter().take(MAX_NAMED).map(|(name, at)| format!("offset {at} of {name}"));
    let more = (others.len() > MAX_NAMED).then(|| format!("{} more", others.len() - MAX_NAMED));
    let elsewhere = match Vec::from_iter(named.chain(more)).join(", ") {
        list if list.is_empty() => list,
        list => format!(
            " The cause can also be in another partition that it has not committed: {list}."
        ),
    };
    let (topic, index) = (shell_word(&partition.topic, "TOPIC"), partition.partition);
    let text = format!(
        "Client {} of group {} has ended {} times in a row without committing the record at offset \
         {offset} of {partition}. It may be crashing on this record, or on a later one if it commits \
         in batches.{elsewhere} To see the record, run `ottla consume {topic} -p {index} -o {offset} \
         -n 1 -v`. To skip it, stop the consumer and run `ottla groups reset-offsets {} --topic \
         {topic}:{index} --to-offset {} --execute`.",
        Quoted(&found.client_id),
        Quoted(group),
        found.attempts,
        shell_word(group, "GROUP"),
        offset.saturating_add(1),
    );
    let hint = Finding::new("crash-loop", Some(&found.client_id), text)
        .caused_by(Cause::Uncommitted((*partition).clone(), start.offset.0..=*offset));
    let topics = records.iter().take(1 + MAX_NAMED).map(|it| &it.0.topic);
    let hint = topics.fold(hint, |hint, topic| hint.about(ResourceType::Topic, topic));
    Some(hint.about(ResourceType::Group, &cut(group).into()))
}

/// Returns a placeholder for a name that a shell or the command would not take as it is.
fn shell_word<'n>(name: &'n str, placeholder: &'n str) -> &'n str {
    let is_plain = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it));
    if is_plain && !name.starts_with('-') && cut(name) == name { name } else { placeholder }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::clock::ManualClock;
    use ottla_types::Timestamp;

    use super::*;
    use crate::recorder::{BUDGET, Recorder};

    const DIED: Ending = Ending::Died { is_brief: false };
    const DIED_AT_ONCE: Ending = Ending::Died { is_brief: true };

    /// Each attempt has an ending, and the offsets from which it got records in partitions 0, 1 and so on.
    fn loop_of(is_committed: bool, attempts: &[(Ending, &[i64])]) -> Option<CrashLoop> {
        let recorder = Recorder::new(BUDGET, ManualClock::starting_at(Timestamp(0)));
        let (group, client_id) = (Arc::<str>::from("g"), Arc::<str>::from("a"));
        for (ending, offsets) in attempts {
            for (index, offset) in (0..).zip(*offsets) {
                let partition = TopicPartition::new("t", index);
                let start = Start { partition, offset: Offset(*offset), is_committed };
                let (group, client_id) = (group.clone(), client_id.clone());
                recorder.observe(Observation::Resumed { group, client_id, start }, |_, _, _| None);
            }
            let (group, client_id, ending) = (group.clone(), client_id.clone(), *ending);
            recorder.observe(Observation::Ended { group, client_id, ending }, |_, _, _| None);
        }
        recorder.look_back(|history, _| find(history, &group))
    }

    #[test]
    fn only_attempts_that_fail_at_one_offset_make_a_loop() {
        use Ending::{LeftAlone, Other};
        let count = |is_committed, all: &[_]| loop_of(is_committed, all).map(|it| it.attempts);
        let thrice = |ending| [(ending, &[5][..]); 3];
        assert_eq!(count(true, &thrice(DIED)), Some(3));
        assert_eq!(count(true, &thrice(LeftAlone)), Some(3));
        assert_eq!(count(false, &thrice(DIED_AT_ONCE)), Some(3));
        assert_eq!(count(true, &[(DIED, &[0]), (DIED, &[5]), (DIED, &[5])]), Some(2));
        assert_eq!(count(true, &[(DIED, &[]), (DIED, &[5]), (DIED, &[5])]), Some(2));

        assert_eq!(count(true, &[(DIED, &[5]), (DIED, &[5])]), None);
        assert_eq!(count(true, &[(DIED, &[5]), (DIED, &[6]), (DIED, &[7])]), None);
        assert_eq!(count(true, &[(DIED, &[][..]); 5]), None);
        assert_eq!(count(true, &[(LeftAlone, &[0]), (LeftAlone, &[5]), (LeftAlone, &[5])]), None);
        assert_eq!(count(true, &thrice(Other)), None);
        assert_eq!(count(false, &thrice(DIED)), None);
        assert_eq!(count(false, &thrice(LeftAlone)), None);
    }

    #[test]
    fn a_fetch_belongs_to_the_group_that_fits_best() {
        // An event without a group is a first fetch.
        let group_at_3 = |events: &[(&str, Option<i64>)]| {
            let recorder = Recorder::new(BUDGET, ManualClock::starting_at(Timestamp(0)));
            let (client, partition) =
                (Client::new("rdkafka", [10, 0, 0, 1].into()), TopicPartition::new("t", 0));
            for &(group, offset) in events {
                let (client, partition, offset) =
                    (client.clone(), partition.clone(), offset.map(Offset));
                let (is_late, is_at_end) = (false, false);
                let event = match group {
                    "" => Observation::Began {
                        client,
                        partition,
                        offset: Offset(0),
                        is_late,
                        is_at_end,
                    },
                    _ => Observation::ToldCommit { client, group: group.into(), partition, offset },
                };
                recorder.observe(event, |_, _, _| None);
            }
            match recorder.look_back(|all, now| resumed(all, now, &client, &partition, Offset(3))) {
                Some(Observation::Resumed { group, .. }) => group.to_string(),
                _ => String::new(),
            }
        };
        let fetch = ("", None);
        assert_eq!(group_at_3(&[("other", None), fetch, ("g", Some(3))]), "g");
        assert_eq!(group_at_3(&[("other", Some(3)), fetch, ("g", None)]), "g");
        assert_eq!(group_at_3(&[("g", Some(3)), ("other", None)]), "g");
        assert_eq!(group_at_3(&[("other", None), ("g", None)]), "");
        assert_eq!(group_at_3(&[("other", Some(3)), ("g", Some(3))]), "");
        assert_eq!(group_at_3(&[("other", None), fetch, ("g", Some(3)), fetch]), "");
    }

    #[test]
    fn the_hint_names_other_partitions_and_keeps_names_out_of_the_shell() {
        let found = loop_of(true, &[(DIED, &[1, 5]), (DIED, &[2, 5]), (DIED, &[3, 5])]).unwrap();
        let records = Vec::from_iter(found.starts.iter().map(|it| (&it.partition, it.offset.0)));
        let text = hint("g; rm", &found, &records).unwrap().text;
        assert!(text.contains("offset 5 of t-1.") && text.contains(": offset 3 of t-0."), "{text}");
        assert!(text.contains("reset-offsets GROUP --topic t:1 --to-offset 6 --execute"), "{text}");
        assert!(hint("g", &found, &records[1..]).is_none());
    }
}
