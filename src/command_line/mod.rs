//! The command line.
//!
//! `run` executes every command except the default one, for which it returns the configuration of
//! the broker to start, unless that is one for tests.
//!
//! Exit codes: 0 on success, 1 on failure, 2 for invalid arguments. `ottla run` has its command's.

mod cluster;
mod config;
mod crash_test;
mod curl;
mod detach;
mod faults;
mod fixture;
mod guidance;
mod healthcheck;
mod hints;
mod overrides;
mod overview;
mod registry;
mod run;
mod serve;
mod stop;
mod tool_list;
mod wait;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use ottla_config::flags::Flags;
use ottla_config::private::parse_host;
use ottla_config::{Config, Sources};
use ottla_tools::shared_options;

/// A Kafka-compatible broker. Without a command, it runs a single node.
#[derive(Debug, Parser)]
#[command(name = "ottla", version = VERSION, args_conflicts_with_subcommands = true)]
#[command(help_template = overview::template())]
struct Arguments {
    #[command(flatten)]
    serve: serve::Arguments,
    #[command(subcommand)]
    command: Option<Command>,
}

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (Kafka 4.4.0)");

const RESEED_NEEDS_SEED: &str = "--reseed has no effect without --seed FOLDER";

/// Where settings come from.
#[derive(Debug, Default, PartialEq, Args)]
struct Settings {
    /// Properties file. KAFKA_... environment variables override its settings.
    file: Option<PathBuf>,
    /// Listen on this port instead of 9092; 0 picks a free loopback port.
    #[arg(long, conflicts_with = "file")]
    port: Option<u16>,
    /// Serve other hosts too, on this address, such as 0.0.0.0.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "file", value_parser = parse_host)]
    host: Option<String>,
    /// Store data in this directory instead of ./ottla-data.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Shorten Kafka's timers, for development and tests.
    #[arg(long)]
    dev: bool,
    /// Let consumers keep their partitions while paused in a debugger.
    #[arg(long)]
    breakpoints: bool,
    /// Load topics, schemas and records from this seed folder.
    #[arg(long, value_name = "FOLDER", value_parser = NonEmptyStringValueParser::new())]
    seed: Option<String>,
    /// If the seed folder has changed, delete all data and load it again.
    #[arg(long)]
    reseed: bool,
    /// Also serve a schema registry, usually on port 8081.
    #[arg(long)]
    schema_registry: bool,
    #[command(flatten)]
    listeners: AddedListeners,
    /// Override a setting of the file or environment; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = key_and_value)]
    overrides: Vec<(String, String)>,
}

#[derive(Clone, Debug, Default, PartialEq, Args)]
struct AddedListeners {
    /// Add a SASL_SSL listener for this user, usually on port 9094.
    // The settings check its form, since clap's error would quote the password.
    #[arg(long, value_name = "USER:PASSWORD", value_parser = NonEmptyStringValueParser::new())]
    sasl_ssl: Option<String>,
    /// Add a listener for containers at host.docker.internal:PORT.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    docker_port: Option<u16>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start several nodes on this computer, for development.
    Cluster(cluster::Arguments),
    /// Print the script that completes commands and options in a shell.
    Completions {
        /// The shell to print the script for.
        shell: clap_complete::Shell,
    },
    /// Explain a setting, or print the configuration that a broker would start with.
    Config(config::Arguments),
    /// Find out whether a service loses or duplicates records when it crashes or a request fails.
    CrashTest(Box<crash_test::Arguments>),
    /// Inject faults into a running broker, and show the requests that its clients have sent.
    Faults(Box<faults::Arguments>),
    /// Check whether the broker on this computer serves requests, and exit with 0 if it does.
    Healthcheck(healthcheck::Arguments),
    /// Show the client mistakes that a running broker has noticed, and the requests that it has
    /// refused.
    Hints(hints::Arguments),
    /// Summarize the clients, topics, groups and open transactions of a running broker.
    Report(wait::ReportArguments),
    /// Run a command, such as a test suite, with a temporary broker.
    Run(run::Arguments),
    /// Wait until a group is assigned its partitions or has caught up, or until a topic has
    /// records.
    Wait(wait::WaitArguments),
    /// Run only a schema registry, for any Kafka cluster.
    SchemaRegistry(registry::Arguments),
    /// Stop the broker that uses a data directory, and wait until it has ended.
    Stop(stop::StopArguments),
    /// List the Kafka tools that are built in. Run one as a command, such as `ottla acls --list`.
    Tools,
    /// Print the version.
    Version,
}

fn key_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().into(), value.into())),
        _ => Err("not of the form KEY=VALUE".into()),
    }
}

impl Settings {
    fn load(self) -> Result<Config, ottla_config::ConfigError> {
        Flags { skips_lookup: true, ..self.flags() }.load(&self.sources())
    }

    /// Returns true if the command line has a properties file or any of a broker's options.
    fn are_given(&self) -> bool {
        *self != Self::default()
    }

    fn sources(&self) -> Sources {
        Sources::from_process(self.file.clone(), self.overrides.clone())
    }

    fn flags(&self) -> Flags<'_> {
        Flags {
            port: self.port,
            host: self.host.as_deref(),
            data_dir: self.data_dir.as_deref(),
            dev: self.dev,
            breakpoints: self.breakpoints,
            seed: self.seed.as_deref(),
            reseed: self.reseed,
            sasl_ssl: self.listeners.sasl_ssl.as_deref(),
            docker_port: self.listeners.docker_port,
            schema_registry: self.schema_registry,
            ..Flags::default()
        }
    }
}

/// What `main` does next.
#[derive(Debug)]
pub enum Action {
    /// Exit with this code.
    Exit(u8),
    /// Start a broker.
    Serve(Box<Config>),
}

/// Executes the arguments, of which the first is the program's name, except for starting a broker.
/// Output goes to `out`, errors to `err`.
pub fn run(
    arguments: impl IntoIterator<Item = OsString>,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Action {
    let arguments = by_name(arguments.into_iter().collect());
    if let Some(code) = ottla_tools::run_named(&arguments, out, err) {
        return Action::Exit(code);
    }
    let out = &mut UntilClosed(out);
    if arguments.first().is_some_and(|name| Path::new(name).ends_with("curl")) {
        return Action::Exit(curl::run(&arguments, out, err));
    }
    if let Some(help) = guidance::help(&arguments) {
        return Action::Exit(u8::from(write!(out, "{help}").is_err()));
    }
    if let Some(hint) = guidance::hint(&arguments) {
        let _ = writeln!(err, "{hint}");
        return Action::Exit(2);
    }
    let matches = Arguments::command().try_get_matches_from(&arguments);
    let (parsed, matches) = match matches.and_then(|it| Ok((Arguments::from_arg_matches(&it)?, it)))
    {
        Ok(parsed) => parsed,
        Err(mut refusal) => {
            let argument = refusal.get(ContextKind::InvalidArg).map(ToString::to_string);
            if refusal.kind() == ErrorKind::ValueValidation
                && argument.is_some_and(|it| it.starts_with("--override"))
            {
                // It can be a secret with a mistyped `=`.
                refusal.insert(ContextKind::InvalidValue, ContextValue::String("[hidden]".into()));
            }
            // For clap, help and version are errors, too, but belong to the standard output.
            let _ = match refusal.use_stderr() {
                true => write!(err, "{}", refusal.render()),
                false => write!(out, "{}", refusal.render()),
            };
            return Action::Exit(u8::try_from(refusal.exit_code()).unwrap_or(2));
        }
    };
    let repeated = match matches.subcommand_name() {
        Some("faults" | "wait") => shared_options::check(Arguments::command(), &arguments),
        _ => Ok(()),
    };
    match repeated.map_err(CommandError::from).and_then(|()| overrides::check(&matches)) {
        Ok(()) => execute(parsed, out, err),
        Err(error) => exit(Err(error), err),
    }
}

fn execute(arguments: Arguments, out: &mut UntilClosed<'_>, err: &mut dyn Write) -> Action {
    let done = match arguments.command {
        Some(Command::Cluster(arguments)) => cluster::run(&arguments, out),
        Some(Command::Completions { shell }) => {
            guidance::completions(shell, out).map(|()| 0).map_err(CommandError::from)
        }
        Some(Command::Config(arguments)) => config::run(arguments, out),
        Some(Command::CrashTest(arguments)) => Ok(crash_test::run(&arguments, out, err)),
        // `requests --follow` has to notice that its output is closed.
        Some(Command::Faults(arguments)) => Ok(faults::run(&arguments, out.0, err)),
        Some(Command::Healthcheck(arguments)) => healthcheck::run(arguments, out),
        Some(Command::Hints(arguments)) => Ok(hints::run(&arguments, out, err)),
        Some(Command::Report(arguments)) => Ok(wait::report(&arguments, out, err)),
        Some(Command::Run(arguments)) => Ok(run::run(&arguments, err)),
        Some(Command::Wait(arguments)) => Ok(wait::wait(arguments, out, err)),
        Some(Command::SchemaRegistry(arguments)) => registry::run(arguments),
        Some(Command::Stop(arguments)) => stop::stop(arguments, out),
        Some(Command::Tools) => tool_list::print(out).map(|()| 0).map_err(CommandError::from),
        Some(Command::Version) => {
            writeln!(out, "ottla {VERSION}").map(|()| 0).map_err(CommandError::from)
        }
        None => match serve::run(&arguments.serve, out, err) {
            Ok(action) => return action,
            Err(error) => Err(error),
        },
    };
    exit(done, err)
}

fn exit(done: Result<u8, CommandError>, err: &mut dyn Write) -> Action {
    match done {
        Ok(code) => Action::Exit(code),
        Err(error) => {
            // A value that is quoted may contain line breaks.
            let _ = writeln!(err, "{}", error.to_string().replace('\n', "\\n"));
            Action::Exit(if matches!(error, CommandError::Usage(_)) { 2 } else { 1 })
        }
    }
}

/// The arguments, if the program is linked to the name kafka-server-start, with its own name.
fn by_name(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if let Some(name) = arguments.first_mut()
        && Path::new(name).file_stem().is_some_and(|name| name == "kafka-server-start")
    {
        *name = "ottla".into();
    }
    arguments
}

/// An output whose reader may close it early, as `head` does. That is not an error; the rest is
/// discarded.
struct UntilClosed<'w>(&'w mut dyn Write);

impl Write for UntilClosed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(bytes.len()),
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Why a command failed, with a message for the user.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error(transparent)]
    Config(#[from] ottla_config::ConfigError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}")]
    Refused(String),
    /// The arguments do not fit together, in a way that clap cannot check.
    #[error("error: {0}")]
    Usage(String),
}

impl From<ottla_tools::Failure> for CommandError {
    fn from(failure: ottla_tools::Failure) -> Self {
        match failure {
            ottla_tools::Failure::Usage(reason) => Self::Usage(reason),
            failure => Self::Refused(failure.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ottla(arguments: &[&str]) -> (Action, String, String) {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let all = std::iter::once("ottla").chain(arguments.iter().copied()).map(OsString::from);
        let action = run(all, &mut out, &mut err);
        (action, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
    }

    #[test]
    fn a_malformed_override_is_not_repeated() {
        for command in [&[][..], &["config"], &["cluster"], &["run"]] {
            let (_, _, error) =
                ottla(&[command, &["--override", "ssl.key.password:s3cret"]].concat());
            assert!(error.contains("KEY=VALUE") && !error.contains("s3cret"), "{error}");
        }
    }

    fn code(action: &Action) -> Option<u8> {
        if let Action::Exit(code) = action { Some(*code) } else { None }
    }

    #[test]
    fn without_arguments_a_broker_is_started() {
        let (action, _, err) = ottla(&["--override", "num.partitions=5"]);
        let Action::Serve(config) = action else { panic!("{err}") };
        assert_eq!(config.get(ottla_config::keys::NUM_PARTITIONS), 5);
    }

    #[test]
    fn exit_codes_are_2_for_wrong_usage_and_1_for_a_failed_start() {
        for wrong in [
            "--no-such-flag",
            "--override novalue",
            "--localhost-port 9092",
            "config",
            "cluster --sasl-ssl a:b",
            "run --port 0 --override listeners=PLAINTEXT://:0 -- true",
        ] {
            let (action, _, err) = ottla(&Vec::from_iter(wrong.split(' ')));
            assert_eq!(code(&action), Some(2), "{wrong:?}");
            assert!(!err.is_empty());
        }
        let (action, _, err) = ottla(&["/no/such/file.properties"]);
        assert_eq!(code(&action), Some(1));
        assert!(err.contains("/no/such/file.properties"));
        let (action, _, err) = ottla(&["--override", "num.partitions=none"]);
        assert_eq!(code(&action), Some(1));
        assert_eq!(
            err,
            "--override: Invalid value none for configuration num.partitions: Not a number of type INT\n"
        );
        let (_, _, err) = ottla(&["--override", "num.partitions=1\nlog.dirs=/data"]);
        assert_eq!(err.lines().count(), 1, "{err}");
    }

    #[test]
    fn version_and_help_are_printed() {
        let (action, out, _) = ottla(&["--version"]);
        assert_eq!(code(&action), Some(0));
        assert!(out.starts_with("ottla "), "{out}");
        assert_eq!(ottla(&["version"]).1, out);
        let (action, out, _) = ottla(&["storage", "format", "--help"]);
        assert_eq!(code(&action), Some(0));
        assert!(out.contains("--ignore-formatted"), "{out}");
    }

    #[test]
    fn tools_have_help_in_the_usual_ways() {
        for (arguments, text) in [
            (&["help", "topics", "create"][..], "--replication-factor"),
            (&["topics", "--list", "-h"], "--replication-factor"),
            (&["help", "storage", "format"], "--ignore-formatted"),
            (&["help", "cluster"], "list-endpoints"),
            (&["help"], "console-consumer"),
            (&["completions", "bash"], "--from-beginning"),
            (&["completions", "zsh"], "--from-beginning"),
            (&["completions", "fish"], "from-beginning"),
        ] {
            let (action, out, err) = ottla(arguments);
            assert_eq!(code(&action), Some(0), "{arguments:?}: {err}");
            assert!(out.contains(text), "{arguments:?}: {out}");
        }
    }

    #[test]
    fn words_that_are_no_commands_get_a_hint() {
        for (arguments, hint) in [
            (&["topic"][..], "`ottla topics`"),
            (&["topic", "--list"], "`ottla topics`"),
            (&["kafka-topics.sh", "--list"], "`ottla topics`"),
            (&["consumer-group"], "`ottla consumer-groups`"),
            (&["verison"], "`ottla version`"),
            (&["reassign"], "`ottla reassign-partitions`"),
            (&["start"], "run `ottla` alone"),
        ] {
            let (action, _, err) = ottla(arguments);
            assert_eq!(code(&action), Some(2), "{arguments:?}");
            assert!(err.contains(hint), "{arguments:?}: {err}");
        }
    }

    #[test]
    fn a_setting_is_explained_by_any_of_its_names() {
        for (name, facts) in [
            ("num.partitions", &["int, at least 1", "Default: 1\n", "restart"][..]),
            ("KAFKA_NUM_IO_THREADS", &["num.io.threads (broker", "Effect:  none"]),
            ("min.insync.replicas", &["(broker setting)", "(topic setting)"]),
            ("listener.name.a.ssl.client.auth", &["required, requested, none"]),
            ("log.dirs", &["without a file ottla-data"]),
            ("super.users=User:a", &["semicolons"]),
        ] {
            let (action, out, _) = ottla(&["config", name]);
            assert_eq!(code(&action), Some(0), "{name}");
            assert!(facts.iter().all(|fact| out.contains(fact)), "{out}");
        }
        for (text, meant) in
            [("retention", "log.retention.ms"), ("num.partitons", "num.partitions")]
        {
            let (action, out, _) = ottla(&["config", text]);
            assert!(code(&action) == Some(1) && out.contains(meant), "{out}");
        }
        assert_eq!(code(&ottla(&["config", "log.dirs", "--override", "a=b"]).0), Some(2));
    }

    #[test]
    fn settings_are_printed_with_their_origin() {
        let (action, out, _) =
            ottla(&["config", "--print", "--override", "ssl.key.password=secret"]);
        assert_eq!(code(&action), Some(0));
        let line =
            |key: &str| out.lines().find(|line| line.starts_with(&format!("{key}="))).unwrap();
        assert!(line("num.partitions").ends_with("# default"));
        assert!(line("node.id").ends_with("# no file given"));
        assert!(line("ssl.key.password").starts_with("ssl.key.password=[hidden]"));
        assert!(line("ssl.key.password").contains("# --override"));
        assert!(!out.contains("=secret"));
    }

    #[test]
    fn a_closed_output_pipe_is_not_a_failure() {
        struct Closed;
        impl Write for Closed {
            fn write(&mut self, _: &[u8]) -> io::Result<usize> {
                Err(io::ErrorKind::BrokenPipe.into())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        for arguments in [&["config", "--print"][..], &["storage", "random-uuid"], &["--help"]] {
            let mut err = Vec::new();
            let all = std::iter::once(&"ottla").chain(arguments).map(OsString::from);
            let action = run(all, &mut Closed, &mut err);
            assert_eq!((code(&action), String::from_utf8(err).unwrap()), (Some(0), String::new()));
        }
    }

    #[test]
    fn random_ids_are_printed() {
        let (action, out, _) = ottla(&["storage", "random-uuid"]);
        assert_eq!(code(&action), Some(0));
        assert!(ottla_types::parse_uuid(out.trim()).is_some(), "{out}");
    }
}
