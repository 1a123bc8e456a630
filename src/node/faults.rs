//! The way from a [`Broker`] to its failures on demand.

use super::Broker;
use crate::faults::{FaultError, Faults};

impl Broker {
    /// Its rules, recent requests and actions; see [`crate::faults`].
    ///
    /// # Errors
    ///
    /// [`FaultError::Disabled`] unless it was started with `ottla.faults.enable`.
    pub fn faults(&self) -> Result<Faults, FaultError> {
        ottla_broker::faults::faults_of(&self.core.parts)
    }

    /// Ends the actions in progress, and refuses new ones.
    pub(super) fn stop_actions(&self) {
        if let Some(faults) = &self.core.parts.faults {
            faults.stopping.send_replace(true);
        }
        if let Some(resets) = &self.core.parts.resets {
            resets.stopping.send_replace(true);
        }
    }
}
