//! Rewrites the arguments that Kafka's option parser accepts into the form that clap reads. `[P]`
//!
//! In tools without commands, an option can have one dash or two, and takes the next argument as its
//! value whatever that looks like. Words that belong to no option, and values of options that take
//! none, are ignored there; here they get a warning.

use std::ffi::OsString;

use clap::{Arg, Command};

use crate::client_config::UNNAMED_SERVERS;
use crate::variables::UNNAMED_CONFIG;

/// Names of options before Kafka 4.0, for tools that do not use them for something else.
const OLD_NAMES: [(&str, &str); 4] = [
    ("broker-list", "bootstrap-server"),
    ("bootstrap-servers", "bootstrap-server"),
    ("whitelist", "include"),
    // An abbreviation in Kafka, which has no `--if-exists` for groups.
    ("i", "input-topic"),
];

/// The id of an option that Kafka lacks, and that would make Kafka's abbreviations ambiguous.
const NEVER_ABBREVIATED: &str = "map_address";

/// Arguments for clap.
#[derive(Debug, Default)]
pub struct Rewritten {
    pub arguments: Vec<OsString>,
    /// The arguments that belong to no option.
    pub words: Vec<OsString>,
    /// The values that were attached to options that take none, such as `=true`.
    unused_values: Vec<String>,
}

impl Rewritten {
    /// Returns the arguments that Kafka's tools ignore.
    pub fn ignored(&self) -> Vec<String> {
        let words = self.words.iter().map(|word| word.to_string_lossy().into_owned());
        words.chain(self.unused_values.iter().cloned()).collect()
    }
}

/// Returns the option with this long name, or with this old name.
fn option<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    let named = |name: &str| command.get_arguments().find(|arg| arg.get_long() == Some(name));
    named(name).or_else(|| named(OLD_NAMES.iter().find(|(old, _)| *old == name)?.1))
}

/// The only option whose name begins so.
fn abbreviated<'c>(command: &'c Command, start: &str) -> Option<&'c Arg> {
    let begins = |arg: &&Arg| arg.get_long().is_some_and(|name| name.starts_with(start));
    let may_be_abbreviated = |arg: &&Arg| arg.get_id() != NEVER_ABBREVIATED;
    let mut all = command.get_arguments().filter(begins).filter(may_be_abbreviated);
    all.next().filter(|_| all.next().is_none())
}

/// An option, and the value that is attached to it in the same argument.
type Found<'c, 't> = Option<(&'c Arg, Option<&'t str>)>;

/// Splits `--name=value` or `-name=value` into the name and the value.
fn name_and_value(text: &str) -> Option<(&str, Option<&str>)> {
    let rest = text.strip_prefix("--").or_else(|| text.strip_prefix('-'))?;
    Some(rest.split_once('=').map_or((rest, None), |(name, value)| (name, Some(value))))
}

/// Finds the option of `-p`, `-p3`, `-p=3`, `-bhost:9092` or `-Xkey=value`. An argument that has
/// only letters, such as `-part`, is more likely a mistyped long option, and is not found.
fn short_option<'c, 't>(command: &'c Command, text: &'t str) -> Found<'c, 't> {
    let mut rest = text.strip_prefix('-')?.chars();
    let letter = rest.next()?;
    let arg = command.get_arguments().find(|arg| arg.get_short() == Some(letter))?;
    let rest = rest.as_str();
    if rest.is_empty() {
        return Some((arg, None));
    }
    let is_value = rest.starts_with(|c: char| c.is_ascii_digit()) || rest.contains([':', '=']);
    (is_value && arg.get_action().takes_values())
        .then(|| (arg, Some(rest.strip_prefix('=').unwrap_or(rest))))
}

/// Finds the option that an argument names in any of the ways that Kafka's tools accept.
fn named_in<'c, 't>(command: &'c Command, text: &'t str) -> Found<'c, 't> {
    let (name, value) = name_and_value(text)?;
    if let Some(arg) = option(command, name) {
        Some((arg, value))
    } else if text.starts_with("--") && !name.is_empty() {
        Some((abbreviated(command, name)?, value))
    } else {
        short_option(command, text)
    }
}

/// Writes each option of a tool without commands as `--name` or `--name=value`. The other words stay
/// among the arguments only if the tool takes some.
pub fn of_options(command: &Command, arguments: Vec<OsString>) -> Rewritten {
    let has_positionals = command.get_positionals().next().is_some();
    let mut rewritten = Rewritten::default();
    let mut rest = arguments.into_iter().peekable();
    let mut has_ended = false;
    while let Some(argument) = rest.next() {
        let text = argument.to_string_lossy().into_owned();
        if text == "--" && !has_positionals {
            has_ended = true;
            continue;
        }
        if has_ended || text == "-" || !text.starts_with('-') {
            match has_positionals {
                true => rewritten.arguments.push(argument),
                false => rewritten.words.push(argument),
            }
            continue;
        }
        let Some((arg, value)) = argument.to_str().and_then(|text| named_in(command, text)) else {
            // Clap reports it.
            rewritten.arguments.push(argument);
            continue;
        };
        let mut spelled = OsString::from(format!("--{}", arg.get_long().unwrap_or_default()));
        let needs_value = arg.get_num_args().is_none_or(|range| range.min_values() > 0);
        let value = match value {
            value if !arg.get_action().takes_values() => {
                rewritten.unused_values.extend(value.map(|value| format!("={value}")));
                None
            }
            Some(value) => Some(value.into()),
            None => rest.next_if(|next| needs_value || !next.to_string_lossy().starts_with('-')),
        };
        if let Some(value) = value {
            spelled.push("=");
            spelled.push(value);
        }
        rewritten.arguments.push(spelled);
    }
    rewritten
}

/// Replaces old names in the arguments of a tool with commands.
pub fn of_commands(command: &Command, arguments: Vec<OsString>) -> Vec<OsString> {
    let renamed = |argument: OsString| {
        let text = argument.to_str().and_then(|text| text.strip_prefix("--")).unwrap_or_default();
        let (name, rest) = text.split_at(text.find('=').unwrap_or(text.len()));
        let new = option(command, name).and_then(Arg::get_long).map(|new| format!("--{new}{rest}"));
        new.map_or(argument, OsString::from)
    };
    arguments.into_iter().map(renamed).collect()
}

/// Adds `--bootstrap-server` with the value for the default, if the tool has this option and the
/// arguments name no servers.
pub fn add_default_servers(command: &Command, arguments: &mut Vec<OsString>) {
    let names_servers = |arg: &Arg| arg.get_long().is_some_and(|it| it.starts_with("bootstrap-"));
    add_default(command, ("bootstrap-server", UNNAMED_SERVERS), names_servers, arguments);
}

/// The same for `--command-config`. Its old names differ, and `--config` has other meanings, too.
pub fn add_default_config(command: &Command, arguments: &mut Vec<OsString>) {
    let names_file = |arg: &Arg| {
        arg.get_long() == Some("command-config")
            || arg
                .get_help()
                .is_some_and(|it| it.to_string().starts_with("Old name of --command-config"))
    };
    add_default(command, ("command-config", UNNAMED_CONFIG), names_file, arguments);
}

fn add_default(
    command: &Command,
    (name, value): (&str, &str),
    replaces: fn(&Arg) -> bool,
    arguments: &mut Vec<OsString>,
) {
    let texts: Vec<_> = arguments.iter().map(|it| it.to_string_lossy().into_owned()).collect();
    let inner = texts.first().and_then(|name| command.find_subcommand(name));
    let is_inner = option(command, name).is_none();
    let Some(owner) = (if is_inner { inner } else { Some(command) }) else { return };
    let is_given = |text: &String| {
        let is_short =
            |arg: &&Arg| arg.get_short().is_some_and(|it| text.starts_with(&format!("-{it}")));
        let arg = named_in(owner, text).map(|(arg, _)| arg);
        // In a tool with commands, clap reads the short options by its own rules.
        let is_read_by_clap = command.has_subcommands();
        let arg =
            arg.or_else(|| owner.get_arguments().find(|arg| is_read_by_clap && is_short(arg)));
        arg.is_some_and(replaces)
    };
    let is_positional = owner.get_positionals().next().is_some()
        && texts.first().is_some_and(|first| !first.starts_with('-'));
    if option(owner, name).is_some() && !(is_positional || texts.iter().any(is_given)) {
        let argument = format!("--{name}={value}");
        arguments.insert(usize::from(is_inner), argument.into());
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    fn tool(name: &str) -> Command {
        crate::kafka_tool(name).unwrap().options()
    }

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn kafkas_spellings_are_rewritten() {
        for (name, line, expected, ignored) in [
            ("topics", "-list -topic a -partitions=2", "--list --topic=a --partitions=2", ""),
            ("topics", "--topic --list --desc", "--topic=--list --describe", ""),
            ("topics", "--list true --create=no -- --alter", "--list --create", "true --alter =no"),
            ("topics", "--e --em", "--exclude-internal --em", ""),
            ("topics", "--nothing -x --topic", "--nothing -x --topic", ""),
            ("console-producer", "--broker-list a:1", "--bootstrap-server=a:1", ""),
            ("console-producer", "--compression-codec -sync", "--compression-codec --sync", ""),
            ("console-producer", "--compression-codec lz4", "--compression-codec=lz4", ""),
            ("console-consumer", "--whitelist a.*", "--include=a.*", ""),
            ("configs", "-b a:1 --all", "--bootstrap-server=a:1 --all", ""),
            ("acls", "-b=a:1 -bad", "--bootstrap-server=a:1 -bad", ""),
            ("log-dirs", "-broker-list=1 -ba:1", "--broker-list=1 --bootstrap-server=a:1", ""),
            ("log-dirs", "--broker-list 1", "--broker-list=1", ""),
            ("e2e-latency", "a:1 topic 5 1 10", "a:1 topic 5 1 10", ""),
        ] {
            let rewritten = of_options(&tool(name), words(line));
            assert_eq!(rewritten.arguments, words(expected), "{line}");
            assert_eq!(rewritten.ignored().join(" "), ignored, "{line}");
        }
        let renamed =
            of_commands(&tool("verifiable-producer"), words("--broker-list=a:1 --topic t"));
        assert_eq!(renamed, words("--bootstrap-server=a:1 --topic t"));
    }

    #[test]
    fn the_default_servers_are_added_where_none_are_named() {
        for (name, line, place) in [
            ("topics", "--list", Some(0)),
            ("features", "describe", Some(0)),
            ("cluster", "cluster-id", Some(1)),
            ("log-dirs", "--describe --broker-list 1", Some(0)),
            ("topics", "--list -bootstrap-server a:1", None),
            ("topics", "--describe --topic -bad", Some(0)),
            ("configs", "--describe -b a:1", None),
            ("features", "-b a:1 describe", None),
            ("console-producer", "--broker-list=a:1", None),
            ("features", "--bootstrap-controller a:1 describe", None),
            ("cluster", "cluster-id -C a:1", None),
            ("e2e-latency", "a:1 topic 5 1 10", None),
            ("storage", "random-uuid", None),
        ] {
            let mut arguments = words(line);
            add_default_servers(&tool(name), &mut arguments);
            let is_added = |it: &OsString| it.to_string_lossy().ends_with(UNNAMED_SERVERS);
            assert_eq!(arguments.iter().position(is_added), place, "{name} {line}");
        }
    }

    #[test]
    fn the_file_of_the_variable_is_added_where_none_is_named() {
        for (name, line, is_added) in [
            ("topics", "--create --config a=b", true),
            ("cluster", "cluster-id", true),
            ("topics", "--list --command-c a", false),
            ("cluster", "cluster-id --config a", false),
            ("cluster", "cluster-id -c a", false),
            ("console-producer", "--producer.config=a", false),
            ("dump-log", "--files a", false),
        ] {
            let mut arguments = words(line);
            add_default_config(&tool(name), &mut arguments);
            assert_eq!(arguments != words(line), is_added, "{name} {line}");
        }
    }

    #[test]
    fn rewriting_twice_changes_nothing() {
        let command = tool("console-producer");
        let corpus = [b"-topic a --sync=1 --compression-codec -- --timeout -1 x".to_vec()];
        fuzz(300, &corpus, |bytes| {
            let once = of_options(&command, words(&String::from_utf8_lossy(bytes))).arguments;
            assert_eq!(of_options(&command, once.clone()).arguments, once);
        });
    }
}
