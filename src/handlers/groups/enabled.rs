//! Whether a kind of group may be used: its feature level, and the broker's list of protocols.

use ottla_groups::{Error, Kind};

use crate::cluster::ClusterImage;
use crate::cluster::features::{self, GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use crate::config::{Config, Value, keys};
use crate::protocol::ErrorCode;

/// Refuses requests of a kind that is disabled, with a text that says how to enable it.
pub fn require_kind(config: &Config, image: &ClusterImage, kind: Kind) -> Result<(), Error> {
    let feature = match kind {
        Kind::Classic => return Ok(()),
        Kind::Consumer => GROUP_VERSION,
        Kind::Share => SHARE_VERSION,
        Kind::Streams => STREAMS_VERSION,
    };
    let (name, key) = (kind.name(), keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS.name);
    let is_listed = || matches!(config.lookup(key), Some((_, Value::List(it))) if it.iter().any(|it| it == name));
    let text = if image.feature_level(feature) == 0 {
        let level = features::find(feature).map_or(1, |feature| feature.levels.max);
        format!(
            "The {name} group protocol is disabled in this cluster. Enable it with: ottla features \
             --bootstrap-server HOST:PORT upgrade --feature {feature}={level}"
        )
    } else if kind == Kind::Share || is_listed() {
        // As in Kafka, share groups depend on their feature alone.
        return Ok(());
    } else {
        format!("The {name} group protocol is not among the {key} of this broker.")
    };
    Err(Error::new(ErrorCode::UnsupportedVersion, text))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_kind_needs_its_feature_and_its_protocol() {
        let key = keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS.name;
        let config = Config::from_overrides(&[(key, "classic,consumer")]).unwrap();
        let mut image = ClusterImage::empty("c");
        let text =
            |image: &_, kind| require_kind(&config, image, kind).err().and_then(|it| it.message);
        assert!(
            text(&image, Kind::Consumer).unwrap().ends_with("upgrade --feature group.version=1")
        );
        let levels = [GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION].map(|name| (name.into(), 1));
        image.features = Arc::new(levels.into());
        assert_eq!((text(&image, Kind::Consumer), text(&image, Kind::Share)), (None, None));
        assert!(text(&image, Kind::Streams).unwrap().contains(key));
    }
}
