//! Who can read a data directory, and what stays in it.

use std::fs;
use std::path::Path;

use super::*;

/// True if any file in the folder has these bytes.
fn is_stored(folder: &Path, text: &str) -> bool {
    let mut files = fs::read_dir(folder).unwrap().map(|it| fs::read(it.unwrap().path()));
    files.any(|bytes| String::from_utf8_lossy(&bytes.unwrap_or_default()).contains(text))
}

#[test]
fn the_records_of_an_emptied_topic_leave_the_disk_although_new_ones_follow() {
    let server =
        Server::with_settings(&["log.segment.delete.delay.ms=0"], Stdio::null(), Stdio::null());
    let ottla = |arguments: &[&str], input: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
        command.args(arguments).args(["--bootstrap-server", &server.address.to_string()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let done = process.wait_with_output().unwrap();
        assert!(done.status.success(), "{arguments:?}");
        String::from_utf8(done.stdout).unwrap()
    };
    let folders = ["idle", "busy"].map(|topic| {
        server.tool("topics", &format!("--create --topic {topic}"));
        ottla(&["produce", topic], "secret\n");
        let folder = server.data.path().join(format!("{topic}-0"));
        assert!(is_stored(&folder, "secret"));
        ottla(&["topics", "empty", topic], "");
        folder
    });
    ottla(&["produce", "busy"], "newer\n");
    let begun = Instant::now();
    while folders.iter().any(|folder| is_stored(folder, "secret")) {
        assert!(begun.elapsed() < PATIENCE, "the records are still on the disk");
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(ottla(&["consume", "busy", "--stop-at-end"], ""), "newer\n");
}

#[cfg(unix)]
mod permissions {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    /// Runs a command until it is ready or has ended, with a umask that forbids nothing.
    fn run(directory: &Path, variables: &str, arguments: &str) {
        let script = format!("umask 0 && {variables} exec \"$0\" {arguments}");
        let mut command = Command::new("sh");
        command.args(["-c", &script, env!("CARGO_BIN_EXE_ottla")]).current_dir(directory);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
        assert!(process.wait_with_output().unwrap().status.success(), "{arguments}");
    }

    fn mode(path: &Path) -> String {
        format!("{:o}", path.metadata().unwrap().permissions().mode() & 0o777)
    }

    #[test]
    fn only_the_owner_reads_new_data_directories_outside_the_image() {
        let top = tempfile::tempdir().unwrap();
        let path = |name: &str| top.path().join(name);
        fs::create_dir(path("shared")).unwrap();
        fs::set_permissions(path("shared"), fs::Permissions::from_mode(0o750)).unwrap();
        let start = "--port=0 --json --stop-with-stdin --override log.dirs=new,shared";
        run(top.path(), "", start);
        for (name, variables) in [("formatted", ""), ("volume", "OTTLA_IMAGE=true")] {
            let settings = format!(
                "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
                 controller.quorum.bootstrap.servers=localhost:9093\nlog.dirs={name}\n"
            );
            fs::write(path("server.properties"), settings).unwrap();
            let format =
                "storage format --standalone -t 5L6g3nShT-eMCtK--X86sw -c server.properties";
            run(top.path(), variables, format);
        }
        let modes = ["new", "shared", "formatted", "volume"].map(|name| mode(&path(name)));
        assert_eq!(modes, ["700", "750", "700", "777"]);
    }

    #[test]
    fn only_the_owner_reads_the_files_of_a_cluster() {
        let top = tempfile::tempdir().unwrap();
        let directory = top.path().join("cluster");
        // The second run finds files that anybody can read.
        for _ in 0..2 {
            let arguments =
                "cluster --nodes=1 --port=0 --json --stop-with-stdin --directory cluster";
            run(top.path(), "", arguments);
            assert_eq!(mode(&directory), "700");
            let paths =
                Vec::from_iter(fs::read_dir(&directory).unwrap().map(|it| it.unwrap().path()));
            assert!(paths.len() >= 3, "the data, the properties and the log: {paths:?}");
            for path in paths {
                assert_eq!(mode(&path), if path.is_dir() { "700" } else { "600" }, "{path:?}");
                if path.is_file() {
                    fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
                }
            }
        }
    }
}
