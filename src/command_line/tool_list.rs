//! `ottla tools`, which lists Kafka's tools.

use std::io::{self, IsTerminal as _, Write};

use ottla_logging::Style;

/// These fit on one line beside the name, which the first sentence of a tool's help often does not.
const SUMMARIES: &[(&str, &str)] = &[
    ("acls", "List, add and remove ACLs"),
    ("avro-console-consumer", "Print Avro records as JSON"),
    ("avro-console-producer", "Write lines of JSON as Avro records"),
    ("broker-api-versions", "List the API versions of each broker"),
    ("client-metrics", "Choose which metrics clients send"),
    ("cluster", "Show the cluster's id and nodes"),
    ("configs", "Show and change settings, quotas and passwords"),
    ("console-consumer", "Print the records of topics"),
    ("console-producer", "Write each line of the input as a record"),
    ("console-share-consumer", "Print records as a member of a share group"),
    ("consumer-groups", "Show consumer groups, and reset their offsets"),
    ("consumer-perf-test", "Measure how fast records can be read"),
    ("delegation-tokens", "Create, renew and expire delegation tokens"),
    ("delete-records", "Delete the oldest records of partitions"),
    ("dump-log", "Print and check log segments and indexes"),
    ("e2e-latency", "Measure the time from producer to consumer"),
    ("features", "Show and change features like metadata.version"),
    ("get-offsets", "Print the start or end offsets of partitions"),
    ("groups", "List groups of all types, and show their lag"),
    ("json-schema-console-consumer", "Print JSON Schema records as JSON"),
    ("json-schema-console-producer", "Write lines of JSON as JSON Schema records"),
    ("leader-election", "Elect new leaders for partitions"),
    ("log-dirs", "Show log directories and the sizes of replicas"),
    ("metadata-quorum", "Show, add and remove KRaft controllers"),
    ("producer-perf-test", "Measure how fast records can be written"),
    ("protobuf-console-consumer", "Print Protobuf records as JSON"),
    ("protobuf-console-producer", "Write lines of JSON as Protobuf records"),
    ("reassign-partitions", "Move replicas to other brokers or directories"),
    ("share-groups", "Show share groups, and reset their offsets"),
    ("storage", "Format and inspect data directories"),
    ("streams-application-reset", "Make a Kafka Streams application start over"),
    ("streams-groups", "Show streams groups, and reset their offsets"),
    ("topics", "List, create, describe, alter and delete topics"),
    ("transactions", "Show transactions, and abort hanging ones"),
    ("verifiable-consumer", "Consume, and report each event as JSON"),
    ("verifiable-producer", "Produce numbers, and report each as JSON"),
];

/// Prints each tool with a description on a terminal. A pipe gets only the names, because scripts
/// make a link for each word.
pub fn print(out: &mut dyn Write) -> io::Result<()> {
    if !io::stdout().is_terminal() {
        return ottla_tools::names().try_for_each(|name| writeln!(out, "{name}"));
    }
    let width = ottla_tools::names().map(str::len).max().unwrap_or(0);
    for name in ottla_tools::names() {
        let summary = SUMMARIES.iter().find(|(tool, _)| *tool == name).map_or("", |(_, text)| text);
        writeln!(out, "{}  {summary}", Style::Literal.paint(&format!("{name:width$}")))?;
    }
    writeln!(out, "\nRun a tool as `ottla NAME`. `ottla help NAME` lists its options.")
}
