//! `ottla wait` and `ottla report`: for scripts, what the test libraries have as methods.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use hyper::{Method, StatusCode};
use ottla_http::report::Fields;
use ottla_system::sys::clock::wall_now;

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
    /// Show only what happened within this many seconds before now.
    #[arg(long, value_name = "SECONDS")]
    last: Option<u32>,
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
        fields.timeout_ms = Some(client.timeout.as_secs() * 1000);
        client.timeout += REPORT_TIME;
        match client.call_route(Method::GET, &fields.url(path), None).await {
            Err(CallError::Refused(StatusCode::GATEWAY_TIMEOUT, text)) => report = Some(text),
            other => print(other?["mark"].as_str().unwrap_or_default(), out)?,
        }
        Ok(())
    };
    let code = run_async(Box::pin(call), err);
    let Some(report) = report else { return code };
    let _ = print(&report, err);
    1
}

/// Returns the exit code.
pub fn report(arguments: &ReportArguments, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let since = arguments.last.map(|seconds| wall_now().0 - i64::from(seconds) * 1000);
    let url = Fields { since, ..Fields::default() }.url("/report");
    let call = async {
        let response = Client::new(&arguments.connect)?.call_route(Method::GET, &url, None).await?;
        print(response["text"].as_str().unwrap_or_default(), out)
    };
    run_async(Box::pin(call), err)
}

fn print(report: &str, to: &mut dyn Write) -> Result<(), Failure> {
    Ok(report.lines().try_for_each(|line| writeln!(to, "{}", output::printable(line)))?)
}
