//! The commands that have verbs, such as `ottla topics create` and `ottla groups describe`. `[P]`
//!
//! They are ordinary clap subcommands, but each shares its name with one of Kafka's tools. This
//! module decides which of the two a command line means. The verbs also accept what Kafka's option
//! parser accepts and clap does not: abbreviations, long options with one dash, and options before
//! the verb.

use std::ffi::OsString;

use clap::{Arg, Command};

use crate::spelling::{self, Rewritten};
use crate::syntax::{Entry, entry, help_and_version};
use crate::{groups, kafka_tool, topics, zookeeper};

/// A command with verbs.
pub struct Everyday {
    /// Its parser and its function.
    pub entry: Entry,
    /// Kafka's tool accepts these options with any action, and ignores them where they mean nothing.
    /// Scripts may pass them, so a verb that lacks one of them prints a warning and continues.
    tolerated: &'static [&'static [&'static str]],
}

/// The options of a reset that change nothing with another verb. `--dry-run` is not among them,
/// because `delete --dry-run` must not delete.
const RESET_OPTIONS: &[&str] = &[
    "execute",
    "export",
    "to-offset",
    "from-file",
    "to-datetime",
    "to-earliest",
    "to-latest",
    "to-current",
    "by-duration",
    "shift-by",
    "all-topics",
    "all-input-topics",
];
const DISPLAY_OPTIONS: &[&str] = &["members", "offsets", "verbose", "state", "type"];

/// All commands with verbs.
pub const COMMANDS: &[Everyday] = &[
    Everyday {
        entry: entry::<topics::verbs::Topics>("topics"),
        tolerated: &[&["topic-id", "delete-config", "partition-size-limit-per-response"]],
    },
    Everyday {
        entry: entry::<groups::verbs::consumer::Groups>("groups"),
        tolerated: &[RESET_OPTIONS, DISPLAY_OPTIONS],
    },
    Everyday {
        entry: entry::<groups::verbs::consumer::ConsumerGroups>("consumer-groups"),
        tolerated: &[RESET_OPTIONS, DISPLAY_OPTIONS],
    },
    Everyday {
        entry: entry::<groups::verbs::share::ShareGroups>("share-groups"),
        tolerated: &[RESET_OPTIONS],
    },
    Everyday {
        entry: entry::<groups::verbs::streams::StreamsGroups>("streams-groups"),
        tolerated: &[RESET_OPTIONS],
    },
];

/// The options that choose an action in Kafka's tools. With one of them, the line is Kafka's.
const KAFKA_ACTIONS: [&str; 8] = [
    "--list",
    "--describe",
    "--create",
    "--alter",
    "--empty",
    "--delete",
    "--reset-offsets",
    "--delete-offsets",
];

/// What a command line means.
#[derive(Debug, Eq, PartialEq)]
pub enum Reading {
    /// It is in the spelling of Kafka's tool with this name.
    Kafka(&'static str),
    /// It asks for the version.
    Version,
    /// It is in the everyday spelling.
    Everyday {
        /// The arguments in the form that clap reads: the verb, its options, and then the names.
        arguments: Vec<OsString>,
        /// The arguments that were left out because they have no effect.
        ignored: Vec<String>,
    },
}

/// Returns the command with verbs that has this name.
pub fn find(name: &str) -> Option<&'static Everyday> {
    COMMANDS.iter().find(|command| command.entry.name == name)
}

impl Everyday {
    /// Decides what the arguments after the command's name mean.
    pub fn read(&self, arguments: &[OsString]) -> Reading {
        let arguments = match zookeeper::TOOLS.contains(&self.entry.name) {
            true => zookeeper::rewrite(arguments),
            false => arguments.to_vec(),
        };
        let mut command = self.entry.options().disable_help_subcommand(true);
        command.build();
        // Which arguments are values of options depends on the verb, so each verb is tried.
        for verb in command.get_subcommands() {
            if let Some(reading) = self.read_with_verb(verb, arguments.clone()) {
                return reading;
            }
        }
        let kafka = self.kafka_options("list");
        let line = spelling::of_options(&kafka.args(help_and_version()), arguments.clone());
        let asks_for_help = has_any(&line, &["-h", "--help"]);
        let has_only_options = !arguments.is_empty() && line.words.is_empty() && !asks_for_help;
        if has_any(&line, &KAFKA_ACTIONS)
            || has_any(&line, &["--version", "--validate-regex"])
            || has_only_options
        {
            Reading::Kafka(self.entry.name)
        } else if asks_for_help {
            Reading::Everyday { arguments: vec!["--help".into()], ignored: Vec::new() }
        } else {
            // clap reports that the verb is missing or unknown.
            Reading::Everyday { arguments, ignored: Vec::new() }
        }
    }

    /// Returns `None` unless `verb` is the first argument that does not belong to an option.
    fn read_with_verb(&self, verb: &Command, arguments: Vec<OsString>) -> Option<Reading> {
        let kafka = self.kafka_options(verb.get_name());
        let standard = Command::new("").args(help_and_version());
        let options = Options { verb, kafka: &kafka, standard: &standard };
        // `rewrite` would drop the value of `--all-groups=false`, so it must leave that as it is.
        let line = spelling::rewrite(
            arguments,
            &|text| options.find(text).filter(|_| options.flag_with_value(text).is_none()),
            false,
        );
        let (first, names) = line.words.split_first()?;
        if first != verb.get_name() {
            return None;
        }
        if has_any(&line, &KAFKA_ACTIONS) {
            return Some(Reading::Kafka(self.kafka_tool(verb.get_name())));
        }
        if has_any(&line, &["-h", "--help"]) {
            let arguments = vec![first.clone(), "--help".into()];
            return Some(Reading::Everyday { arguments, ignored: Vec::new() });
        }
        if has_any(&line, &["--version"]) {
            return Some(Reading::Version);
        }
        let mut arguments = vec![first.clone()];
        let mut ignored = line.unused_values;
        for argument in line.arguments {
            let argument = match argument.to_str().and_then(|text| options.flag_with_value(text)) {
                None => argument,
                Some((_, "false")) => continue,
                Some((name, "true")) => format!("--{name}").into(),
                // clap refuses any other value.
                Some((name, value)) => format!("--{name}={value}").into(),
            };
            let text = argument.to_string_lossy().into_owned();
            let name = text.trim_start_matches('-').split('=').next().unwrap_or_default();
            if spelling::option(verb, name).is_none()
                && spelling::option(&kafka, name).is_some()
                && self.tolerates(verb.get_name(), name)
            {
                ignored.push(format!("--{name}"));
            } else if !text.starts_with("--") && name.chars().count() > 1 {
                // The option is unknown. clap would read `-part` as `-p art`.
                arguments.push(format!("-{text}").into());
            } else if text.contains('=') || !arguments.contains(&argument) {
                // An option without a value may be repeated.
                arguments.push(argument);
            }
        }
        if !names.is_empty() {
            arguments.push("--".into());
            arguments.extend_from_slice(names);
        }
        Some(Reading::Everyday { arguments, ignored })
    }

    fn tolerates(&self, verb: &str, option: &str) -> bool {
        match (verb, option) {
            (_, "dry-run" | "execute") if self.entry.name == "streams-groups" => false,
            ("list" | "describe", "dry-run") | ("list", "all-groups") => true,
            // These tools refuse it, because the user may expect that only offsets are deleted.
            ("delete", "all-topics" | "all-input-topics") => {
                !matches!(self.entry.name, "share-groups" | "streams-groups")
            }
            _ => self.tolerated.iter().any(|options| options.contains(&option)),
        }
    }

    /// Returns the name of Kafka's tool that has this verb as an action. `kafka-groups` only lists.
    fn kafka_tool(&self, verb: &str) -> &'static str {
        match self.entry.name {
            "groups" if verb != "list" => "consumer-groups",
            name => name,
        }
    }

    fn kafka_options(&self, verb: &str) -> Command {
        kafka_tool(self.kafka_tool(verb)).map(Entry::options).unwrap_or_default()
    }
}

/// Returns true if the line has one of these options, with or without a value.
fn has_any(line: &Rewritten, options: &[&str]) -> bool {
    line.arguments.iter().any(|argument| {
        let text = argument.to_string_lossy();
        options.contains(&text.split('=').next().unwrap_or_default())
    })
}

/// The options that may appear on a line with one verb.
struct Options<'c> {
    verb: &'c Command,
    kafka: &'c Command,
    /// This has only `--help` and `--version`.
    standard: &'c Command,
}

impl<'c> Options<'c> {
    /// Returns the option that an argument names, and the value that is attached to it.
    ///
    /// Only the options of Kafka's tool can be abbreviated. A new option of a verb therefore never
    /// makes the abbreviation in someone's script ambiguous.
    fn find<'t>(&self, text: &'t str) -> Option<(&'c Arg, Option<&'t str>)> {
        let (arg, value) = spelling::long_option(self.verb, text)
            .or_else(|| spelling::named_in(self.kafka, text))
            .or_else(|| spelling::named_in(self.standard, text))
            .or_else(|| spelling::short_option(self.verb, text))?;
        Some((spelling::option(self.verb, arg.get_long()?).unwrap_or(arg), value))
    }

    /// Returns the name and the value, if the argument attaches a value to an option of the verb that
    /// takes none, as in `--execute=false`.
    fn flag_with_value<'t>(&self, text: &'t str) -> Option<(&'c str, &'t str)> {
        let (arg, value) = self.find(text)?;
        let own = spelling::option(self.verb, arg.get_long()?)?;
        if own.get_action().takes_values() { None } else { Some((own.get_long()?, value?)) }
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split_whitespace().map(OsString::from).collect()
    }

    fn read(line: &str) -> Reading {
        let (name, rest) = line.split_once(' ').unwrap_or((line, ""));
        find(name).unwrap().read(&words(rest))
    }

    #[test]
    fn verbs_accept_what_kafkas_parser_accepts() {
        for (line, expected, warnings) in [
            ("topics -p 2 --if-not create a", "create --partitions=2 --if-not-exists -- a", ""),
            (
                "topics create -p2 -config a=b list",
                "create --partitions=2 --config=a=b -- list",
                "",
            ),
            ("topics list --command f", "list --command-config=f", ""),
            (
                "topics list -Xa=b -bhost:1",
                "list --command-property=a=b --bootstrap-server=host:1",
                "",
            ),
            ("topics list --json --js=true", "list --json", ""),
            ("groups delete a -all-groups=false --members=1", "delete -- a", "=1 --members"),
            ("topics delete --topic-id x -- -a", "delete -- -a", "--topic-id"),
            ("topics create a -part 1", "create --part -- a 1", ""),
            ("topics create --unknown -h", "create --help", ""),
            ("groups --mem describe a b", "describe --members -- a b", ""),
            ("groups describe --state a", "describe --state -- a", ""),
            ("groups list --st", "list --streams", ""),
            ("groups delete a --execute", "delete -- a", "--execute"),
            ("groups delete a --dry-run --topic t", "delete --dry-run --topic=t -- a", ""),
            ("topics lis", "lis", ""),
            ("topics", "", ""),
        ] {
            let ignored = warnings.split_whitespace().map(str::to_owned).collect();
            assert_eq!(
                read(line),
                Reading::Everyday { arguments: words(expected), ignored },
                "{line}"
            );
        }
    }

    #[test]
    fn an_action_as_an_option_selects_kafkas_tool() {
        for (line, tool) in [
            ("topics delete --list", "topics"),
            ("topics --topic delete", "topics"),
            ("topics -desc --describe -h", "topics"),
            ("topics --version", "topics"),
            ("groups --list", "groups"),
            ("groups describe --list", "consumer-groups"),
            ("consumer-groups --validate-regex list", "consumer-groups"),
        ] {
            assert_eq!(read(line), Reading::Kafka(tool), "{line}");
        }
    }

    #[test]
    fn reading_a_line_twice_changes_nothing() {
        let corpus = [b"-p 2 --if-not create -c=a=b --topic-id x -- -a".to_vec()];
        let topics = find("topics").unwrap();
        fuzz(100, &corpus, |bytes| {
            let line = words(&String::from_utf8_lossy(bytes));
            let Reading::Everyday { arguments, .. } = topics.read(&line) else { return };
            // A line with an unknown option is refused, so only the valid lines matter.
            if topics.entry.options().no_binary_name(true).try_get_matches_from(&arguments).is_ok()
            {
                let again = Reading::Everyday { arguments: arguments.clone(), ignored: Vec::new() };
                assert_eq!(topics.read(&arguments), again);
            }
        });
    }

    #[test]
    fn the_definitions_are_valid() {
        for command in COMMANDS {
            command.entry.options().debug_assert();
        }
    }
}
