//! The first page of the help: commands in groups, the daily ones first.

use std::fmt::Write as _;

use ottla_logging::Style;

const GROUPS: &[(&str, &[(&str, &str)])] = &[
    (
        "Everyday commands",
        &[
            ("produce", "Write lines, JSON or files to a topic"),
            ("consume", "Print the records of topics"),
            ("copy", "Copy records to another topic or cluster"),
            ("topics", "List, create, describe, alter, empty and delete topics"),
            ("groups", "List groups, show their lag, and reset their offsets"),
            ("schemas", "List, show, register, check and delete schemas"),
            ("status", "Show a cluster's brokers, topics, groups and health"),
            ("export", "Export a cluster to a seed folder, for --seed"),
            ("apply", "Bring a cluster up to a seed folder, deleting nothing"),
        ],
    ),
    (
        "Testing and debugging commands",
        &[
            ("run", "Run a command, such as tests, with a temporary broker"),
            ("crash-test", "Find out whether a service loses or duplicates records"),
            ("hints", "Show client mistakes and refused requests"),
            ("report", "Summarize clients, topics, groups and transactions"),
            ("wait", "Wait for a group's partitions or commits, or for records"),
            ("faults", "Inject faults, and show the requests of clients"),
        ],
    ),
    (
        "Server commands",
        &[
            ("stop", "Stop a broker that runs in the background"),
            ("cluster", "Start several nodes on this computer"),
            ("schema-registry", "Run only a schema registry, for any Kafka cluster"),
            ("config", "Explain a setting, or print the effective configuration"),
            ("healthcheck", "Check whether the local broker serves requests"),
        ],
    ),
    (
        "Other commands",
        &[
            ("tools", "List the built-in Kafka tools, such as acls"),
            ("completions", "Print a shell's completion script"),
            ("version", "Print the version"),
            ("help", "Explain a command, or list them all"),
        ],
    ),
];

const EXAMPLES: &str = "  \
  ottla                                 Start a broker on localhost:9092
  echo hello | ottla produce greetings  Write a record
  ottla consume greetings               Read it, and wait for more";

/// Kafka's tools are listed by name, so many in a line.
const TOOLS_PER_LINE: usize = 2;

fn heading(title: &str) -> String {
    Style::Heading.paint(&format!("{title}:"))
}

fn is_in_a_group(name: &str) -> bool {
    GROUPS.iter().flat_map(|group| group.1).any(|command| command.0 == name)
}

/// The template for clap, which cannot group commands.
pub fn template() -> String {
    let mut text = format!("{{about}}\n\n{} {{usage}}\n\n", heading("Usage"));
    let _ = writeln!(text, "{}\n{EXAMPLES}", heading("Examples"));
    for (title, commands) in GROUPS {
        let _ = writeln!(text, "\n{}", heading(title));
        for (name, summary) in *commands {
            let _ = writeln!(text, "  {}{summary}", Style::Literal.paint(&format!("{name:17}")));
        }
    }
    let _ = writeln!(text, "\n{}\n{{positionals}}\n", heading("Broker arguments"));
    let _ = writeln!(text, "{}\n{{options}}", heading("Broker options"));
    text
}

/// What `ottla help` adds.
pub fn other_tools() -> String {
    let names = Vec::from_iter(ottla_tools::names().filter(|name| !is_in_a_group(name)));
    let mut text = format!("\n{}\n", heading("Kafka's tools"));
    for names in names.chunks(TOOLS_PER_LINE) {
        let line = Vec::from_iter(names.iter().map(|name| format!("{name:30}"))).concat();
        let _ = writeln!(text, "  {}", Style::Literal.paint(line.trim_end()));
    }
    text
}
