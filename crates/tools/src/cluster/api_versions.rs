//! `kafka-broker-api-versions`: the APIs of each broker.

use clap::Parser;
use ottla_client::Client;
use ottla_protocol::ErrorCode;
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_types::SortedMap;

use crate::{Connect, Console, Failure, Given, Tool, client, set};

/// The request timeout of Kafka's tool, which is short enough for a health check.
const TIMEOUT_MS: u32 = 5000;

/// Lists each broker with the APIs and versions that it serves.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["bootstrap-server"])?;
        let mut properties = Vec::new();
        set(&mut properties, "request.timeout.ms", Some(TIMEOUT_MS));
        properties.extend(self.connect.properties()?);
        let mut client = client("admin-1", &properties)?;
        let brokers = client.retry(|client| {
            let brokers = client.metadata(Some(&[]))?.brokers;
            // A cluster whose brokers are all fenced is not healthy.
            if brokers.is_empty() { Err(ErrorCode::BrokerNotAvailable.into()) } else { Ok(brokers) }
        })?;
        let racks = brokers.iter().map(|broker| (broker.node_id, broker.rack.as_deref()));
        print(&mut client, &racks.collect(), console)
    }
}

/// Prints the APIs of each node that the client knows, or why it cannot be reached.
pub fn print(
    client: &mut Client,
    racks: &SortedMap<i32, Option<&str>>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for (id, versions) in client.versions_of_all() {
        let Some((host, port)) = client.brokers().get(&id) else { continue };
        let rack = racks.get(&id).copied().flatten().unwrap_or("null");
        write!(console.out, "{host}:{port} (id: {id} rack: {rack} isFenced: false) -> ")?;
        match versions.map(|versions| lines(&versions.api_keys)) {
            Ok(lines) => writeln!(console.out, "(\n\t{}\n)", lines.join(",\n\t"))?,
            Err(error) => writeln!(console.out, "ERROR: {error}")?,
        }
    }
    Ok(())
}

/// A line for each API of the broker or of this program, by key.
fn lines(apis: &[ApiVersion]) -> Vec<String> {
    let unsupported = |api: &Api| (api.key(), format!("{api}({}): UNSUPPORTED", api.key()));
    let known = Api::ALL.iter().filter(|api| api.is_on(ListenerKind::Broker));
    let mut lines: SortedMap<i16, String> = known.map(unsupported).collect();
    lines.extend(apis.iter().map(|api| (api.api_key, line(api))));
    lines.into_values().collect()
}

fn line(api: &ApiVersion) -> String {
    let ApiVersion { api_key, min_version, max_version, .. } = api;
    let range = match min_version == max_version {
        true => min_version.to_string(),
        false => format!("{min_version} to {max_version}"),
    };
    let Some(known) = Api::from_key(*api_key) else {
        return format!("UNKNOWN({api_key}): {range}");
    };
    let ours = known.versions();
    let usable = match () {
        () if ours.end() < min_version => "unusable: node too new".to_owned(),
        () if max_version < ours.start() => "unusable: node too old".to_owned(),
        () => format!("usable: {}", ours.end().min(max_version)),
    };
    format!("{known}({api_key}): {range} [{usable}]")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_told_as_kafka_does() {
        let api = |api_key, min_version, max_version| ApiVersion {
            api_key,
            min_version,
            max_version,
            ..Default::default()
        };
        assert_eq!(line(&api(18, 0, 2)), "ApiVersions(18): 0 to 2 [usable: 2]");
        assert_eq!(line(&api(18, 99, 99)), "ApiVersions(18): 99 [unusable: node too new]");
        assert_eq!(line(&api(999, 1, 2)), "UNKNOWN(999): 1 to 2");
        let lines = lines(&[api(18, 0, 2)]);
        assert!(lines.contains(&"Produce(0): UNSUPPORTED".to_owned()));
        assert!(!lines.iter().any(|line| line.starts_with("Vote(")), "only for controllers");
    }
}
