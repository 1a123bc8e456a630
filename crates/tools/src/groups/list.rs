//! `kafka-groups`: lists groups of all types.

use clap::Parser;
use ottla_client::groups::GroupType;

use super::group_options::escape_names;
use super::json_output;
use crate::{Connect, Console, Failure, Given, Tool};

/// Lists classic, consumer, share and streams groups together.
#[derive(Debug, Parser)]
#[command(after_help = "As words: ottla groups list | describe | delete | reset-offsets | \
    delete-offsets [GROUP]\nAll but list have the options of `ottla consumer-groups`.")]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// Lists the groups.
    #[arg(long)]
    list: bool,
    /// Prints the list as JSON.
    #[arg(long)]
    json: bool,
    /// Only groups of this type: classic, consumer, share or streams.
    #[arg(long, value_name = "TYPE")]
    group_type: Option<String>,
    /// Only groups with this protocol.
    #[arg(long)]
    protocol: Option<String>,
    /// Only groups of consumers, whichever protocol they use.
    #[arg(long)]
    consumer: bool,
    /// Only share groups.
    #[arg(long)]
    share: bool,
    /// Only streams groups.
    #[arg(long)]
    streams: bool,
}

/// The name of a type as the tools print it; brokers write it in small letters, too.
fn type_name(text: &str) -> Option<&'static str> {
    GroupType::parse(text).map(GroupType::name)
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        if !given.has("bootstrap-server") {
            return Err(Failure::Usage("Missing required option(s) [bootstrap-server]".into()));
        }
        if !self.list {
            return Err(Failure::Usage("Command must include exactly one action: --list.".into()));
        }
        let group_type = match &self.group_type {
            None => None,
            Some(text) => Some(
                type_name(text)
                    .ok_or_else(|| Failure::told("--group-type must be a valid group type."))?,
            ),
        };
        given.exclude("consumer", &["group-type", "protocol", "share", "streams"])?;
        given.exclude("share", &["consumer", "group-type", "protocol", "streams"])?;
        given.exclude("streams", &["consumer", "group-type", "protocol", "share"])?;
        let mut client = self.connect.client("adminclient-1")?;
        let mut groups = client.groups(&[], &[]).map_err(|error| match self.json {
            true => error.into(),
            false => Failure::Printed(format!("Error while executing groups command : {error}")),
        })?;
        let fits = |kind: &str, protocol: &str| match group_type {
            Some(wanted) => {
                kind == wanted && self.protocol.as_deref().is_none_or(|wanted| protocol == wanted)
            }
            None if let Some(wanted) = &self.protocol => protocol == wanted,
            None if self.consumer => matches!(protocol, "consumer" | "") || kind == "Consumer",
            None if self.share => kind == "Share",
            None if self.streams => kind == "Streams",
            None => true,
        };
        groups.retain(|it| fits(type_name(&it.group_type).unwrap_or(""), &it.protocol_type));
        if self.json {
            return json_output::list(&groups, console);
        }
        escape_names(&mut groups, console);
        let groups = groups.iter().map(|group| {
            [&*group.group_id, type_name(&group.group_type).unwrap_or(""), &*group.protocol_type]
        });
        let groups: Vec<_> = groups.collect();
        let width = groups.iter().flatten().map(|cell| cell.len()).max().unwrap_or(0).max(20);
        for [group, kind, protocol] in [["GROUP", "TYPE", "PROTOCOL"]].iter().chain(&groups) {
            writeln!(console.out, "{group:<width$} {kind:<width$} {protocol:<width$}")?;
        }
        Ok(())
    }
}
