"""Runs commands under `ottla run`: their variables, terminal, signals and exit codes, taken ports, and what is left behind.

The steps beyond --quick need root for namespaces, or download tools and frameworks."""

import argparse
import contextlib
import os
import pty
import re
import resource
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from checks.development.run_frameworks import APPLICATIONS, BOOT_VERSIONS, BY_THEMSELVES, OF_THE_TEAM, SASL_SSL, SECURED_MAIN, YAML_JAR
from rig import add_option, network, software, wire
from rig.broker import free_ports
from rig.seeds import write_folder
from rig.steps import expect, refute, require, run_steps, select_steps, until
from rig.terminal import TIMEOUT
from rig.values import same

NO_BROKER = 125
NO_CLIENT = r"ottla: No Kafka client connected to \S+:\d+\. .*--env NAME\..*\n"
NO_RECORDS = r"ottla: No Kafka client wrote or read a record at \S+\n"
ROUND_TRIP = "echo book | ottla produce orders 2> /dev/null && ottla consume orders --stop-at-end"
# Names each signal and its sender, who is 0 for a terminal. After SIGUSR1 it uses the broker.
CATCHER = f"""
import os, signal
caught = [signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGUSR1]
signal.pthread_sigmask(signal.SIG_BLOCK, caught)
print("ready", os.getppid(), flush=True)
while (got := signal.sigwaitinfo(caught)).si_signo != signal.SIGUSR1:
    print(signal.Signals(got.si_signo).name, got.si_pid, flush=True)
os.system("{ROUND_TRIP}")
"""
SPRING = """
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.kafka.autoconfigure.KafkaProperties;

class Show {
    public static void main(String[] arguments) {
        var environment = new org.springframework.core.env.StandardEnvironment();
        var kafka = Binder.get(environment).bind("spring.kafka", KafkaProperties.class).get();
        System.out.println(kafka.getBootstrapServers().get(0) + " " + kafka.getProperties().get("schema.registry.url"));
    }
}
"""


class User:
    """Has `ottla` on the path, and an empty directory that is also the one for temporary data."""

    def __init__(self, binary: Path, home: Path) -> None:
        self.home = home
        self.directory = home / "work"
        self.directory.mkdir()
        (home / "ottla").symlink_to(Path(binary).resolve())
        self.variables = {"PATH": f"{home}:{os.environ['PATH']}", "TMPDIR": str(self.directory)}

    @contextlib.contextmanager
    def start(self, *command: str, **options: Any) -> Iterator[subprocess.Popen]:
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        with subprocess.Popen(command, cwd=self.directory, env=self.variables, text=True, **{**pipes, **options}) as process:
            try:
                yield process
            finally:
                process.kill()

    def call(self, *command: str, code: int = 0, text: str = "", **options: Any) -> tuple[str, str]:
        """The output and the errors of a command that must end with `code`."""
        with self.start(*command, **options) as process:
            output, errors = process.communicate(text, TIMEOUT)
        require(process.returncode == code, f"{command} ended with {process.returncode}, not {code}\n{output}{errors}")
        return output, errors

    def run(self, script: str, *flags: str, port: int = 0, **options: Any) -> tuple[str, str]:
        return self.call("ottla", "run", f"--port={port}", *flags, "--", "sh", "-c", script, **options)

    def leftovers(self) -> list[Path]:
        """The files in the directory, and on Linux the processes."""
        found = list(self.directory.iterdir())
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "cwd").samefile(self.directory):
                    found.append(process)
        return found


@contextlib.contextmanager
def new_user(binary: Path) -> Iterator[User]:
    with tempfile.TemporaryDirectory() as home:
        user = User(binary, Path(home))
        yield user
        same(user.leftovers(), [])


def read_until(descriptor: int, pattern: str) -> re.Match:
    """Reads no further than the match."""
    text = ""
    while not (found := re.search(pattern, text)):
        byte = select.select([descriptor], [], [], TIMEOUT)[0] and os.read(descriptor, 1)
        require(byte, f"{pattern!r} is not in {text!r}")
        text += byte.decode(errors="replace")
    return found


def default_signals() -> None:
    """The check itself may run in the background, or under nohup."""
    for number in signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTSTP:
        signal.signal(number, signal.SIG_DFL)


def the_tools_find_a_ready_broker_and_the_output_is_the_commands(binary: Path) -> None:
    with new_user(binary) as user:
        stale = dict.fromkeys(["OTTLA_BOOTSTRAP_SERVER", "OTTLA_FAULTS_URL", "OTTLA_SCHEMA_REGISTRY", "KAFKA_BOOTSTRAP_SERVERS"], "")
        user.variables.update(stale, KAFKA_TOPIC="orders", RUST_LOG="debug")
        script = """set -e; ottla schemas list > /dev/null; ottla produce $KAFKA_TOPIC 2> /dev/null; ottla wait records orders 1
                    ottla consume orders --stop-at-end; ottla faults reset > /dev/null
                    test $KAFKA_BOOTSTRAP_SERVERS = $OTTLA_BOOTSTRAP_SERVER; echo own >&2"""
        flags = ["--dev", "--schema-registry", "--override=ottla.create.topics=orders", "--override=auto.create.topics.enable=false"]
        same(user.run(script, *flags, text="book\n"), ("book\n", "own\n"))


def the_settings_for_another_cluster_apply_only_to_commands_that_name_it(binary: Path) -> None:
    # The outer run plays the team's cluster. Its variables name a file with credentials, and a registry that needs them.
    outer = """set -e; export TEAM=$OTTLA_BOOTSTRAP_SERVER TEAM_REGISTRY=$OTTLA_SCHEMA_REGISTRY
               ottla run --port=0 --override=ottla.create.topics=mine -- sh -e ../inner"""
    inner = """ottla topics list
               ottla topics --list --bootstrap-server localhost:${OTTLA_BOOTSTRAP_SERVER##*:}
               ottla topics list -b $TEAM | grep -x team
               ottla topics --list --bootstrap-server $TEAM --command-config "$OTTLA_COMMAND_CONFIG" | grep -x team
               OTTLA_BOOTSTRAP_SERVER=$TEAM ottla topics list | grep -x team
               ottla consume team --stop-at-end -X bootstrap.servers=$TEAM
               ottla schemas register mine-value ../int.avsc --schema-registry $TEAM_REGISTRY > /dev/null
               echo 7 | ottla produce mine --schema-registry $TEAM_REGISTRY
               ottla consume mine --stop-at-end --decode --schema-registry $TEAM_REGISTRY
               ottla schemas list 2>&1 | grep -o "has no schema registry"
               ottla export ../mine; ottla export ../team -b $TEAM"""
    with new_user(binary) as user:
        (user.home / "inner").write_text(inner)
        (user.home / "int.avsc").write_text('"int"')
        output, _ = user.run(outer, "--sasl-ssl=app:secret", "--schema-registry", "--override=ottla.create.topics=team")
        same(output.splitlines(), ["mine", "mine", "team", "team", "team", "7", "has no schema registry"])


def only_the_credentials_in_a_file_apply_to_a_listener_that_needs_them(binary: Path) -> None:
    with new_user(binary) as user:
        (port,) = free_ports(1)
        file = user.home / "client.properties"
        credentials = "security.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\nsasl.username=app\nsasl.password=secret\n"
        file.write_text(f"{credentials}ottla.address.map=127.0.0.1:{port}=127.0.0.1:1\nschema.registry.url=http://127.0.0.1:1\n")
        user.variables.update(OTTLA_COMMAND_CONFIG=str(file))
        login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=app password=secret user_app=secret;"
        overrides = [
            f"listeners=SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:0",
            "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "security.inter.broker.protocol=SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            f"listener.name.sasl_plaintext.plain.sasl.jaas.config={login}",
        ]
        script = f"{ROUND_TRIP} && ottla schemas list 2>&1 | grep -o 'has no schema registry'"
        output, _ = user.call("ottla", "run", *(f"--override={setting}" for setting in overrides), "--", "sh", "-c", script)
        same(output, "book\nhas no schema registry\n")


def only_options_configure_the_broker(binary: Path) -> None:
    with new_user(binary) as user:
        user.variables.update(KAFKA_NUM_PARTITIONS="many")
        output, errors = user.run("echo $KAFKA_NUM_PARTITIONS", "--override=group.coordinator.threads=3")
        same(output, "many\n")
        expect(rf"^ottla: .*group.coordinator.threads.*\nottla: .*KAFKA_NUM_PARTITIONS.*\n{NO_CLIENT}$", errors)
        expect("Invalid value none", user.run("touch ran", "--override=num.partitions=none", code=NO_BROKER)[1])
        expect("--port cannot", user.run("touch ran", "--override=listeners=PLAINTEXT://127.0.0.1:0", code=2)[1])
        expect("not from a file", user.run("touch ran", "server.properties", code=2)[1])


def the_exit_code_is_the_commands_and_a_failure_has_the_report(binary: Path) -> None:
    with new_user(binary) as user:
        output, errors = user.run(f"{ROUND_TRIP}; exit 7", code=7)
        same(output, "book\n")
        expect("(?s)The broker's report.*Topic \"orders\".*created automatically: \"orders\"\n", errors)
        user.run("kill -KILL $$", code=128 + signal.SIGKILL)
        same(user.run("kill -INT $$", code=-signal.SIGINT, preexec_fn=default_signals), ("", ""))
        # Neither a test runner that catches Ctrl-C nor a closed pipe is a failure to explain.
        same(user.run("trap 'exit 2' INT; kill -INT $PPID; while sleep 0.05; do :; done", code=2, preexec_fn=default_signals), ("", ""))
        same(user.run("kill -PIPE $$", code=128 + signal.SIGPIPE), ("", ""))
        # Yarn 1 removes the first `--`.
        same(user.call("ottla", "run", "--port=0", "echo", "-v", "--", "--port")[0], "-v -- --port\n")
        for program, code in [("./absent", 127), (os.devnull, 126)]:
            expect(f"Cannot start.*{program}", user.call("ottla", "run", "--port=0", "--", program, code=code)[1])


def seed(user: User) -> str:
    files = {"topics.txt": "orders\nempty", "schemas/other.avsc": '"int"', "records/orders.jsonl": '{"value": "book"}', "offsets.csv": "billing,orders,0,0"}
    return f"--seed={write_folder(user.home / 'seed', files)}"


def a_broker_that_was_not_used_is_named(binary: Path) -> None:
    with new_user(binary) as user:
        flags = [seed(user), "--override=ottla.hints.enable=false", "--override=ottla.group.disconnect.timeout.ms=-1"]
        own_work = "ottla wait records orders 1 && ottla schemas list && ottla faults reset && ottla faults reset --keep-topics"
        for script, line in (own_work, NO_CLIENT), ("ottla consume empty -e", NO_RECORDS), ("ottla consume orders -e && ottla faults reset", ""):
            expect(f"^{line}$", user.run(script, *flags)[1])


def no_use_of_the_broker_is_denied(binary: Path) -> None:
    software.need("kcat")
    kcat = "kcat -q -b $OTTLA_BOOTSTRAP_SERVER"
    share = """ottla configs --alter --group q --add-config share.auto.offset.reset=earliest
               ottla console-share-consumer --group q --topic orders --max-messages 1"""
    blind = [f"--override=ottla.{name}.enable=false" for name in ("hints", "faults", "http.view")]
    with new_user(binary) as user:
        for script, flags in [(share, []), (f"echo a | {kcat} -P -t empty -X acks=0; ottla wait records empty 1", []), (ROUND_TRIP, blind),
                              (f"{kcat} -C -t orders -c 1 -X api.version.request=false -X broker.version.fallback=0.9.0", []),
                              (f"echo a | {kcat} -P -t empty", blind[1:]), (ROUND_TRIP, ["--sasl-ssl=app:secret"])]:
            refute("No Kafka client", user.run(script, seed(user), *flags)[1])
        for flag in "--sasl-ssl=app:secret", "--override=ottla.http.listener=", f"--data-dir={user.home / 'data'}":
            expect(f"{NO_CLIENT}$", user.run("exit 3", seed(user), flag, code=3)[1])
        expect(NO_RECORDS, user.run(f"{kcat} -C -t orders -o end -e", seed(user))[1])
        expect(NO_RECORDS, user.run(f"! {kcat} -L -m 1 -X security.protocol=ssl")[1])


def the_report_has_all_topics_that_were_created_automatically(binary: Path) -> None:
    command = ["ottla", "run", "--port=0", "--override=ottla.create.topics=orders", "--", "sh", "-c", "echo $OTTLA_BOOTSTRAP_SERVER; cat; ottla report"]
    # More at once than the hints look at.
    request = wire.metadata(["orders", *(f"new-{number}" for number in range(12)), "__consumer_offsets"])
    allows_creation = b"\1\0\0"
    with new_user(binary) as user, user.start(*command) as ottla:
        wire.Connection(read_until(ottla.stdout.fileno(), r"(\S+)\n")[1]).call(request[:-3] + allows_creation)
        expect(r'created automatically: ("new-\d+",? ){8}and 4 more\n', ottla.communicate(timeout=TIMEOUT)[0])


def further_variables_get_the_address(binary: Path) -> None:
    with new_user(binary) as user:
        user.variables.update(BROKERS="stale")
        output, _ = user.call("ottla", "run", "--port=0", "--env", "BROKERS", "--env=a.b-c", "--", "printenv", "BROKERS", "a.b-c", "KAFKA_BOOTSTRAP_SERVERS")
        expect(r"^(\S+:\d+\n)\1\1$", output)
        for wrong in "", "A=b", "A,B", "localhost:1":
            expect("only the name", user.run("touch ran", f"--env={wrong}", code=2)[1])


def only_a_broker_that_keeps_its_data_writes_files_as_it_stops(binary: Path) -> None:
    software.need_linux("strace")
    software.need("strace")
    script = "seq 2000 | sed s/$/:v/ | ottla produce orders -K : && : > ../ended"
    with new_user(binary) as user:
        for flag, is_kept in ("--temporary", False), (f"--data-dir={user.home / 'a'}", True), (f"--override=log.dirs={user.home / 'b'}", True):
            user.call("strace", "-f", "-o", "../trace", "-e", "trace=open,openat", "ottla", "run", "--port=0", flag,
                      "--override=ottla.create.topics=orders:100", "--", "sh", "-c", script)
            created = len(re.findall(r"/orders-\d+/.*O_CREAT", (user.home / "trace").read_text().partition("../ended")[2]))
            require(created >= 100 if is_kept else created == 0, f"{flag}: the stop has created {created} files for 100 partitions")


def a_taken_port_keeps_the_command_from_running(binary: Path) -> None:
    with new_user(binary) as user:
        [port] = free_ports(1)
        with socket.create_server(("127.0.0.1", port)):
            expect(f"Port {port} is in use", user.run("touch ran", port=port, code=NO_BROKER)[1])
        # The side that closes first keeps the port in TIME_WAIT.
        with user.start("ottla", "run", f"--port={port}", "--", "sh", "-c", f"echo ready; cat; {ROUND_TRIP}") as first:
            read_until(first.stdout.fileno(), "ready\n")
            with socket.create_connection(("127.0.0.1", port)):
                first.communicate(timeout=TIMEOUT)
        same(user.run(ROUND_TRIP, port=port), ("book\n", ""))


def signals_are_passed_on_and_the_broker_stays(binary: Path) -> None:
    software.need_linux("the sender of a signal")
    with new_user(binary) as user, user.start("ottla", "run", "--port=0", "--", sys.executable, "-c", CATCHER, preexec_fn=default_signals) as ottla:
        read_until(ottla.stdout.fileno(), "ready.*\n")
        for number in signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM:
            ottla.send_signal(number)
            read_until(ottla.stdout.fileno(), f"^{number.name} {ottla.pid}\n")
        ottla.send_signal(signal.SIGUSR1)
        same(ottla.communicate(timeout=TIMEOUT), ("book\n", ""))


def states_in_job(user: User, job: int) -> set[str]:
    """The states of a process group's members, as letters of /proc."""
    processes = [path for path in user.leftovers() if path.name.isdigit()]
    fields = [(path / "stat").read_text().rpartition(")")[2].split() for path in processes]
    return {state for state, _, group, *_ in fields if int(group) == job}


def ctrl_c_arrives_once_and_ctrl_z_stops_the_job(binary: Path, launcher: str = "ottla") -> None:
    software.need_linux("the sender of a signal")
    screen, device = pty.openpty()
    streams = dict.fromkeys(["stdin", "stdout", "stderr"], device)
    with open(screen, "wb", buffering=0) as keyboard, open(device, "rb"), new_user(binary) as user:
        user.variables.update(CATCHER=f"print('typed', input('? ')){CATCHER}", HISTFILE="")
        with user.start("setsid", "--ctty", "bash", "--norc", "--noediting", preexec_fn=default_signals, **streams) as shell:
            keyboard.write(f'{launcher} run --port=0 -- {sys.executable} -c "$CATCHER"\n'.encode())
            read_until(screen, r"\? ")
            job = os.tcgetpgrp(screen)
            keyboard.write(b"\x1a")
            read_until(screen, "Stopped")
            # The shell sees only its own child stop. A command that has not run since then would still read the next line.
            until("the whole job has stopped", lambda: states_in_job(user, job) == {"T"}, pause=0.02)
            keyboard.write(b"fg; exit\npen\n")
            ottla = int(read_until(screen, r"typed pen\s+ready (\d+)\s")[1])
            # Two signals that come at the same time can merge.
            for _ in range(10):
                keyboard.write(b"\x03")
                same(read_until(screen, r"SIGINT (\d+)\s")[1], "0")
            os.kill(ottla, signal.SIGUSR1)
            require("SIGINT" not in read_until(screen, "book").string, "Ctrl-C came twice")
            same(shell.wait(TIMEOUT), 0)


def ctrl_c_arrives_once_through_the_launcher_of_npm(binary: Path) -> None:
    software.need("node")
    with tempfile.TemporaryDirectory() as package:
        launcher = shutil.copy(software.REPOSITORY / "packages/npm/ottla", package)
        # In place of the compiled library. With the variable, the launcher stays the parent, as on Windows.
        Path(package, "dist").mkdir()
        Path(package, "dist/binary.js").write_text("exports.findBinary = () => process.env.OTTLA_BINARY;")
        ctrl_c_arrives_once_and_ctrl_z_stops_the_job(binary, f"OTTLA_BINARY={binary} node {launcher}")


def the_command_inherits_signals_limits_and_descriptors(binary: Path) -> None:
    software.need_linux("/proc")

    def unusual() -> None:
        for number in signal.SIGHUP, signal.SIGINT, signal.SIGCHLD:
            signal.signal(number, signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2, signal.SIGCHLD])
        resource.setrlimit(resource.RLIMIT_NOFILE, (200, 1000))

    with new_user(binary) as user:
        for show in ["grep", "-E", "SigBlk|SigIgn|open files", "/proc/self/status", "/proc/self/limits"], ["ls", "/proc/self/fd"]:
            same(user.call("ottla", "run", "--port=0", "--", *show, preexec_fn=unusual)[0], user.call(*show, preexec_fn=unusual)[0])


def a_kill_leaves_nothing(binary: Path) -> None:
    software.need_linux("the end of a command with its parent")
    command = ["ottla", "run", "--port=0", "--", "sh", "-c", "echo ready; exec cat"]
    for kill in os.kill, os.killpg:
        with new_user(binary) as user, user.start(*command, start_new_session=True) as ottla:
            read_until(ottla.stdout.fileno(), "ready\n")
            kill(ottla.pid, signal.SIGKILL)
            until("nothing is left", lambda: not user.leftovers(), pause=0.02)


def the_end_of_the_broker_is_said_at_once(binary: Path) -> None:
    software.need_linux("/proc")
    with new_user(binary) as user, user.start("ottla", "run", "--port=0", "--", "sh", "-c", "echo $$; read line; exit 3") as ottla:
        command = int(read_until(ottla.stdout.fileno(), r"\d+\n")[0])
        [broker] = {int(path.name) for path in user.leftovers() if path.name.isdigit()} - {ottla.pid, command}
        os.kill(broker, signal.SIGKILL)
        read_until(ottla.stderr.fileno(), "The broker ended unexpectedly.\n")
        same(ottla.communicate(timeout=TIMEOUT), ("", ""))
        same(ottla.returncode, 3)


def a_file_named_run_needs_a_path(binary: Path) -> None:
    with new_user(binary) as user:
        file = user.directory / "run"
        file.write_text("process.roles=broker\nnode.id=none\n")
        user.call("ottla", "run", code=2)
        expect("Invalid value none", user.call("ottla", "./run", code=1)[1])
        user.run("rm run")


def an_inner_run_has_its_own_broker(binary: Path) -> None:
    with new_user(binary) as user:
        same(user.run(f"ottla run --port=0 -- sh -c '{ROUND_TRIP}' && {ROUND_TRIP}"), ("book\nbook\n", ""))


def data_and_log_are_kept_on_request(binary: Path) -> None:
    with new_user(binary) as user:
        data = f"--data-dir={user.home / 'data'}"
        same(user.run(ROUND_TRIP, data), ("book\n", ""))
        output, errors = user.run(ROUND_TRIP, data, "--verbose")
        same(output, "book\nbook\n")
        expect("(?s)Kafka Server started.*shut down completed", errors)


def dev_mode_is_on_unless_an_override_turns_it_off(binary: Path) -> None:
    describe = "ottla configs --describe --all --broker 1"
    with new_user(binary) as user:
        expect(" ottla.dev.enable=true", user.run(describe)[0])
        expect(" ottla.dev.enable=false", user.run(describe, "--override=ottla.dev.enable=false")[0])


def need_namespaces() -> None:
    software.need_linux("namespaces")
    software.need("ip")
    if reason := network.missing():
        raise software.Missing(reason)


def a_command_that_writes_assumes_no_registry_while_its_broker_is_down(binary: Path) -> None:
    need_namespaces()
    with network.loopback_only(), new_user(binary) as user:
        for command in ("produce orders --subject=orders-value", "schemas register orders-value - --type=avro", "schemas delete orders-value",
                        "schemas compatibility orders-value NONE"):
            _, errors = user.call("ottla", *command.split(), text='"long"\n', code=1)
            expect("localhost:9092 cannot be asked for its schema registry", errors)


def the_usual_ports_are_on_both_loopback_addresses_or_refused(binary: Path) -> None:
    need_namespaces()
    software.need("kcat")
    with network.loopback_only(), new_user(binary) as user:
        for host in "127.0.0.1", "0.0.0.0", "::1", "::":
            for port in 9092, 8081:
                with socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET):
                    expect(f"Port {port} is in use", user.call("ottla", "run", "--schema-registry", "--", "touch", "ran", code=NO_BROKER)[1])
        (user.home / "hosts").write_text("::1 localhost\n127.0.0.1 localhost\n")
        with_hosts = ["unshare", "--mount", "sh", "-c", 'mount --bind ../hosts /etc/hosts && exec "$@"', "sh"]
        script = "for host in localhost 127.0.0.1 '[::1]'; do echo book | kcat -P -b $host:9092 -t orders || exit; done; ss -Hltn"
        output, _ = user.call(*with_hosts, "ottla", "run", "--schema-registry", "--", "sh", "-c", script)
        bound = {re.sub(r"\d{5}$", "free", line.split()[3]) for line in output.splitlines()}
        same(bound, {"127.0.0.1:9092", "[::1]:9092", "127.0.0.1:8081", "[::1]:8081", "127.0.0.1:free"})


def the_first_process_of_a_container_reaps_orphans(binary: Path) -> None:
    need_namespaces()
    container = ["unshare", "--pid", "--kill-child", "--mount-proc"]
    script = "orphan=$(sh -c 'sleep 0.1 & echo $!'); while test -e /proc/$orphan; do sleep 0.02; done; kill $PPID; exec sleep 600"
    with new_user(binary) as user:
        user.call(*container, "ottla", "run", "--port=0", "--", "sh", "-c", script, code=128 + signal.SIGTERM)


def spring_boot_reads_the_variables(binary: Path) -> None:
    jars = software.jars("org.springframework.boot:spring-boot-kafka:4.2.1")
    with new_user(binary) as user:
        (user.home / "Show.java").write_text(SPRING)
        user.variables.update(SPRING_KAFKA_BOOTSTRAP_SERVERS="", SPRING_KAFKA_BOOTSTRAPSERVERS="")
        output, _ = user.run(f"java -cp '{jars}/*' ../Show.java && echo $OTTLA_BOOTSTRAP_SERVER $OTTLA_SCHEMA_REGISTRY", "--schema-registry")
        of_spring, of_ottla = output.splitlines()
        same(of_spring, of_ottla)


def the_variables_of_the_manual_lead_frameworks_away_from_another_broker(binary: Path) -> None:
    need_namespaces()
    manual = (software.REPOSITORY / "docs/reference/test-libraries.md").read_text()
    for application in APPLICATIONS:
        jars = software.jars(*application.jars)
        for name in application.variables:
            expect(f"`{name}`", manual)
        properties = "".join(f"{key}=localhost:9092\n" for key in application.keys) + application.properties
        with network.loopback_only(), new_user(binary) as user:
            write_folder(user.home, {"Main.java": application.source, "application.properties": properties})
            software.sh(["javac", "-proc:none", "-cp", f"{jars}/*", "Main.java"], cwd=user.home)
            own = [binary, "run", "--port=0", *(f"--env={name}" for name in application.variables), "--"]
            # The outer broker stands for the team's.
            output = software.sh([binary, "run", "--", *own, *software.JVM, "-cp", f".:{jars}/*", "Main"], cwd=user.home, timeout=300)
            same(re.findall(r"No Kafka client (.*?) \S+:(\d+)", output), [("connected to", "9092")], str(application.variables))


def connect_spring_boot(binary: Path, version: str, applications: dict[str, str], *more: str, password: str = "secret", prefix: str = "") -> str:
    """Returns a line for each application, with its mechanism and how it logs in to the registry. `prefix` comes before `java`."""
    class_path = f".:{software.jars(*BOOT_VERSIONS[version])}/*:{software.jars(YAML_JAR)}/*"
    package = "autoconfigure.kafka" if version < "4" else "kafka.autoconfigure"
    with new_user(binary) as user:
        write_folder(user.home, {**applications, "team.jks": "", "Main.java": SECURED_MAIN % f'"org.springframework.boot.{package}.KafkaProperties"'})
        software.sh(["javac", "-proc:none", "-cp", class_path, "Main.java"], cwd=user.home)
        [port] = free_ports(1)
        flags = [f"--port={port}", f"--sasl-ssl=app:{password}", "--data-dir=not a URL 100%#", "--override=ottla.sasl.ssl.port=0",
                 "--override=ottla.schema.registry.listener=127.0.0.1:0"]
        script = f'cp "$OTTLA_SASL_SSL_CA_FILE" ca.pem; cp "$OTTLA_SASL_SSL_JAVA_FILE" java.properties; PLAIN_LISTENER=localhost:{port} {prefix} "$@"'
        command = ["sh", "-c", script, "sh", *software.JVM, "-cp", class_path, "Main", *applications]
        output = software.sh([binary, "run", *flags, *more, "--", *command], cwd=user.home, timeout=600)
    lines = "\n".join(re.findall(r"(?m)^(?:connected|failed) .*", output))
    require(re.findall(r"(?m)^connected (\S+)", lines) == list(applications), f"Spring Boot {version}:\n{lines or output}")
    return lines


def spring_boot_gets_the_ca_and_the_login(binary: Path) -> None:
    for version in BOOT_VERSIONS:
        lines = connect_spring_boot(binary, version, OF_THE_TEAM, "--spring", password='a "b\\${HOME}${c:d}${e')
        expect("(?s)only-protocol.properties PLAIN USER_INFO.*jks.properties SCRAM-SHA-512.*brackets.yml SCRAM-SHA-512", lines)
    connect_spring_boot(binary, "4.2", {"empty.properties": ""}, "--spring", prefix="SPRING_KAFKA_SECURITY_PROTOCOL=SASL_SSL")


def spring_boot_can_still_pass_them_by_itself(binary: Path) -> None:
    for version in BOOT_VERSIONS:
        connect_spring_boot(binary, version, BY_THEMSELVES, "--spring")
    connect_spring_boot(binary, "4.2", BY_THEMSELVES | {"in-code.properties": SASL_SSL})


QUICK_STEPS = [
    the_tools_find_a_ready_broker_and_the_output_is_the_commands,
    the_settings_for_another_cluster_apply_only_to_commands_that_name_it,
    only_the_credentials_in_a_file_apply_to_a_listener_that_needs_them,
    only_options_configure_the_broker,
    the_exit_code_is_the_commands_and_a_failure_has_the_report,
    a_broker_that_was_not_used_is_named,
    further_variables_get_the_address,
    a_taken_port_keeps_the_command_from_running,
    signals_are_passed_on_and_the_broker_stays,
    ctrl_c_arrives_once_and_ctrl_z_stops_the_job,
    the_command_inherits_signals_limits_and_descriptors,
    a_kill_leaves_nothing,
    the_end_of_the_broker_is_said_at_once,
    a_file_named_run_needs_a_path,
    an_inner_run_has_its_own_broker,
    data_and_log_are_kept_on_request,
    dev_mode_is_on_unless_an_override_turns_it_off,
]
OTHER_STEPS = [the_usual_ports_are_on_both_loopback_addresses_or_refused, the_first_process_of_a_container_reaps_orphans, spring_boot_reads_the_variables,
               ctrl_c_arrives_once_through_the_launcher_of_npm, no_use_of_the_broker_is_denied, the_report_has_all_topics_that_were_created_automatically,
               only_a_broker_that_keeps_its_data_writes_files_as_it_stops, the_variables_of_the_manual_lead_frameworks_away_from_another_broker,
               spring_boot_gets_the_ca_and_the_login, spring_boot_can_still_pass_them_by_itself, a_command_that_writes_assumes_no_registry_while_its_broker_is_down]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.quick(parser, "only the steps that need neither root nor downloads")
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    return run_steps(select_steps(QUICK_STEPS if arguments.quick else QUICK_STEPS + OTHER_STEPS, arguments.step), software.ottla())
