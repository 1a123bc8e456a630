//! The commands with a file of client settings that was written for an application.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};

use crate::tools::{Finished, Tools, finish, ottla};

/// The value of the `Authorization` header for `app:secret`.
const APP_CREDENTIALS: &str = "Basic YXBwOnNlY3JldA==";
const NO_SUBJECT: &str = r#"{"error_code": 40401, "message": "Subject not found."}"#;

/// Runs a command with these settings in the file that `OTTLA_COMMAND_CONFIG` names.
pub fn with_file(command: &mut Command, settings: &str, input: &str) -> Finished {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, settings).unwrap();
    finish(command.env("OTTLA_COMMAND_CONFIG", file.path()), input)
}

/// Returns the only line on stderr.
#[track_caller]
fn only_note(done: &Finished) -> &str {
    assert!(done.code == Some(0) && done.err.lines().count() == 1, "{done:?}");
    &done.err
}

/// An empty schema registry that also issues OAuth tokens, and records how clients authenticate.
struct MockRegistry {
    address: SocketAddr,
    url: String,
    authorizations: Receiver<String>,
}

impl MockRegistry {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, authorizations) = channel();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                Self::respond(&stream.unwrap(), &sender);
            }
        });
        Self { address, url: format!("http://{address}"), authorizations }
    }

    fn respond(mut stream: &TcpStream, authorizations: &Sender<String>) {
        let mut reader = BufReader::new(stream);
        let lines = (&mut reader).lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
        let length = header("content-length: ").map_or(0, |text| text.parse().unwrap());
        reader.read_exact(&mut vec![0; length]).unwrap();
        let body = if header("POST /token ").is_some() {
            r#"{"access_token": "issued", "expires_in": 3600}"#
        } else {
            let _ = authorizations.send(header("authorization: ").unwrap_or("none").to_owned());
            if header("GET /subjects/").is_some() { NO_SUBJECT } else { "[]" }
        };
        let length = body.len();
        let status = if header("GET /subjects/").is_some() { "404 Not Found" } else { "200 OK" };
        let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}");
        let _ = write!(stream, "{head}\r\n\r\n{body}");
    }

    /// Returns the `Authorization` header that all requests since the last call had, or "none".
    #[track_caller]
    fn authorization(&self) -> String {
        let mut all = Vec::from_iter(self.authorizations.try_iter());
        all.dedup();
        assert_eq!(all.len(), 1, "{all:?}");
        all.remove(0)
    }
}

fn list_schemas(options: &str) -> Command {
    let mut command = ottla(&format!("schemas list {options}"));
    command.env_remove("OTTLA_SCHEMA_REGISTRY");
    command
}

#[test]
fn the_credentials_in_a_file_go_only_to_the_registry_that_it_names() {
    let [team, other] = [MockRegistry::start(), MockRegistry::start()];
    let option = format!("--schema-registry {}", other.url);
    for (credentials, header) in [
        ("basic.auth.user.info=app:secret", APP_CREDENTIALS),
        ("schema.registry.bearer.auth.token=secret", "Bearer secret"),
    ] {
        let file = format!("schema.registry.url={}\n{credentials}", team.url);
        let mut with_variable = list_schemas("");
        with_variable.env("OTTLA_SCHEMA_REGISTRY", &other.url);
        for mut command in [
            list_schemas(&option),
            list_schemas(&format!("{option},{}", team.url)),
            list_schemas(&format!("-X schema.registry.url={}", other.url)),
            with_variable,
        ] {
            let done = with_file(&mut command, &file, "");
            assert_eq!(other.authorization(), "none", "{command:?}");
            assert!(only_note(&done).contains("are not sent") && !done.err.contains("secret"));
        }
        let same_server = format!("--schema-registry {}/contexts/.test/", team.url);
        for options in ["", &same_server] {
            assert_eq!(with_file(&mut list_schemas(options), &file, "").err, "");
            assert_eq!(team.authorization(), header);
        }
        let without_scheme = format!("schema.registry.url={}\n{credentials}", team.address);
        assert_eq!(with_file(&mut list_schemas(&same_server), &without_scheme, "").err, "");
        assert_eq!(team.authorization(), header);
        let typed = format!("{option} -X basic.auth.user.info=me:mine");
        with_file(&mut list_schemas(&typed), &file, "").ok();
        assert_eq!(other.authorization(), "Basic bWU6bWluZQ==");
        // A file that names no registry is meant for any.
        assert_eq!(with_file(&mut list_schemas(&option), credentials, "").err, "");
        assert_eq!(other.authorization(), header);
    }
}

#[test]
fn plain_records_get_no_warning_about_the_credentials_for_a_registry() {
    let (tools, other) = (Tools::with_topic(), MockRegistry::start());
    let file = "schema.registry.url=https://team.example\nbasic.auth.user.info=app:secret";
    let mut command = tools.command("produce t");
    assert_eq!(with_file(command.env("OTTLA_SCHEMA_REGISTRY", &other.url), file, "a\n").err, "");
    assert_eq!(other.authorization(), "none");
}

#[test]
fn a_registry_inherits_the_password_or_the_token_of_the_brokers() {
    let registry = MockRegistry::start();
    let jaas = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
                username='app' password='secret';";
    let oauth = format!(
        "bearer.auth.credentials.source=sasl_oauthbearer_inherit\nsasl.mechanisms=oauthbearer\n\
         sasl.oauthbearer.method=OIDC\nsasl.oauthbearer.token.endpoint.url={}/token\n\
         sasl.oauthbearer.client.id=app\nsasl.oauthbearer.client.secret=secret",
        registry.address
    );
    let inherit = "basic.auth.credentials.source=SASL_INHERIT";
    for (settings, header) in [
        (format!("{inherit}\nsasl.username=app\nsasl.password=secret"), APP_CREDENTIALS),
        (format!("{inherit}\n{jaas}"), APP_CREDENTIALS),
        (oauth, "Bearer issued"),
    ] {
        let url = &registry.url;
        let file =
            format!("schema.registry.url={url}\nsecurity.protocol=sasl_plaintext\n{settings}");
        let done = with_file(&mut list_schemas(""), &file, "");
        assert_eq!((done.code, &*done.err), (Some(0), ""));
        assert_eq!(registry.authorization(), header);
    }
    let file = format!("schema.registry.url={}\n{inherit}", registry.url);
    with_file(&mut list_schemas(""), &file, "").fails(1, "SASL_INHERIT needs");
}

#[test]
fn a_file_cannot_make_a_backup_empty() {
    let tools = Tools::with_topic();
    tools.run("produce t", "a\n").ok();
    for value in ["latest", "LARGEST", "none"] {
        let file = format!("auto.offset.reset={value}");
        let done = with_file(&mut tools.command("consume t -e"), &file, "");
        assert_eq!((&*done.out, &*done.err), ("a\n", ""), "{value}");
    }
    for options in ["-X auto.offset.reset=latest", "--offset end"] {
        let mut command = tools.command(&format!("consume t -e {options}"));
        let done = with_file(&mut command, "auto.offset.reset=latest", "");
        done.fails(2, "cannot hold a record");
    }
}

#[test]
fn the_keys_of_an_application_are_ignored_in_its_file() {
    let tools = Tools::with_topic();
    let file = tempfile::NamedTempFile::new().unwrap();
    let settings = "group.id=shop\ngroup.instance.id=a\nacks=0\nenable.idempotence=true\nretries=x\n\
                    delivery.timeout.ms=x\nauto.offset.reset=latest\nenable.auto.commit=false\n\
                    isolation.level=x";
    std::fs::write(&file, settings).unwrap();
    for (line, out) in [
        ("produce t", ""),
        ("consume t -e", "a\n"),
        ("consume t -e -g mine", "a\n"),
        ("consume t -e -g mine", ""),
    ] {
        let done = finish(tools.command(line).arg("--command-config").arg(file.path()), "a\n");
        assert_eq!((done.code, &*done.out, &*done.err), (Some(0), out, ""), "{line}");
    }
    assert_eq!(tools.out("consumer-groups --list"), "mine\n");
}

#[test]
fn unused_settings_get_a_warning_only_if_they_are_unknown_typed_or_about_security() {
    let tools = Tools::with_topic();
    let registry = MockRegistry::start();
    // Apart from TLS and SASL, the first two lines are from Confluent Cloud's standard file.
    let file = format!(
        "client.dns.lookup=use_all_dns_ips\nsession.timeout.ms=45000\nacks=all\nclient.id=shop\n\
         schema.registry.url={}\nbasic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=a:b\n\
         socket.keepalive.enable=true\nauto.register.schemas=false\nconsumer.max.poll.records=1\n",
        registry.url
    );
    let run = |line: &str, more: &str| {
        let mut command = tools.command(line);
        with_file(command.env_remove("OTTLA_SCHEMA_REGISTRY"), &format!("{file}{more}"), "a\n")
    };
    for (line, more) in [
        ("topics --list", "group.id=shop"),
        ("produce t", "group.id=shop"),
        ("schemas list", "group.id=shop"),
        ("consume t -e", ""),
        ("console-consumer --topic t --from-beginning --max-messages 1", ""),
    ] {
        let done = run(line, more);
        assert!(done.code == Some(0) && !done.err.contains("Warning"), "{line}: {done:?}");
    }
    for (line, more, key) in [
        ("topics --list", "lingr.ms=1", "lingr.ms"),
        ("topics --list", "ssl.truststore.location=ca.pem", "ssl.truststore.location"),
        ("consume t -e -X acks=all", "", "acks"),
    ] {
        let label = if line.contains("--list") { "Warning" } else { "Note" };
        let expected = format!("{label}: the setting {key} has no effect.\n");
        assert_eq!(run(line, more).err, expected);
    }
}

#[test]
fn the_values_that_librdkafka_accepts_work() {
    let tools = Tools::with_topic();
    let settings = [
        "linger.ms=0.5",
        "enable.idempotence=1",
        "delivery.timeout.ms=0",
        "compression.codec=ZSTD",
        "auto.offset.reset=EARLIEST",
        "enable.auto.commit=T",
        "partition.assignment.strategy=RoundRobin",
    ];
    for setting in settings {
        for line in ["produce t", "consume t -e -g g"] {
            let done = with_file(&mut tools.command(line), setting, "a\n");
            assert_eq!((done.code, &*done.err), (Some(0), ""), "{line} with {setting}");
        }
    }
    assert_eq!(tools.out("consume t -e"), "a\n".repeat(settings.len()));
}
