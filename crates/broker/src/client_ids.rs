//! Tells Ottla's own requests from those of clients, by their client id. `[P]`

use ottla_protocol::apis::Api;

/// True for the client ids with which a node calls brokers: as a follower or coordinator, for its
/// web UI, metrics and actions, and for its health check. Nodes can share the clients' listener.
#[inline]
pub fn is_client_id_of_nodes(id: &str) -> bool {
    let Some(rest) = id.strip_prefix("broker-") else {
        return matches!(
            id,
            "ottla-view"
                | "ottla-metrics"
                | "ottla-faults"
                | "ottla-healthcheck"
                | "ottla-schema-registry"
        );
    };
    let role = rest.trim_start_matches(|it: char| it.is_ascii_digit());
    // Apache Kafka numbers its fetchers.
    role.len() < rest.len()
        && (matches!(role, "" | "-fetcher" | "-recovery") || role.starts_with("-fetcher-"))
}

/// Returns true for the reads with which `ottla produce` learns how a topic's keys are hashed. The user
/// has not asked for them, so they must neither use up a fault rule nor count as a consumer's.
#[inline]
pub fn is_key_sample(api: Api, client_id: &str) -> bool {
    matches!(api, Api::Fetch | Api::ListOffsets) && client_id == "ottla-produce"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_client_ids_of_nodes_are_exempt() {
        for id in ["broker-1", "broker-12-fetcher", "broker-1-fetcher-0", "broker-3-recovery"] {
            assert!(is_client_id_of_nodes(id), "{id}");
        }
        for id in ["", "ottla", "broker-", "broker--fetcher", "broker-1-orders", "broker-1a"] {
            assert!(!is_client_id_of_nodes(id), "{id}");
        }
    }
}
