//! The type behind the public alias `Rules`. Its checks are in `controller/setting_rules.rs`, a layer
//! that this one cannot name.

use super::RuntimeConfig;

/// Checks settings against the table of `config/`. Where a resource has no value of its own,
/// the value of the controller's node counts.
#[derive(Clone, Debug)]
pub struct SettingRules {
    #[doc(hidden)]
    pub config: RuntimeConfig,
}

impl SettingRules {
    /// Rules on top of the configuration of the controller's node.
    pub fn new(config: RuntimeConfig) -> Self {
        Self { config }
    }
}
