//! How the tools read their options, and what they print for invalid ones.
//!
//! Kafka's tools use two libraries for this. Most tools have options only; others have commands,
//! each with options of its own. Options can be abbreviated if that is unambiguous; see `spelling`
//! for the other rules.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use ottla_formats::escape::visible;
use ottla_types::KAFKA_VERSION;

use crate::client_config::unless_secret;
use crate::console::Escaping;
use crate::progress::Messages;
use crate::target::CONFIG_VARIABLE;
use crate::{
    Console, Failure, Spelling, Tool, foreign_options, shared_options, spelling, variable,
};

/// The id of `--bootstrap-server`.
const SERVERS: &str = "bootstrap_server";

/// The syntax of a tool.
pub enum Syntax {
    /// Options only. The text precedes errors.
    Options(&'static str),
    /// Commands with options. The name of the program precedes errors.
    Commands(&'static str),
    /// The same with errors in one line.
    TerseCommands(&'static str),
    /// Not one of Kafka's tools: the usual rules, and exit code 2 for invalid arguments.
    Native,
    /// A command with verbs, such as `ottla topics`. It has the same rules as `Native`.
    Verbs,
}

/// The options that were given.
pub struct Given<'m> {
    pub matches: &'m ArgMatches,
    /// All arguments, separated by spaces.
    pub arguments: &'m str,
    /// True if a variable or the default stands in for `--bootstrap-server`.
    has_default_servers: bool,
}

/// The parts of a [`Given`] that are known before the arguments are parsed.
#[derive(Clone, Copy)]
struct Line<'t> {
    text: &'t str,
    has_default_servers: bool,
}

impl<'t> Line<'t> {
    fn with(self, matches: &'t ArgMatches) -> Given<'t> {
        Given { matches, arguments: self.text, has_default_servers: self.has_default_servers }
    }
}

impl Given<'_> {
    /// Returns true if the option was given. Servers that need not be named count as given.
    pub fn has(&self, flag: &str) -> bool {
        let id = flag.replace(['-', '.'], "_");
        let has_controllers =
            || matches!(self.matches.try_get_raw("bootstrap_controller"), Ok(Some(_)));
        self.matches.value_source(&id) == Some(ValueSource::CommandLine)
            || id == SERVERS && self.has_default_servers && !has_controllers()
    }

    /// Returns an error if one of these options is missing.
    pub fn require(&self, flags: &[&str]) -> Result<(), Failure> {
        let has_stand_in =
            |flag: &str| flag == "command-config" && variable(CONFIG_VARIABLE).is_some();
        match flags.iter().find(|flag| !self.has(flag) && !has_stand_in(flag)) {
            Some(flag) => Err(Failure::Usage(format!("Missing required argument \"[{flag}]\""))),
            None => Ok(()),
        }
    }

    /// Returns an error if `flag` is given together with one of the others.
    pub fn exclude(&self, flag: &str, others: &[&str]) -> Result<(), Failure> {
        match others.iter().find(|other| self.has(flag) && self.has(other)) {
            Some(other) => Err(Failure::Usage(format!(
                "Option \"[{flag}]\" can't be used with option \"[{other}]\""
            ))),
            None => Ok(()),
        }
    }
}

/// Prints a warning for each option that was given and has no effect.
fn warn_of_options(tool: &Entry, given: &Given<'_>, err: &mut dyn Write) {
    for flag in tool.without_effect.iter().filter(|flag| given.has(flag)) {
        let _ = writeln!(err, "Warning: --{flag} has no effect.");
    }
}

/// Prints a warning for each argument that was left out of the command line.
fn warn_of_ignored(arguments: &[String], err: &mut dyn Write) {
    for argument in arguments {
        let _ = writeln!(err, "Warning: the argument '{}' has no effect.", visible(argument));
    }
}

/// Fails if the options do not fit their types; otherwise has the result of the tool.
type Start = fn(&Given<'_>, &mut Console<'_>) -> Result<Result<(), Failure>, clap::Error>;

/// A tool without its type, so that the code here is compiled once.
pub struct Entry {
    /// Without `kafka-`.
    pub name: &'static str,
    pub command: fn() -> Command,
    syntax: Syntax,
    without_effect: &'static [&'static str],
    start: Start,
}

impl Entry {
    /// Returns the tool with other options than its type describes.
    pub const fn with_command(self, command: fn() -> Command) -> Self {
        Self { command, ..self }
    }

    /// Returns the tool's options, in which `-b` stands for `--bootstrap-server`.
    pub fn options(&self) -> Command {
        let command = with_short_bootstrap_server((self.command)().name(self.name));
        match self.syntax {
            // The options beside the verbs describe the connection, which every verb needs.
            Syntax::Verbs => command
                .mut_args(|arg| arg.global(true))
                .override_usage(format!("ottla {} <COMMAND> [OPTIONS]", self.name)),
            _ => command,
        }
    }
}

fn with_short_bootstrap_server(command: Command) -> Command {
    let command = command.mut_args(|arg| match arg.get_long() {
        Some("bootstrap-server") => arg.short('b'),
        _ => arg,
    });
    command.mut_subcommands(with_short_bootstrap_server)
}

/// Lets a tool do without `--bootstrap-server`, although Kafka's parser requires that option or another.
fn with_optional_servers(mut command: Command) -> Command {
    let groups = command.get_groups().filter(|group| group.get_args().any(|id| id == SERVERS));
    for group in Vec::from_iter(groups.map(|group| group.get_id().clone())) {
        command = command.mut_group(group, |group| group.required(false));
    }
    let command =
        command.mut_args(|arg| if arg.get_id() == SERVERS { arg.required(false) } else { arg });
    command.mut_subcommands(with_optional_servers)
}

/// Returns `--help` and `--version` as Kafka's tools without commands have them.
fn help_and_version() -> [Arg; 2] {
    ["help", "version"].map(|name| Arg::new(name).long(name).action(ArgAction::SetTrue))
}

pub const fn entry<T: Tool>(name: &'static str) -> Entry {
    Entry {
        name,
        command: T::command,
        syntax: T::SYNTAX,
        without_effect: T::WITHOUT_EFFECT,
        start: |given, console| Ok(T::from_arg_matches(given.matches)?.run(given, console)),
    }
}

/// Runs a tool with the arguments after its name, which was `called`; returns the exit code.
pub fn run(
    tool: &Entry,
    called: &str,
    arguments: Vec<OsString>,
    has_default_servers: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    // Tools that print records or schemas decide themselves what they escape.
    let prints_data = matches!(tool.syntax, Syntax::Native) || tool.name.contains("console-");
    let out = &mut Escaping { inner: out, is_on: !prints_data && io::stdout().is_terminal() };
    let err = &mut Escaping { inner: &mut Messages(err), is_on: io::stderr().is_terminal() };
    let spelling = match tool.syntax {
        Syntax::Native | Syntax::Verbs => Spelling::Ottla,
        _ => Spelling::Kafka,
    };
    let console = &mut Console { out, err, spelling, has_failed: false };
    let command = tool
        .options()
        .bin_name(called)
        .no_binary_name(true)
        .infer_long_args(spelling == Spelling::Kafka)
        .disable_version_flag(true);
    let text: Vec<_> = arguments.iter().map(|argument| argument.to_string_lossy()).collect();
    let line = Line { text: &text.join(" "), has_default_servers };
    let command = if has_default_servers { with_optional_servers(command) } else { command };
    let (help, done) = match tool.syntax {
        Syntax::Native | Syntax::Verbs => {
            (String::new(), run_native(tool, command, arguments, line, console))
        }
        Syntax::Options(prefix) => run_options(tool, command, prefix, arguments, line, console),
        Syntax::Commands(name) | Syntax::TerseCommands(name) => {
            run_commands(tool, command, name, arguments, line, console)
        }
    };
    let _ = match done {
        Ok(()) => return u8::from(console.has_failed && spelling == Spelling::Ottla),
        // The output was closed by its reader.
        Err(Failure::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => return 0,
        Err(Failure::Usage(reason)) => match tool.syntax {
            Syntax::Native | Syntax::Verbs => {
                let _ = writeln!(console.err, "error: {reason}");
                return 2;
            }
            Syntax::Options(_) => writeln!(console.err, "{reason}\n{help}"),
            Syntax::Commands(name) => writeln!(console.err, "{help}{name}: error: {reason}"),
            Syntax::TerseCommands(_) => {
                writeln!(console.err, "Command line error: {reason}. Type --help for help.")
            }
        },
        Err(Failure::Printed(line)) => console.error(&line),
        Err(failure) if matches!(tool.syntax, Syntax::Verbs) => {
            writeln!(console.err, "Error: {failure}")
        }
        Err(failure) => writeln!(console.err, "{failure}"),
    };
    1
}

fn run_native(
    tool: &Entry,
    command: Command,
    arguments: Vec<OsString>,
    line: Line<'_>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    shared_options::check(command.clone(), &arguments)?;
    let done = command
        .try_get_matches_from(arguments)
        .and_then(|matches| (tool.start)(&line.with(&matches), console));
    let mut error = match done {
        Ok(done) => return done,
        Err(help) if !help.use_stderr() => return Ok(write!(console.out, "{}", help.render())?),
        Err(error) => error,
    };
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return Err(Failure::Usage(
            format!("a command is missing\n\n{}", error.render()).trim_end().into(),
        ));
    }
    drop_wider_tips(&mut error);
    if error.kind() == ErrorKind::UnknownArgument {
        let option = context(&error, ContextKind::InvalidArg).concat();
        if let Some(tip) = foreign_options::tip(tool.name, &option) {
            return Err(Failure::Usage(format!("unexpected argument '{option}'; {tip}")));
        }
        if matches!(tool.syntax, Syntax::Verbs) {
            // clap's tip would turn the refused option of `delete a --dry-run` into a second name.
            error.remove(ContextKind::Suggested);
        }
        // It can be a piece of a setting that lacks its quotes.
        let argument = unless_secret(&context(&error, ContextKind::InvalidArg).concat()).to_owned();
        error.insert(ContextKind::InvalidArg, ContextValue::String(argument));
    }
    Err(Failure::Usage(error.render().to_string().trim_start_matches("error: ").trim_end().into()))
}

/// Removes the tips that would turn a typing error into a wider deletion than the one that was meant.
fn drop_wider_tips(error: &mut clap::Error) {
    const MAX_SLIP: usize = 2;
    let option = context(error, ContextKind::SuggestedArg).concat();
    if ["--all-", "--delete-", "--permanent"].iter().any(|wide| option.starts_with(wide)) {
        // The usage line has that option too.
        error.remove(ContextKind::Usage);
        error.remove(ContextKind::SuggestedArg);
    }
    let mut verbs = context(error, ContextKind::SuggestedSubcommand);
    // `delete-records` and `delete-version` mean a part of what `delete` removes.
    let typed = context(error, ContextKind::InvalidSubcommand).concat();
    if typed.len() > "delete".len() + MAX_SLIP {
        verbs.retain(|verb| verb != "delete");
        error.remove(ContextKind::SuggestedSubcommand);
        if !verbs.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(verbs));
        }
    }
}

/// The text for errors of usage, and the result.
type Done = (String, Result<(), Failure>);

fn run_options(
    tool: &Entry,
    command: Command,
    prefix: &str,
    arguments: Vec<OsString>,
    line: Line<'_>,
    console: &mut Console<'_>,
) -> Done {
    // An option without a value can be repeated.
    let command =
        command.mut_args(|arg| match (arg.get_action().takes_values(), arg.get_id().clone()) {
            (true, _) => arg,
            (false, id) => arg.overrides_with(id),
        });
    let mut command = command.disable_help_flag(true).args(help_and_version());
    let about = command.get_about().map_or_default(ToString::to_string);
    let help = command.render_help().to_string();
    let help = help.find("Usage:").and_then(|start| help.get(start..)).unwrap_or_default();
    let refused =
        |error: &clap::Error| Failure::Message(format!("{prefix}{}", invalid_option(error)));
    let rewritten = spelling::of_options(&command, arguments);
    let (ignored, arguments) = (rewritten.ignored(), rewritten.arguments);
    let has_servers =
        line.has_default_servers && command.get_arguments().any(|it| it.get_id() == SERVERS);
    let is_empty = line.text.is_empty() && !has_servers;
    let done = match command.try_get_matches_from_mut(&arguments) {
        // Kafka's tools have no `-h`, so it need not be an error as their `--help` is.
        _ if arguments.iter().any(|it| it == "-h") => {
            write!(console.out, "{about}\n\n{help}").map_err(Failure::from)
        }
        Ok(matches) if matches.get_flag("version") => {
            writeln!(console.out, "{KAFKA_VERSION}").map_err(Failure::from)
        }
        Ok(matches) if is_empty || matches.get_flag("help") => Err(Failure::Usage(about)),
        Ok(matches) => {
            warn_of_ignored(&ignored, console.err);
            let given = line.with(&matches);
            warn_of_options(tool, &given, console.err);
            (tool.start)(&given, console).unwrap_or_else(|error| Err(refused(&error)))
        }
        Err(error) => Err(refused(&error)),
    };
    (help.to_owned(), done)
}

fn run_commands(
    tool: &Entry,
    command: Command,
    name: &'static str,
    arguments: Vec<OsString>,
    line: Line<'_>,
    console: &mut Console<'_>,
) -> Done {
    let mut command = command.name(name).disable_help_subcommand(true).args_override_self(true);
    command.build();
    let arguments = spelling::of_commands(&command, arguments);
    let usage = command.render_usage().to_string().replacen("Usage", "usage", 1) + "\n";
    // Kafka's messages name `-b` only where Kafka's own tool has it.
    let refused = |error: &clap::Error| Failure::Usage(invalid_argument(&(tool.command)(), error));
    let done = match command.clone().try_get_matches_from(arguments) {
        Ok(matches) => {
            let given = line.with(&matches);
            warn_of_options(tool, &given, console.err);
            (tool.start)(&given, console).unwrap_or_else(|error| Err(refused(&error)))
        }
        Err(error) if !error.use_stderr() => {
            write!(console.out, "{}", error.render()).map_err(Failure::from)
        }
        Err(error) => Err(refused(&error)),
    };
    (usage, done)
}

fn context(error: &clap::Error, kind: ContextKind) -> Vec<String> {
    match error.get(kind) {
        Some(ContextValue::String(text)) => vec![text.clone()],
        Some(ContextValue::Strings(texts)) => texts.clone(),
        _ => Vec::new(),
    }
}

/// The first line of clap's message, for errors that have no text of their own here.
fn first_line(error: &clap::Error) -> String {
    let text = error.render().to_string();
    text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

/// The messages of tools with options only.
fn invalid_option(error: &clap::Error) -> String {
    let flag = context(error, ContextKind::InvalidArg).concat();
    let flag = flag.split([' ', '=']).next().unwrap_or_default().trim_start_matches('-');
    let value = context(error, ContextKind::InvalidValue).concat();
    match error.kind() {
        ErrorKind::UnknownArgument => format!("{flag} is not a recognized option"),
        ErrorKind::InvalidValue if value.is_empty() => {
            format!("Option {flag} requires an argument")
        }
        ErrorKind::ValueValidation => format!("Cannot parse argument '{value}' of option {flag}"),
        ErrorKind::ArgumentConflict => {
            format!("Found multiple arguments for option {flag}, but you asked for only one")
        }
        _ => first_line(error),
    }
}

/// The messages of tools with commands.
fn invalid_argument(command: &Command, error: &clap::Error) -> String {
    let arguments = context(error, ContextKind::InvalidArg);
    let names: Vec<_> = arguments.iter().flat_map(|text| spellings(command, text)).collect();
    let name = names.first().cloned().unwrap_or_default();
    let value = context(error, ContextKind::InvalidValue).concat();
    match error.kind() {
        ErrorKind::UnknownArgument => format!("unrecognized arguments: '{}'", arguments.concat()),
        ErrorKind::MissingSubcommand | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            "too few arguments".to_owned()
        }
        ErrorKind::MissingRequiredArgument if names.len() > 1 && arguments.len() == 1 => {
            format!("one of the arguments {} is required", names.join(" "))
        }
        ErrorKind::MissingRequiredArgument => format!("argument {name} is required"),
        ErrorKind::InvalidSubcommand => {
            let all = command.get_subcommands().map(|command| format!("'{}'", command.get_name()));
            let wrong = context(error, ContextKind::InvalidSubcommand).concat();
            let all = all.collect::<Vec<_>>().join(", ");
            format!("invalid choice: '{wrong}' (choose from {all})")
        }
        ErrorKind::InvalidValue if value.is_empty() => {
            format!("argument {name}: expected one argument")
        }
        ErrorKind::ValueValidation => {
            format!("argument {name}: could not convert '{value}' to a number")
        }
        ErrorKind::ArgumentConflict => {
            let later = context(error, ContextKind::PriorArg);
            let later = later.iter().flat_map(|text| spellings(command, text)).next();
            format!("argument {}: not allowed with argument {name}", later.unwrap_or_default())
        }
        _ => first_line(error),
    }
}

/// The options in clap's description of an argument or group, each as `--id/-i`.
fn spellings(command: &Command, text: &str) -> Vec<String> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '-');
    let long = words.filter_map(|word| word.strip_prefix("--"));
    let commands = || std::iter::once(command).chain(command.get_subcommands());
    let spelling = |long: &str| {
        let mut all = commands().flat_map(Command::get_arguments);
        let short = all.find(|arg| arg.get_long() == Some(long)).and_then(Arg::get_short);
        short.map_or_else(|| format!("--{long}"), |short| format!("--{long}/-{short}"))
    };
    long.map(spelling).collect()
}
