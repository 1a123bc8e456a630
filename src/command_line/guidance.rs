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
        &["stop", "down", "shutdown", "kill", "restart", "server-stop"],
        "To stop a broker, press Ctrl-C in its terminal, or run `kill` with its process id.",
    ),
    (
        &["ui", "web", "dashboard", "open"],
        "The broker serves the web UI. Start it with `ottla --dev`, and open http://localhost:9404.",
    ),
    (
        &["brokers", "nodes", "info", "ps"],
        "To see the brokers, run `ottla cluster list-endpoints`.",
    ),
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
    let mut command = &all;
    for name in names {
        command = command.find_subcommand(name)?;
    }
    // Asking the parser gives the same layout as `ottla COMMAND --help`. Only `help` has no such flag.
    let mut command = command.clone();
    let help = command.try_get_matches_from_mut(["ottla", "--help"]).err();
    Some(match help {
        Some(help) if help.kind() == ErrorKind::DisplayHelp => help.render().to_string(),
        _ => command.render_help().to_string(),
    })
}

/// What the user may have meant, if the first argument is neither a command nor a file.
pub fn hint(arguments: &[OsString]) -> Option<String> {
    let given = arguments.get(1)?.to_str()?;
    let is_command = || given == "help" || all_commands().find_subcommand(given).is_some();
    if given.starts_with('-') || Path::new(given).exists() || is_command() {
        return None;
    }
    let word = given.trim_start_matches("kafka-").trim_end_matches(".sh").trim_end_matches(".bat");
    let advice = if let Some((_, advice)) = ADVICE.iter().find(|(words, _)| words.contains(&word)) {
        (*advice).to_owned()
    } else if word.is_empty() || word.contains(['/', '\\', '.']) {
        return None;
    } else {
        let all = all_commands();
        let names = || all.get_subcommands().map(Command::get_name);
        match nearest(word, names()).or_else(|| names().find(|name| name.contains(word))) {
            Some(similar) => {
                format!("Did you mean `ottla {similar}`? `ottla help` lists all commands.")
            }
            None => "`ottla help` lists all commands.".to_owned(),
        }
    };
    Some(format!("error: '{given}' is neither a command nor a file.\n{advice}"))
}
