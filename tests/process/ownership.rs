//! A data directory has one owner, whatever scripts do to it.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use crate::background::Folder;
use crate::tools::until;

/// Returns the flags for a broker whose client listener has this port.
fn on_port(port: u16) -> String {
    format!(
        "--override listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:0 \
         --override ottla.http.listener="
    )
}

fn port_of(address: &str) -> u16 {
    address.rsplit_once(':').unwrap().1.parse().unwrap()
}

#[test]
fn simultaneous_starts_in_an_empty_folder_end_with_one_broker() {
    for _ in 0..3 {
        let folder = Folder::new();
        let brokers = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(|| folder.detach("--port 0"))).map(|it| it.join().unwrap())
        });
        assert!(brokers.iter().all(|it| *it == brokers[0]), "{brokers:?}");
        brokers[0].tool("produce t", "kept\n");
        folder.run("stop").ok();
        assert_eq!(folder.detach("--port 0").tool("consume t -e", ""), "kept\n");
    }
}

#[test]
fn a_broker_without_its_port_formats_nothing() {
    let (folder, taken) = (Folder::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    folder.run(&on_port(taken.local_addr().unwrap().port())).fails_on_stdout("failed to bind");
    let names = fs::read_dir(folder.path("ottla-data")).unwrap().map(|it| it.unwrap().file_name());
    assert_eq!(Vec::from_iter(names), [".lock"]);
}

#[test]
fn a_reset_script_ends_with_one_working_broker() {
    let folder = Folder::new();
    let mut old = folder.detach("--port 0");
    for reset in ["rm -rf ottla-data", "mv ottla-data moved", "rm -rf ottla-data/*"] {
        old.tool("produce old", "gone\n");
        // A broker that is frozen meanwhile wakes up beside its successor.
        old.signal("STOP");
        let mut script = Command::new("sh");
        assert!(
            script.args(["-c", reset]).current_dir(folder.path("")).status().unwrap().success()
        );
        let has_lock = folder.path("ottla-data/.lock").exists();
        if has_lock {
            old.signal("CONT");
        }
        let new = folder.detach("--port 0");
        assert_ne!(new.process, old.process);
        new.tool("produce new", "kept\n");
        if !has_lock {
            old.signal("CONT");
        }
        old.await_end();
        new.signal("KILL");
        old = folder.detach("--port 0");
        assert!(!old.tool("topics list", "").contains("old"), "{reset}");
        assert_eq!(old.tool("consume new -e", ""), "kept\n", "{reset}");
    }
}

/// `rm -r` does not see the partitions that a broker creates while it runs.
#[test]
fn the_leftovers_of_a_deletion_are_set_aside_but_a_cluster_is_not() {
    let folder = Folder::new();
    folder.detach("--port 0").tool("produce late", "old\n");
    folder.run("stop").ok();
    fs::remove_file(folder.path("ottla-data/meta.properties")).unwrap();
    folder.run("--detach --port 0").fails(1, "no meta.properties");

    fs::remove_dir_all(folder.path("ottla-data/__cluster_metadata-0")).unwrap();
    fs::create_dir(folder.path("ottla-data/late-1")).unwrap();
    let broker = folder.detach("--port 0");
    broker.tool("produce late", "new\n");
    assert_eq!(broker.tool("consume late -e", ""), "new\n");
    let mut names =
        fs::read_dir(folder.path("ottla-data")).unwrap().map(|it| it.unwrap().file_name());
    assert!(names.any(|name| name.to_string_lossy().ends_with("-stray")));
}

#[test]
fn another_log_directory_that_is_deleted_goes_offline() {
    let folder = Folder::new();
    let broker = folder.detach("--port 0 --override log.dirs=ottla-data,second");
    fs::remove_dir_all(folder.path("second")).unwrap();
    until(&|| broker.tool("log-dirs --describe", "").contains("KafkaStorageException"));
    folder
        .run("--detach --port 0 --override log.dirs=ottla-data,second")
        .fails(1, "second is offline");
    broker.tool("topics create t --partitions 4", "");
    broker.tool("produce t", "a\n");
    folder.run("stop").ok();
    assert!(!folder.path("second").exists());
}

#[test]
fn the_ottla_that_has_the_port_is_named() {
    // Other systems need lsof.
    if !cfg!(target_os = "linux") || std::env::var_os("OTTLA_PORTABLE").is_some() {
        return;
    }
    let (first, second) = (Folder::new(), Folder::new());
    let owner = first.detach(&on_port(0));
    let port = port_of(&owner.address);
    let directory = first.path("ottla-data").canonicalize().unwrap();
    let message = format!(
        "process {}, whose data directory is {1}. To stop it, run `ottla stop --data-dir {1}`",
        owner.process,
        directory.display()
    );
    second.run(&format!("--detach {}", on_port(port))).fails(1, &message);
    let for_web_ui = format!("--port 0 --override ottla.http.listener=127.0.0.1:{port}");
    second.run(&for_web_ui).fails_on_stdout(&message);
    second.run(&format!("run --port {port} -- true")).fails(125, &message);

    owner.signal("STOP");
    fs::remove_dir_all(&directory).unwrap();
    let refused = second.run(&on_port(port));
    owner.signal("KILL");
    refused
        .fails_on_stdout(&format!("has been deleted. To stop it, run `kill -9 {}`", owner.process));
}
