//! Allocation of producer ids.
//!
//! The controller allocates them in blocks, so that no two brokers, and no two starts of one
//! broker, use the same id.

use std::sync::Arc;

use ottla_coordinator::transaction::Cluster;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::cluster::features::TRANSACTION_VERSION;
use ottla_metadata::controller::{AllocateProducerIds, Controller, ProducerIdBlock};
use ottla_protocol::ErrorCode;
use ottla_system::sys::watch;
use ottla_types::{BrokerId, ProducerId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::warn;

/// The remaining ids of this broker.
#[derive(Debug)]
pub struct ProducerIds {
    broker: BrokerId,
    controller: Controller,
    image: watch::Receiver<Arc<ClusterImage>>,
    left: Mutex<Option<ProducerIdBlock>>,
    /// Locked while a block is being requested, so that only one caller requests it.
    asking: tokio::sync::Mutex<()>,
    /// Notified when the coordinator has found no id.
    missed: Notify,
}

impl ProducerIds {
    /// Begins without a block. The first is requested when it is needed. `image` is the metadata
    /// that this broker has applied.
    pub fn new(
        broker: BrokerId,
        controller: Controller,
        image: watch::Receiver<Arc<ClusterImage>>,
    ) -> Self {
        Self {
            broker,
            controller,
            image,
            left: Mutex::default(),
            asking: tokio::sync::Mutex::default(),
            missed: Notify::new(),
        }
    }

    /// The next id; `None` if the block is used up.
    fn take(&self) -> Option<ProducerId> {
        let mut left = self.left.lock();
        let block = left.as_mut().filter(|block| block.len > 0)?;
        let id = block.first;
        block.first = ProducerId(id.0 + 1);
        block.len -= 1;
        Some(id)
    }

    fn is_used_up(&self) -> bool {
        self.left.lock().as_ref().is_none_or(|block| block.len == 0)
    }

    /// Returns a new id.
    ///
    /// # Errors
    /// [`ErrorCode::CoordinatorLoadInProgress`], after which clients retry, if the controller
    /// allocates no block.
    pub async fn next(&self) -> Result<ProducerId, ErrorCode> {
        loop {
            if let Some(id) = self.take() {
                return Ok(id);
            }
            self.replenish().await?;
        }
    }

    /// Requests a block each time that the coordinator has found no id. It needs one without any
    /// request when a transaction times out in the last epoch of its producer.
    pub async fn replenish_on_demand(self: Arc<Self>) {
        loop {
            self.missed.notified().await;
            // The error is logged, and the coordinator tries again.
            let _ = self.replenish().await;
        }
    }

    /// Requests a block if none is left for [`Cluster::new_producer_id`]; errors as [`Self::next`].
    pub async fn replenish(&self) -> Result<(), ErrorCode> {
        if !self.is_used_up() {
            return Ok(());
        }
        let _turn = self.asking.lock().await;
        if !self.is_used_up() {
            return Ok(());
        }
        let epoch = self.image.borrow().broker(self.broker).map_or(-1, |own| own.epoch);
        match self.controller.submit(AllocateProducerIds { broker: self.broker, epoch }).await {
            Ok(block) => {
                *self.left.lock() = Some(block);
                Ok(())
            }
            Err(error) => {
                warn!("Cannot allocate producer ids: {error}");
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
        }
    }
}

impl Cluster for ProducerIds {
    fn new_producer_id(&self) -> Option<ProducerId> {
        let id = self.take();
        if id.is_none() {
            self.missed.notify_one();
        }
        id
    }

    fn transaction_version(&self) -> i16 {
        self.image.borrow().feature_level(TRANSACTION_VERSION)
    }
}
