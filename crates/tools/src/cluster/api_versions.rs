//! `kafka-broker-api-versions`: the APIs of each broker.

use clap::Parser;

use crate::client::Client;
use crate::protocol::apis::{Api, ListenerKind};
use crate::protocol::messages::api_versions_response::ApiVersion;
use crate::types::SortedMap;
use crate::{Connect, Console, Failure, Given, Tool};

/// This tool helps to retrieve broker version information.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["bootstrap-server"])?;
        let mut client = self.connect.client("admin-1")?;
        let metadata = client.retry(|client| client.metadata(Some(&[])))?;
        for broker in &metadata.brokers {
            let address = (&*broker.host, broker.port);
            print(&mut client, broker.node_id, address, broker.rack.as_deref(), console)?;
        }
        Ok(())
    }
}

/// Prints the APIs of a node.
pub fn print(
    client: &mut Client,
    id: i32,
    (host, port): (&str, i32),
    rack: Option<&str>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let rack = rack.unwrap_or("null");
    write!(console.out, "{host}:{port} (id: {id} rack: {rack} isFenced: false) -> ")?;
    match client.retry(|client| Ok(client.broker(id)?.versions().api_keys.clone())) {
        Ok(apis) => writeln!(console.out, "(\n\t{}\n)", lines(&apis).join(",\n\t"))?,
        Err(error) => writeln!(console.out, "ERROR: {error}")?,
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
