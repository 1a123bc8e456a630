//! The reset that keeps topics, so that clients can keep running.
//!
//! Everything that a client caches stays valid: the ids, epochs and end offsets of topics, the
//! sequence numbers and epochs of producers, and the generations of groups.
//!
//! The active controller waits until all brokers have finished a `Step` before it begins the
//! next.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::topics_at_start::TopicAtStart;
use ottla_network::client::NodeClients;
use ottla_protocol::RawTaggedField;
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::{sleep, within};
use ottla_types::{BrokerId, Offset, SortedSet};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tracing::info;

use super::topics::restore_topics_at_start;
use super::{gaps, leftovers, logs, readers};
use crate::BrokerParts;
use crate::on_demand::{ActionError, TIMEOUT, in_time};
use crate::steps::{self, StepError, StepResult, applied, keeps_leaders};

/// The tagged field of DescribeCluster that carries an `Order` in the request, and its `StepResult`
/// in the response. Both are JSON.
pub const RESET_TAG: u32 = 10_010;

/// The pause before a reset starts over because a broker or a leader is missing.
const RESTART_DELAY: Duration = Duration::from_millis(50);

/// The steps of a reset, in order. Each step can safely be repeated. Nodes exchange the names as
/// JSON, so they must not change.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
enum Step {
    /// Changes nothing. A broker that does not allow resets refuses here, before anything is
    /// deleted.
    Begin,
    /// Ends open transactions. It comes early, because ending a transaction writes markers and
    /// commits offsets.
    Transactions,
    /// Deletes the groups that have no connected members.
    Groups,
    /// Deletes the records.
    Records,
    /// Stores the new log start offsets and moves committed offsets up to them. Followers and
    /// coordinators know those offsets only after all leaders have finished the previous step.
    Finish,
}

/// A request to one broker to carry out a step.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Order {
    step: Step,
    /// The broker first applies the metadata up to this offset. Otherwise it could overlook a
    /// partition that it leads.
    metadata_offset: i64,
    /// The topics that keep their records.
    spared: Vec<String>,
}

/// Deletes all records except those of the `spared` topics, ends open transactions, and deletes
/// groups without connected members. It also creates any of `topics` that are missing.
pub(super) async fn reset_keeping_topics(
    parts: &Arc<BrokerParts>,
    topics: &[TopicAtStart],
    spared: &SortedSet<String>,
) -> Result<(), ActionError> {
    let cause =
        "a broker does not respond, or a partition has no leader or too few replicas in sync";
    // Steps wait for replication, so they must not share connections with other requests.
    let transport = Arc::clone(parts.other_brokers.transport());
    let clients = Arc::new(NodeClients::new(transport, "ottla-faults".to_owned(), TIMEOUT));
    in_time(cause, async {
        loop {
            restore_topics_at_start(parts, topics).await?;
            match all_steps(parts, &clients, spared).await {
                Ok(()) => break,
                Err(StepError::Retry) => sleep(RESTART_DELAY).await,
                Err(StepError::Failed(reason)) => return Err(ActionError::Conflict(reason)),
            }
        }
        info!("Emptied all topics on demand");
        Ok(())
    })
    .await
}

async fn all_steps(
    parts: &Arc<BrokerParts>,
    clients: &Arc<NodeClients>,
    spared: &SortedSet<String>,
) -> StepResult {
    let image = parts.controller.image();
    for step in [Step::Begin, Step::Transactions, Step::Groups, Step::Records, Step::Finish] {
        if !keeps_leaders(&image, &parts.controller.image()) {
            return Err(StepError::Retry);
        }
        let spared = spared.iter().cloned().collect();
        let order = Order { step, metadata_offset: image.offset.0, spared };
        let mut brokers = JoinSet::new();
        for broker in image.unfenced_brokers() {
            brokers.spawn(send(Arc::clone(parts), Arc::clone(clients), broker.id, order.clone()));
        }
        brokers.join_all().await.into_iter().collect::<StepResult>()?;
    }
    Ok(())
}

async fn send(
    parts: Arc<BrokerParts>,
    clients: Arc<NodeClients>,
    broker: BrokerId,
    order: Order,
) -> StepResult {
    if broker == parts.node_id {
        return carry_out(&parts, order).await;
    }
    applied(&parts, Offset(order.metadata_offset)).await;
    let order = field(&order).ok_or(StepError::Retry)?;
    let result = steps::call(&parts, &clients, broker, order).await?;
    result.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_else(|| {
        Err(StepError::Failed(format!(
            "Node {broker} refuses the reset. It needs ottla.faults.enable=true, and this version."
        )))
    })
}

/// Carries out a step for another node. Returns `None` if resets are not allowed here, or the order
/// cannot be parsed. The caller must check the ClusterAction permission.
pub async fn respond_to_reset(
    parts: &Arc<BrokerParts>,
    order: &RawTaggedField,
) -> Option<RawTaggedField> {
    let order = serde_json::from_slice(&order.data).ok()?;
    let mut stopping = parts.resets.as_ref()?.stopping.subscribe();
    let result = tokio::select! {
        biased;
        () = async { drop(stopping.wait_for(|stopping| *stopping).await) } => None,
        result = within(TIMEOUT, Box::pin(carry_out(parts, order))) => result,
    };
    field(&result.unwrap_or(Err(StepError::Retry)))
}

async fn carry_out(parts: &Arc<BrokerParts>, order: Order) -> StepResult {
    applied(parts, Offset(order.metadata_offset)).await;
    let spared = SortedSet::from_iter(order.spared);
    match order.step {
        Step::Begin => {}
        Step::Transactions => leftovers::end_transactions(parts).await?,
        Step::Groups => {
            leftovers::delete_abandoned_groups(parts).await?;
            gaps::begin(parts, TIMEOUT);
        }
        Step::Records => logs::delete_all_records(parts, &spared).await?,
        Step::Finish => {
            gaps::finish(parts);
            readers::forget(parts, &spared);
            logs::on_disk(parts, LogStore::write_log_starts_now).await?;
            leftovers::raise_commits(parts).await?;
        }
    }
    Ok(())
}

fn field(value: &impl Serialize) -> Option<RawTaggedField> {
    Some(RawTaggedField { tag: RESET_TAG, data: serde_json::to_vec(value).ok()?.into() })
}
