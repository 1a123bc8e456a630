"""Runs the container image with the variables, volumes, commands and health checks of each family of Kafka's images.

The clients are the image's own tools, in other containers. No image is downloaded."""

import json
import os
import re
import struct
import subprocess
import tempfile
import time
from contextlib import closing, contextmanager
from pathlib import Path

from checks.containers.docker import DATA, READY_SECONDS, Engine, NoEngine, build_image, docker, inspect, knows_start_interval, wait_until_healthy
from checks.containers.lifetimes import lifetimes
from rig import add_option, certificates, software, wire
from rig.broker import free_ports
from rig.steps import expect, run_steps, select_steps, until
from rig.values import same

IMAGE = NETWORK = VOLUME = "ottla-families"
BROKER = "ottla-families-kafka"
SMALL_IMAGE = f"{IMAGE}-small"
DEV_IMAGE = f"{IMAGE}:dev"
INSIDE = f"{BROKER}:9092"
NUMBERS = "1\n2\n3\n"
ZOOKEEPER = {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181"}


def attempt(*arguments):
    """Runs docker; returns its exit code and all of its output."""
    done = subprocess.run(["docker", *map(str, arguments)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, timeout=READY_SECONDS, check=False)
    return done.returncode, done.stdout


@contextmanager
def broker(*options, command=(), name=BROKER, network=NETWORK, image=IMAGE, **variables):
    """A healthy container, which is removed afterwards with its anonymous volumes."""
    try:
        settings = [f"--env={key}={value}" for key, value in variables.items()]
        docker("run", "--detach", "--name", name, "--network", network, *options, *settings, image, *command)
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
    same(job(f"kafka-console-consumer --bootstrap-server {address} --topic numbers --from-beginning --max-messages 3", network), NUMBERS, "numbers")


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
        same(advertised(address, "bridge"), [address], "for a container")
        write(address, "bridge")
        read(address, "bridge")
    port = free_ports(1)[0]
    with broker(f"--publish=127.0.0.1:{port}:9092"):
        write()
        read()
        same(advertised_to_host(port), "localhost:9092", "for the host")


def an_empty_host_is_the_name_of_the_container():
    port = free_ports(1)[0]
    variables = {"KAFKA_CFG_LISTENERS": f"PLAINTEXT://:{port}", "KAFKA_CFG_ADVERTISED_LISTENERS": f"PLAINTEXT://:{port}"}
    with broker(f"--publish=127.0.0.1:{port}:{port}", **variables):
        same(advertised(f"{BROKER}:{port}"), [f"{inspect('.Config.Hostname', BROKER)}:{port}"], "for a container")
        same(advertised_to_host(port), f"localhost:{port}", "for the host")


def apache():
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory) / "server.properties"
        file.write_text("\ufeffprocess.roles=broker,controller\nnode.id=4\ncontroller.quorum.voters=4@localhost:9093\ncontroller.listener.names=C\n"
                        "listeners=PLAINTEXT://:9092,C://:9093\noffsets.topic.replication.factor=1\nlog.dirs=/data\nottla.http.listener=:8080\n")
        keeps_data("/data", f"--volume={file}:/mnt/shared/config/server.properties",
                   inside=["./opt/kafka/bin/kafka-cluster.sh cluster-id --bootstrap-server localhost:9092"])


def confluent():
    checks = ["nc -z localhost 9092", "timeout 5 nc -z localhost 9092", "nc -vz -w 2 localhost 9092 && ! nc -z localhost 1", "echo > /dev/tcp/localhost/9092",
              "a=(1 2); [[ ${a[1]} == 2 ]]", "/bin/kafka-topics --bootstrap-server localhost:9092 --list",
              f"cub kafka-ready -b {INSIDE} 1 20 && ! cub kafka-ready -b {INSIDE} 2 1",
              f"kafka-run-class kafka.tools.GetOffsetShell --bootstrap-server {INSIDE} --topic numbers | grep -x numbers:0:3",
              "timeout 1 true; sleep 3; ! ps -o stat | grep Z"]
    keeps_data(DATA, inside=checks, command=["/etc/confluent/docker/run"], KAFKA_BROKER_ID=2, KAFKA_CONTROLLER_QUORUM_VOTERS=f"2@{BROKER}:29093",
               KAFKA_ADVERTISED_LISTENERS=f"PLAINTEXT://{INSIDE},PLAINTEXT_HOST://localhost:29092")
    edit = "cd /etc/confluent/docker && ./configure && echo num.partitions=2 >> /etc/kafka/kafka.properties && exec ./launch"
    with broker(command=["sh", "-c", edit], KAFKA_NUM_PARTITIONS=3, KAFKA_CREATE_TOPICS="a"):
        same(job(f"kafka-get-offsets --bootstrap-server {INSIDE}"), "a:0:0\na:1:0\n", "partitions")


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
        same(code, 1, "exit code")
        expect(f"Both {DATA} and /bitnami/kafka/data hold", output)
        docker("run", "--rm", other, IMAGE, "rm", "-r", "/bitnami/kafka")


def a_volume_of_another_user_is_explained():
    with volume("/bitnami") as mount:
        with broker(mount, "--user=1001"):
            pass
        code, output = attempt("run", "--rm", mount, IMAGE)
        same(code, 1, "exit code")
        expect('set `user: "1001"`', output)
    # As wurstmeister's image and Confluent's before 6.0 leave them.
    for path, directory in ("/kafka", "/kafka/kafka-logs-3f9c1e7ab001"), (DATA, DATA):
        with volume(f"{path}:nocopy") as mount:
            docker("run", "--rm", "--user=0", mount, IMAGE, "sh", "-ec", f"mkdir -p {directory}/a-0; "
                   f"cd {directory}; touch .lock; printf 'version=0\\nbroker.id=1\\n' > meta.properties")
            expect('set `user: "0"`', attempt("run", "--rm", mount, "--env=KAFKA_ZOOKEEPER_CONNECT=localhost:2181", IMAGE)[1])


def succeed(*scripts: str) -> None:
    """Each script must succeed in the broker's container."""
    for script in scripts:
        docker("exec", BROKER, "sh", "-c", script, timeout=READY_SECONDS)


def apaches_steps_are_sourced_one_by_one() -> None:
    """By a script that replaces `run`, and by one with a launch of its own."""
    steps = ("set -euo pipefail; cd /etc/kafka/docker; . ./bash-config; export KAFKA_CREATE_TOPICS=a; . ./configureDefaults; . ./configure; "
             "echo num.partitions=2 > /mnt/shared/config/server.properties; ")
    own = ("/opt/kafka/bin/kafka-run-class.sh kafka.docker.KafkaDockerWrapper setup --default-configs-dir /etc/kafka/docker "
           "--mounted-configs-dir /mnt/shared/config --final-configs-dir /opt/kafka/config; "
           "exec /opt/kafka/bin/kafka-server-start.sh /opt/kafka/config/server.properties")
    for launch in ": > run; . ./launch", own:
        with broker(command=["bash", "-c", steps + launch, "script", "an-argument"]):
            same(job(f"kafka-get-offsets --bootstrap-server {INSIDE}"), "a:0:0\na:1:0\n", "partitions")


def a_folder_at_etc_kafka_hides_no_start_command() -> None:
    with volume("/etc/kafka:nocopy") as mount:
        for command in (), ("/etc/confluent/docker/run",), ("/run.sh",):
            with broker(mount, command=command):
                succeed("! ls /etc/kafka/docker")


def copies_of_confluents_steps_find_their_helpers() -> None:
    script = f"""
        (
            export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://{BROKER}:19092
            dub ensure KAFKA_ADVERTISED_LISTENERS
            export KAFKA_LISTENERS=$(cub listeners $KAFKA_ADVERTISED_LISTENERS)
            dub template /etc/confluent/docker/$COMPONENT.properties.template /etc/$COMPONENT/$COMPONENT.properties
            ub render-template /etc/confluent/docker/log4j2.yaml.template > /etc/kafka/log4j2.yaml
        )
        dub path {DATA} writable
        cub zk-ready $KAFKA_ZOOKEEPER_CONNECT 40
        exec $COMPONENT-server-start /etc/$COMPONENT/$COMPONENT.properties"""
    with broker(command=["bash", "-euc", script], KAFKA_BROKER_ID=2, **ZOOKEEPER):
        same(advertised(f"{BROKER}:19092"), [f"{BROKER}:19092"], "address")
        succeed("! dub ensure UNSET && dub ensure-atleast-one UNSET HOME", "! dub path /usr/bin writable && ub path /usr/bin existence",
                "dub wait localhost 19092 20.0 && ! dub wait localhost 1 0", "dub path-wait /tmp 1 && ! dub path-wait /none 0",
                "dub http-ready http://localhost:9404/ready 20 && ! ub http-ready http://localhost:9404/none 0",
                "touch /tmp/own.template; dub template /tmp/own.template /tmp/own 2>&1 | grep 'no template engine'")


def edits_of_confluents_format_command_add_users() -> None:
    user, file = "--add-scram SCRAM-SHA-256=[name=alice,password=secret]", "/etc/kafka/kafka.properties"
    for edit in (f"sed -i 's/kafka-storage format/& {user}/'", f"sed -i 's|--cluster-id=$CLUSTER_ID -c {file}|& {user}|'",
                 f"echo 'kafka-storage format --ignore-formatted -t $CLUSTER_ID -c {file} {user}' >>"):
        keeps_data(DATA, command=["sh", "-c", f"{edit} /etc/confluent/docker/ensure && exec /etc/confluent/docker/run"],
                   KAFKA_NODE_ID=2, KAFKA_CONTROLLER_QUORUM_VOTERS="2@localhost:9093",
                   inside=["kafka-configs --bootstrap-server localhost:9092 --describe --user alice | grep SCRAM-SHA-256"])
    code, output = attempt("run", "--rm", IMAGE, "sh", "-c", "cd /etc/confluent/docker; sed -i 's/storage format/& --add-scram x/' ensure; ./run")
    same(code, 1, f"exit code after {output}")


def formatting_needs_no_voters() -> None:
    """A single node gets the user. With ZooKeeper, the command has no effect and says so."""
    user, file = "--add-scram SCRAM-SHA-256=[name=alice,password=secret]", "/etc/kafka/kafka.properties"
    edited = f"cd /etc/confluent/docker; sed -i 's/kafka-storage format/& {user}/' ensure; exec ./run"
    own = f"kafka-storage format -g -t $CLUSTER_ID -c {file} {user}; exec "
    for script, node in (edited, 1), (own + "/etc/confluent/docker/launch", 2), (own + f"kafka-server-start {file}", 1):
        keeps_data(DATA, command=["sh", "-ec", script], KAFKA_NODE_ID=node,
                   inside=["kafka-configs --bootstrap-server localhost:9092 --describe --user alice | grep SCRAM-SHA-256"])
        with broker(command=["sh", "-ec", script], KAFKA_BROKER_ID=node, KAFKA_ZOOKEEPER_CONNECT="localhost:2181"):
            expect("WARN kafka-storage format .* no effect.*kafka-configs", docker("logs", BROKER))
            write()
            read()
    code, output = attempt("run", "--rm", "--env=KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:9093", IMAGE, "sh", "-ec", edited)
    same(code, 1, "exit code")
    expect("you must specify one of the following: --standalone", output)


def variables_take_precedence_over_a_replaced_file() -> None:
    script = "echo num.partitions=3 > /etc/kafka/kafka.properties; exec /etc/confluent/docker/run"
    with broker(command=["sh", "-c", script], KAFKA_NUM_PARTITIONS=2, KAFKA_CREATE_TOPICS="a"):
        same(job(f"kafka-get-offsets --bootstrap-server {INSIDE}"), "a:0:0\na:1:0\n", "partitions")


def licences_are_included() -> None:
    expect("(?s)Apache License.*Copyright 2008 Google.*Tokio Contributors", job("cd /usr/share/doc/ottla; cat LICENSE NOTICE THIRD-PARTY-LICENSES"))


def metrics_are_on_the_port_of_the_jmx_exporter() -> None:
    agent = "-javaagent:/opt/jmx_prometheus_javaagent-0.20.0.jar={}:/opt/kafka.yml"
    with broker(KAFKA_OPTS=agent.format(7071) + " -javaagent:/opt/jolokia.jar=port=8778"):
        for path in "/metrics", "/", "/api/overview":
            expect("kafka_server_replicamanager", job(f"curl -fsS {BROKER}:7071{path}"))
        expect("jolokia.jar has no effect", docker("logs", BROKER))
        expect(r"without authentication to .*JMX exporter's port \(\S+:7071\)", docker("logs", BROKER))
    with broker(EXTRA_ARGS=agent.format(9404)):
        same(re.findall("WARN.*JMX", docker("logs", BROKER)), [], "warnings")
    with broker(KAFKA_OPTS=agent.format(7071), KAFKA_OTTLA_HTTP_METRICS_LOGIN_ENABLE="true", KAFKA_CLIENT_USERS="alice",
                KAFKA_CLIENT_PASSWORDS="secret", KAFKA_CFG_LISTENERS="PLAINTEXT://:9092,SASL_PLAINTEXT://:9094"):
        status = f"curl -so /dev/null -w '%{{http_code}} ' {BROKER}:7071"
        same(job(f"{status}; {status} -u alice:secret"), "401 200 ", "statuses")


def the_log_and_the_process_look_like_kafkas() -> None:
    lines = ["Kafka startTimeMs: ", "Kafka version: 4.4.0", "Kafka Server started", "started (kafka.server.KafkaRaftServer)\n",
             "started (kafka.server.KafkaServer)\n", "Awaiting socket connections on 0.0.0.0:9092."]
    daemon = "kafka-server-start.sh -daemon config/server.properties; sleep 1; exec tail -n +1 -F /opt/kafka/logs/kafkaServer.out"
    for command in [], ["/etc/confluent/docker/run"], ["sh", "-c", daemon]:
        with broker("--init", command=command):
            until("the last line is there", lambda: "is ready" in docker("logs", BROKER))
            log = docker("logs", BROKER)
            same([line for line in lines if log.count(line) != 1], [], "lines that are not there once")
            # pidof also finds a health check that is watching.
            succeed("ps aux | grep '[k]afka.Kafka'", "ps -ef | grep '[k]afka.Kafka'", "pidof ottla | grep -w $(pgrep -f '[k]afka.Kafka')",
                    "! pgrep java")
            attempt("exec", BROKER, "kafka-server-stop.sh")
            until("the broker has stopped", lambda: "shut down completed" in docker("logs", BROKER))
    with broker(OTTLA_IMAGE="", KAFKA_LOG_DIRS=DATA):
        same(re.findall(r"\((?:org\.apache\.)?kafka\..*", docker("logs", BROKER)), [], "Kafka's loggers outside of the image")


def topics_have_options_of_kafka_topics() -> None:
    with broker(KAFKA_CREATE_TOPICS="a:1:1:compact --config segment.ms=70000,b:1:1 --config=retention.ms=80000"):
        described = job(f"kafka-topics --bootstrap-server {INSIDE} --describe")
        expect("Topic: a.*segment.ms=70000", described)
        expect("Topic: b.*retention.ms=80000", described)


REGISTRY = f"{BROKER}-registry"
OF_REGISTRY = {"SCHEMA_REGISTRY_HOST_NAME": REGISTRY, "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": f"PLAINTEXT://{INSIDE}"}


def confluents_schema_registry() -> None:
    """The broker has the registry's variables, too, as from a shared file. Each new registry must find the first one's schema."""
    shared = {"KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{INSIDE}", **OF_REGISTRY}
    with broker(**shared):
        expect("Starting a broker because of KAFKA_ADVERTISED_LISTENERS", docker("logs", BROKER))
        with broker(name=REGISTRY, **OF_REGISTRY):
            post = r"""-X POST -H 'Content-Type: application/vnd.schemaregistry.v1+json' --data '{"schema": "\"string\""}'"""
            expect('"id":1', job(f"cub sr-ready {REGISTRY} 8081 20; curl -fsS {post} http://{REGISTRY}:8081/subjects/a/versions"))
            tools = f"""echo 7 | kafka-avro-console-producer --broker-list {INSIDE} --topic b --property value.schema='"int"'
                kafka-avro-console-consumer --bootstrap-server {INSIDE} --topic b --from-beginning --max-messages 1"""
            expect("(?m)^7$", docker("exec", REGISTRY, "sh", "-ec", tools, timeout=READY_SECONDS))
            docker("stop", REGISTRY)
            same(inspect(".State.ExitCode", REGISTRY), 0, "exit code")
        by_script = f"export SCHEMA_REGISTRY_LISTENERS=http://{REGISTRY}:8085; /etc/confluent/docker/run"
        by_file = f"cd /tmp; printf 'kafkastore.bootstrap.servers={INSIDE}\\nport=8085\\n' > own; schema-registry-start own"
        for script, variables in (by_script, OF_REGISTRY), (by_file, {}), ("schema-registry-start --override port=8085", shared):
            with broker(name=REGISTRY, command=["sh", "-c", script], **variables):
                same(job(f"curl -f {REGISTRY}:8085/subjects"), '["a","b-value"]', "subjects")
    with broker(SCHEMA_REGISTRY_URL="http://registry:8081", SCHEMA_REGISTRY_HOST_NAME="registry"):
        write()


def a_schema_registry_with_logins() -> None:
    """Its own at the broker, and those of its users, over TLS."""
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="registry" password="secret";'
    files = "/etc/schema-registry/secrets"
    settings = {"KAFKASTORE_BOOTSTRAP_SERVERS": f"{BROKER}:9094", "KAFKASTORE_SECURITY_PROTOCOL": "SASL_PLAINTEXT", "HOST_NAME": REGISTRY,
                "KAFKASTORE_SASL_MECHANISM": "PLAIN", "KAFKASTORE_SASL_JAAS_CONFIG": login, "LISTENERS": "https://0.0.0.0:8081",
                "SSL_KEYSTORE_LOCATION": f"{files}/keys.jks", "SSL_KEYSTORE_PASSWORD": certificates.PASSWORD,
                "AUTHENTICATION_METHOD": "BASIC", "AUTHENTICATION_REALM": "Users", "AUTHENTICATION_ROLES": "admin",
                "OPTS": f"-Djava.security.auth.login.config={files}/jaas"}
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        Path(directory, "keys.jks").write_bytes((certificates.directory() / "broker.jks").read_bytes())
        Path(directory, "users").write_text("alice: secret,admin\n")
        Path(directory, "jaas").write_text(f'Users {{ org.eclipse.jetty.jaas.spi.PropertyFileLoginModule required file="{files}/users"; }};')
        with (broker(KAFKA_CLIENT_USERS="registry", KAFKA_CLIENT_PASSWORDS="secret", KAFKA_CFG_LISTENERS="PLAINTEXT://:9092,SASL_PLAINTEXT://:9094"),
              broker(f"--volume={directory}:{files}", name=REGISTRY, **{f"SCHEMA_REGISTRY_{key}": value for key, value in settings.items()})):
            status = f"curl -kso /dev/null -w '%{{http_code}} ' https://{REGISTRY}:8081/subjects"
            same(job(f"{status}; {status} -u alice:wrong; {status} -u alice:secret"), "401 401 200 ", "statuses")
            job(f"cub sr-ready {REGISTRY} 8081 20 --secure --ignore-cert --username alice --password secret")


def failures_on_demand_need_their_variable():
    for variables, code, text in [({}, 1, "ottla.faults.enable"), ({"KAFKA_OTTLA_FAULTS_ENABLE": "true"}, 0, "^1$")]:
        with broker(KAFKA_OTTLA_HTTP_LISTENER=":9404", **variables):
            ended, output = attempt("exec", BROKER, "ottla", "faults", "disconnect", "Produce")
            same(ended, code, "exit code")
            expect(text, output)


def open_ports_get_warnings_unless_they_are_published_on_loopback() -> None:
    for value, warnings in (("", 2), ("false", 2), ("true", 0)):
        with broker(KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENER=":8081", OTTLA_PUBLISHED_ON_LOOPBACK=value):
            same(docker("logs", BROKER).count("without authentication"), warnings, f"warnings with {value!r}")


def health_checks() -> str:
    """The last five that have ended, as + and -."""
    return "".join("-" if check["ExitCode"] else "+" for check in inspect(".State.Health.Log", BROKER))


def few_health_checks_notice_a_broker_that_hangs() -> None:
    for image in (IMAGE, SMALL_IMAGE):
        with broker("--health-retries=1", "--read-only", image=image):
            # Time for four more checks, if each ended after its first probe.
            time.sleep(10)
            expect(r"^-*\+{1,2}$", health_checks())
            docker("kill", "--signal=STOP", BROKER)
            until("it is unhealthy", lambda: inspect(".State.Health.Status", BROKER) == "unhealthy")
            expect("no answer within", inspect(".State.Health.Log", BROKER)[-1]["Output"])
            docker("kill", "--signal=CONT", BROKER)
            wait_until_healthy(BROKER)


def the_health_check_yields_to_a_shorter_timeout() -> None:
    """The timeout also shows that the first check after a start does not watch."""
    with broker("--health-timeout=5s"):
        until("checks pass again after one was killed", lambda: "+-++" in health_checks())
        docker("restart", BROKER)
        until("the same after a restart", lambda: health_checks().endswith("+++-"))
        same(inspect(".State.Health.Status", BROKER), "healthy", "status")


def a_seed_is_loaded_once() -> None:
    def has_the_seed() -> None:
        expect(r"PartitionCount: 3\b", docker("exec", BROKER, "ottla", "topics", "--describe", "--topic", "orders"))
        read = docker("exec", BROKER, "ottla", "consume", "orders", "--stop-at-end", timeout=READY_SECONDS)
        same(sorted(re.findall("book|lamp", read)), ["book", "lamp"], "records")

    with tempfile.TemporaryDirectory() as directory:
        seed = Path(directory)
        (seed / "records").mkdir()
        (seed / "topics.txt").write_text("orders:3\n")
        (seed / "records/orders.jsonl").write_text('{"key":"a","value":"book"}\n{"key":"b","value":"lamp"}\n')
        software.sh(["chmod", "-R", "a+rX", seed])
        mount = f"--volume={seed}:/seed:ro"
        # Only the small image has an entry point, and so takes flags alone.
        for started in (broker(mount, KAFKA_OTTLA_SEED_DIR="/seed"), broker(mount, command=["ottla", "--seed", "/seed"]),
                        broker(mount, image=SMALL_IMAGE, command=["--seed", "/seed"])):
            with started:
                has_the_seed()
                docker("restart", BROKER)
                wait_until_healthy(BROKER)
                has_the_seed()


def a_slow_seed_is_not_unhealthy() -> None:
    """The broker reads a pipe, which stays empty for longer than one check waits."""
    for image in (IMAGE, SMALL_IMAGE):
        with tempfile.TemporaryDirectory() as directory:
            Path(directory).chmod(0o755)
            os.mkfifo(f"{directory}/topics.txt")
            try:
                docker("run", "--detach", "--name", BROKER, f"--volume={directory}:/seed", "--env=KAFKA_OTTLA_SEED_DIR=/seed", image)
                time.sleep(35)
                same(inspect(".State.Health.Status", BROKER), "starting", f"status after {docker('logs', BROKER)!r}")
                Path(directory, "topics.txt").write_text("orders:3\n")
                wait_until_healthy(BROKER)
            finally:
                attempt("rm", "--force", "--volumes", BROKER)


def a_test_of_the_user_inherits_the_start_period() -> None:
    for image in (IMAGE, SMALL_IMAGE, DEV_IMAGE):
        same(inspect(".Config.Healthcheck", image).get("StartPeriod"), 10 * 10**9, f"start period of {image}")
    # The first failure would count without a start period.
    with broker("--health-cmd=! mkdir /tmp/checked", "--health-interval=1s", "--health-retries=1"):
        events = docker("events", "--since", inspect(".Created", BROKER), f"--until={time.time():.6f}", f"--filter=container={BROKER}")
        same(re.findall(r"health_status: (\w+)", events)[:1], ["healthy"], "first status")


def new_engines_build_with_a_start_interval() -> None:
    """Without one, Docker 27 checks every 5 s in the start period."""
    for image in (IMAGE, SMALL_IMAGE, DEV_IMAGE):
        # With --format, an old client leaves out the fields that it does not know.
        config = json.loads(docker("inspect", image))[0]["Config"]
        same(config["Healthcheck"].get("StartInterval"), 10**9 if knows_start_interval() else None, f"start interval of {image}")
        same(config.get("OnBuild") or [], [], "triggers for images that build on it")


LAUNCHES = {"Apache": "/etc/kafka/docker/run", "Confluent": "/etc/confluent/docker/run", "Bitnami": "/entrypoint.sh /run.sh",
            "wurstmeister": "start-kafka.sh", "Debezium": "/docker-entrypoint.sh start", "kafka-native": "/work/kafka",
            "Strimzi": "bin/kafka-server-start.sh config/server.properties"}


def as_script(text: str, shell: str = "bash") -> list[str]:
    """A command with which a script file becomes process 1."""
    return ["sh", "-c", f'echo "$0" > /tmp/start; exec {shell} /tmp/start', text]


def docker_stop_reaches_the_broker_behind_a_script() -> None:
    commands = [*map(as_script, ["ottla --dev", "/usr/local/bin/ottla", *LAUNCHES.values()]), as_script("set -euo pipefail; /run.sh & wait"),
                as_script(". /etc/confluent/docker/bash-config; /etc/confluent/docker/launch", "sh")]
    # In these, the broker becomes process 1, and the exit code is its own.
    direct = [[], ["bash", "-c", "true; /run.sh"]]
    for command in commands + direct:
        with lifetimes(IMAGE) as containers, broker(command=command):
            docker("stop", BROKER)
            log = docker("logs", BROKER)
        container, = containers.values()
        print(f"  {command[-1:]}: {container}", flush=True)
        same(container.exit_code, "0" if command in direct else "143", "exit code")
        expect("shut down completed", log)


def a_subshell_of_a_script_leaves_the_broker_running() -> None:
    script = "/run.sh & until /usr/libexec/ottla/ready; do sleep 0.1; done; (. /etc/confluent/docker/bash-config; true); /usr/libexec/ottla/ready"
    for shell in ("sh", "bash"):
        same(attempt("run", "--rm", IMAGE, *as_script(script, shell))[0], 0, f"exit code of {shell}")


def a_script_ignores_sighup_and_its_broker_does_not() -> None:
    for command in (as_script("/run.sh"), as_script("/run.sh & wait"), as_script(". /etc/confluent/docker/bash-config; /run.sh & wait", "sh")):
        with broker(command=command):
            for signal in ("HUP", "USR1"):
                docker("kill", f"--signal={signal}", BROKER)
            docker("exec", BROKER, "/usr/libexec/ottla/ready")
            attempt("exec", BROKER, "pkill", "-HUP", "-f", "^ottla kafka")
            same(attempt("wait", BROKER), (0, "0\n"), "exit code")
            expect("(?s)SIGHUP.*shut down completed", docker("logs", BROKER))
    own = "trap 'echo own' HUP; . /etc/confluent/docker/bash-config; kill -HUP 1; true"
    same(attempt("run", "--rm", IMAGE, *as_script(own, "sh")), (0, "own\n"), "a script's own trap")


def a_script_keeps_its_exit_code_and_traps() -> None:
    for script, result in [("set -eu; exit 7", (7, "")), ("set -eu; (true); echo a", (0, "a\n")), ("set -e; /run.sh > /dev/null & sleep 1; exit 7", (7, "")),
                           ("trap 'echo own' EXIT; . /etc/confluent/docker/bash-config", (0, "own\n"))]:
        same(attempt("run", "--rm", IMAGE, *as_script(script)), result, script)
    with broker(command=as_script("trap 'echo own handler; exit 3' TERM; /run.sh & wait")):
        docker("stop", BROKER)
        same(inspect(".State.ExitCode", BROKER), 3, "exit code")


def the_dev_image_has_dev_mode_as_a_default() -> None:
    delay = "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS"
    for image, variables, is_dev, millis in [(IMAGE, {}, False, 0), (DEV_IMAGE, {delay: 0}, True, 50), (DEV_IMAGE, {delay: 7}, True, 7),
                                             (DEV_IMAGE, {delay: 0, "KAFKA_OTTLA_DEV_ENABLE": "true"}, True, 0),
                                             (DEV_IMAGE, {"KAFKA_CFG_OTTLA_DEV_ENABLE": "false"}, False, 0)]:
        with broker(image=image, **variables):
            settings = job(f"kafka-configs --bootstrap-server {INSIDE} --describe --all --broker 1")
            same(" ottla.dev.enable=true" in settings, is_dev, "dev mode")
            expect(f" group.initial.rebalance.delay.ms={millis} ", settings)
            same(f"{delay}=0 has no effect" in docker("logs", BROKER), millis == 50, "a warning")
    with broker(image=DEV_IMAGE), broker(image=DEV_IMAGE, name=REGISTRY, **OF_REGISTRY):
        same(job(f"curl -f {REGISTRY}:8081/subjects"), "[]", "subjects")


STEPS = [no_settings_serve_the_host_and_other_containers, an_empty_host_is_the_name_of_the_container, apache, confluent, bitnami, wurstmeister,
         debezium, strimzi, data_of_earlier_images_is_found, a_volume_of_another_user_is_explained,
         apaches_steps_are_sourced_one_by_one, a_folder_at_etc_kafka_hides_no_start_command,
         copies_of_confluents_steps_find_their_helpers, edits_of_confluents_format_command_add_users,
         formatting_needs_no_voters, variables_take_precedence_over_a_replaced_file, licences_are_included,
         metrics_are_on_the_port_of_the_jmx_exporter, the_log_and_the_process_look_like_kafkas, topics_have_options_of_kafka_topics,
         confluents_schema_registry, a_schema_registry_with_logins, failures_on_demand_need_their_variable,
         open_ports_get_warnings_unless_they_are_published_on_loopback, few_health_checks_notice_a_broker_that_hangs,
         the_health_check_yields_to_a_shorter_timeout, a_seed_is_loaded_once, a_slow_seed_is_not_unhealthy,
         a_test_of_the_user_inherits_the_start_period, new_engines_build_with_a_start_interval, docker_stop_reaches_the_broker_behind_a_script,
         a_subshell_of_a_script_leaves_the_broker_running, a_script_ignores_sighup_and_its_broker_does_not,
         a_script_keeps_its_exit_code_and_traps, the_dev_image_has_dev_mode_as_a_default]


def options(parser):
    add_option.profile(parser)
    add_option.step(parser, of=STEPS)


def run(arguments):
    try:
        with Engine():
            build_image(arguments.profile, IMAGE)
            build_image(arguments.profile, SMALL_IMAGE, "small")
            build_image(arguments.profile, DEV_IMAGE, "dev")
            docker("network", "create", NETWORK)
            try:
                return run_steps(select_steps(STEPS, arguments.step))
            finally:
                attempt("network", "rm", NETWORK)
                attempt("rmi", IMAGE, SMALL_IMAGE, DEV_IMAGE)
    except NoEngine as reason:
        raise software.Missing(f"needs Docker's engine: {reason}") from reason
