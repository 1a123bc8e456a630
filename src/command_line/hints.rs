//! `ottla hints`: prints what a running broker has noticed about its clients.

use std::io::Write;

use clap::Args;
use hyper::Method;
use ottla_types::{Date, Timestamp};
use serde_json::Value;

use super::faults::client::{CallError, Client, Connect};
use super::faults::{Failure, output, run_async};

const OFF: &str = "Hints are off. Start the broker with --override ottla.hints.enable=true, or set \
    the environment variable \
                   KAFKA_OTTLA_HINTS_ENABLE=true.";

#[derive(Debug, Args)]
#[command(after_help = "Times are UTC. In a cluster, each node reports only its own clients. Use \
    the control address of `ottla cluster` to see all clients.")]
pub struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// Print the broker's response as JSON.
    #[arg(long)]
    json: bool,
}

/// Returns the exit code.
pub fn run(arguments: &Arguments, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    run_async(Box::pin(print(arguments, out)), err)
}

async fn print(arguments: &Arguments, out: &mut dyn Write) -> Result<(), Failure> {
    let response = Client::new(&arguments.connect)?.call_route(Method::GET, "/hints", None).await?;
    if response["enabled"] != true {
        return Err(CallError::Refused(hyper::StatusCode::FORBIDDEN, OFF.to_owned()).into());
    }
    if arguments.json {
        return Ok(writeln!(out, "{response}")?);
    }
    let list = |name: &str| response[name].as_array().map_or(&[][..], Vec::as_slice);
    let (hints, refusals) = (list("hints"), list("refusals"));
    if hints.is_empty() && refusals.is_empty() {
        writeln!(out, "There are no hints and no refused requests.")?;
    }
    for refusal in refusals {
        let repeated = refusal["count"].as_u64().filter(|count| *count > 1);
        let times = repeated.map_or_default(|count| format!(" ({count} times)"));
        writeln!(out, "{}{times}", line("Refused", refusal))?;
    }
    hints.iter().try_for_each(|hint| writeln!(out, "{}", line("Hint", hint)))?;
    Ok(())
}

fn line(label: &str, finding: &Value) -> String {
    let Date { hour, minute, second, .. } =
        Date::of(Timestamp(finding["time_ms"].as_i64().unwrap_or_default()));
    let text = output::printable(finding["text"].as_str().unwrap_or_default());
    format!("{hour:02}:{minute:02}:{second:02} {label}: {text}")
}
