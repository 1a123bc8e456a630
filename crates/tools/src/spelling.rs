//! Rewrites the arguments that Kafka's option parser accepts into the form that clap reads. `[P]`
//!
//! In tools without commands, an option can have one dash or two, and takes the next argument as its
//! value whatever that looks like. Words that belong to no option, and values of options that take
//! none, are ignored there; here they get a warning.

use std::ffi::OsString;

use clap::{Arg, Command};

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
    (is_value && arg.get_action().takes_values()).then(|| (arg, Some(rest.trim_prefix('='))))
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
    fn rewriting_twice_changes_nothing() {
        let command = tool("console-producer");
        let corpus = [b"-topic a --sync=1 --compression-codec -- --timeout -1 x".to_vec()];
        fuzz(300, &corpus, |bytes| {
            let once = of_options(&command, words(&String::from_utf8_lossy(bytes))).arguments;
            assert_eq!(of_options(&command, once.clone()).arguments, once);
        });
    }
}
