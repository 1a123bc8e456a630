//! The actions of [`Faults`], which `../actions/` carries out.

use std::sync::Arc;

use tracing::info;

use super::Faults;
use crate::BrokerParts;
use crate::faults::{FaultError, PartitionOffsets, actions};
use crate::reset::ResetKind;

/// Actions. Each returns when the next request of a client sees its effect, and fails if there is
/// nothing to act on. They need a Tokio runtime with timers.
impl Faults {
    /// Makes the members of a group rebalance.
    pub async fn rebalance(&self, group: &str) -> Result<(), FaultError> {
        info!("Rebalancing group {group:?} on demand");
        self.run(actions::rebalance_group(&self.broker()?, group)).await
    }

    /// Removes members as if their sessions had expired, and returns their member ids. `member` is a
    /// member id, an instance id or a client id; `None` means all members.
    pub async fn expire_member(
        &self,
        group: &str,
        member: Option<&str>,
    ) -> Result<Vec<String>, FaultError> {
        info!("Expiring members of group {group:?} on demand");
        self.run(actions::expire_member(&self.broker()?, group, member)).await
    }

    /// Aborts the open transaction as if its timeout had passed.
    pub async fn time_out_transaction(&self, transactional_id: &str) -> Result<(), FaultError> {
        info!("Timing out transaction {transactional_id:?} on demand");
        self.run(actions::time_out_transaction(&self.broker()?, transactional_id)).await
    }

    /// Deletes the records that are past `retention.ms` or `retention.bytes` now, including those of
    /// the active segment. `None` means all topics. Returns the partitions that this broker leads.
    pub async fn run_retention(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<PartitionOffsets>, FaultError> {
        info!("Running retention on demand");
        self.run(actions::run_retention(&self.broker()?, topic)).await
    }

    /// Compacts a topic now, including its active segment. `None` means all compacted topics. Returns
    /// the partitions that this broker leads.
    pub async fn run_compaction(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<PartitionOffsets>, FaultError> {
        info!("Running compaction on demand");
        self.run(actions::run_compaction(&self.broker()?, topic)).await
    }

    /// Makes `node`, or else any other replica that is in sync, the leader. Returns the new leader.
    pub async fn move_leader(
        &self,
        topic: &str,
        partition: i32,
        node: Option<i32>,
    ) -> Result<i32, FaultError> {
        info!("Moving the leader of partition {partition} of {topic:?} on demand");
        self.run(actions::move_leader(&self.broker()?, topic, partition, node)).await
    }

    /// Deletes all topics, groups and transactions of the cluster and creates the topics at start
    /// again. If that succeeds, it also removes the rules and recent requests of this broker.
    /// The schemas of a registry stay, since serializers cache their ids. A broker with a seed returns to
    /// the state of that folder.
    ///
    /// Create all clients anew afterwards, or use [`Self::reset_keeping_topics`].
    pub async fn reset(&self) -> Result<(), FaultError> {
        info!("Resetting the cluster on demand");
        self.reset_as(ResetKind::Full).await
    }

    /// A reset for clients that stay alive. Topics lose their records, and their offsets go on. Open
    /// transactions are aborted, and groups without connected members are deleted. Rules, recent
    /// requests and schemas are treated as by [`Self::reset`].
    pub async fn reset_keeping_topics(&self) -> Result<(), FaultError> {
        info!("Resetting the cluster on demand, keeping its topics");
        self.reset_as(ResetKind::KeepingTopics).await
    }

    async fn reset_as(&self, kind: ResetKind) -> Result<(), FaultError> {
        let parts = self.broker()?;
        match parts.seed.get().cloned() {
            Some(seed) => {
                // In a task of its own, so that a caller who gives up does not leave half a load.
                let this = self.clone();
                let task = tokio::spawn(async move { this.run(seed.reset(&parts, kind)).await });
                task.await.map_err(|_| stopped())??;
            }
            None => self.run(kind.run(&parts, parts.config.current().topics_at_start())).await?,
        }
        self.clear_rules();
        self.clear_requests();
        Ok(())
    }

    fn broker(&self) -> Result<Arc<BrokerParts>, FaultError> {
        self.broker.upgrade().ok_or_else(stopped)
    }

    async fn run<T, E: Into<FaultError>>(
        &self,
        action: impl Future<Output = Result<T, E>>,
    ) -> Result<T, FaultError> {
        let mut stopping = self.state.stopping.subscribe();
        tokio::select! {
            biased;
            () = async { drop(stopping.wait_for(|stopping| *stopping).await) } => Err(stopped()),
            result = action => result.map_err(Into::into),
        }
    }
}

fn stopped() -> FaultError {
    FaultError::Unavailable("The broker has been stopped.".to_owned())
}
