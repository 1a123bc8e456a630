//! What `kafka-consumer-groups`, `kafka-share-groups` and `kafka-streams-groups` have in common.

use clap::{ArgGroup, Args};
use ottla_client::Client;
use ottla_client::groups::{Group, GroupType};
use ottla_operations::groups::delete::Deletion;
use ottla_operations::groups::{self, Selection, TopicScope};
use ottla_protocol::messages::list_groups_response::ListedGroup;

use super::{json_output, overview};
use crate::table::{self, Column};
use crate::{Connect, Console, Failure, Given, client, set};

/// The text of columns without a value.
pub const MISSING: &str = "-";

/// The options of all three tools.
#[derive(Debug, Args)]
pub struct GroupOptions {
    #[command(flatten)]
    connect: Connect,
    /// The group; may be repeated.
    #[arg(long)]
    pub group: Vec<String>,
    /// All groups.
    #[arg(long)]
    pub all_groups: bool,
    /// Lists groups.
    #[arg(long)]
    pub list: bool,
    /// Shows offsets and lag, members or state of groups.
    #[arg(long)]
    pub describe: bool,
    /// Prints the list or description as JSON.
    #[arg(long)]
    pub json: bool,
    /// Deletes groups.
    #[arg(long)]
    pub delete: bool,
    /// With --delete, a group that does not exist is no error.
    #[arg(long)]
    pub if_exists: bool,
    /// Deletes offsets of a group.
    #[arg(long)]
    pub delete_offsets: bool,
    /// Moves offsets of groups without members.
    #[arg(long)]
    pub reset_offsets: bool,
    /// Milliseconds that a call may take, with its retries.
    #[arg(long)]
    timeout: Option<i64>,
    /// Describes members.
    #[arg(long)]
    pub members: bool,
    /// Describes offsets.
    #[arg(long)]
    pub offsets: bool,
    /// Describes more.
    #[arg(long)]
    pub verbose: bool,
    /// Describes states, or lists groups with their state, or only those in some states.
    #[arg(long, num_args = 0..=1, default_missing_value = "")]
    pub state: Option<String>,
}

/// What a description of groups shows.
#[derive(Clone, Copy, Debug, Args)]
#[command(group = ArgGroup::new("view").args(["offsets", "members", "state"]))]
pub struct View {
    /// Show the offset and lag of each partition. This is the default.
    #[arg(long)]
    pub offsets: bool,
    /// Show the members, with their hosts and client ids.
    #[arg(long)]
    pub members: bool,
    /// Show the group's state and its coordinator.
    #[arg(long)]
    pub state: bool,
    /// Show more columns, such as epochs and assignments.
    #[arg(long)]
    pub verbose: bool,
    /// Print a JSON array.
    #[arg(long)]
    pub json: bool,
}

/// Which groups a list shows, and in which format.
#[derive(Clone, Debug, Default, Args)]
pub struct ListOptions {
    /// Show only groups in these states, such as Stable,Empty.
    #[arg(long, num_args = 0..=1, default_missing_value = "")]
    pub state: Option<String>,
    /// Print a JSON array.
    #[arg(long)]
    pub json: bool,
}

/// An error where Kafka's tools have it.
pub fn print_error(console: &mut Console<'_>, text: &str) -> Result<(), Failure> {
    Ok(console.error(&format!("\nError: {text}"))?)
}

/// The error for options that do not fit.
pub fn usage<T>(text: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Usage(text.into()))
}

/// Options as Kafka's messages list them: `[all-groups], [group]`.
pub fn listed(flags: &[&str]) -> String {
    Vec::from_iter(flags.iter().map(|flag| format!("[{flag}]"))).join(", ")
}

/// Returns an error if `action` is given without one of these options.
pub fn require_one(given: &Given<'_>, action: &str, flags: &[&str]) -> Result<(), Failure> {
    match given.has(action) && !flags.iter().any(|flag| given.has(flag)) {
        true => usage(format!("Option [{action}] takes one of these options: {}", listed(flags))),
        false => Ok(()),
    }
}

/// Returns an error if two of these options are given.
pub fn exclude_each_other(given: &Given<'_>, flags: &[&str]) -> Result<(), Failure> {
    let mut all = flags.iter().enumerate();
    all.try_for_each(|(index, flag)| {
        given.exclude(flag, flags.get(index + 1..).unwrap_or_default())
    })
}

/// A value, or the text for a missing one.
pub fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

/// Values between commas, in any case, out of those that there are.
pub fn chosen<'s>(
    text: Option<&str>,
    all: &[&'s str],
    what: &str,
) -> Result<Vec<&'s str>, Failure> {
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

/// Reads topics that are written as `TOPIC` or `TOPIC:0,1,2`.
pub fn topic_scopes(texts: &[String]) -> Result<Vec<TopicScope>, Failure> {
    let scope = |text: &String| {
        let Some((topic, partitions)) = text.split_once(':') else {
            return Ok(TopicScope { topic: text.clone(), partitions: None });
        };
        let partition = |index: &str| {
            index.parse().or_else(|_| {
                usage(format!("Invalid partition '{index}' specified in topic arg '{text}''"))
            })
        };
        let partitions = partitions.split(',').map(partition).collect::<Result<_, _>>()?;
        Ok(TopicScope { topic: topic.to_owned(), partitions: Some(partitions) })
    };
    texts.iter().map(scope).collect()
}

/// Prepares a listing for a table.
pub fn escape_names(groups: &mut [ListedGroup], console: &Console<'_>) {
    for group in groups {
        group.group_id = console.name(&group.group_id).into();
        group.protocol_type = console.name(&group.protocol_type).into();
    }
}

/// Prepares a description for a table.
pub fn escape_members(group: &mut Group, console: &Console<'_>) {
    group.assignor = console.name(&group.assignor);
    for member in &mut group.members {
        let names = [&mut member.id, &mut member.client_id].into_iter();
        for name in names.chain(&mut member.instance_id).chain(&mut member.process) {
            *name = console.name(name);
        }
    }
}

impl GroupOptions {
    /// Checks `--json`, `--if-exists`, and `--describe`, which takes at most one of these views.
    pub fn check_describe(&self, given: &Given<'_>, views: &[&str]) -> Result<(), Failure> {
        crate::json_output::check(given)?;
        require_one(given, "if-exists", &["delete"])?;
        if !self.describe {
            return Ok(());
        }
        require_one(given, "describe", &["all-groups", "group"])?;
        if views.iter().filter(|view| given.has(view)).count() > 1 {
            let views = listed(views);
            return usage(format!("Option [describe] takes at most one of these options: {views}"));
        }
        if self.state.as_ref().is_some_and(|state| !state.is_empty()) {
            return usage("Option [describe] does not take a value for [state]");
        }
        Ok(())
    }

    /// Returns an error if one of these options is given without `--describe`. `--state` may also
    /// come with `--list`.
    pub fn check_available(&self, given: &Given<'_>, flags: &[&str]) -> Result<(), Failure> {
        let is_available = |flag: &str| self.describe || self.list && flag == "state";
        let wrong = flags.iter().copied().filter(|flag| given.has(flag) && !is_available(flag));
        match Vec::from_iter(wrong).join(", ").as_str() {
            "" => Ok(()),
            wrong => Err(Failure::Message(format!(
                "Option(s) [{wrong}] are unavailable given other options on the command line"
            ))),
        }
    }

    /// Returns an error for a deletion with `--dry-run`, which Kafka's tools would carry out.
    pub fn check_dry_run(given: &Given<'_>) -> Result<(), Failure> {
        given.exclude("dry-run", &["delete", "delete-offsets"])
    }

    pub fn client(&self) -> Result<Client, Failure> {
        let mut properties = self.connect.properties()?;
        set(&mut properties, "default.api.timeout.ms", self.timeout);
        client("adminclient-1", &properties)
    }

    /// Returns the groups that `--group` and `--all-groups` select.
    pub fn selection(&self) -> Selection {
        if self.all_groups { Selection::All } else { Selection::Named(self.group.clone()) }
    }

    /// Returns the group of an action that takes only one.
    pub fn only_group(&self) -> Result<&str, Failure> {
        match &self.group[..] {
            [only] => Ok(only),
            _ => usage("Found multiple arguments for option group, but you asked for only one"),
        }
    }

    /// Returns the options of `--delete`, which say nothing about topics.
    pub fn deletion<'d>(&self, groups: &'d Selection, kind: GroupType) -> Deletion<'d> {
        Deletion {
            groups,
            kind,
            if_exists: self.if_exists,
            with_internal_topics: false,
            as_in_kafka: true,
            will_run: true,
            is_visible: &|_| true,
        }
    }

    /// Returns the options of `--describe`.
    pub fn view(&self) -> View {
        let Self { offsets, members, verbose, json, .. } = *self;
        View { offsets, members, state: self.state.is_some(), verbose, json }
    }

    /// Returns the options of `--list`.
    pub fn list_options(&self) -> ListOptions {
        ListOptions { state: self.state.clone(), json: self.json }
    }
}

/// Lists the share groups or the streams groups, which can have these states.
pub fn print_list(
    client: &mut Client,
    (kind, states): (GroupType, &[&str]),
    options: &ListOptions,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let states = chosen(options.state.as_deref(), states, "state")?;
    let mut groups = groups::listed(client, kind)?;
    groups.retain(|group| states.is_empty() || states.contains(&&*group.group_state));
    if options.json {
        return json_output::list(client, &groups, console);
    }
    if console.is_interactive() {
        return overview::print(client, &groups, console);
    }
    escape_names(&mut groups, console);
    let lines = match options.state {
        None => groups.into_iter().map(|group| group.group_id.into()).collect(),
        Some(_) => {
            let rows = groups.into_iter().map(|it| [it.group_id.into(), it.group_state.into()]);
            table::lines([Column::growing("GROUP"), Column::fixed("STATE", 0)], rows.collect())
        }
    };
    Ok(lines.iter().try_for_each(|line| writeln!(console.out, "{line}"))?)
}
