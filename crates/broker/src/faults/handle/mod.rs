//! The handle with which tests reach a broker's failures on demand.

mod actions;

use std::sync::{Arc, Weak};

use tracing::info;

use super::{FaultError, FaultState, RecentRequest, Rule, RuleStatus, json};
use crate::BrokerParts;

/// The rules, recent requests and actions of one broker. It does not keep the broker running.
#[derive(Clone, Debug)]
pub struct Faults {
    state: Arc<FaultState>,
    broker: Weak<BrokerParts>,
}

/// No method, since that would be public API.
pub fn faults_of(broker: &Arc<BrokerParts>) -> Result<Faults, FaultError> {
    let state = broker.faults.clone().ok_or(FaultError::Disabled)?;
    Ok(Faults { state, broker: Arc::downgrade(broker) })
}

/// Returns the rules together with the last ones that were removed.
pub fn rule_history(faults: &Faults) -> Vec<RuleStatus> {
    faults.state.with_rules(|rules| rules.history())
}

impl Faults {
    /// Adds a rule and returns its id. It applies to requests that arrive from now on. If several
    /// rules would fire on a request, only the oldest does.
    ///
    /// # Errors
    ///
    /// If the rule is not valid, or there are 1000 already.
    pub fn add_rule(&self, rule: Rule) -> Result<u64, FaultError> {
        let description = json::rule(&rule);
        let id = self.state.with_rules(|rules| rules.add(rule))?;
        info!("Added rule {id}: {description}");
        Ok(id)
    }

    /// All rules, the oldest first. One that is used up stays until it is removed.
    pub fn rules(&self) -> Vec<RuleStatus> {
        self.state.with_rules(|rules| rules.all())
    }

    /// The rule with this id.
    ///
    /// # Errors
    ///
    /// If there is no such rule.
    pub fn rule(&self, id: u64) -> Result<RuleStatus, FaultError> {
        self.state.with_rules(|rules| rules.get(id))
    }

    /// How often a rule has fired. A hit counts before the client can notice it.
    ///
    /// # Errors
    ///
    /// If there is no such rule.
    pub fn hits(&self, id: u64) -> Result<u64, FaultError> {
        self.rule(id).map(|status| status.hits)
    }

    /// Removes a rule, and returns it with its final hits.
    ///
    /// # Errors
    ///
    /// If there is no such rule.
    pub fn remove_rule(&self, id: u64) -> Result<RuleStatus, FaultError> {
        let status = self.state.with_rules(|rules| rules.remove(id))?;
        info!("Removed rule {id} after {} hits", status.hits);
        Ok(status)
    }

    /// Removes all rules.
    pub fn clear_rules(&self) {
        self.state.with_rules(|rules| rules.clear());
        info!("Removed all rules");
    }

    /// The latest requests of clients in the order of their end: 10,000, or fewer if newer activity needs
    /// their memory. A request is listed before its response is sent.
    pub fn requests(&self) -> Vec<RecentRequest> {
        self.requests_after(0)
    }

    /// Those of [`Self::requests`] with a greater id.
    pub fn requests_after(&self, id: u64) -> Vec<RecentRequest> {
        self.state.recent.after(id)
    }

    /// Empties the list of requests.
    pub fn clear_requests(&self) {
        self.state.recent.clear();
    }
}
