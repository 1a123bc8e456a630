//! ApiVersions: the APIs, versions and features that this listener supports.

use std::sync::Arc;

use ottla_config::keys;
use ottla_metadata::cluster::features::KRAFT_VERSION;
use ottla_metadata::cluster::{ClusterImage, VersionRange, features};
use ottla_network::ClientSoftware;
use ottla_protocol::ErrorCode;
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use ottla_types::SortedMap;

use crate::{RequestContext, forwarding, is_served};

/// First version with the name of the client's software (KIP-511).
const NAMES_SOFTWARE: i16 = 3;
/// First version whose clients accept features with a minimum of 0 (KAFKA-17011).
const TAKES_ZERO_MINIMUM: i16 = 4;
/// First version that names the broker that the client wants to reach (KIP-1242).
const NAMES_BROKER: i16 = 5;

/// Returns APIs and features, or an error if the client wanted another broker.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    if context.api_version >= NAMES_SOFTWARE {
        let (name, version) = (&request.client_software_name, &request.client_software_version);
        if !is_software_name(name) || !is_software_name(version) {
            return ApiVersionsResponse::from(ErrorCode::InvalidRequest);
        }
        let software = ClientSoftware { name: name.to_string(), version: version.to_string() };
        let _first_one_counts = context.connection.software.set(software);
    }
    if context.api_version >= NAMES_BROKER
        && let Some(error) = wrong_broker(context, &request)
    {
        return ApiVersionsResponse::from(error);
    }
    let image = context.image();
    let features = features::supported();
    let mut answer =
        answer(context.connection.listener.kind, context.api_version, &features, &image);
    answer.api_keys.retain(|offer| !context.broker.telemetry.hides(offer.api_key));
    let config = context.broker.config.current();
    if config.get(keys::UNSTABLE_API_VERSIONS_ENABLE) {
        for offer in &mut answer.api_keys {
            let unstable = Api::from_key(offer.api_key).and_then(Api::unstable_version);
            offer.max_version = unstable.unwrap_or(offer.max_version);
        }
    }
    for offer in &mut answer.api_keys {
        if let Some(limit) = config.behavior().version_limit(offer.api_key) {
            offer.max_version = offer.max_version.min(limit);
        }
    }
    if context.connection.listener.kind == ListenerKind::Broker {
        forwarding::limit_offer(&context.broker.controller, &mut answer.api_keys);
    }
    answer
}

/// The response to an unknown version, in version 0: the versions that are supported.
pub fn unsupported_version() -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![advertised(Api::ApiVersions)],
        ..Default::default()
    }
}

/// The client used an address that now belongs to another cluster or broker, and must look up its
/// own again.
fn wrong_broker(context: &RequestContext<'_>, request: &ApiVersionsRequest) -> Option<ErrorCode> {
    match (&request.cluster_id, request.node_id) {
        (None, -1) => None,
        (None, _) | (Some(_), -1) => Some(ErrorCode::InvalidRequest),
        (Some(cluster), node) => {
            let here = **cluster == *context.broker.cluster_id && node == context.broker.node_id.0;
            (!here).then_some(ErrorCode::RebootstrapRequired)
        }
    }
}

fn advertised(api: Api) -> ApiVersion {
    let (min_version, max_version) = api.advertised().into_inner();
    ApiVersion { api_key: api.key(), min_version, max_version, ..Default::default() }
}

fn answer(
    listener: ListenerKind,
    version: i16,
    supported: &SortedMap<Arc<str>, VersionRange>,
    image: &ClusterImage,
) -> ApiVersionsResponse {
    let served = Api::ALL.iter().filter(|api| is_served(**api, listener));
    let told_of =
        |range: &VersionRange| range.max > 0 && (range.min > 0 || version >= TAKES_ZERO_MINIMUM);
    ApiVersionsResponse {
        api_keys: served.map(|api| advertised(*api)).collect(),
        supported_features: (supported.iter())
            .filter(|(_, range)| told_of(range))
            .map(|(name, range)| SupportedFeatureKey {
                name: name.as_ref().into(),
                min_version: range.min,
                max_version: range.max,
                ..Default::default()
            })
            .collect(),
        finalized_features_epoch: image.offset.0,
        finalized_features: finalized(supported, image),
        ..Default::default()
    }
}

/// The finalized levels of the features that this node supports. A directory that Apache Kafka
/// wrote may contain others, which clients must not use here.
fn finalized(
    supported: &SortedMap<Arc<str>, VersionRange>,
    image: &ClusterImage,
) -> Vec<FinalizedFeatureKey> {
    let kraft: Arc<str> = KRAFT_VERSION.into();
    let kraft = std::iter::once((&kraft, &image.kraft_version)).filter(|(_, level)| **level > 0);
    let in_force = image.features.iter().chain(kraft);
    in_force
        .filter(|(name, _)| supported.get(*name).is_some_and(|range| range.max > 0))
        .map(|(name, level)| FinalizedFeatureKey {
            name: name.as_ref().into(),
            max_version_level: *level,
            min_version_level: *level,
            ..Default::default()
        })
        .collect()
}

/// `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`
fn is_software_name(text: &str) -> bool {
    let ends_well = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    ends_well(bytes.first())
        && ends_well(bytes.last())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use ottla_types::Offset;

    use super::*;

    fn image() -> ClusterImage {
        let features = [("metadata.version".into(), 33), ("transaction.version".into(), 2)];
        let mut image = ClusterImage::empty("cluster");
        image.offset = Offset(17);
        image.features = Arc::new(features.into());
        image
    }

    fn supported() -> SortedMap<Arc<str>, VersionRange> {
        [
            ("metadata.version".into(), VersionRange { min: 7, max: 33 }),
            ("transaction.version".into(), VersionRange { min: 0, max: 2 }),
            ("share.version".into(), VersionRange { min: 0, max: 0 }),
        ]
        .into()
    }

    fn names(response: &ApiVersionsResponse) -> Vec<&str> {
        response.supported_features.iter().map(|feature| &*feature.name).collect()
    }

    #[test]
    fn only_apis_with_a_handler_are_advertised() {
        let response = answer(ListenerKind::Broker, 4, &supported(), &image());
        assert!(!response.api_keys.is_empty());
        for advertised in &response.api_keys {
            let api = Api::from_key(advertised.api_key).unwrap();
            assert!(is_served(api, ListenerKind::Broker), "{api}");
            assert_eq!(
                (advertised.min_version, advertised.max_version),
                api.advertised().into_inner()
            );
        }
        for served in Api::ALL {
            let listener = ListenerKind::Controller;
            assert!(!is_served(*served, listener) || served.is_on(listener), "{served}");
        }
    }

    #[test]
    fn features_with_minimum_0_are_returned_since_version_4() {
        let old = answer(ListenerKind::Broker, 3, &supported(), &image());
        assert_eq!(names(&old), ["metadata.version"]);
        let new = answer(ListenerKind::Broker, 4, &supported(), &image());
        assert_eq!(names(&new), ["metadata.version", "transaction.version"]);
        assert_eq!(new.finalized_features_epoch, 17);
        let finalized = &new.finalized_features[0];
        assert_eq!((finalized.max_version_level, finalized.min_version_level), (33, 33));
    }

    #[test]
    fn an_unknown_version_gets_only_the_versions_of_api_versions() {
        let response = unsupported_version();
        assert_eq!(response.error_code, 35);
        let [only] = response.api_keys.as_slice() else { panic!("{response:?}") };
        assert_eq!((only.api_key, only.min_version, only.max_version), (18, 0, 5));
    }

    #[test]
    fn software_names_have_a_restricted_alphabet() {
        for good in ["a", "apache-kafka-java", "4.4.0", "v1.0-rc.1", "A9"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".", "a b", "a_b", "ä", "a\n"] {
            assert!(!is_software_name(bad), "{bad:?}");
        }
    }
}
