//! The flags of a single node, for people and for test libraries.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

const FIXTURE: [&str; 4] = ["--port=0", "--temporary", "--json", "--stop-with-stdin"];

/// Those that start nodes.
const COMMANDS: &[&[&str]] = if cfg!(windows) { &[&[]] } else { &[&[], &["cluster", "--nodes=1"]] };

/// What an application under test can have.
const VARIABLES: [(&str, &str); 4] = [
    ("KAFKA_COMPRESSION_TYPE", "none"),
    ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://127.0.0.1:1"),
    ("KAFKA_NUM_PARTITIONS", "7"),
    ("RUST_LOG", "off"),
];

fn ottla(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// The exit code, output and errors of a process that ends while its input is open.
fn ended(command: &mut Command) -> (Option<i32>, String, String) {
    let mut process = command.spawn().unwrap();
    let _open = process.stdin.take();
    let done = process.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (done.status.code(), text(done.stdout), text(done.stderr))
}

/// The output up to the line with this text.
fn read_until(process: &mut Child, last: &str) -> String {
    let mut reader = BufReader::new(process.stdout.as_mut().unwrap());
    let mut text = String::new();
    while !text.contains(last) {
        assert_ne!(reader.read_line(&mut text).unwrap(), 0, "{text}");
    }
    text
}

fn describe_topics(servers: &str) -> String {
    ended(&mut ottla(&["topics", "--describe", "--bootstrap-server", servers])).1
}

#[test]
fn a_node_and_a_cluster_keep_the_contract_of_test_libraries() {
    let settings = ["--override=ottla.create.topics=t", "--override=ottla.faults.enable=true"];
    for command in COMMANDS {
        let mut process =
            ottla(command).args(FIXTURE).args(settings).envs(VARIABLES).spawn().unwrap();
        let ready: Value = serde_json::from_str(&read_until(&mut process, "\n")).unwrap();
        let field = |name: &str| ready[name].as_str().unwrap();
        assert!(describe_topics(field("bootstrap_servers")).contains("PartitionCount: 1"));
        assert_eq!(
            ended(&mut ottla(&["faults", "requests", "--url", field("control")])).0,
            Some(0)
        );
        assert!(Path::new(field("directory")).exists());

        let done = process.wait_with_output().unwrap();
        assert_eq!((done.status.code(), done.stdout.len()), (Some(0), 0));
        assert!(String::from_utf8(done.stderr).unwrap().contains("KAFKA_COMPRESSION_TYPE"));
        assert!(!Path::new(field("directory")).exists());
    }
}

#[test]
fn the_json_log_names_each_module_without_its_crate() {
    let mut broker = ottla(&["--port=0", "--temporary", "--stop-with-stdin"]);
    broker.args(["--override=ottla.faults.enable=true", "--json"]);
    let mut process =
        broker.env("OTTLA_LOG_FORMAT", "json").env("RUST_LOG", "info").spawn().unwrap();
    let ready: Value = serde_json::from_str(&read_until(&mut process, "\n")).unwrap();
    let reset = ["faults", "reset", "--url", ready["control"].as_str().unwrap()];
    assert_eq!(ended(&mut ottla(&reset)).0, Some(0));
    assert_eq!(ended(ottla(&reset).arg("--keep-topics")).0, Some(0));

    let log = String::from_utf8(process.wait_with_output().unwrap().stderr).unwrap();
    for (message, target) in [
        ("Resetting the cluster on demand", "ottla::broker::faults::handle::actions"),
        ("Reset to the topics at start", "ottla::broker::reset::topics"),
        ("Emptied all topics", "ottla::broker::reset::keep_topics"),
    ] {
        let line = log.lines().find(|line| line.contains(message)).expect(&log);
        assert_eq!(serde_json::from_str::<Value>(line).unwrap()["target"], target);
    }
}

#[test]
fn a_chosen_directory_is_never_called_temporary() {
    let data = tempfile::tempdir().unwrap();
    let chosen = format!("--override=log.dirs={}", data.path().display());
    for settings in [&[][..], &[&chosen]] {
        let mut process = ottla(&FIXTURE).args(settings).spawn().unwrap();
        let ready: Value = serde_json::from_str(&read_until(&mut process, "\n")).unwrap();
        assert_eq!(ready["temporary_directory"] == ready["directory"], settings.is_empty());
        process.wait().unwrap();
    }
}

#[test]
fn a_stop_during_the_start_leaves_no_data() {
    let temporary = tempfile::tempdir().unwrap();
    let without_json = ["--port=0", "--temporary", "--stop-with-stdin"];
    for flags in [&FIXTURE[..], &without_json].repeat(5) {
        let mut command = ottla(flags);
        command.env("TMPDIR", temporary.path()).env("TMP", temporary.path()).stdin(Stdio::null());
        assert!(command.output().unwrap().status.success());
        assert_eq!(temporary.path().read_dir().unwrap().count(), 0);
    }
}

#[test]
fn a_failed_start_gives_its_reason_and_leaves_no_data() {
    let temporary = tempfile::tempdir().unwrap();
    for command in COMMANDS {
        let mut command = ottla(command);
        command.args(FIXTURE).arg("--override=ottla.create.topics=orders:1:5");
        command.env("TMPDIR", temporary.path()).env("TMP", temporary.path());
        let (code, out, errors) = ended(command.envs(VARIABLES));
        assert_eq!((code, &*out), (Some(1), ""));
        assert!(errors.contains("topic orders cannot"), "{errors}");
        assert_eq!(temporary.path().read_dir().unwrap().count(), 0);
    }
}

#[test]
fn two_flags_start_a_broker_that_says_where_it_is() {
    // Somebody else may have it already.
    let _usual_web_ui = TcpListener::bind("127.0.0.1:9404");
    let data = tempfile::tempdir().unwrap();
    let directory = data.path().to_str().unwrap();
    for topics in ["--override=ottla.create.topics=kept", "--override=ottla.create.topics="] {
        let port = crate::reserved_address().port().to_string();
        let flags = ["--port", &port, "--data-dir", directory, "--stop-with-stdin", topics];
        let mut process = ottla(&flags).env_remove("RUST_LOG").spawn().unwrap();
        let log = read_until(&mut process, "Web UI at");
        let (_, banner) = log.split_once(concat!("Ottla ", env!("CARGO_PKG_VERSION"))).unwrap();
        let address = format!("localhost:{port}");
        assert!(banner.contains(&address) && banner.contains(directory), "{banner}");
        let web_ui = banner.split_once("http://").unwrap().1.split(' ').next().unwrap();
        assert!(web_ui.starts_with("127.0.0.1:") && TcpStream::connect(web_ui).is_ok());
        assert!(describe_topics(&address).contains("Topic: kept"));

        for taken in [["--port=0", "--data-dir", directory], ["--port", &port, "--temporary"]] {
            let (code, log, _) = ended(ottla(&taken).env_remove("RUST_LOG"));
            assert!(code == Some(1) && log.contains("start a second one with --port"), "{log}");
        }
        assert!(process.wait().unwrap().success());
    }
}

#[test]
fn a_start_waits_for_the_port_and_the_lock_of_a_process_that_is_ending() {
    let (data, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let port = crate::reserved_address().port().to_string();
    let start = |directory: &Path| {
        let mut command = ottla(&["--port", &port, "--stop-with-stdin"]);
        command
            .env("KAFKA_TELL", "me")
            .arg("--data-dir")
            .arg(directory)
            .env_remove("RUST_LOG")
            .spawn()
            .unwrap()
    };
    let mut running = start(data.path());
    read_until(&mut running, "Web UI at");
    for directory in [data.path(), other.path()] {
        let mut next = start(directory);
        // The warning comes before it takes anything.
        read_until(&mut next, "tell");
        std::thread::sleep(std::time::Duration::from_millis(200));
        running.kill().unwrap();
        running.wait().unwrap();
        read_until(&mut next, "Web UI at");
        running = next;
    }
    assert!(running.wait().unwrap().success());
}

#[test]
#[cfg(unix)]
fn a_cluster_ends_if_a_port_is_taken_or_one_node_does_not_start() {
    let data = tempfile::tempdir().unwrap();
    let directory = data.path().to_str().unwrap();
    // The other nodes take the following ports. Below the ephemeral range, no other test gets those.
    let mut ports = (20_000..21_000).step_by(3);
    let taken = ports.find_map(|port| TcpListener::bind(("127.0.0.1", port)).ok()).unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let cluster = || ottla(&["cluster", "--stop-with-stdin", "--data-dir", directory]);

    let (code, _, errors) = ended(cluster().args(["--port", &port]));
    assert!(code == Some(1) && errors.contains(&format!("in use: localhost:{port}")), "{errors}");
    assert_eq!(data.path().read_dir().unwrap().count(), 0);

    let http = format!("--override=ottla.http.listener=127.0.0.1:{port}");
    let (code, out, _) = ended(cluster().args(["--port=0", &http]));
    assert!(code == Some(1) && out.contains("node 1 has ended"), "{out}");
}

#[test]
fn a_directory_of_something_else_is_refused_unchanged() {
    for (command, file, reason) in [
        (&[][..], "node-1.properties", "ottla cluster"),
        (&[], "notes", "empty directory"),
        (&["cluster"], "meta.properties", if cfg!(unix) { "single broker" } else { "Windows" }),
    ] {
        let data = tempfile::tempdir().unwrap();
        std::fs::create_dir(data.path().join("photos-2024")).unwrap();
        std::fs::write(data.path().join(file), "").unwrap();
        let mut command = ottla(command);
        command.args(["--port=0", "--data-dir"]).arg(data.path()).env_remove("RUST_LOG");
        let (code, out, errors) = ended(&mut command);
        assert!(code == Some(1) && (out + &errors).contains(reason), "{errors}");
        assert_eq!(data.path().read_dir().unwrap().count(), 2);
    }
}

#[test]
fn the_default_http_listener_shows_no_metrics_to_strangers() {
    let secured = [
        "--override=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--override=allow.everyone.if.no.acl.found=true",
    ];
    for (settings, host, is_served) in [
        (&[][..], "localhost", true),
        (&[], "example.com", false),
        (&[], "a-printer.local", false),
        (&secured, "localhost", false),
    ] {
        let mut process = ottla(&FIXTURE).args(settings).spawn().unwrap();
        let ready: Value = serde_json::from_str(&read_until(&mut process, "\n")).unwrap();
        let mut stream = TcpStream::connect(ready["nodes"][0]["http"].as_str().unwrap()).unwrap();
        write!(stream, "GET /metrics HTTP/1.1\r\nHost: {host}\r\n\r\n").unwrap();
        let status = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert_eq!(status.contains("200"), is_served, "{host} {settings:?}: {status}");
        process.wait().unwrap();
    }
}

#[test]
fn a_test_can_refer_to_a_variable_and_learns_of_misspelt_keys() {
    let settings = [
        "--override=config.providers=env",
        "--override=config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "--override=ottla.create.topics=${env:KAFKA_TOPIC}",
        "--override=num.partitons=3",
    ];
    for command in COMMANDS {
        let mut process = ottla(command)
            .args(FIXTURE)
            .args(settings)
            .env("KAFKA_TOPIC", "orders")
            .spawn()
            .unwrap();
        let ready: Value = serde_json::from_str(&read_until(&mut process, "\n")).unwrap();
        assert!(ready["warnings"].to_string().contains("did you mean num.partitions"), "{ready}");
        assert!(describe_topics(ready["bootstrap_servers"].as_str().unwrap()).contains("orders"));
        process.wait().unwrap();
    }
}
