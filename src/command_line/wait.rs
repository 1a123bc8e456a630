//! `ottla wait` and `ottla report`: for scripts, what the test libraries have as methods.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use hyper::{Method, StatusCode};
use ottla_formats::escape::append_json;
use ottla_formats::units::{duration_or_seconds, whole_millis};
use ottla_http::report::Fields;
use ottla_system::sys::clock::wall_now;
use serde_json::{Value, json};

use super::faults::client::{CallError, Client, Connect};
use super::faults::{Failure, output, run_async};

/// Time for the broker's report after a wait has timed out.
const REPORT_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(
    after_help = "If --timeout (at most 300 seconds) expires, the command prints a report and \
        exits with 1."
)]
pub struct WaitArguments {
    #[command(subcommand)]
    condition: Condition,
    /// Print a JSON object, which has the report if the time is up.
    #[arg(long, global = true, help_heading = "Common options")]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Debug, Subcommand)]
enum Condition {
    /// Wait until a group is assigned its partitions, so that it receives every record sent
    /// afterwards.
    Assigned {
        /// The id of the group.
        group: String,
        /// Wait for at least this many members.
        #[arg(long, default_value_t = 1)]
        members: usize,
        /// Wait for the partitions of this topic instead of all the group's topics.
        #[arg(long)]
        topic: Option<String>,
    },
    /// Wait until a group has committed the offsets of all records.
    Committed {
        /// The id of the group.
        group: String,
        /// Wait for the records of this topic instead of all the group's topics.
        #[arg(long)]
        topic: Option<String>,
    },
    /// Wait until a topic has at least COUNT records.
    Records {
        /// The name of the topic.
        topic: String,
        /// The number of records to wait for, at least 1. Records in aborted or open transactions
        /// are not counted.
        count: u64,
        /// Count only records after this mark, which `ottla wait mark` prints.
        #[arg(long, value_name = "MARK", allow_hyphen_values = true)]
        after: Option<String>,
    },
    /// Print a mark for the current end of a topic, to use with `ottla wait records --after`.
    Mark {
        /// The name of the topic, which need not exist yet.
        topic: String,
    },
}

#[derive(Debug, Args)]
pub struct ReportArguments {
    /// Show only what happened within this time before now, such as 5m. A bare number counts seconds.
    #[arg(long, value_name = "DURATION", value_parser = duration_or_seconds)]
    last: Option<Duration>,
    /// Print a JSON object with the report's numbers.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

/// Returns the exit code.
pub fn wait(arguments: WaitArguments, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let none = Fields::default();
    let (path, mut fields) = match arguments.condition {
        Condition::Assigned { group, members, topic } => {
            ("/wait/assigned", Fields { group: Some(group), members: Some(members), topic, ..none })
        }
        Condition::Committed { group, topic } => {
            ("/wait/committed", Fields { group: Some(group), topic, ..none })
        }
        Condition::Records { topic, count, after } => {
            ("/wait/records", Fields { topic: Some(topic), count: Some(count), after, ..none })
        }
        Condition::Mark { topic } => ("/wait/mark", Fields { topic: Some(topic), ..none }),
    };
    let mut report = None;
    let call = async {
        let mut client = Client::new(&arguments.connect)?;
        fields.timeout_ms = client.timeout.as_millis().try_into().ok();
        client.timeout += REPORT_TIME;
        match client.call_route(Method::GET, &fields.url(path), None).await {
            Err(CallError::Refused(StatusCode::GATEWAY_TIMEOUT, text)) => report = Some(text),
            other if arguments.json => {
                print_json(&json!({"done": true, "mark": other?["mark"]}), out)?
            }
            other => print(other?["mark"].as_str().unwrap_or_default(), out)?,
        }
        Ok(())
    };
    let code = run_async(Box::pin(call), err);
    let Some(report) = report else { return code };
    let _ = match arguments.json {
        true => print_json(&json!({"done": false, "report": report}), out),
        false => print(&report, err),
    };
    1
}

/// Returns the exit code.
pub fn report(arguments: &ReportArguments, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let since = arguments.last.map(|time| wall_now().0.saturating_sub(whole_millis(time)).max(0));
    let url = Fields { since, details: arguments.json.then_some(true), ..Fields::default() }
        .url("/report");
    let call = async {
        let response = Client::new(&arguments.connect)?.call_route(Method::GET, &url, None).await?;
        if arguments.json {
            return print_json(&response, out);
        }
        print(response["text"].as_str().unwrap_or_default(), out)
    };
    run_async(Box::pin(call), err)
}

fn print_json(value: &Value, to: &mut dyn Write) -> Result<(), Failure> {
    let mut text = Vec::new();
    append_json(&format!("{value:#}\n"), &mut text);
    Ok(to.write_all(&text)?)
}

fn print(report: &str, to: &mut dyn Write) -> Result<(), Failure> {
    Ok(report.lines().try_for_each(|line| writeln!(to, "{}", output::printable(line)))?)
}
