//! What the help of `ottla topics` and of the tools for groups begins with. `[P]`

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::Command;

use crate::spelling::{ACTIONS, has_words, of_options};

const TOPICS: &[(&str, &str)] = &[
    ("list", "Names of all topics"),
    ("create orders -p 3", "With 3 partitions; -r sets the replicas"),
    ("create prices -c cleanup.policy=compact", "With a setting"),
    ("describe orders", "Partitions, leaders and settings"),
    ("alter orders -p 6", "Add partitions"),
    ("empty orders", "Delete its records, and keep the topic"),
    ("delete orders --if-exists", "Delete it with its records"),
];
const GROUPS: &[(&str, &str)] = &[
    ("list", "All groups"),
    ("describe shop", "Offsets and lag"),
    ("describe shop --members", "Its members"),
    ("reset-offsets shop --all-topics --to-earliest --execute", "Read again"),
    ("delete-offsets shop --topic orders", "Forget a topic"),
    ("delete shop --if-exists", "Delete it"),
];

/// Examples, if the arguments ask for help: of the word that they have, or else of all words. With an
/// action as an option they are in Kafka's spelling, and get Kafka's help.
pub fn examples(
    program: &str,
    tool: &str,
    command: &Command,
    arguments: &[OsString],
) -> Option<String> {
    let given = of_options(command, arguments.to_vec());
    let has = |option: &str| given.arguments.iter().any(|it| it == option);
    let has_action = ACTIONS.iter().any(|it| has(&format!("--{it}")));
    if !has_words(tool) || has_action || !(has("-h") || has("--help")) {
        return None;
    }
    let mut examples = Vec::from(if tool == "topics" { TOPICS } else { GROUPS });
    let is_asked =
        |it: &(&str, &str)| it.0.split(' ').next() == given.ignored.first().map(String::as_str);
    if examples.iter().any(is_asked) {
        examples.retain(is_asked);
    }
    let spelled = |words: &str| match tool {
        "streams-groups" => words.replace("-topic", "-input-topic"),
        _ => words.to_owned(),
    };
    let width = examples.iter().map(|it| it.0.len()).max().unwrap_or(0);
    let mut text = "Everyday use:\n".to_owned();
    for (words, effect) in examples {
        let _ = writeln!(text, "  {program} {tool} {:width$}  {effect}", spelled(words));
    }
    Some(text + "\nAdd -b HOST:PORT for another broker than localhost:9092.\n\n")
}

/// Rewrites `ottla help topics create` as `ottla topics create -h`.
pub fn as_option(arguments: &[OsString]) -> Option<Vec<OsString>> {
    let [program, help, tool, rest @ ..] = arguments else { return None };
    let are_words = rest.iter().all(|word| ACTIONS.iter().any(|it| word == it));
    (help == "help" && has_words(tool.to_str()?) && are_words)
        .then(|| [&[program.clone(), tool.clone()], rest, &["-h".into()]].concat())
}
