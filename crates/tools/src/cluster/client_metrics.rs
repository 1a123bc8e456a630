//! `kafka-client-metrics`: which metrics brokers request from clients.

use clap::Parser;
use ottla_client::Client;
use ottla_operations::configs::{self, Resource};
use ottla_types::{SortedMap, uuid_text};
use uuid::Uuid;

use crate::{Connect, Console, Failure, Given, Tool};

/// Shows and changes subscriptions, which tell clients what metrics to send and how often.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// Creates or changes a subscription.
    #[arg(long)]
    alter: bool,
    /// Deletes a subscription.
    #[arg(long)]
    delete: bool,
    /// Shows the settings of subscriptions.
    #[arg(long)]
    describe: bool,
    /// Lists subscriptions.
    #[arg(long)]
    list: bool,
    /// The name of the subscription.
    #[arg(long)]
    name: Option<String>,
    /// Generates a name.
    #[arg(long)]
    generate_name: bool,
    /// Milliseconds between the reports of a client; empty for the default.
    #[arg(long, allow_hyphen_values = true)]
    interval: Option<String>,
    /// Only clients with these attributes: client_id, client_instance_id, client_software_name,
    /// client_software_version, client_source_address, client_source_port.
    #[arg(long, value_name = "KEY=REGEX,...")]
    r#match: Vec<String>,
    /// Prefixes of the names of metrics.
    #[arg(long, value_name = "PREFIX,...")]
    metrics: Vec<String>,
}

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let actions = [self.alter, self.delete, self.describe, self.list];
        if actions.iter().filter(|chosen| **chosen).count() != 1 {
            return Err(Failure::Usage(
                "Command must include exactly one action: --alter, --delete, --describe or --list."
                    .into(),
            ));
        }
        if !given.has("bootstrap-server") {
            return Err(Failure::message("--bootstrap-server must be specified."));
        }
        let settings = ["generate-name", "interval", "match", "metrics"];
        given.exclude("delete", &settings)?;
        given.exclude("describe", &settings)?;
        given.exclude("list", &["name"])?;
        given.exclude("list", &settings)?;
        if self.alter && self.name.is_some() == self.generate_name {
            return Err(Failure::message(
                "One of --name or --generate-name must be specified with --alter.",
            ));
        }
        let interval = self.interval.as_deref().filter(|text| !text.is_empty());
        if interval.is_some_and(|text| text.parse::<i32>().is_err()) {
            return Err(Failure::message(
                "Invalid interval value. Enter an integer, or leave empty to reset.",
            ));
        }
        if self.delete && self.name.is_none() {
            return Err(Failure::message(
                "A client metrics resource name must be specified with --delete.",
            ));
        }
        Ok(())
    }

    fn work(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let name = match self.generate_name {
            true => uuid_text(Uuid::new_v4()),
            false => self.name.clone().unwrap_or_default(),
        };
        if self.alter {
            let list = |values: &[String]| (!values.is_empty()).then(|| values.join(","));
            let values = [
                ("interval.ms", self.interval.clone()),
                ("match", list(&self.r#match)),
                ("metrics", list(&self.metrics)),
            ];
            let values =
                values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
            // An empty value resets a setting.
            let (deleted, added): (SortedMap<_, _>, SortedMap<_, _>) =
                values.partition(|(_, value)| value.is_empty());
            let deleted: Vec<_> = deleted.into_keys().collect();
            configs::alter(client, &Resource::ClientMetrics(name.clone()), &added, &deleted)?;
            writeln!(console.out, "Altered client metrics config for {name}.")?;
            return Ok(());
        }
        if self.delete {
            let keys: Vec<_> = settings(client, &name)?.into_iter().map(|(key, _)| key).collect();
            let resource = Resource::ClientMetrics(name.clone());
            configs::alter(client, &resource, &SortedMap::new(), &keys)?;
            writeln!(console.out, "Deleted client metrics config for {name}.")?;
            return Ok(());
        }
        let mut names = super::configs::existing(client, "client-metrics")?;
        if self.list {
            writeln!(console.out, "{}", names.join("\n"))?;
            return Ok(());
        }
        if self.name.is_some() {
            names.retain(|known| *known == name);
            if names.is_empty() {
                writeln!(
                    console.out,
                    "The client metric resource {name} doesn't exist and doesn't have dynamic config."
                )?;
            }
        }
        for name in names {
            writeln!(console.out, "Client metrics configs for {name} are:")?;
            for (key, value) in settings(client, &name)? {
                writeln!(console.out, "  {key}={value}")?;
            }
        }
        Ok(())
    }
}

/// All settings of a subscription.
fn settings(client: &mut Client, name: &str) -> Result<Vec<(String, String)>, Failure> {
    let resource = Resource::ClientMetrics(name.to_owned());
    let entries = configs::describe(client, &[resource], false)?;
    let entries = entries.into_iter().flatten().map(|entry| {
        (entry.name.to_string(), entry.value.map_or_default(|value| value.to_string()))
    });
    Ok(entries.collect())
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        let mut client = self.connect.client("adminclient-1")?;
        self.work(&mut client, console).map_err(|failure| match failure {
            Failure::Client(error) => {
                Failure::Printed(format!("Error while executing client metrics command : {error}"))
            }
            other => other,
        })
    }
}
