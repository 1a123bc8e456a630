"""Holds real clients to quotas of each kind, with 1 and 100 connections, and finds the metrics that they push in /metrics.

Byte and connection rates must stay within a tenth of their quota over 30 s. Request time and mutations are throttled, the latter also through
forwarding."""

import contextlib
import re
import struct
import subprocess
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.messages import Client, Messages
from rig.steps import expect, run_steps, select_steps, until

SECONDS = 30
# Low, so that a loaded machine reaches it.
BYTE_RATE = 200_000
THROTTLING_QUOTA_EXCEEDED = 89


class Site:
    """A running broker and the programs for it."""

    def __init__(self, broker, http_port):
        self.broker, self.http_port = broker, http_port
        self.program = software.python("throttled.py", "confluent-kafka==2.16.2")()
        self.messages = Messages(software.jars(*software.KAFKA_COORDINATES))

    def configure(self, kind, name, setting, address=None):
        entity = ["--entity-name", name] if name else ["--entity-default"]
        software.sh([self.broker.binary, "configs", "--bootstrap-server", address or self.broker.address, "--alter",
                     "--entity-type", kind, *entity, "--add-config", setting])

    def client(self, name, mode, count, seconds=SECONDS):
        return software.sh([*self.program, self.broker.address, name, mode, str(count), str(seconds)], timeout=seconds + 120)

    def metrics(self):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.http_port}/metrics", timeout=30) as response:
            return response.read().decode()


def expect_near(what, measured, quota):
    print(f"      {what}: {measured:.5g} of {quota}")
    if not 0.9 * quota <= measured <= 1.1 * quota:
        raise RuntimeError(f"{what} is more than 10 % off its quota")


def fill(site, topic, megabytes):
    with contextlib.closing(wire.Connection(site.broker.address)) as connection:
        request = wire.produce(topic, {0: wire.batch([bytes(1000)] * 20)})
        for _ in range(megabytes * 50):
            connection.call(request)


def byte_rates_hold_with_1_and_100_connections(site):
    cases = {f"{mode}-{count}": (mode, count) for mode in ("produce", "consume") for count in (1, 100)}
    for name, (mode, _) in cases.items():
        wire.create_topic(site.broker.address, name)
        if mode == "consume":
            fill(site, name, 10)
        site.configure("clients", name, f"{mode}r_byte_rate={BYTE_RATE}")
    with ThreadPoolExecutor(len(cases)) as pool:
        results = {name: pool.submit(site.client, name, *case) for name, case in cases.items()}
    for name, result in results.items():
        rate, throttles, fairness = map(float, result.result().split()[-3:])
        expect_near(name, rate, BYTE_RATE)
        if not throttles or fairness < (10 if name == "consume-100" else 1):
            raise RuntimeError(f"{name} was not told its throttle time, or connections have starved: {result.result()}")
    metrics = site.metrics()
    expect(r'kafka_server_quota_byte_rate\{resource="Produce",user="",clientId="produce-1"\} [1-9]', metrics)
    expect(r'kafka_server_quota_throttle_time\{resource="Fetch",user="",clientId="consume-1"\} [1-9]', metrics)


def request_time_holds(site):
    site.configure("clients", "busy", "request_percentage=0.5")
    request = wire.frame(wire.METADATA, 8, struct.pack(">i", -1) + bytes(3), client="busy")
    series = r'kafka_server_quota_request_time\{resource="Request",user="",clientId="busy"\} (.*)'

    def holds():
        throttled, end = 0, time.monotonic() + 13
        with contextlib.closing(wire.Connection(site.broker.address)) as connection:
            while time.monotonic() < end:
                throttled += struct.unpack_from(">i", connection.call(request))[0]
        used = float(re.findall(series, site.metrics())[0])
        print(f"      {used:.2f} % of 0.5 %, throttled for {throttled} ms")
        return 0.45 <= used <= 0.55 and throttled > 1000

    # A request whose thread is preempted can use up the quota of many seconds.
    until("the request time is that of the quota", holds, 120)


def mutations_are_delayed(site):
    site.configure("clients", "creator", "controller_mutation_rate=1")
    # librdkafka's version of CreateTopics is never refused. The first topic exceeds the burst by five partitions.
    if (seconds := sum(map(float, site.client("creator", "create", 2).split()[-2:]))) < 4.9:
        raise RuntimeError(f"both topics were created in {seconds:.1f} s")


def forwarded_mutations_mute_the_client(site):
    with tempfile.TemporaryDirectory() as directory, Cluster(directory, binary=site.broker.binary) as cluster:
        cluster.start()
        other = cluster.nodes[cluster.active_controller() % 3]
        site.configure("clients", "creator", "controller_mutation_rate=1", address=other.address)
        time.sleep(2)
        topics = [{"Name": name, "NumPartitions": 16, "ReplicationFactor": 1} for name in "ab"]
        with contextlib.closing(Client(site.messages, other.address, "creator")) as client:
            began = time.monotonic()
            response = client.call("CreateTopics", 7, Topics=topics, timeoutMs=30_000)
            client.call("Metadata", 12, Topics=[])
            waited = time.monotonic() - began
        if [topic["ErrorCode"] for topic in response["Topics"]] != [0, THROTTLING_QUOTA_EXCEEDED] or waited < 4.9:
            raise RuntimeError(f"{response}, and the next response after {waited:.1f} s")


def connections_per_second(address, threads):
    def connect(_):
        served = 0
        while time.monotonic() < end:
            with contextlib.suppress(ConnectionError), contextlib.closing(wire.Connection(address)) as connection:
                connection.call(wire.api_versions())
                served += end - SECONDS < time.monotonic() < end
        return served

    # An address first uses up its burst.
    end = time.monotonic() + 5 + SECONDS
    with ThreadPoolExecutor(threads) as pool:
        return sum(pool.map(connect, range(threads))) / SECONDS


def connection_rates_hold(site):
    def measure(kind, name, setting, threads):
        # A client that finds the backlog full tries again after ever longer pauses, and can time out.
        settings = ["socket.listen.backlog.size=200"]
        with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=site.broker.binary, settings=settings) as broker:
            site.configure(kind, name, f"{setting}=10", address=broker.format().start().address)
            return connections_per_second(broker.address, threads)

    cases = [("brokers", None, "max.connection.creation.rate", 100), ("brokers", "1", "listener.name.plaintext.max.connection.creation.rate", 1),
             ("ips", "127.0.0.1", "connection_creation_rate", 1), ("ips", None, "connection_creation_rate", 20)]
    with ThreadPoolExecutor(len(cases)) as pool:
        for case, rate in zip(cases, pool.map(lambda case: measure(*case), cases), strict=True):
            expect_near(f"{case[2]} with {case[3]} clients", rate, 10)


def librdkafka_pushes_its_metrics(site):
    site.configure("client-metrics", "all", "metrics=org.apache.kafka.,interval.ms=500")
    wire.create_topic(site.broker.address, "pushing")
    site.configure("clients", "pushing", "producer_byte_rate=10000")
    with subprocess.Popen([*site.program, site.broker.address, "pushing", "produce", "1", "120"]) as client:
        try:
            series = r'ottla_client_\w+\{name="org.apache.kafka.producer.[^"]*",user="ANONYMOUS",client_id="pushing"'
            until("metrics of librdkafka", lambda: re.search(series, site.metrics()))
        finally:
            client.kill()


def java_is_throttled_and_pushes_its_metrics(site):
    site.configure("client-metrics", "all", "metrics=org.apache.kafka.,interval.ms=500")
    wire.create_topic(site.broker.address, "java")
    site.configure("clients", "java", f"producer_byte_rate={BYTE_RATE},consumer_byte_rate={BYTE_RATE}")
    # A Java producer with a backlog has no free connection for its metrics, so another one sends slowly.
    for name, records, per_second in (("java", 2000, -1), ("slow", 100, 10)):
        software.sh(software.kafka_command(
            "org.apache.kafka.tools.ProducerPerformance", "--topic", "java", "--num-records", str(records), "--record-size", "1000",
            "--throughput", str(per_second), "--bootstrap-server", site.broker.address, "--command-property", f"client.id={name}"), timeout=180)
        if name == "java":
            expect(r'kafka_server_quota_throttle_time\{resource="Produce",user="",clientId="java"\} [1-9]', site.metrics())
    metrics = "\n".join(line for line in site.metrics().splitlines() if "producer.record.s" in line)
    expect(r'ottla_client_gauge\{name="org.apache.kafka.producer.record.size.max",[^}]*client_id="slow"[^}]*\} 10\d\d', metrics)
    expect(r'ottla_client_counter_total\{name="org.apache.kafka.producer.record.send.total",[^}]*client_id="slow"[^}]*\} ([89]\d|100)\.', metrics)
    began = time.monotonic()
    consumed = software.sh(software.kafka_command(
        "org.apache.kafka.tools.consumer.ConsoleConsumer", "--topic", "java", "--partition", "0", "--offset", "0", "--max-messages", "2000",
        "--bootstrap-server", site.broker.address, "--command-property", "client.id=java",
        "--formatter-property", "print.offset=true", "--formatter-property", "print.value=false"), timeout=180)
    if re.findall(r"Offset:(\d+)", consumed) != list(map(str, range(2000))) or time.monotonic() - began < 8:
        raise RuntimeError(f"the consumer was too fast, or has missed records:\n{consumed[-500:]}")


STEPS = [byte_rates_hold_with_1_and_100_connections, request_time_holds, mutations_are_delayed, forwarded_mutations_mute_the_client,
         connection_rates_hold, librdkafka_pushes_its_metrics, java_is_throttled_and_pushes_its_metrics]


def options(parser):
    add_option.binary(parser)
    add_option.step(parser, of=STEPS)


def run(arguments):
    *ports, http_port = free_ports(3)
    options = {"binary": arguments.binary or software.ottla(), "ports": ports, "settings": [f"ottla.http.listener=127.0.0.1:{http_port}"]}
    with tempfile.TemporaryDirectory() as directory, Broker(directory, **options) as broker:
        steps = select_steps(STEPS, arguments.step)
        return run_steps(steps, Site(broker.format().start(), http_port))
