//! Checks that all commands behave alike with `--help`, with a mistyped name, with `-b`, and without a
//! broker. The commands come from the program's own help, so a new command is covered at once.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use crate::tools::{Finished, finish, ottla};

/// The arguments that a command needs before it tries to connect. Other commands need none. The
/// first row that matches the end of the command's name applies.
const ARGUMENTS: &[(&str, &str)] = &[
    ("topics create", "t"),
    ("topics alter", "t -c retention.ms=1"),
    ("topics empty", "t"),
    ("topics delete", "t"),
    ("streams-groups reset-offsets", "g --input-topic t --to-earliest --dry-run"),
    ("streams-groups delete-offsets", "g --input-topic t"),
    ("groups reset-offsets", "g --topic t --to-earliest --dry-run"),
    ("groups delete-offsets", "g --topic t"),
    ("groups describe", "g"),
    ("groups delete", "g"),
    ("console-consumer", "--topic t"),
    ("console-share-consumer", "--topic t"),
    ("avro-console-producer", "--topic t --property value.schema.file=a.avsc"),
    ("json-schema-console-producer", "--topic t --property value.schema={}"),
    ("protobuf-console-producer", "--topic t --property value.schema.file=a.proto"),
    ("console-producer", "--topic t"),
    ("produce", "t"),
    ("consume", "t"),
    ("copy", "t u"),
    ("export", "folder"),
    ("apply", "seed"),
    ("acls", "--list"),
    ("client-metrics", "--list"),
    ("cluster unregister", "--id 1"),
    ("cluster unregister-controller", "--id 1"),
    ("configs", "--describe --topic t"),
    ("consumer-perf-test", "--topic t --num-records 1"),
    ("delegation-tokens", "--describe --command-config empty"),
    ("delete-records", "--offset-json-file offsets.json"),
    ("e2e-latency", "--topic t --num-records 1 --producer-acks 1 --record-size 1"),
    ("features", "describe"),
    ("leader-election", "--election-type preferred --all-topic-partitions"),
    ("log-dirs", "--describe"),
    ("metadata-quorum", "describe --status"),
    ("producer-perf-test", "--topic t --num-records 1 --record-size 1 --throughput 1"),
    ("reassign-partitions", "--list"),
    ("streams-application-reset", "--application-id a"),
    ("transactions", "list"),
    ("verifiable-consumer", "--topic t --group-id g"),
    ("verifiable-producer", "--topic t"),
    ("schemas", "list"),
    ("wait", "records t 1"),
    ("faults", "requests"),
];

/// The files that those arguments name, and the standard input of the commands.
const FILES: [(&str, &str); 6] = [
    ("empty", ""),
    ("seed/topics.txt", "t"),
    ("input", "{}\n"),
    ("a.avsc", r#"{"type": "record", "name": "A", "fields": []}"#),
    ("a.proto", "syntax = \"proto3\"; message A {}"),
    (
        "offsets.json",
        r#"{"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": 1}]}"#,
    ),
];

/// A command or a subcommand, such as `topics create`.
struct Listed {
    name: String,
    help: String,
}

impl Listed {
    fn has_option(&self, option: &str) -> bool {
        self.help
            .lines()
            .any(|line| line.starts_with("  ") && line.contains(&format!("{option} <")))
    }

    fn has_verbs(&self) -> bool {
        self.name == "topics" || self.name.ends_with("groups")
    }

    fn arguments(&self) -> &'static str {
        ARGUMENTS.iter().find(|(name, _)| self.name.ends_with(name)).map_or("", |(_, rest)| rest)
    }
}

fn run(line: &str) -> Finished {
    finish(&mut ottla(line), "")
}

/// Returns the names under those headings of a help text that list commands.
fn commands_in(help: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for section in help.split("\n\n") {
        let Some((heading, lines)) = section.trim_start().split_once('\n') else { continue };
        if heading == "Kafka's tools:" {
            names.extend(lines.split_whitespace());
        } else if heading.to_lowercase().ends_with("commands:") {
            let first_lines = lines.lines().filter(|line| !line.starts_with("   "));
            names.extend(first_lines.filter_map(|line| line.split_whitespace().next()));
        }
    }
    names.retain(|name| *name != "help");
    names
}

/// Returns all commands and subcommands below `parent`, which is empty for the program itself.
fn commands_below(parent: &str, help: &str) -> Vec<Listed> {
    let mut all = Vec::new();
    for word in commands_in(help) {
        let name = format!("{parent} {word}").trim_start().to_owned();
        let help = run(&format!("help {name}")).ok();
        all.extend(commands_below(&name, &help));
        all.push(Listed { name, help });
    }
    all
}

#[test]
fn all_commands_behave_alike() {
    let commands = commands_below("", &run("help").ok());
    for expected in ["produce", "topics create", "groups delete", "acls", "cluster cluster-id"] {
        assert!(commands.iter().any(|command| command.name == expected), "{expected} is missing");
    }
    let (closed, _reserved) = crate::closed_port();
    let closed = closed.to_string();
    let mut failed = Vec::new();
    // Producers and consumers wait a moment before they report a broker, so several run at once.
    for some in commands.chunks(12) {
        std::thread::scope(|scope| {
            let threads = Vec::from_iter(some.iter().map(|command| {
                scope.spawn(|| {
                    check_help(command);
                    check_mistyped_name(command);
                    check_without_broker(command, &closed);
                })
            }));
            for (command, thread) in some.iter().zip(threads) {
                if thread.join().is_err() {
                    failed.push(&command.name);
                }
            }
        });
    }
    assert!(failed.is_empty(), "these commands differ, as printed above: {failed:?}");
}

fn check_help(command: &Listed) {
    let Listed { name, help } = command;
    let done = run(&format!("{name} --help"));
    // As in Kafka, the tools that have only options print their help as an error.
    let text = if done.code == Some(0) { done.out } else { done.err };
    assert!(
        text.replace("ottla.exe", "ottla").contains(&format!("Usage: ottla {name}")),
        "{name}: {text}"
    );
    if command.has_option("--bootstrap-server") {
        assert!(
            help.contains("-b, --bootstrap-server") && text.contains("-b, --bootstrap-server"),
            "{name}: {text}"
        );
    }
    let parent = name.split(' ').next().unwrap();
    if parent == "topics" || parent.ends_with("groups") {
        assert_eq!(done.code, Some(0), "{name}");
        assert_eq!(text.replace("ottla.exe", "ottla"), *help, "{name}");
        let verb = name.split_once(' ').map_or("", |(_, verb)| verb);
        let examples = help.split_once("Examples:\n").map_or("", |(_, examples)| examples);
        assert!(examples.lines().next().is_some_and(|line| line.contains(verb)), "{name}: {help}");
        assert!(help.lines().count() <= 47, "{name} has a long help: {help}");
    }
}

fn check_mistyped_name(command: &Listed) {
    let name = &command.name;
    let done = run(&format!("{name}x"));
    assert!(matches!(done.code, Some(1 | 2)) && done.out.is_empty(), "{name}x: {done:?}");
    let word = name.rsplit(' ').next().unwrap();
    let is_suggested =
        [format!("'{word}'"), format!("`ottla {word}`")].iter().any(|text| done.err.contains(text));
    assert!(is_suggested, "{name}x: {done:?}");
}

/// The command must name the address at once, and say what to do about it.
fn check_without_broker(command: &Listed, closed: &str) {
    let (name, arguments) = (&command.name, command.arguments());
    // The subcommands of these three share the code that connects, so one of each is enough.
    let is_covered = ["schemas ", "wait ", "faults "].iter().any(|parent| name.starts_with(parent));
    if command.has_verbs() || is_covered {
        return;
    }
    let (line, advice) = if name == "healthcheck" {
        // Its callers want only the result.
        (format!("{name} -b {closed}"), "")
    } else if name.ends_with("-console-producer") {
        // These need the schema registry before they need a broker.
        (format!("{name} -b {closed} {arguments}"), "schema.registry.url")
    } else if command.has_option("--bootstrap-server") {
        (format!("{name} -b {closed} {arguments}"), "`ottla --dev`, or name one with -b")
    } else {
        return;
    };
    let mut process = ottla(&line);
    process.env("OTTLA_SCHEMA_REGISTRY", format!("http://{closed}"));
    let errors =
        errors_until(&mut process, &|errors| errors.contains(closed) && errors.contains(advice));
    assert!(
        errors.contains(closed) && errors.contains(advice),
        "`ottla {line}` printed this. Does it need a row in ARGUMENTS?\n{errors}"
    );
}

/// Returns the standard error of a command up to the line with which it is complete, or all of it.
/// Most commands would go on to retry for a minute.
fn errors_until(command: &mut Command, is_complete: &dyn Fn(&str) -> bool) -> String {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("seed")).unwrap();
    for (name, text) in FILES {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let input = std::fs::File::open(directory.path().join("input")).unwrap();
    command.current_dir(&directory).stdin(input).stdout(Stdio::null());
    let mut process = command.stderr(Stdio::piped()).spawn().unwrap();
    let stderr = BufReader::new(process.stderr.take().unwrap());
    let (sender, lines) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        stderr.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    let mut errors = String::new();
    while !is_complete(&errors)
        && let Ok(line) = lines.recv_timeout(crate::PATIENCE)
    {
        errors += &(line + "\n");
    }
    let _ = process.kill();
    process.wait().unwrap();
    errors
}

#[test]
fn a_command_that_waits_for_a_broker_says_so_and_then_fails() {
    let (closed, _reserved) = crate::closed_port();
    let done = run(&format!("topics list -b {closed} -X default.api.timeout.ms=1000"));
    // A machine that stalls for the whole second has no time to retry.
    if !done.err.contains("Timed out: ") {
        done.fails(1, "Retrying for up to 1 s. Start a broker with `ottla --dev`");
    }
    done.fails(1, "Error: Timed out");
}

#[test]
fn a_word_that_is_neither_a_command_nor_a_file_gets_advice() {
    for (line, advice) in [
        ("down", "`ottla stop`"),
        ("down --dev", "Ctrl-C"),
        ("ui", "http://localhost:9404"),
        ("brokers", "`ottla status`"),
        ("list", "`ottla topics list`"),
        ("xyzzy", "`ottla help`"),
        ("statu", "`ottla status`"),
        ("topcs", "`ottla topics`"),
        ("start", "run `ottla` alone"),
        ("kafka-", "`ottla help`"),
    ] {
        run(line).fails(2, advice);
    }
    assert_eq!(run("help groups create").ok(), run("help groups").ok());
    run("missing.properties").fails(1, "missing.properties");
}
