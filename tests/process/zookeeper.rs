//! Brokers with the properties files of a stack with ZooKeeper. `compat-tests/run zookeeper` has a
//! real one, and data of real Kafka.

use ottla_zookeeper::mock::ZooKeeper;

use super::*;

fn spawn(data: &TempDir) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.arg(data.path().join("server.properties")).stdout(Stdio::piped()).spawn().unwrap()
}

fn broker(id: i32, zookeeper: &str) -> Server {
    let data = tempfile::tempdir().unwrap();
    let address = reserved_address();
    let settings = format!(
        "broker.id={id}\nzookeeper.connect={zookeeper}\nlisteners=PLAINTEXT://{address}\n\
         zookeeper.connection.timeout.ms=60000\noffsets.topic.num.partitions=1\nlog.dirs={}/logs",
        data.path().to_str().unwrap().replace('\\', "/")
    );
    std::fs::write(data.path().join("server.properties"), settings).unwrap();
    Server { process: spawn(&data), address, data }
}

fn wait_for_start(server: &mut Server) {
    let mut log = String::new();
    let mut output = BufReader::new(server.process.stdout.take().unwrap());
    while !log.contains("Kafka Server started") {
        assert!(output.read_line(&mut log).unwrap() > 0, "{log}");
    }
}

fn run(arguments: &str) {
    let done =
        Command::new(env!("CARGO_BIN_EXE_ottla")).args(arguments.split(' ')).output().unwrap();
    assert!(done.status.success(), "{done:?}");
}

#[test]
fn brokers_meet_in_zookeeper_and_go_on_without_it() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let at = runtime.block_on(ZooKeeper::default().listen()).unwrap() + "/kafka";
    run(&format!(
        "configs --zookeeper {at} --alter --user a --add-config SCRAM-SHA-256=[password=b]"
    ));
    let mut servers = [1, 2, 3].map(|id| broker(id, &at));
    servers.iter_mut().for_each(wait_for_start);
    run(&format!("topics --zookeeper={at} --create --topic orders --replication-factor 3"));
    assert!(servers[0].tool("configs", "--describe --user a").contains("SCRAM-SHA-256"));
    let begun = Instant::now();
    while servers[0].tool("metadata-quorum", "describe --replication").contains("Observer") {
        assert!(begun.elapsed() < PATIENCE);
    }

    drop(runtime);
    for server in &mut servers {
        server.process.kill().unwrap();
        server.process.wait().unwrap();
    }
    let majority = &mut servers[1..];
    majority.iter_mut().for_each(|server| server.process = spawn(&server.data));
    majority.iter_mut().for_each(wait_for_start);
    assert_eq!(majority[0].tool("topics", "--list"), "orders\n");
}

#[test]
fn a_single_broker_serves_no_requests_of_controllers() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut server = broker(1, &runtime.block_on(ZooKeeper::default().listen()).unwrap());
    wait_for_start(&mut server);
    let is_served = |client_id: &[u8; 13]| {
        let api_versions = [0, 0, 0, 23, 0, 18, 0, 0, 0, 0, 0, 1, 0, 13];
        let mut stream = TcpStream::connect(server.address).unwrap();
        stream.write_all(&[&api_versions[..], client_id].concat()).unwrap();
        matches!(stream.read(&mut [0]), Ok(1))
    };
    assert_eq!([b"some-client-9", b"raft-client-9"].map(is_served), [true, false]);
}
