"""Runs the container image with the variables, volumes, commands and health checks of each family of Kafka's images.

The clients are the image's own tools, in other containers. No image is downloaded."""

import re
import struct
import subprocess
import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

from checks.docker import DATA, READY_SECONDS, Engine, NoEngine, docker, inspect, same, wait_until_healthy
from rig import software, wire
from rig.broker import free_ports
from rig.software import need, sh
from rig.steps import expect, run_steps, until

IMAGE = NETWORK = VOLUME = "ottla-families"
BROKER = "ottla-families-kafka"
INSIDE = f"{BROKER}:9092"
NUMBERS = "1\n2\n3\n"
ZOOKEEPER = {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181"}


def attempt(*arguments):
    """Runs docker; returns its exit code and all of its output."""
    done = subprocess.run(["docker", *map(str, arguments)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, timeout=READY_SECONDS, check=False)
    return done.returncode, done.stdout


@contextmanager
def broker(*options, command=(), name=BROKER, network=NETWORK, **variables):
    """A healthy container, which is removed afterwards with its anonymous volumes."""
    try:
        settings = [f"--env={key}={value}" for key, value in variables.items()]
        docker("run", "--detach", "--name", name, "--network", network, *options, *settings, IMAGE, *command)
        wait_until_healthy(name)
        yield
    finally:
        attempt("rm", "--force", "--volumes", name)


@contextmanager
def volume(path):
    """The option that mounts a new volume."""
    try:
        yield f"--volume={VOLUME}:{path}"
    finally:
        attempt("volume", "rm", VOLUME)


def job(script, network=NETWORK):
    """Runs a script in another container; returns its output."""
    return docker("run", "--rm", "--network", network, IMAGE, "sh", "-ec", f"({script}) 2> /tmp/errors || ! cat /tmp/errors", timeout=READY_SECONDS)


def write(address=INSIDE, network=NETWORK):
    job(f"seq 3 | kafka-console-producer --bootstrap-server {address} --topic numbers", network)


def read(address=INSIDE, network=NETWORK):
    same("numbers", NUMBERS, job(f"kafka-console-consumer --bootstrap-server {address} --topic numbers --from-beginning --max-messages 3", network))


def advertised(address, network=NETWORK):
    return re.findall(r"^(\S+) \(id: ", job(f"kafka-broker-api-versions --bootstrap-server {address}", network), re.MULTILINE)


def advertised_to_host(port):
    """The address of the first broker in a response to Metadata through a published port."""
    with closing(wire.Connection(f"127.0.0.1:{port}")) as connection:
        response = connection.call(wire.metadata([]))
    # After the throttle time, the number of brokers and the id.
    (length,) = struct.unpack_from(">h", response, 12)
    host, port = struct.unpack_from(f">{length}si", response, 14)
    return f"{host.decode()}:{port}"


def keeps_data(path, *options, inside=(), **settings):
    """Another container must find the records on a volume. `inside` are commands that must succeed in the first one."""
    with volume(path) as mount:
        with broker(mount, *options, **settings):
            write()
            for script in inside:
                docker("exec", BROKER, "sh", "-c", script, timeout=READY_SECONDS)
        with broker(mount, *options, **settings):
            read()


def no_settings_serve_the_host_and_other_containers():
    """Also on Docker's default network, where names do not resolve."""
    with broker(network="bridge"):
        address = inspect(".NetworkSettings.Networks.bridge.IPAddress", BROKER) + ":9092"
        same("for a container", [address], advertised(address, "bridge"))
        write(address, "bridge")
        read(address, "bridge")
    port = free_ports(1)[0]
    with broker(f"--publish=127.0.0.1:{port}:9092"):
        write()
        read()
        same("for the host", "localhost:9092", advertised_to_host(port))


def an_empty_host_is_the_name_of_the_container():
    port = free_ports(1)[0]
    variables = {"KAFKA_CFG_LISTENERS": f"PLAINTEXT://:{port}", "KAFKA_CFG_ADVERTISED_LISTENERS": f"PLAINTEXT://:{port}"}
    with broker(f"--publish=127.0.0.1:{port}:{port}", **variables):
        same("for a container", [f"{inspect('.Config.Hostname', BROKER)}:{port}"], advertised(f"{BROKER}:{port}"))
        same("for the host", f"localhost:{port}", advertised_to_host(port))


def apache():
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory) / "server.properties"
        file.write_text("\ufeffprocess.roles=broker,controller\nnode.id=4\ncontroller.quorum.voters=4@localhost:9093\ncontroller.listener.names=C\n"
                        "listeners=PLAINTEXT://:9092,C://:9093\noffsets.topic.replication.factor=1\nlog.dirs=/data\nottla.http.listener=:8080\n")
        keeps_data("/data", f"--volume={file}:/mnt/shared/config/server.properties",
                   inside=["./opt/kafka/bin/kafka-cluster.sh cluster-id --bootstrap-server localhost:9092"])


def confluent():
    checks = ["nc -z localhost 9092", "nc -vz -w 2 localhost 9092 && ! nc -z localhost 1", "echo > /dev/tcp/localhost/9092",
              "a=(1 2); [[ ${a[1]} == 2 ]]", "/bin/kafka-topics --bootstrap-server localhost:9092 --list",
              f"cub kafka-ready -b {INSIDE} 1 20 && ! cub kafka-ready -b {INSIDE} 2 1",
              f"kafka-run-class kafka.tools.GetOffsetShell --bootstrap-server {INSIDE} --topic numbers | grep -x numbers:0:3",
              "timeout 1 true; sleep 3; ! ps -o stat | grep Z"]
    keeps_data(DATA, inside=checks, command=["/etc/confluent/docker/run"], KAFKA_BROKER_ID=2, KAFKA_CONTROLLER_QUORUM_VOTERS=f"2@{BROKER}:29093",
               KAFKA_ADVERTISED_LISTENERS=f"PLAINTEXT://{INSIDE},PLAINTEXT_HOST://localhost:29092")
    edit = "cd /etc/confluent/docker && ./configure && echo num.partitions=2 >> /etc/kafka/kafka.properties && exec ./launch"
    with broker(command=["sh", "-c", edit], KAFKA_NUM_PARTITIONS=3, KAFKA_CREATE_TOPICS="a"):
        same("partitions", "a:0:0\na:1:0\n", job(f"kafka-get-offsets --bootstrap-server {INSIDE}"))


def bitnami():
    checks = ["kafka-topics.sh --bootstrap-server localhost:9092 --list", "grep -x cluster.id=mine /bitnami/kafka/data/meta.properties",
              "/opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list"]
    variables = {"KAFKA_CFG_NODE_ID": 0, "KAFKA_KRAFT_CLUSTER_ID": "mine", "KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://:9092"}
    keeps_data("/bitnami", "--user=1001", inside=checks, **variables)
    keeps_data("/bitnami/kafka", command=["/opt/bitnami/scripts/kafka/entrypoint.sh", "/opt/bitnami/scripts/kafka/run.sh"],
               KAFKA_INITIAL_CONTROLLERS="0@localhost:9093:JEXY6aqzQY-32P5TStzaFg", **variables,
               inside=["grep -x directory.id=JEXY6aqzQY-32P5TStzaFg /bitnami/kafka/data/meta.properties"])


def wurstmeister():
    checks = [f"$KAFKA_HOME/bin/kafka-get-offsets.sh --bootstrap-server {INSIDE} | grep -x b:1:0",
              f"kafka-broker-api-versions.sh --bootstrap-server localhost:9092 | grep '^{INSIDE} (id: 7 '"]
    keeps_data("/kafka", inside=checks, command=["start-kafka.sh"], HOSTNAME_COMMAND=f"echo {BROKER}", BROKER_ID_COMMAND="echo 7",
               KAFKA_CREATE_TOPICS="a:1:1,b:2:1", **ZOOKEEPER)
    keeps_data("/kafka", KAFKA_LOG_DIRS="/kafka", HOSTNAME_COMMAND="false", PORT_COMMAND="echo 9092",
               KAFKA_ADVERTISED_LISTENERS=f"PLAINTEXT://{BROKER}:_{{PORT_COMMAND}}")


def debezium():
    checks = ["test -f /kafka/data/3/meta.properties", "create-topic -p 2 b && /docker-entrypoint.sh list-topics | grep -c '^[ab]$' | grep -x 2",
              "watch-topic -a -k numbers --max-messages 1 | grep '^null.1$'", f"/kafka/bin/kafka-topics.sh --bootstrap-server {INSIDE} --list"]
    keeps_data("/kafka/data", "--network-alias=kafka", inside=checks, command=["start"], NODE_ID=3, NODE_ROLE="combined", CREATE_TOPICS="a:1:1")


def strimzi():
    for file, option in ("config/server.properties", "--standalone"), ("config/kraft/server.properties", ""):
        script = (f"./bin/kafka-storage.sh format -g -t mine -c {file} {option} && "
                  f"bin/kafka-server-start.sh {file} --override advertised.listeners=PLAINTEXT://{INSIDE}")
        keeps_data("/tmp/kraft-combined-logs", command=["sh", "-c", script])


def data_of_earlier_images_is_found():
    """They wrote to the default directory, whatever was mounted. Beside other data, the user must choose."""
    with volume(DATA) as mount, tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o777)
        with broker(mount, KAFKA_LOG_DIRS=DATA):
            write()
        with broker(mount, KAFKA_CFG_LOG_DIRS="/bitnami/kafka/data"):
            read()
        other = f"--volume={directory}:/bitnami"
        with broker(other):
            pass
        code, output = attempt("run", "--rm", mount, other, IMAGE)
        same("exit code", 1, code)
        expect(f"Both {DATA} and /bitnami/kafka/data hold", output)
        docker("run", "--rm", other, IMAGE, "rm", "-r", "/bitnami/kafka")


def a_volume_of_another_user_is_explained():
    with volume("/bitnami") as mount:
        with broker(mount, "--user=1001"):
            pass
        code, output = attempt("run", "--rm", mount, IMAGE)
        same("exit code", 1, code)
        expect('set `user: "1001"`', output)


def the_warning_about_zookeeper_makes_one_cluster():
    """The first broker also has to wait for the second before it can create its topic."""
    second = f"{BROKER}-2"
    first = {"KAFKA_BROKER_ID": 1, "KAFKA_ADVERTISED_HOST_NAME": BROKER, **ZOOKEEPER}
    with broker(**first):
        lines = dict(re.findall(r"(\w+)=(\S+)", re.search(r"one cluster.*", docker("logs", BROKER))[0]))
    variables = {**ZOOKEEPER, **lines, "KAFKA_BROKER_ID": 2, "KAFKA_ADVERTISED_HOST_NAME": second}
    try:
        docker("run", "--detach", "--name", second, "--network", NETWORK, *(f"--env={key}={value}" for key, value in variables.items()),
               IMAGE, "sh", "-c", f"until nc -z {BROKER} 9093; do sleep 0.2; done; sleep 2; exec start-kafka.sh")
        with broker(**first, **lines, KAFKA_CREATE_TOPICS="numbers:1:2"):
            until("both brokers are listed", lambda: advertised(INSIDE) == [INSIDE, f"{second}:9092"])
            write()
            read(f"{second}:9092")
    finally:
        attempt("rm", "--force", "--volumes", second)


def failures_on_demand_need_their_variable():
    for variables, code, text in [({}, 1, "ottla.faults.enable"), ({"KAFKA_OTTLA_FAULTS_ENABLE": "true"}, 0, "^1$")]:
        with broker(KAFKA_OTTLA_HTTP_LISTENER=":9404", **variables):
            ended, output = attempt("exec", BROKER, "ottla", "faults", "disconnect", "Produce")
            same("exit code", code, ended)
            expect(text, output)


STEPS = [no_settings_serve_the_host_and_other_containers, an_empty_host_is_the_name_of_the_container, apache, confluent, bitnami, wurstmeister,
         debezium, strimzi, data_of_earlier_images_is_found, a_volume_of_another_user_is_explained, the_warning_about_zookeeper_makes_one_cluster,
         failures_on_demand_need_their_variable]


def options(parser):
    parser.add_argument("--profile", default="dist", help="Cargo's profile of the binary (default dist; dev is built sooner)")
    parser.add_argument("--step", action="append", choices=[step.__name__ for step in STEPS], help="run only this step; can be repeated")


def run(arguments):
    try:
        with Engine():
            need("busybox")
            sh([software.REPOSITORY / "docker" / "build", "--profile", arguments.profile, IMAGE], quiet=False)
            docker("network", "create", NETWORK)
            try:
                return run_steps([step for step in STEPS if not arguments.step or step.__name__ in arguments.step])
            finally:
                attempt("network", "rm", NETWORK)
                attempt("rmi", IMAGE)
    except NoEngine as reason:
        print(f"Docker's engine does not run here: {reason}")
        return 0, 0, 1
