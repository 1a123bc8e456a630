"""Builds the container image and runs it with docker-compose.

Clients run on this machine and in another container, and the broker is killed and started again. Starts with a wrong configuration must fail
with one clear message. No image is downloaded."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from rig import add_option, software
from rig.broker import free_ports
from rig.software import need, sh
from rig.steps import PASSED, isolated, total, until
from rig.values import same

COMPOSE_FILE = software.REPOSITORY / "docker" / "compose.yaml"
PROJECT = "ottla-try"
NETWORK = f"{PROJECT}_default"
CLIENT = "ottla-try-client"
NAMED = "ottla-try-named"
DATA = "/var/lib/kafka/data"
READY_SECONDS = 60


class Engine:
    """Docker's engine: the running one, or one that is started for the check and stopped afterwards."""

    def __init__(self):
        self.process = self.directory = None

    def __enter__(self):
        if not self._answers():
            self._start()
        return self

    def _start(self):
        if os.geteuid() != 0:
            raise NoEngine("only root can start one")
        # Debian's path.
        os.environ["PATH"] += ":/usr/sbin:/sbin"
        try:
            need("dockerd")
            need("docker")
        except RuntimeError as error:
            raise NoEngine(error) from error
        self.directory = Path(tempfile.mkdtemp(prefix="ottla-docker-"))
        socket = f"unix://{self.directory}/socket"
        with open(self.directory / "log", "wb") as log:
            self.process = subprocess.Popen(
                ["dockerd", "--host", socket, "--data-root", self.directory / "data", "--exec-root", self.directory / "exec",
                 "--pidfile", self.directory / "pid"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        os.environ["DOCKER_HOST"] = socket
        deadline = time.monotonic() + READY_SECONDS
        while not self._answers():
            if self.process.poll() is not None or time.monotonic() > deadline:
                reason = (self.directory / "log").read_text().strip().rpartition("\n")[2]
                self.__exit__()
                raise NoEngine(reason)
            time.sleep(0.1)

    @staticmethod
    def _answers():
        return shutil.which("docker") and subprocess.run(["docker", "info"], stdin=subprocess.DEVNULL, capture_output=True).returncode == 0

    def __exit__(self, *_):
        if self.process:
            self.process.terminate()
            self.process.wait(READY_SECONDS)
            shutil.rmtree(self.directory, ignore_errors=True)


class NoEngine(Exception):
    """No engine runs on this machine, and none can be started."""


def docker(*arguments, **options):
    return sh(["docker", *map(str, arguments)], **options)


def compose(*arguments):
    return sh(["docker-compose", "--project-name", PROJECT, "--file", COMPOSE_FILE, *arguments])


def broker():
    """The id of the broker's container."""
    return compose("ps", "--quiet", "ottla").split()[-1]


def inspect(path, name):
    return json.loads(docker("inspect", "--format", "{{json " + path + "}}", name))


def knows_start_interval() -> bool:
    return int(docker("version", "--format={{.Server.Version}}").partition(".")[0]) >= 25


def build_image(profile: str, name: str, target: str = "kafka") -> None:
    """With CHECKED_BINARY, the image gets that binary and the libraries that it needs."""
    need("busybox")
    if not os.environ.get("CHECKED_BINARY"):
        sh([software.REPOSITORY / "docker/build", *([] if target == "kafka" else [f"--{target}"]), "--profile", profile, name], quiet=False)
        return
    binary = software.ottla()
    with tempfile.TemporaryDirectory() as context:
        sh(["bash", software.REPOSITORY / "docker/prepare", target, profile, context, binary])
        linked = subprocess.run(["ldd", binary], capture_output=True, text=True, check=False).stdout
        for library in re.findall(r"/\S+", linked):
            sh(["install", "-D", library, f"{context}/small{library}"])
        options = ["--build-arg=OTTLA_NEW_BUILDER=true"] if knows_start_interval() else []
        docker("build", "--quiet", *options, "--target", target, "--tag", name, context)


def build_client():
    """Builds an image that contains only a client."""
    with tempfile.TemporaryDirectory() as context:
        software.go_build("container", Path(context) / "client", CGO_ENABLED="0")
        (Path(context) / "Dockerfile").write_text('FROM scratch\nCOPY client /client\nENTRYPOINT ["/client"]\n')
        docker("build", "--quiet", "--tag", CLIENT, context)


def in_container(*arguments, text=""):
    """Runs the client in a container of the broker's network."""
    command = ["docker", "run", "--rm", "--interactive", "--network", NETWORK, CLIENT, *map(str, arguments)]
    done = subprocess.run(command, input=text, capture_output=True, text=True)
    if done.returncode != 0:
        raise RuntimeError(f"the client in a container failed: {done.stderr}")
    return done.stdout


def on_host(*arguments, text=""):
    done = subprocess.run(["kcat", "-b", f"localhost:{os.environ['OTTLA_PORT']}", *arguments], input=text,
                          capture_output=True, text=True, timeout=READY_SECONDS)
    if done.returncode != 0:
        raise RuntimeError(f"kcat failed: {done.stderr}")
    return done.stdout


def wait_until_healthy(name):
    """Waits until Docker reports the container as healthy; returns the seconds from its start to the end of that health check."""
    deadline = time.monotonic() + READY_SECONDS
    while (state := inspect(".State", name))["Health"]["Status"] != "healthy":
        if state["Status"] != "running" or time.monotonic() > deadline:
            raise RuntimeError(f"not healthy: {state}\n{docker('logs', name)}")
        time.sleep(0.05)
    ends = [moment(check["End"]) for check in state["Health"]["Log"] if check["ExitCode"] == 0]
    return ends[0] - moment(state["StartedAt"])


def moment(text):
    """Parses a time of Docker, which has up to nine decimals; returns seconds."""
    whole, fraction, zone = re.fullmatch(r"(.{19})(\.\d+)?(.*)", text).groups()
    return datetime.fromisoformat(whole + zone.replace("Z", "+00:00")).timestamp() + float(fraction or 0)


NUMBERS, LETTERS = "1\n2\n3\n", "a\nb\nc\n"


def comes_up():
    compose("up", "--detach")
    print(f"  healthy after {wait_until_healthy(broker()):.1f} s", flush=True)
    status = Path(f"/proc/{inspect('.State.Pid', broker())}/status")
    if status.exists():
        resident = next(line.split()[1] for line in status.read_text().splitlines() if line.startswith("VmRSS"))
        print(f"  {int(resident) / 1024:.1f} MiB resident", flush=True)


def both_sides_produce_and_consume():
    on_host("-P", "-t", "numbers", text=NUMBERS)
    in_container("produce", "ottla:19092", "letters", text=LETTERS)
    both_sides_read()


def both_sides_read():
    same(in_container("consume", "ottla:19092", "numbers", 3), NUMBERS, "numbers in a container")
    same(on_host("-C", "-q", "-e", "-o", "beginning", "-t", "letters"), LETTERS, "letters on the host")


def data_outlives_a_kill():
    docker("kill", broker())
    docker("start", broker())
    wait_until_healthy(broker())
    both_sides_read()


def data_outlives_its_container():
    container, begun = broker(), time.monotonic()
    docker("stop", container)
    print(f"  stopped after {time.monotonic() - begun:.1f} s", flush=True)
    same(inspect(".State.ExitCode", container), 0, "exit code")
    compose("rm", "--force")
    compose("up", "--detach")
    wait_until_healthy(broker())
    both_sides_read()


@contextmanager
def named(*arguments):
    """A container NAMED on the broker's network, removed afterwards."""
    try:
        docker("run", "--detach", "--name", NAMED, "--network", NETWORK, *arguments)
        yield
    finally:
        docker("rm", "--force", "--volumes", NAMED)


def becomes_healthy(**variables):
    """Starts a broker with these variables in a container with a host name; it must become healthy."""
    def check():
        settings = [f"--env={name}={value}" for name, value in variables.items()]
        with named("--hostname", "ottla-try-host", *settings, "ottla"):
            wait_until_healthy(NAMED)
    return check


def listens_by_name(host):
    return becomes_healthy(KAFKA_LISTENERS=f"PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093",
                           KAFKA_ADVERTISED_LISTENERS=f"PLAINTEXT://{host}:9092")


# As compose files for Kafka's images set them.
USUAL_VARIABLES = {
    "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_LISTENERS": "CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092",
    "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT_HOST://localhost:9092,PLAINTEXT://{NAMED}:19092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@{NAMED}:29093",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs",
}


# What Testcontainers runs in place of the image's command, and the script that it copies into the running container.
WAITS = ["sh", "-c", "while [ ! -f /tmp/testcontainers_start.sh ]; do sleep 0.1; done; /tmp/testcontainers_start.sh"]
READY_LINES = ["Transitioning from RECOVERY to RUNNING", "Kafka Server started", "[KafkaServer id=1] started"]


def started_by_testcontainers(run):
    """A start as Testcontainers' modules do it for Kafka's images; `run` is the script of the image that they call."""
    def check():
        variables = {**USUAL_VARIABLES, "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1)}
        settings = [f"--env={name}={value}" for name, value in variables.items() if name != "KAFKA_ADVERTISED_LISTENERS"]
        with named(*settings, "ottla", *WAITS), tempfile.TemporaryDirectory() as scratch:
            script = Path(scratch) / "script"
            script.write_text(f"#!/bin/bash\nexport KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://localhost:9092,PLAINTEXT://{NAMED}:19092\n{run}\n")
            script.chmod(0o777)
            docker("cp", script, f"{NAMED}:/tmp/testcontainers_start.sh")
            wait_until_healthy(NAMED)
            log = docker("logs", NAMED)
            for line in READY_LINES:
                same(log.count(line), 1, f"lines with {line!r}")
            in_container("produce", f"{NAMED}:19092", "letters", text=LETTERS)
            same(in_container("consume", f"{NAMED}:19092", "letters", 3), LETTERS, "letters")
    return check


def starts_as_quarkus_starts_it():
    """As its Dev Services do with the provider kafka-native, which write the script in the running container."""
    script = "/work/run.sh"
    with named("ottla", "sh", "-c", f"while [ ! -f {script} ]; do sleep 0.1; done; sleep 0.1; {script}"):
        start = f"#!/bin/bash\n/work/kafka -Dkafka.advertised.listeners=PLAINTEXT://{NAMED}:9092"
        docker("exec", NAMED, "sh", "-c", f'echo -e "{start}" >> {script} && chmod 777 {script}')
        deadline = time.monotonic() + READY_SECONDS
        while "Kafka broker started" not in docker("logs", NAMED):
            if time.monotonic() > deadline:
                raise RuntimeError(f"not started: {docker('logs', NAMED)}")
            time.sleep(0.05)
        in_container("produce", f"{NAMED}:9092", "letters", text=LETTERS)
        same(in_container("consume", f"{NAMED}:9092", "letters", 3), LETTERS, "letters")


def kafkas_tools_are_there():
    """Init containers and health checks call them, by both names."""
    tools = "--bootstrap-server ottla:19092"
    docker("exec", broker(), "/opt/kafka/bin/kafka-topics.sh", *tools.split(), "--create", "--topic", "by-tool", "--partitions", 2)
    same(docker("exec", broker(), "kafka-topics", *tools.split(), "--list", "--topic", "by-.*"), "by-tool\n", "topics")
    docker("exec", broker(), "bash", "-c", f"printf 'k:v\\n' | kafka-console-producer {tools} --topic by-tool --reader-property parse.key=true --reader-property key.separator=:")
    read = f"{tools} --topic by-tool --from-beginning --max-messages 1 --formatter-property print.key=true"
    same(docker("exec", broker(), "sh", "-c", f"kafka-console-consumer {read} 2>/dev/null"), "k\tv\n", "records")
    missing = "for tool in $(ottla tools); do test -x /opt/kafka/bin/kafka-$tool.sh || echo $tool; command -v kafka-$tool > /dev/null || echo $tool; done"
    same(docker("exec", broker(), "sh", "-c", missing), "", "missing tools")
    status = docker("exec", broker(), "kafka-metadata-quorum", *tools.split(), "describe", "--status")
    same(status.count("LeaderId:"), 1, "status of the quorum")


def takes_a_mounted_file(scratch):
    """Apache's own test of its image calls this file input. The variables go over it."""
    def check():
        scratch.chmod(0o755)
        (scratch / "server.properties").write_text(
            "process.roles=broker,controller\nnode.id=7\ncontroller.quorum.voters=7@localhost:9093\ncontroller.listener.names=CONTROLLER\n"
            f"listeners=PLAINTEXT://:19094,CONTROLLER://:9093\nadvertised.listeners=PLAINTEXT://{NAMED}:19094\nnum.partitions=3\n")
        with named(f"--volume={scratch}:/mnt/shared/config", "ottla", "/etc/kafka/docker/run", "KAFKA_CREATE_TOPICS=orders:2,plain"):
            wait_until_healthy(NAMED)
            offsets = docker("exec", NAMED, "kafka-get-offsets", "--bootstrap-server", f"{NAMED}:19094")
            same(offsets, "orders:0:0\norders:1:0\nplain:0:0\nplain:1:0\nplain:2:0\n", "partitions")
            docker("restart", NAMED)
            wait_until_healthy(NAMED)
    return check


def runs_under_any_user():
    with named("--user", "4242:4242", "ottla"):
        wait_until_healthy(NAMED)


def must_not_start(reason, *arguments):
    """Starts a broker that must exit with code 1 and one line that contains the reason."""
    def check():
        done = subprocess.run(["docker", "run", "--rm", *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=READY_SECONDS)
        output = done.stdout + done.stderr
        same(done.returncode, 1, "exit code")
        lines = [line for line in output.splitlines() if reason in line]
        if len(lines) != 1:
            raise RuntimeError(f"{reason!r} is not in one line of\n{output}")
        print(f"  {lines[0]}", flush=True)
    return check


def port_is_taken():
    must_not_start("9092", f"--network=container:{broker()}", "ottla")()


def cluster_survives_a_kill(file, brokers, victims):
    """An example with several nodes, without its ports on the host."""
    def check():
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as copy:
            copy.write(re.sub(r" +ports:.*\n", "", COMPOSE_FILE.with_name(file).read_text()))
            copy.flush()
            command = ["docker-compose", "--project-name", f"{PROJECT}-cluster", "--file", copy.name]
            try:
                sh([*command, "up", "--detach"])
                containers = [sh([*command, "ps", "--quiet", name]).split()[-1] for name in brokers]
                for container in containers:
                    wait_until_healthy(container)
                shell, topic = ("exec", containers[0], "sh", "-c"), f"--bootstrap-server {brokers[0]}:19092 --topic numbers"
                docker(*shell, f"kafka-topics {topic} --create --partitions 3 && seq 3 | kafka-console-producer {topic}")
                sh([*command, "kill", *victims])
                begun = time.monotonic()
                until("two replicas are in sync", lambda: docker(*shell, f"kafka-topics {topic} --describe --at-min-isr-partitions").count("Isr") == 3)
                print(f"  the partitions had new leaders after {time.monotonic() - begun:.1f} s", flush=True)
                docker(*shell, f"seq 4 6 | kafka-console-producer {topic}")
                read = docker(*shell, f"kafka-console-consumer {topic} --from-beginning --max-messages 6 2>/dev/null | sort", timeout=READY_SECONDS)
                same(read.split(), list("123456"), "numbers")
            finally:
                sh([*command, "down", "--volumes"])
    return check


def secured_example(secrets):
    """docker/secured, and the commands of docs/operate/security.md."""
    def check():
        port, http_port = free_ports(2)
        variables = {"OTTLA_SECRETS": str(secrets), "OTTLA_PORT": str(port), "OTTLA_HTTP_PORT": str(http_port), "COMPOSE_PROJECT_NAME": f"{PROJECT}-secured"}
        files = secrets / "files"

        def secured(*arguments):
            return sh([COMPOSE_FILE.with_name("secured"), *arguments], env=os.environ | variables)

        def produces(password):
            settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "alice", "sasl.password": password,
                        "ssl.ca.location": files / "ca.pem", "message.timeout.ms": 10000}
            command = ["kcat", "-b", f"localhost:{port}", "-P", "-t", "numbers", *(f"-X{key}={value}" for key, value in settings.items())]
            return subprocess.run(command, input=NUMBERS, capture_output=True, text=True, timeout=READY_SECONDS, check=False).returncode == 0

        try:
            secured()
            container = secured("ps", "--quiet", "ottla").split()[-1]
            wait_until_healthy(container)
            same(re.findall(r".*(?:no effect|is ignored).*", docker("logs", container)), [], "settings without effect")
            admin = "--bootstrap-server ottla:19092 --command-config /etc/kafka/secrets/admin.properties --topic numbers"
            docker("exec", container, "kafka-topics", *admin.split(), "--create")
            password = (files / "alice.password").read_text().strip()
            same(produces(password), False, "produced without an ACL")
            docker("exec", container, "kafka-acls", *admin.split(), "--add", "--allow-principal", "User:alice", "--producer")
            docker("restart", container)
            wait_until_healthy(container)
            same(produces("wrong"), False, "produced with a wrong password")
            same(produces(password), True, "produced")
            for server in ("ottla:19092", "ottla:9092", "localhost:9092"):
                read = f"kafka-console-consumer {admin.replace('ottla:19092', server)} --from-beginning --max-messages 3 2>/dev/null"
                same(docker("exec", container, "sh", "-c", read, timeout=READY_SECONDS), NUMBERS, f"numbers at {server}")
        finally:
            secured("down", "--volumes")
    return check


def checks(scratch):
    unwritable, read_only, mounted = scratch / "unwritable", scratch / "read-only", scratch / "mounted"
    unwritable.mkdir()
    mounted.mkdir()
    read_only.mkdir()
    read_only.chmod(0o777)
    scratch.chmod(0o755)
    contradictory = "--env=KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093", "--env=KAFKA_ADVERTISED_LISTENERS=OTHER://localhost:9092"
    return {
        "docker-compose brings it up": comes_up,
        "host and container produce and consume": both_sides_produce_and_consume,
        "data outlives docker kill": data_outlives_a_kill,
        "data outlives its container": data_outlives_its_container,
        "listens on localhost": listens_by_name("localhost"),
        "listens on the container's host name": listens_by_name("ottla-try-host"),
        "listens on the container's name in Docker's DNS": listens_by_name(NAMED),
        "takes the variables of Kafka's images": becomes_healthy(**USUAL_VARIABLES),
        "ignores the variables of a Kubernetes service": becomes_healthy(KAFKA_PORT="tcp://10.0.0.1:9092", KAFKA_SERVICE_HOST="10.0.0.1"),
        "has Kafka's tools": kafkas_tools_are_there,
        "takes a mounted file, and arguments as variables": takes_a_mounted_file(mounted),
        "starts as Testcontainers starts apache/kafka": started_by_testcontainers("/etc/kafka/docker/run"),
        "starts as Testcontainers starts cp-kafka": started_by_testcontainers("/etc/confluent/docker/run"),
        "starts as Quarkus starts kafka-native": starts_as_quarkus_starts_it,
        "runs under any user": runs_under_any_user,
        "three nodes survive a kill": cluster_survives_a_kill("cluster.yaml", ["node1", "node2", "node3"], ["node3"]),
        "three controllers and three brokers survive a kill":
            cluster_survives_a_kill("cluster-separate.yaml", ["broker1", "broker2", "broker3"], ["controller1", "broker3"]),
        "the secured example needs a password and an ACL": secured_example(scratch / "secrets"),
        "refuses a topic that is none": must_not_start("orders", "--env=KAFKA_CREATE_TOPICS=orders:many", "ottla"),
        "refuses a volume that it cannot write": must_not_start(DATA, f"--volume={unwritable}:{DATA}", "ottla"),
        "refuses a volume that is read-only": must_not_start(DATA, f"--volume={read_only}:{DATA}:ro", "ottla"),
        "refuses a port that is taken": port_is_taken,
        "refuses contradictory variables": must_not_start("OTHER", *contradictory, "ottla"),
        "refuses an empty variable for the roles": must_not_start("process.roles", "--env=KAFKA_PROCESS_ROLES=", "ottla"),
        "refuses two different ids": must_not_start("broker.id", "--env=KAFKA_NODE_ID=1", "--env=KAFKA_BROKER_ID=2", "ottla"),
    }


def run_checks(scratch):
    counts = []
    try:
        for name, check in checks(scratch).items():
            print(name, flush=True)
            with isolated(name, counts):
                check()
                counts.append(PASSED)
    finally:
        compose("down", "--volumes")
    return total(counts)


def options(parser):
    add_option.profile(parser)


def run(arguments):
    os.environ["OTTLA_PORT"] = str(free_ports(1)[0])
    try:
        with Engine():
            need("docker-compose", "kcat")
            build_client()
            build_image(arguments.profile, "ottla")
            print(f"image: {inspect('.Size', 'ottla') / 2**20:.1f} MiB", flush=True)
            with tempfile.TemporaryDirectory() as scratch:
                return run_checks(Path(scratch))
    except NoEngine as reason:
        raise software.Missing(f"needs Docker's engine: {reason}") from reason
