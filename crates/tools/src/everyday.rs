//! The commands that have verbs, such as `ottla topics create` and `ottla groups describe`. `[P]`
//!
//! They are ordinary clap subcommands, but each shares its name with one of Kafka's tools. This
//! module decides which of the two a command line means.

use std::ffi::OsString;

use crate::syntax::{Entry, entry};
use crate::{groups, kafka_tool, spelling, topics};

const COMMANDS: &[Entry] = &[
    entry::<topics::verbs::Topics>("topics"),
    entry::<groups::verbs::consumer::Groups>("groups"),
    entry::<groups::verbs::consumer::ConsumerGroups>("consumer-groups"),
    entry::<groups::verbs::share::ShareGroups>("share-groups"),
    entry::<groups::verbs::streams::StreamsGroups>("streams-groups"),
];

/// The options that choose an action in Kafka's tools.
const KAFKA_ACTIONS: [&str; 7] = [
    "--list",
    "--describe",
    "--create",
    "--alter",
    "--delete",
    "--reset-offsets",
    "--delete-offsets",
];

/// Returns the command with verbs that has this name.
pub fn find(name: &str) -> Option<&'static Entry> {
    COMMANDS.iter().find(|command| command.name == name)
}

/// Returns true if the arguments after the command's name are meant for Kafka's tool.
pub fn is_for_kafka(command: &Entry, arguments: &[OsString]) -> bool {
    let Some(first) = arguments.first() else { return false };
    if first == "-h" || first == "--help" || is_verb(command, first) {
        return false;
    }
    // Kafka's tools skip a word before their action. Without an action, the word is meant as a verb.
    let next = after_connection_options(command, arguments).first();
    next.is_none_or(|it| it.to_string_lossy().starts_with('-'))
        || has_action(&as_kafka(command, arguments))
}

/// Skips the options that all verbs share, with their values.
fn after_connection_options<'a>(command: &Entry, mut rest: &'a [OsString]) -> &'a [OsString] {
    let options = command.options();
    while let Some(text) = rest.first().map(|it| it.to_string_lossy()) {
        let attached = |arg: &clap::Arg| match text.strip_prefix("--") {
            Some(long) => long
                .strip_prefix(arg.get_long()?)
                .filter(|value| value.is_empty() || value.starts_with('=')),
            None => text.strip_prefix('-')?.strip_prefix(arg.get_short()?),
        };
        let found = options.get_arguments().find_map(|arg| Some((arg, attached(arg)?)));
        let Some((arg, value)) = found else { break };
        let count = if value.is_empty() && arg.get_action().takes_values() { 2 } else { 1 };
        rest = rest.get(count..).unwrap_or_default();
    }
    rest
}

/// Returns advice for a line that Kafka's tool refuses because its verb comes after an option of that verb.
pub fn misplaced_verb(command: &Entry, arguments: &[OsString]) -> Option<String> {
    let line = as_kafka(command, arguments);
    let verb = line.words.iter().find(|word| is_verb(command, word))?.to_string_lossy();
    let name = command.name;
    (!has_action(&line))
        .then(|| format!("Put the options after the verb: ottla {name} {verb} [OPTIONS]"))
}

fn is_verb(command: &Entry, word: &OsString) -> bool {
    command.options().find_subcommand(word).is_some()
}

fn as_kafka(command: &Entry, arguments: &[OsString]) -> spelling::Rewritten {
    let options = kafka_tool(command.name).map_or_default(Entry::options);
    spelling::of_options(&options, arguments.to_vec())
}

fn has_action(line: &spelling::Rewritten) -> bool {
    line.arguments.iter().any(|argument| KAFKA_ACTIONS.iter().any(|action| argument == action))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(line: &str) -> (&'static Entry, Vec<OsString>) {
        let mut words = line.split(' ');
        (find(words.next().unwrap()).unwrap(), words.map(OsString::from).collect())
    }

    #[test]
    fn the_first_word_decides_which_parser_reads_the_line() {
        for (line, expected) in [
            ("topics", false),
            ("topics --help", false),
            ("topics create a -p 2", false),
            ("topics delete --list", false),
            ("topics creat a -p 2", false),
            ("topics --topic delete", true),
            ("topics -desc -h", true),
            ("topics word --desc", true),
            ("topics --version", true),
            ("groups -b a:1 list", false),
            ("topics --cluster=list -X a=b -ba:1 lst", false),
            ("topics --bootstrap-server a:1 word --list", true),
            ("topics --command-config list", true),
            ("consumer-groups --validate-regex list", true),
        ] {
            let (command, arguments) = split(line);
            assert_eq!(is_for_kafka(command, &arguments), expected, "{line}");
        }
    }

    #[test]
    fn a_verb_after_an_option_gets_advice() {
        for (line, has_advice) in [
            ("groups --members describe a", true),
            ("topics --topic list", false),
            ("topics --describe list", false),
        ] {
            let (command, arguments) = split(line);
            assert_eq!(misplaced_verb(command, &arguments).is_some(), has_advice, "{line}");
        }
    }

    #[test]
    fn the_definitions_are_valid_and_hide_nothing() {
        for command in COMMANDS {
            command.options().debug_assert();
            for verb in command.options().get_subcommands() {
                assert!(!verb.get_arguments().any(clap::Arg::is_hide_set), "{}", verb.get_name());
            }
        }
    }
}
