//! Tests the choice of a target with tables.

use std::assert_matches;

use super::*;
use crate::enclosing_run::TemporaryBroker;

const FILES: [(&str, &str); 11] = [
    ("shell", "export KAFKA_URL=team:1"),
    ("team", "bootstrap.servers=team:1,team:2\nsasl.password=p\nschema.registry.url=http://team"),
    ("open", "bootstrap.servers=open\nclient.id=c\nschema.registry.url=http://open"),
    ("login", "sasl.password=p"),
    ("local", "metadata.broker.list=127.0.0.1:1\nsasl.password=p"),
    ("tunnel", "bootstrap.servers=team:1\nsasl.password=p\nottla.address.map=team:1=localhost:2"),
    ("app", "group.id=g\nacks=1\nisolation.level=read_uncommitted\nlinger.ms=1"),
    ("typo", "bootstrap.server=team:1"),
    ("spring", "spring.kafka.bootstrap-servers=team:1"),
    ("both", "spring.kafka.bootstrap-servers=a:1\nbootstrap.servers=team:1"),
    ("insecure", "bootstrap.servers=team:1\nsecurity.protocoll=SSL"),
];

fn read(path: &Path, source: Source, spelling: Spelling) -> Result<Properties, Failure> {
    let file = FILES.iter().find(|(name, _)| path.file_stem().is_some_and(|it| it == *name));
    let (_, text) = file.ok_or_else(|| Failure::message("no such file"))?;
    Ok(crate::parse_properties(text, source, spelling))
}

/// Reads words such as `-b=a:1` for options, and `$servers=a:1` for variables.
fn inputs(line: &str) -> (Arguments, Environment) {
    let (mut arguments, mut env) = (Arguments::default(), Environment::default());
    for word in line.split_whitespace() {
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        let text = Some(value.to_owned());
        match name {
            "kafka" => arguments.is_kafka_tool = true,
            "schemas" => arguments.service = Service::Registry,
            "faults" => arguments.service = Service::Http,
            "-b" => arguments.servers = text,
            "-X" => arguments.settings.extend(text),
            "--controller" => arguments.controllers = text,
            "--file" => arguments.file = Some(value.into()),
            "--cluster" => (arguments.cluster, env.clusters) = (text, Some("clusters".into())),
            "--map" => arguments.map_address.extend(text),
            "--registry" => arguments.registry = text,
            "--url" => arguments.http = text,
            "$servers" => env.servers = text,
            "$file" => env.config = Some(value.into()),
            "$registry" => env.registry = text,
            "$url" => env.http = text,
            "container" => env.container_broker = text,
            "run" => enter_run(&mut env),
            _ => panic!("{word}"),
        }
    }
    (arguments, env)
}

/// Changes the variables as `ottla run` does for a broker without a registry.
fn enter_run(env: &mut Environment) {
    let (servers, http) = ("localhost:7".to_owned(), Some("http://localhost:8".to_owned()));
    (env.servers, env.http) = (Some(servers.clone()), http.clone());
    env.runs.push(Run {
        broker: TemporaryBroker { servers, registry: None, http, has_custom_security: false },
        outer_config: env.config.as_ref().map(|path| path.display().to_string()),
        outer_registry: env.registry.clone(),
    });
}

/// Returns the brokers, the registry, the HTTP address and the keys of the settings that are used.
fn outcome(line: &str) -> Result<String, Failure> {
    let (arguments, env) = inputs(line);
    let Target { brokers, settings, registry, http } = Target::new(&arguments, &env, &read)?;
    let addresses = [Some(brokers.value), registry.map(|it| it.value), http];
    let used = settings.into_iter().filter(|it| it.source != Source::Withheld);
    let keys = used.map(|it| it.key).filter(|key| key != REGISTRY_SETTING);
    Ok(Vec::from_iter(addresses.into_iter().flatten().chain(keys)).join(" "))
}

#[track_caller]
fn check(table: &[(&str, &str)]) {
    for (line, expected) in table {
        assert_eq!(outcome(line).map_err(|it| it.to_string()).as_deref(), Ok(*expected), "{line}");
    }
}

#[test]
fn options_beat_variables_which_beat_their_file_and_the_default() {
    check(&[
        ("", "localhost:9092"),
        ("container=localhost:29092", "localhost:29092"),
        ("$servers=a container=localhost:29092", "a:9092"),
        ("$servers=a:1 -b=b", "b:9092"),
        ("$servers= -b=b:1", "b:1"),
        ("kafka -b=b", "b"),
        ("kafka $servers=a:1 --controller=c:1", "c:1"),
        ("$servers=a:1 -X=bootstrap.servers=b:1", "b:1"),
        ("$file=open", "open:9092 http://open client.id"),
        ("$file=open $servers=a:1", "a:1 client.id"),
        ("$file=open $servers=open", "open:9092 http://open client.id"),
        ("--file=shell -b=b:1", "b:1 export"),
        ("--file=open $servers=a:1 $file=missing", "open:9092 http://open client.id"),
        ("--file=open -b=b:1", "b:1 http://open client.id"),
        ("--file=both", "team:1 spring.kafka.bootstrap-servers"),
    ]);
}

#[test]
fn only_addresses_that_the_user_names_are_part_of_the_target() {
    check(&[
        ("schemas $servers=a:1", "a:1"),
        ("faults $servers=a:1", "a:1"),
        ("-b=b:1 $registry=http://r", "b:1 http://r"),
        ("$registry=http://r --registry=http://s", "localhost:9092 http://s"),
        ("$registry=http://r $file=open", "open:9092 http://r client.id"),
        ("$registry=http://r --file=open", "open:9092 http://open client.id"),
        ("faults $servers=a:1 $url=u:1 $file=missing", "a:1 u:1"),
        ("faults $url=u:1 --url=v:1", "localhost:9092 v:1"),
        // These commands have no other use for `-b`, so it beats the variables.
        ("faults -b=b:1 $url=u:1", "b:1"),
        ("schemas -b=b:1 $registry=http://r", "b:1"),
        ("schemas -b=b:1 $file=open", "b:1 client.id"),
    ]);
}

#[test]
fn the_credentials_of_the_variables_file_go_only_to_its_servers() {
    check(&[
        ("$file=team", "team:1,team:2 http://team sasl.password"),
        ("$file=team -b=TEAM:2", "TEAM:2 http://team sasl.password"),
        ("$file=team -b=other:1", "other:1"),
        ("$file=team -b=team:3", "team:3"),
        ("$file=team $servers=other:1", "other:1"),
        ("$file=team -X=bootstrap.servers=other:1", "other:1"),
        ("kafka $file=team -b=other:1", "other:1"),
        ("kafka $file=team --controller=other:1", "other:1"),
        ("schemas $file=team $servers=other:1", "other:1"),
        ("--file=team -b=other:1", "other:1 http://team sasl.password"),
        ("$file=login -b=other:1", "other:1 sasl.password"),
        ("$file=local -b=localhost:1", "localhost:1 sasl.password"),
        ("$file=local -b=localhost:2", "localhost:2"),
        ("$file=tunnel -b=localhost:2", "localhost:2 sasl.password ottla.address.map"),
    ]);
}

#[test]
fn a_run_keeps_the_teams_cluster_and_its_own_broker_apart() {
    check(&[
        ("$file=open $registry=http://r run", "localhost:7 http://localhost:8"),
        ("$file=missing run", "localhost:7 http://localhost:8"),
        ("$file=team $registry=http://r run -b=team:1", "team:1 http://r sasl.password"),
        ("run $file=login", "localhost:7 http://localhost:8 sasl.password"),
        ("faults run $servers=a:1", "a:1"),
    ]);
}

#[test]
fn the_keys_of_an_application_count_only_on_the_command_line() {
    check(&[
        ("$file=app", "localhost:9092 linger.ms"),
        ("--file=app", "localhost:9092 linger.ms"),
        ("--file=app -X=acks=1", "localhost:9092 linger.ms acks"),
        ("kafka $file=app", "localhost:9092 linger.ms"),
        ("kafka --file=app", "localhost:9092 group.id acks isolation.level linger.ms"),
    ]);
}

#[test]
fn input_that_would_be_ignored_is_refused() {
    for (line, reason) in [
        ("-X=lingr.ms=1", "Did you mean linger.ms?"),
        ("-X=acks", "KEY=VALUE"),
        ("-b=a:1 -X=metadata.broker.list=b:1", "contradicts"),
        ("--registry=http://r -X=schema.registry.url=http://s", "contradicts"),
        ("--file=typo", "Write bootstrap.servers instead"),
        ("--file=shell", "has no bootstrap.servers"),
        ("$file=spring", "write bootstrap.servers"),
        ("kafka $file=typo", "Write bootstrap.servers instead"),
        ("--file=insecure -b=a:1", "Write security.protocol instead"),
        ("faults -b=a:1 --url=u:1", "-b would have no effect"),
        ("schemas -b=a:1 --registry=http://r", "-b would have no effect"),
    ] {
        let outcome = outcome(line);
        assert_matches!(&outcome, Err(Failure::Usage(it)) if it.contains(reason), "{outcome:?}");
    }
    assert!(outcome("$servers=").is_err());
    check(&[("kafka -b=a:1 --file=typo -X=lingr.ms=1", "a:1 bootstrap.server lingr.ms")]);
}

#[test]
fn a_named_cluster_takes_its_addresses_and_credentials_only_from_its_file() {
    let variables = "$servers=a:1 $file=login $registry=http://r $url=http://u";
    check(&[
        (&format!("--cluster=team {variables}"), "team:1,team:2 http://team sasl.password"),
        (&format!("--cluster=local {variables} run"), "127.0.0.1:1 sasl.password"),
        ("--cluster=open -X=linger.ms=1", "open:9092 http://open client.id linger.ms"),
    ]);
    for (line, reason) in [
        ("--cluster=team -b=a:1", "-b cannot be used"),
        ("--cluster=team --file=open", "--command-config cannot be used"),
        ("--cluster=team --registry=http://r", "--schema-registry cannot be used"),
        ("--cluster=team -X=bootstrap.servers=a:1", "-X bootstrap.servers cannot be used"),
        ("--cluster=team -X=sasl.password=p", "-X sasl.password cannot be used"),
        ("--cluster=login $servers=a:1", "has no bootstrap.servers"),
        ("--cluster=typo", "Write bootstrap.servers instead"),
        ("--cluster=missing", "Cannot use the cluster missing"),
        ("--cluster=../team", "the name of a cluster"),
        ("--cluster=", "the name of a cluster"),
    ] {
        let error = outcome(line).unwrap_err().to_string();
        assert!(error.contains(reason), "{line}: {error}");
    }
}
