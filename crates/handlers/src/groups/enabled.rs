//! Whether a kind of group may be used: its feature level, and the broker's list of protocols.

use std::sync::Once;

use ottla_config::{Config, Value, keys};
use ottla_groups::Kind;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::cluster::features::{self, GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use ottla_protocol::{ApiError, ErrorCode};
use tracing::warn;

use crate::RequestContext;

/// Refuses requests of a kind that is disabled.
///
/// Kafka's error has no text. In a cluster without any of the three features, as earlier versions of
/// Ottla created them, it says how to enable the kind. Some clients drop it, so it is logged, too.
fn require_kind(config: &Config, image: &ClusterImage, kind: Kind) -> Result<(), ApiError> {
    let feature = match kind {
        Kind::Classic => return Ok(()),
        Kind::Consumer => GROUP_VERSION,
        Kind::Share => SHARE_VERSION,
        Kind::Streams => STREAMS_VERSION,
    };
    let (name, key) = (kind.name(), keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS.name);
    let is_listed = || matches!(config.lookup(key), Some((_, Value::List(it))) if it.iter().any(|it| it == name));
    if image.feature_level(feature) > 0 {
        // As in Kafka, share groups depend on their feature alone.
        let is_enabled = kind == Kind::Share || is_listed();
        return if is_enabled { Ok(()) } else { Err(ErrorCode::UnsupportedVersion.into()) };
    }
    let level = features::find(feature).map_or(1, |feature| feature.levels.max);
    let text = format!(
        "The {name} group protocol is disabled in this cluster. Enable it with: ottla features \
         --bootstrap-server HOST:PORT upgrade --feature {feature}={level}"
    );
    static WARNED: [Once; 4] = [const { Once::new() }; 4];
    if let Some(warned) = WARNED.get(kind as usize) {
        warned.call_once(|| warn!("Refused a request: {text}"));
    }
    let all = [GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION];
    let is_old = all.iter().all(|feature| image.feature_level(feature) == 0);
    Err(ApiError { code: ErrorCode::UnsupportedVersion, message: is_old.then_some(text) })
}

/// `require_kind` with the broker's present settings and metadata.
pub fn require_protocol(context: &RequestContext<'_>, kind: Kind) -> Result<(), ApiError> {
    require_kind(&context.broker.config.current(), &context.image(), kind)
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
        let require = |image: &_, kind| require_kind(&config, image, kind);
        let refused = Err(ErrorCode::UnsupportedVersion.into());
        image.features = Arc::new([SHARE_VERSION, STREAMS_VERSION].map(|it| (it.into(), 1)).into());
        assert_eq!(require(&image, Kind::Consumer), refused);
        assert_eq!(require(&image, Kind::Streams), refused);
        assert_eq!(require(&image, Kind::Share), Ok(()));
    }
}
