//! What the test harness prints about a `TestBroker`, and the options that involve files.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use ottla::{TestBroker, Wait};

const NAME: &str = "test_broker::only_a_failing_test_shows_what_its_broker_saw";
/// Set for the test that this one starts.
const VARIABLE: &str = "OTTLA_TEST_OUTCOME";

#[test]
fn only_a_failing_test_shows_what_its_broker_saw() {
    if let Ok(outcome) = std::env::var(VARIABLE) {
        let kafka = TestBroker::builder().setting("ottla.create.topics", "prices:1:1:compact");
        let kafka = kafka.start().unwrap();
        make_mistakes(kafka.bootstrap_servers());
        assert!(kafka.hints()[0].contains("uses TLS"));
        assert_eq!(outcome, "pass");
        return;
    }
    let run = |outcome| {
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args(["--exact", NAME]).env(VARIABLE, outcome).env_remove("RUST_TEST_NOCAPTURE");
        let output = test.output().unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    };
    let (has_passed, output) = run("fail");
    for line in
        ["ottla: Hint: A client", "without key in topic partition prices-0", "ottla: WARN Closing"]
    {
        assert!(!has_passed && output.contains(line), "{line}: {output}");
    }
    let (has_passed, output) = run("pass");
    assert!(has_passed && output.contains("1 passed") && !output.contains("ottla:"), "{output}");
}

#[test]
fn sasl_ssl_comes_with_client_settings_and_a_cluster_refuses_it() {
    let builder = TestBroker::builder().sasl_ssl("app:secret").topic("orders", 1);
    let kafka = builder.clone().start().unwrap();
    let file = kafka.sasl_ssl().java_file.to_str().unwrap();
    let words = ["ottla", "topics", "--list", "--command-config", file];
    let mut out = Vec::new();
    ottla::command_line::run(words.map(Into::into), &mut out, &mut io::sink());
    assert_eq!(out, b"orders\n");
    assert!(builder.start_cluster(3).unwrap_err().to_string().contains("single broker"));
}

#[tokio::test]
async fn a_seed_is_there_after_the_start_and_after_a_reset() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name, text| std::fs::write(folder.path().join(name), text).unwrap();
    std::fs::create_dir(folder.path().join("records")).unwrap();
    write("topics.txt", "orders:3\n");
    write("records/orders.jsonl", r#"{"key":"a","value":"b"}"#);
    let kafka = TestBroker::builder().seed(&folder).start().unwrap();
    kafka.wait(Wait::for_records("orders", 1)).await.unwrap();
    kafka.faults().reset().await.unwrap();
    kafka.wait(Wait::for_records("orders", 1)).await.unwrap();
}

fn make_mistakes(address: &str) {
    let mut tls = TcpStream::connect(address).unwrap();
    tls.write_all(&[0x16, 3, 1, 2]).unwrap();
    tls.read_to_end(&mut Vec::new()).unwrap();
    let words = format!(
        "ottla verifiable-producer --bootstrap-server {address} --topic prices --max-messages 1"
    );
    ottla::command_line::run(words.split(' ').map(Into::into), &mut io::sink(), &mut io::sink());
}
