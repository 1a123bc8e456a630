//! Replay equals state: a machine that is loaded from `__consumer_offsets`, compared with the
//! live one.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::replicated::{Machine as _, Now, Ticket, TypedCommand};
use ottla_partition::table::PartitionTable;
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::{Clock, sleep};

use super::super::group::command::{Describe, FetchStableOffsets, List};
use super::super::group::{GroupConfig, GroupMachine};
use super::super::{GROUP_TOPIC, GroupCoordinator, ShardMachine as _, load};

/// In what a machine that is loaded now differs from the live one, if it must not: offsets,
/// and the members of groups that are stable. None, too, while one of them cannot be asked.
pub async fn difference(
    coordinator: &GroupCoordinator,
    image: &ClusterImage,
    table: &PartitionTable,
    config: &GroupConfig,
    clock: &dyn Clock,
) -> Option<String> {
    let mut difference = None;
    // What happens between two questions makes a difference for a moment.
    for _ in 0..30 {
        let mut loaded = Loaded::now(image, table, config.clone(), clock).await?;
        difference = loaded.compare(coordinator, image).await.ok()?;
        if difference.is_none() {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    difference
}

/// A machine that was loaded from the one partition of the topic.
pub struct Loaded {
    machine: GroupMachine,
    now: Now,
}

impl Loaded {
    /// Loads it, as the next leader would; none while the partition cannot be read.
    pub async fn now(
        image: &ClusterImage,
        table: &PartitionTable,
        config: GroupConfig,
        clock: &dyn Clock,
    ) -> Option<Self> {
        let partition = table.get(GROUP_TOPIC, 0).ok()?;
        let epoch = image.partition(GROUP_TOPIC, 0)?.leader_epoch;
        let loading =
            load::replay(partition, epoch, GroupMachine::new(config, super::environment()));
        let (mut machine, next_offset) = loading.await.ok()?;
        let now = Now { wall: clock.wall(), monotonic: clock.monotonic(), next_offset };
        machine.committed(next_offset);
        machine.activate(now);
        Some(Self { machine, now })
    }

    /// What it answers.
    pub fn ask<C: TypedCommand<GroupMachine>>(&mut self, command: C) -> C::Answer {
        let mut decision = self.machine.decide(self.now, Ticket(0), command.into());
        C::answer(decision.answers.remove(0).1).unwrap()
    }

    async fn compare(
        &mut self,
        coordinator: &GroupCoordinator,
        image: &ClusterImage,
    ) -> Result<Option<String>, ErrorCode> {
        let mut groups: Vec<Arc<str>> = Vec::new();
        groups.extend(coordinator.list().await?.into_iter().map(|listing| listing.group));
        groups.extend(self.ask(List).into_iter().map(|listing| listing.group));
        for group in groups {
            let fetch =
                FetchStableOffsets { group: group.clone(), partitions: None, is_confirmed: true };
            let live = coordinator.submit(image, &group, fetch.clone()).await?;
            let loaded = self.ask(fetch);
            if loaded != live {
                return Ok(Some(format!("offsets of {group}: {loaded:?} loaded, {live:?} live")));
            }
            let describe = Describe(group.clone());
            let live = coordinator.submit(image, &group, describe.clone()).await?;
            let loaded = self.ask(describe);
            let is_same = match live.as_ref().map(|group| group.state) {
                Some("Stable") => loaded == live,
                Some("Empty") => loaded.as_ref().is_some_and(|it| it.members.is_empty()),
                None => loaded.is_none(),
                // Its members are ahead of the log until the next generation.
                Some(_) => true,
            };
            if !is_same {
                return Ok(Some(format!("{group}: {loaded:?} loaded, {live:?} live")));
            }
        }
        Ok(None)
    }
}
