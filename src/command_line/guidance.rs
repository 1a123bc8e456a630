//! For those who do not know the commands yet: `ottla help`, hints, and completions for shells.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory as _};
use clap_complete::Shell;
use ottla_config::nearest::nearest;

use super::{Arguments, overview};

/// Words that people try because other programs have such commands, and what to do instead.
const ADVICE: &[(&[&str], &str)] = &[
    (
        &["start", "serve", "server", "up", "broker", "server-start"],
        "To start a broker, run `ottla` alone, or `ottla server.properties`.",
    ),
    (
        &["down", "shutdown", "kill", "restart", "server-stop"],
        "To stop a broker, press Ctrl-C in its terminal, or run `ottla stop`.",
    ),
    (
        &["ui", "web", "dashboard", "open"],
        "The broker serves the web UI. Start it with `ottla --dev`, and open http://localhost:9404.",
    ),
    (&["brokers", "nodes", "info", "ps"], "To see the brokers, run `ottla status`."),
    (
        &["list", "ls", "create", "describe", "delete"],
        "The verb comes second, as in `ottla topics list` or `ottla groups describe NAME`.",
    ),
    (&["lag"], "To see a group's lag, run `ottla groups describe NAME`."),
];

/// All commands, with the tools among them. It describes them, and parses none.
fn all_commands() -> Command {
    ottla_tools::commands().fold(Arguments::command(), |all, tool| {
        let name = tool.get_name().to_owned();
        match all.find_subcommand(&name) {
            // `ottla cluster` starts nodes, and has the commands of Kafka's tool.
            Some(_) => all.mut_subcommand(name, |own| own.subcommands(tool.get_subcommands())),
            None => all.subcommand(tool),
        }
    })
}

/// Prints the script that completes commands and options in a shell.
pub fn completions(shell: Shell, out: &mut dyn Write) -> io::Result<()> {
    // The generator panics at errors of its output.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut all_commands(), "ottla", &mut script);
    out.write_all(&script)
}

/// The help for `ottla help COMMAND...`; `None` for other arguments.
pub fn help(arguments: &[OsString]) -> Option<String> {
    let names = arguments.get(2..).filter(|_| arguments.get(1).is_some_and(|it| it == "help"))?;
    let mut all = all_commands();
    all.build();
    if names.is_empty() {
        return Some(format!("{}{}", all.render_help(), overview::other_tools()));
    }
    let is_verb = |word: &OsString| {
        let mut parents = ["topics", "groups"].iter().filter_map(|name| all.find_subcommand(name));
        parents.any(|parent| parent.find_subcommand(word).is_some())
    };
    let has_verbs =
        |name: &OsString| name == "topics" || name.to_string_lossy().ends_with("groups");
    let mut command = &all;
    for name in names {
        match command.find_subcommand(name) {
            Some(inner) => command = inner,
            // For `ottla help groups create`, the help of `groups` shows which verbs it has.
            None if is_verb(name) && has_verbs(&names[0]) => break,
            None => return None,
        }
    }
    // Asking the parser gives the same layout as `ottla COMMAND --help`. Only `help` has no such flag.
    let mut command = command.clone();
    let help = command.try_get_matches_from_mut(["ottla", "--help"]).err();
    Some(match help {
        Some(help) if help.kind() == ErrorKind::DisplayHelp => help.render().to_string(),
        _ => command.render_help().to_string(),
    })
}

/// Returns advice if the first argument is neither a command nor a file.
pub fn hint(arguments: &[OsString]) -> Option<String> {
    let given = arguments.get(1)?.to_str()?;
    if given.starts_with('-') || given == "help" || Path::new(given).exists() {
        return None;
    }
    let all = all_commands();
    let word = given.trim_start_matches("kafka-").trim_end_matches(".sh").trim_end_matches(".bat");
    if all.find_subcommand(given).is_some() || word.contains(['/', '.']) {
        return None;
    }
    let names = Vec::from_iter(all.get_subcommands().map(Command::get_name));
    let advice = match ADVICE.iter().find(|(words, _)| words.contains(&word)) {
        Some((_, advice)) => (*advice).to_owned(),
        None => match similar_command(word, &names) {
            Some(name) if !word.is_empty() => {
                format!("Did you mean `ottla {name}`? `ottla help` lists all commands.")
            }
            // This is a path on Windows.
            None if word.contains('\\') => return None,
            _ => "`ottla help` lists all commands.".to_owned(),
        },
    };
    Some(format!("error: '{given}' is neither a command nor a file.\n{advice}"))
}

/// Returns the name that is nearest to the word, or else the first that contains it.
fn similar_command<'n>(word: &str, names: &[&'n str]) -> Option<&'n str> {
    let names = || names.iter().copied();
    nearest(word, names()).or_else(|| names().find(|name| name.contains(word)))
}
