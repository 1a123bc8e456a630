//! Connects a node to what `ottla-zookeeper` does before and beside it.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::Config;
use ottla_config::listeners::Endpoint;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::{Amend, Controller};
use ottla_network::client::Pending;
use ottla_system::sys::clock::within;
use ottla_zookeeper::{Environment, Node, Presence};
use tracing::warn;

use super::core::{Core, GATHERING_TIMEOUT};
use super::storage::Platform;
use super::{StartError, permissions, shared_listener};

/// Brokers that start together have a majority sooner.
const ADVICE_DELAY: Duration = Duration::from_secs(5);

struct Running(Controller);

impl Node for Running {
    fn image(&self) -> Arc<ClusterImage> {
        self.0.image()
    }

    fn amend(&self, amendment: Amend) -> Pending<'_, bool> {
        Box::pin(async { Ok(self.0.submit(amendment).await.is_ok()) })
    }
}

/// Does nothing for a node that never had a ZooKeeper.
#[derive(Debug)]
pub struct ZooKeeper(Option<Presence>);

impl ZooKeeper {
    /// Imports old data and finds the cluster, which completes the configuration.
    pub async fn prepare(config: &mut Config, platform: &Platform) -> Result<Self, StartError> {
        let Platform { disk, clock, random, transport, .. } = platform.clone();
        let env = Environment { disk, clock, random, transport };
        let called = shared_listener::call_of_controller(config);
        let presence = Box::pin(ottla_zookeeper::prepare(config, &env, called)).await;
        presence.map(Self).map_err(|it| permissions::explain(config, StartError::Storage(it)))
    }

    /// Lets the node reach controllers whose addresses have changed.
    pub fn redirect(&self, mut platform: Platform) -> Platform {
        platform.secure.redirected =
            self.0.as_ref().map(|it| it.redirect(platform.to_controllers()));
        platform
    }

    /// Tells whether other controllers can have a reason to call.
    pub fn has_company(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let has_company = self.0.as_ref().map(Presence::has_company);
        move || has_company.as_ref().is_some_and(|it| it())
    }

    /// Lets other brokers find the node.
    pub fn start(&mut self, core: &Core) {
        let Some(presence) = &mut self.0 else { return };
        let failure = core.failure.clone();
        presence.start(
            Box::new(Running(core.parts.controller.clone())),
            Box::new(move |reason| failure.report(reason)),
        );
    }

    /// Waits until the broker has joined its cluster, and says what may keep it from that.
    pub async fn explain<T>(
        &self,
        join: impl Future<Output = Result<T, StartError>>,
    ) -> Result<T, StartError> {
        let advice = || self.0.as_ref()?.advice();
        let mut join = std::pin::pin!(join);
        if let Some(joined) = within(ADVICE_DELAY, &mut join).await {
            return joined;
        }
        advice().inspect(|advice| warn!("{advice}"));
        match (join.await, advice()) {
            (Err(StartError::Unregistered(reason)), Some(advice)) => {
                Err(StartError::Unregistered(format!("{reason}. {advice}")))
            }
            (joined, _) => joined,
        }
    }

    /// Waits for the brokers that have started with this one, which the first topics need.
    pub async fn gather(&self, core: &Core) {
        let Some(presence) = &self.0 else { return };
        let mut images = core.parts.image.subscribe();
        let gathered =
            images.wait_for(|it| it.unfenced_brokers().count() >= presence.expected_brokers);
        within(GATHERING_TIMEOUT, async { drop(gathered.await) }).await;
    }

    /// Lets tools find the broker.
    pub fn announce(&self, config: &Config, endpoints: &[Endpoint]) {
        if let Some(presence) = &self.0 {
            presence.announce(endpoints, config.node().rack.as_deref());
        }
    }

    pub async fn leave(&mut self) {
        if let Some(presence) = &mut self.0 {
            presence.leave().await;
        }
    }
}
