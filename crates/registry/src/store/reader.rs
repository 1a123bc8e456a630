//! Creates the topic, loads it, and follows it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client::fetch::{Fetched, Position};
use ottla_client::offsets::{EARLIEST, LATEST};
use ottla_types::TopicPartition;
use tracing::{error, info, warn};

use super::Shared;
use super::topic::{Failure, Partition, Topic};
use super::writer::Writer;

const MIN_BACKOFF: Duration = Duration::from_millis(2);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// Pause before a repair that has failed is tried again.
const REPAIR_INTERVAL: Duration = Duration::from_secs(30);

struct Reader<'s> {
    topic: Topic,
    shared: &'s Shared,
    /// `None` if the topic must be loaded from its start.
    position: Option<Position>,
    backoff: Duration,
    next_repair: Duration,
    /// The failure that was logged last, until it has passed.
    logged: Option<Failure>,
}

pub(super) fn run(topic: Topic, shared: &Shared) {
    let (position, next_repair, logged) = Default::default();
    let mut reader = Reader { topic, shared, position, backoff: MIN_BACKOFF, next_repair, logged };
    while !shared.is_stopped() {
        if let Err(failure) = reader.follow() {
            reader.back_off(failure);
        }
    }
}

impl Reader<'_> {
    fn back_off(&mut self, failure: Failure) {
        // A change of leader is over before the pauses are at their longest.
        if self.backoff == MAX_BACKOFF && self.logged.as_ref() != Some(&failure) {
            warn!("The schema registry cannot use its topic: {}", failure.reason);
            self.logged = Some(failure.clone());
        }
        self.shared.report(Some(failure));
        self.topic.failed();
        self.shared.pause(self.backoff);
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
    }

    /// Reads from one leader, until that fails or the topic must be loaded again.
    fn follow(&mut self) -> Result<(), Failure> {
        let partition = self.find_or_create()?;
        if partition.topic_id != self.shared.replica.read().end.topic_id {
            self.position = None;
        }
        let mut position = self.position.map_or_else(|| self.begin(&partition), Ok)?;
        self.position = Some(position);
        // A former leader lacks records, which must not look like their loss.
        if partition.leader_epoch < position.epoch {
            self.topic.confirm(Some(&partition))?;
        }
        let end = self.topic.offset(&partition, LATEST)?;
        let name = TopicPartition::new(self.topic.settings.name.as_str(), 0);
        while !self.shared.is_stopped() {
            if position.offset >= end {
                self.caught_up();
            }
            self.shared.report(None);
            let Some(data) = self.topic.fetch(&partition, position)? else {
                self.position = None;
                return Err(Failure::passing(format!("{} has lost records", name.topic)));
            };
            match Fetched::new(name.clone(), position, data)? {
                Some(fetched) => position = self.apply(fetched)?,
                // A leader that is cut off responds for ever, without records.
                None => self.check_leader(&partition)?,
            }
            self.backoff = MIN_BACKOFF;
            if self.logged.take().is_some() {
                info!("The schema registry reads its topic again");
            }
        }
        Ok(())
    }

    fn check_leader(&mut self, known: &Partition) -> Result<(), Failure> {
        match self.topic.locate()? {
            Some(now)
                if (now.topic_id, now.leader_epoch) == (known.topic_id, known.leader_epoch) =>
            {
                Ok(())
            }
            _ => Err(Failure::passing("its leader has changed")),
        }
    }

    fn find_or_create(&mut self) -> Result<Partition, Failure> {
        if let Some(partition) = self.topic.locate()? {
            return Ok(partition);
        }
        let name = self.topic.settings.name.clone();
        if self.shared.replica.read().end.offset > 0 {
            // This node may have the last copy of the schemas.
            self.topic.confirm(None)?;
            return Err(Failure::lasting(format!(
                "{name} was deleted; the schemas are served from memory until any registry starts"
            )));
        }
        self.topic.create()?;
        self.topic.locate()?.ok_or_else(|| Failure::passing(format!("{name} is being created")))
    }

    fn begin(&mut self, partition: &Partition) -> Result<Position, Failure> {
        self.topic.require_compaction()?;
        let start = self.topic.offset(partition, EARLIEST)?;
        if self.shared.is_loaded.swap(false, Ordering::AcqRel) {
            let name = &self.topic.settings.name;
            error!("{name} was replaced or has lost records; the schema registry loads it again");
        }
        let mut replica = self.shared.replica.write();
        replica.reset(partition.topic_id);
        replica.end.offset = start;
        replica.state.cluster_id.clone_from(&self.topic.cluster_id);
        Ok(Position::at(start))
    }

    fn apply(&mut self, mut fetched: Fetched) -> Result<Position, Failure> {
        let skipped = self.shared.replica.write().apply(&mut fetched);
        self.position = Some(fetched.position);
        if let all @ [first, ..] = &skipped?[..] {
            let (count, name) = (all.len(), &fetched.name);
            warn!(
                "Skipped {count} malformed or outdated records of {name}, from offset {first} on"
            );
            self.next_repair = Duration::ZERO;
        }
        Ok(fetched.position)
    }

    fn caught_up(&mut self) {
        let replica = self.shared.replica.read();
        if !self.shared.is_loaded.swap(true, Ordering::AcqRel) {
            info!("The schema registry has loaded {} subjects", replica.state.subjects.len());
            // The writer learns of the brokers while a bootstrap server is known to run.
            let _ = self.shared.jobs.send(Some(Box::new(|writer| drop(writer.locate()))));
        }
        let now = self.shared.clock.monotonic();
        if now >= self.next_repair {
            self.next_repair = now + REPAIR_INTERVAL;
            if !replica.repairs().is_empty() {
                let _ = self.shared.jobs.send(Some(Box::new(Writer::repair)));
            }
        }
    }
}
