//! `kafka-consumer-groups`: lists, describes and deletes groups, and moves their offsets.
//!
//! As in Kafka, a command that the broker refuses prints the error to standard output and exits
//! with code 0. Only invalid options exit with 1.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Parser;

use super::{
    Connect, Console, Failure, Given, Servers, Tool, client, groups_describe, groups_reset,
    read_properties, set,
};
use crate::client::groups::{delete, delete_offsets};
use crate::client::{Client, ClientError};
use crate::protocol::ErrorCode;
use crate::protocol::messages::list_groups_response::ListedGroup;
use crate::types::TopicPartition;

/// This tool helps to list, describe, delete and manage the offsets of consumer groups.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// The group; may be repeated.
    #[arg(long)]
    pub group: Vec<String>,
    /// All groups.
    #[arg(long)]
    all_groups: bool,
    /// A topic, or TOPIC:0,1,2 for some of its partitions; may be repeated.
    #[arg(long)]
    pub topic: Vec<String>,
    /// All topics that the group has offsets of.
    #[arg(long)]
    pub all_topics: bool,
    /// Lists groups.
    #[arg(long)]
    list: bool,
    /// Shows offsets and lag, members or state of groups.
    #[arg(long)]
    describe: bool,
    /// Deletes groups.
    #[arg(long)]
    delete: bool,
    /// Deletes offsets of a group.
    #[arg(long)]
    delete_offsets: bool,
    /// Moves offsets of groups without members.
    #[arg(long)]
    reset_offsets: bool,
    /// Checks a regular expression.
    #[arg(long, value_name = "REGEX")]
    validate_regex: Option<String>,
    /// Milliseconds that a call may take, with its retries.
    #[arg(long)]
    timeout: Option<i64>,
    /// Only shows what a reset would do.
    #[arg(long)]
    pub dry_run: bool,
    /// Does the reset.
    #[arg(long)]
    pub execute: bool,
    /// Prints the new offsets in lines of TOPIC,PARTITION,OFFSET.
    #[arg(long)]
    pub export: bool,
    /// To this offset.
    #[arg(long, allow_hyphen_values = true)]
    pub to_offset: Option<i64>,
    /// To the offsets in a file that --export made.
    #[arg(long, value_name = "FILE")]
    pub from_file: Option<PathBuf>,
    /// To the first record from that time on: YYYY-MM-DDThh:mm:ss.sss.
    #[arg(long)]
    pub to_datetime: Option<String>,
    /// To the first record of the last PnDTnHnMnS.
    #[arg(long)]
    pub by_duration: Option<String>,
    /// To the first record.
    #[arg(long)]
    pub to_earliest: bool,
    /// To the end.
    #[arg(long)]
    pub to_latest: bool,
    /// To where the group is.
    #[arg(long)]
    pub to_current: bool,
    /// So many records forwards, or backwards.
    #[arg(long, allow_hyphen_values = true)]
    pub shift_by: Option<i64>,
    /// Describes members.
    #[arg(long)]
    members: bool,
    /// Describes offsets.
    #[arg(long)]
    offsets: bool,
    /// Describes more.
    #[arg(long)]
    verbose: bool,
    /// Describes states, or lists groups with their state, or only those in some states.
    #[arg(long, num_args = 0..=1, default_missing_value = "")]
    state: Option<String>,
    /// Lists groups with their type, or only those of some types.
    #[arg(long = "type", num_args = 0..=1, default_missing_value = "")]
    kind: Option<String>,
}

const ACTIONS: [&str; 6] =
    ["list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"];
const SCENARIOS: [&str; 8] = [
    "to-offset",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "shift-by",
    "from-file",
];
/// Types of groups of consumers; brokers write them in small letters, too.
const TYPES: [&str; 2] = ["Classic", "Consumer"];
const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given, console)?;
        if let Some(regex) = &self.validate_regex {
            match regex_lite::Regex::new(regex) {
                Ok(_) => writeln!(console.out, "The regular expression `{regex}` is valid.")?,
                Err(error) => {
                    writeln!(console.out, "The regular expression `{regex}` is invalid: {error}.")?;
                }
            }
            return Ok(());
        }
        match self.work(console) {
            Err(Failure::Client(error)) => print_error(
                console,
                &format!("Executing consumer group command failed due to {error}"),
            ),
            done => done,
        }
    }
}

/// An error where Kafka's tool has it.
pub fn print_error(console: &mut Console<'_>, text: &str) -> Result<(), Failure> {
    Ok(writeln!(console.out, "\nError: {text}")?)
}

impl Options {
    fn check(&self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
        if !given.has("validate-regex") {
            given.require(&["bootstrap-server"])?;
        }
        let selects = given.has("group") || given.has("all-groups");
        if self.describe {
            if !selects {
                return usage(
                    "Option [describe] takes one of these options: [group], [all-groups]",
                );
            }
            if u8::from(self.members) + u8::from(self.offsets) + u8::from(self.state.is_some()) > 1
            {
                return usage(
                    "Option [describe] takes at most one of these options: [members], [offsets], \
                     [state]",
                );
            }
            if self.state.as_ref().is_some_and(|state| !state.is_empty()) {
                return usage("Option [describe] does not take a value for [state]");
            }
        }
        if self.delete && !selects {
            return usage("Option [delete] takes one of these options: [group], [all-groups]");
        }
        if self.delete && given.has("topic") {
            return usage(
                "The consumer does not support topic-specific offset deletion from a consumer group.",
            );
        }
        if self.delete_offsets && (!given.has("group") || !given.has("topic")) {
            return usage("Option [delete-offsets] takes the following options: [group], [topic]");
        }
        if self.reset_offsets {
            if self.dry_run && self.execute {
                return usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]");
            }
            if !self.dry_run && !self.execute {
                writeln!(
                    console.err,
                    "WARN: No action will be performed as the --execute option is missing. In \
                     version 5.0, this command will require either --dry-run or --execute to be \
                     specified. You should add the --dry-run option explicitly if you are scripting \
                     this command and want to keep the current default behavior without prompting."
                )?;
            }
            if !selects {
                return usage(
                    "Option [reset-offsets] takes one of these options: [group], [all-groups]",
                );
            }
            for (index, scenario) in SCENARIOS.iter().enumerate() {
                given.exclude(scenario, SCENARIOS.get(index + 1..).unwrap_or_default())?;
            }
        }
        given.exclude("group", &["all-groups", "list"])?;
        given.exclude("topic", &["list", "describe"])?;
        if ACTIONS.iter().filter(|action| given.has(action)).count() != 1 {
            let actions = ACTIONS.map(|action| format!("--{action}"));
            return Err(Failure::Usage(format!(
                "Command must include exactly one action: {}",
                actions.join(", ")
            )));
        }
        Ok(())
    }

    fn work(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let file = self.connect.command_config.as_deref();
        let mut properties = file.map(read_properties).transpose()?.unwrap_or_default();
        set(&mut properties, "default.api.timeout.ms", self.timeout);
        let servers = self.connect.bootstrap_server.as_deref().unwrap_or_default();
        let mut client = client(Servers::Brokers(servers), "adminclient-1", &properties)?;
        if self.list {
            return self.print_list(&mut client, console);
        }
        let groups = match self.all_groups {
            true => consumer_groups(&mut client)?
                .into_iter()
                .map(|group| group.group_id.to_string())
                .collect(),
            false => self.group.clone(),
        };
        if self.describe {
            let verbose = self.verbose;
            match () {
                () if self.members => {
                    groups_describe::members(&mut client, &groups, verbose, console)
                }
                () if self.state.is_some() => {
                    groups_describe::states(&mut client, &groups, verbose, console)
                }
                () => groups_describe::offsets(&mut client, &groups, verbose, console),
            }
        } else if self.reset_offsets {
            groups_reset::run(self, &mut client, &groups, console)
        } else if self.delete_offsets {
            self.remove_offsets(&mut client, console)
        } else {
            remove(&mut client, &groups, console)
        }
    }

    fn print_list(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut groups = consumer_groups(client)?;
        let (state, kind) = (self.state.as_deref(), self.kind.as_deref());
        if state.is_none() && kind.is_none() {
            for group in &groups {
                writeln!(console.out, "{}", group.group_id)?;
            }
            return Ok(());
        }
        let states = chosen(state, &STATES, "state")?;
        let kinds = chosen(kind, &TYPES, "types")?;
        let fits = |chosen: &[&str], is: &str| {
            chosen.is_empty() || chosen.iter().any(|one| one.eq_ignore_ascii_case(is))
        };
        groups.retain(|group| fits(&states, &group.group_state) && fits(&kinds, &group.group_type));
        let width = groups.iter().map(|group| group.group_id.len()).max().unwrap_or(0).max(15) + 10;
        let mut line = |group: &str, group_type: &str, group_state: &str| {
            write!(console.out, "{group:<width$}")?;
            if kind.is_some() {
                write!(console.out, " {group_type:<20}")?;
            }
            if state.is_some() {
                write!(console.out, " {group_state:<20}")?;
            }
            writeln!(console.out)
        };
        line("GROUP", "TYPE", "STATE")?;
        for group in &groups {
            let kind = TYPES.iter().find(|kind| kind.eq_ignore_ascii_case(&group.group_type));
            line(&group.group_id, kind.unwrap_or(&"Unknown"), &group.group_state)?;
        }
        Ok(())
    }

    fn remove_offsets(
        &self,
        client: &mut Client,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let group = self.group.first().map_or("", String::as_str);
        let (mut partitions, mut results) = (BTreeSet::new(), BTreeMap::new());
        for topic in &self.topic {
            match groups_reset::partitions(client, topic) {
                Ok(found) => partitions.extend(found),
                Err(Failure::Client(error)) => {
                    results.insert(TopicPartition::new(topic.as_str(), -1), Err(error));
                }
                Err(failure) => return Err(failure),
            }
        }
        let deleted = match partitions.is_empty() {
            true => Ok(BTreeMap::new()),
            false => delete_offsets(client, group, &partitions),
        };
        let failure = match &deleted {
            Err(error) => Some(error.to_string()),
            Ok(each) if each.values().any(Result::is_err) => {
                Some("Encountered some partition-level error, see the follow-up details.".into())
            }
            Ok(_) => None,
        };
        match &failure {
            Some(text) => print_error(console, text)?,
            None => {
                writeln!(console.out, "Request succeeded for deleting offsets from group {group}.")?
            }
        }
        match deleted {
            Ok(each) => results.extend(each),
            Err(error) => {
                let code = error.code().unwrap_or(ErrorCode::UnknownServerError);
                let failed = |name| (name, Err(ClientError::refused(code, error.to_string())));
                results.extend(partitions.into_iter().map(failed));
            }
        }
        let width = results.keys().map(|name| name.topic.len()).max().unwrap_or(0).max(15);
        write!(console.out, "\n{:<width$} {:<10} {:<15}", "TOPIC", "PARTITION", "STATUS")?;
        for (name, result) in &results {
            let partition =
                if name.partition < 0 { "-".into() } else { name.partition.to_string() };
            let status = match result {
                Ok(()) => "Successful".to_owned(),
                Err(error) => format!("Error: {error}"),
            };
            write!(console.out, "\n{:<width$} {partition:<10} {status:<15}", name.topic)?;
        }
        Ok(writeln!(console.out)?)
    }
}

/// Values between commas, in any case, out of those that there are.
fn chosen<'s>(text: Option<&str>, all: &[&'s str], what: &str) -> Result<Vec<&'s str>, Failure> {
    let text = text.unwrap_or_default();
    let find = |part: &str| all.iter().copied().find(|one| one.eq_ignore_ascii_case(part.trim()));
    let chosen: Option<Vec<_>> = text.split(',').filter(|_| !text.is_empty()).map(find).collect();
    chosen.ok_or_else(|| {
        let valid = if what == "types" { "types" } else { "states" };
        Failure::Usage(format!(
            "Invalid {what} list '{text}'. Valid {valid} are: {}",
            all.join(", ")
        ))
    })
}

/// Groups of consumers, whichever protocol they speak.
fn consumer_groups(client: &mut Client) -> Result<Vec<ListedGroup>, ClientError> {
    let mut groups = client.groups(&[], &[])?;
    groups.retain(|group| {
        (group.group_type.is_empty()
            || TYPES.iter().any(|kind| kind.eq_ignore_ascii_case(&group.group_type)))
            && matches!(&*group.protocol_type, "" | "consumer")
    });
    Ok(groups)
}

fn remove(
    client: &mut Client,
    groups: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for group in groups {
        match delete(client, group) {
            Ok(()) => deleted.push(format!("'{group}'")),
            Err(error) => failed.push((group, error)),
        }
    }
    let deleted = deleted.join(", ");
    if failed.is_empty() {
        writeln!(console.out, "Deletion of requested consumer groups ({deleted}) was successful.")?;
        return Ok(());
    }
    print_error(console, "Deletion of some consumer groups failed:")?;
    for (group, error) in failed {
        writeln!(console.out, "* Group '{group}' could not be deleted due to: {error}")?;
    }
    if !deleted.is_empty() {
        writeln!(console.out, "\nThese consumer groups were deleted successfully: {deleted}")?;
    }
    Ok(())
}
