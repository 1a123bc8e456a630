//! `kafka-groups`: lists groups of all types.

use clap::{Args, Parser};
use ottla_client::Client;
use ottla_client::groups::GroupType;

use super::consumer_groups::STATES;
use super::group_options::{ListOptions, chosen, escape_names};
use super::{json_output, overview};
use crate::{Connect, Console, Failure, Given, Tool};

/// Lists classic, consumer, share and streams groups together.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// Lists the groups.
    #[arg(long)]
    list: bool,
    /// Prints the list as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    filter: TypeFilter,
}

/// The options that limit a list to some types of groups.
#[derive(Debug, Args)]
pub struct TypeFilter {
    /// Show only groups of this type: classic, consumer, share or streams.
    #[arg(long, value_name = "TYPE")]
    group_type: Option<String>,
    /// Show only groups with this protocol.
    #[arg(long)]
    protocol: Option<String>,
    /// Show only groups of consumers, whichever protocol they use.
    #[arg(long)]
    consumer: bool,
    /// Show only share groups.
    #[arg(long)]
    share: bool,
    /// Show only streams groups.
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
        self.filter.group_type()?;
        given.exclude("consumer", &["group-type", "protocol", "share", "streams"])?;
        given.exclude("share", &["consumer", "group-type", "protocol", "streams"])?;
        given.exclude("streams", &["consumer", "group-type", "protocol", "share"])?;
        let mut client = self.connect.client("adminclient-1")?;
        let options = ListOptions { state: None, json: self.json };
        list(&mut client, &self.filter, &options, console).map_err(|failure| match failure {
            Failure::Client(error) if !self.json => {
                Failure::Printed(format!("Error while executing groups command : {error}"))
            }
            other => other,
        })
    }
}

impl TypeFilter {
    fn group_type(&self) -> Result<Option<&'static str>, Failure> {
        let Some(text) = &self.group_type else { return Ok(None) };
        let invalid = || Failure::message("--group-type must be a valid group type.");
        type_name(text).map(Some).ok_or_else(invalid)
    }
}

/// Lists the groups of all types that pass the filter.
pub fn list(
    client: &mut Client,
    filter: &TypeFilter,
    options: &ListOptions,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let group_type = filter.group_type()?;
    // Only streams groups have the last state.
    let states = chosen(options.state.as_deref(), &[&STATES[..], &["NotReady"]].concat(), "state")?;
    let mut groups = client.groups(&[], &[])?;
    groups.retain(|group| states.is_empty() || states.contains(&&*group.group_state));
    let fits = |kind: &str, protocol: &str| match group_type {
        Some(wanted) => {
            kind == wanted && filter.protocol.as_deref().is_none_or(|wanted| protocol == wanted)
        }
        None if let Some(wanted) = &filter.protocol => protocol == wanted,
        None if filter.consumer => matches!(protocol, "consumer" | "") || kind == "Consumer",
        None if filter.share => kind == "Share",
        None if filter.streams => kind == "Streams",
        None => true,
    };
    groups.retain(|it| fits(type_name(&it.group_type).unwrap_or(""), &it.protocol_type));
    if options.json {
        return json_output::list(client, &groups, console);
    }
    if console.is_interactive() {
        return overview::print(client, &groups, console);
    }
    escape_names(&mut groups, console);
    let mut rows = vec![["GROUP", "TYPE", "PROTOCOL", "STATE"]];
    for group in &groups {
        let kind = type_name(&group.group_type).unwrap_or("");
        rows.push([&group.group_id, kind, &group.protocol_type, &group.group_state]);
    }
    let cells = rows.iter().flat_map(|row| &row[..3]);
    let width = cells.map(|cell| cell.len()).max().unwrap_or(0).max(20);
    for [group, kind, protocol, state] in rows {
        write!(console.out, "{group:<width$} {kind:<width$} {protocol:<width$}")?;
        if options.state.is_some() {
            write!(console.out, " {state}")?;
        }
        writeln!(console.out)?;
    }
    Ok(())
}
