//! Compares the number of records in existing topics with their files, and waits for the loads of other runs.

use std::time::Duration;

use ottla_client::{Client, ClientError};
use ottla_formats::apply::{Cluster, Difference, Obstacle, Plan};
use ottla_types::SortedMap;

use super::cluster::written;
use super::outcome::advice_to_load_again;
use super::topics::Races;
use super::{ApplyError, Event};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Adds the topics that have had fewer records than their `counts` to the plan. Returns true instead if it has
/// waited until another run has loaded one, so that the plan is out of date.
pub fn compare(
    client: &mut Client,
    cluster: &Cluster,
    counts: &SortedMap<String, u64>,
    races: &Races,
    plan: &mut Plan,
    report: &mut dyn FnMut(Event<'_>),
) -> Result<bool, ApplyError> {
    // One wait is enough for a plan that cannot run.
    let mut may_wait = plan.obstacles.is_empty();
    for (name, present) in &cluster.topics {
        let (topic, mut written) = (name.clone(), present.written);
        let Some(&records) = counts.get(name).filter(|it| **it > written) else { continue };
        if !present.has_load_mark() && !races.has_lost_creation(name) {
            plan.left.push(Difference::Records { topic, written, records });
            continue;
        }
        if std::mem::take(&mut may_wait) {
            report(Event::Waiting(name));
            written = wait(client, name, present.partitions, records)?;
            if written >= records {
                return Ok(true);
            }
        }
        let advice = advice_to_load_again(std::slice::from_ref(name));
        let reason = match (present.has_load_mark(), written) {
            (true, _) => format!(
                "An earlier run was stopped after {written} of the {records} records of {name}. {advice}"
            ),
            (false, 0) => {
                format!("{name} was created meanwhile, but no run has loaded its records. {advice}")
            }
            // Those records may be an application's.
            (false, _) => format!(
                "Another client has created {name} meanwhile, and has written {written} records to it, so \
                 the folder's {records} were not loaded."
            ),
        };
        plan.obstacles.push(Obstacle::Topic(topic, reason));
    }
    Ok(false)
}

/// Waits until a topic has had so many records, or none has arrived within the client's timeout. Only that
/// tells a run that was stopped from one that is still loading. Returns their number.
fn wait(client: &mut Client, name: &str, partitions: i32, records: u64) -> Result<u64, ApplyError> {
    let (mut highest, mut last_progress) = (0, client.clock().monotonic());
    loop {
        let count = written(client, &[(name, partitions)])?.into_values().sum();
        let now = client.clock().monotonic();
        if count > highest {
            (highest, last_progress) = (count, now);
        }
        if count >= records || now >= last_progress + client.api_timeout() {
            return Ok(count);
        }
        if client.is_stopping() {
            return Err(ClientError::Stopped.into());
        }
        client.pause(POLL_INTERVAL);
    }
}
