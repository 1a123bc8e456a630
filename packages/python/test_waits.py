"""Tests the waits and their commands with librdkafka. Only the check `packages` runs the cases with a paused node."""

import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from queue import Queue
from threading import Event
from typing import Any

import ottla
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from test_reports import CLUSTER, SASL, SECURED, needs_cluster, produce

PARTITIONS = 3
TOPICS = [f"{name}:{PARTITIONS}" for name in ("classic", "consumer", "shared", "transfers", "orders", "reused")]


@pytest.fixture(scope="module", params=["one_node", pytest.param("paused_node", marks=needs_cluster)])
def broker(request: pytest.FixtureRequest) -> Iterator[ottla.Broker]:
    settings = {"topics": TOPICS, "group_consumer_heartbeat_interval_ms": 100, "group_consumer_min_heartbeat_interval_ms": 100}
    if request.param == "one_node":
        with ottla.broker_with_faults(**settings) as single:
            yield single
    else:
        with ottla.cluster(**settings) as cluster:
            cluster.pause_node(1)
            cluster.mark("reused")  # It waits for the new leaders, longer than the start of a test does.
            # A client that began with the paused node would only wait for its own timeout.
            cluster.bootstrap_servers = cluster.nodes()[1].address
            yield cluster


@contextmanager
def consuming(settings: dict[str, Any], topic: str, values: Queue) -> Iterator[None]:
    """An application's consumer, which commits each record."""
    stop = Event()

    def run() -> None:
        with closing(Consumer({"enable.auto.commit": False, **settings})) as consumer:
            consumer.subscribe([topic])
            while not stop.is_set():
                record = consumer.poll(0.05)
                if record is not None and not record.error():
                    values.put(record.value())
                    consumer.commit(record, asynchronous=False)

    with ThreadPoolExecutor() as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            stop.set()
        running.result()


def send_to_each_partition(producer: Producer, topic: str, value: bytes) -> None:
    for partition in range(PARTITIONS):
        producer.produce(topic, value, partition=partition)
    assert producer.flush(90) == 0


def command(*arguments: str, **variables: str) -> subprocess.CompletedProcess:
    return subprocess.run([ottla._binary.find(), *arguments], env={**os.environ, **variables}, capture_output=True, encoding="utf-8", timeout=90, check=False)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_record_right_after_the_assignment_arrives(broker: ottla.Broker, protocol: str) -> None:
    topic = protocol
    group = f"{protocol} &+ü"
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "linger.ms": 0})
    send_to_each_partition(producer, topic, b"before")
    settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": group, "group.protocol": protocol, "auto.offset.reset": "latest"}
    if protocol == "classic":
        settings["heartbeat.interval.ms"] = 100
    values: Queue = Queue()
    # The delay widens the gap in which a consumer has its partitions, but has not looked up their end.
    with broker.delay("OffsetFetch", 300), consuming(settings, topic, values), consuming(settings, topic, values):
        broker.wait_for_assignment(group, members=2, topic=topic, timeout=90)
        send_to_each_partition(producer, topic, b"after")
        broker.wait_for_commit(group)
        assert list(values.queue) == [b"after"] * PARTITIONS
        with pytest.raises(TimeoutError):
            broker.wait_for_assignment(group, members=3, timeout=0)
        with pytest.raises(TimeoutError):
            broker.wait_for_assignment(group, topic="orders", timeout=0)
    with pytest.raises(TimeoutError):
        broker.wait_for_assignment(group, timeout=0)


def test_another_group_with_the_same_client_id_does_not_count(broker: ottla.Broker) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "linger.ms": 0})
    producer.list_topics("shared", timeout=90)
    settings = {"bootstrap.servers": broker.bootstrap_servers, "fetch.wait.max.ms": 10}
    values: Queue = Queue()
    with broker.delay("OffsetFetch", 1500, group="slow"), consuming({**settings, "group.id": "slow"}, "shared", values), \
            consuming({**settings, "group.id": "quick"}, "shared", Queue()):
        broker.wait_for_assignment("slow", timeout=90)
        send_to_each_partition(producer, "shared", b"after")
        broker.wait_for_commit("slow")
        assert values.qsize() == PARTITIONS


def test_markers_and_aborted_records_do_not_count(broker: ottla.Broker) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "bank"})
    producer.init_transactions(90)
    # Each partition gets a record at 0, 2 and 4, each with a marker behind it.
    for end in producer.abort_transaction, producer.commit_transaction, producer.abort_transaction:
        producer.begin_transaction()
        send_to_each_partition(producer, "transfers", b"10 EUR")
        end(90)
    broker.wait_for_records("transfers", PARTITIONS)
    with pytest.raises(TimeoutError):
        broker.wait_for_records("transfers", PARTITIONS + 1, timeout=0.2)
    with closing(Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "audit"})) as consumer:
        consumer.commit(offsets=[TopicPartition("transfers", partition, 2) for partition in range(PARTITIONS)], asynchronous=False)
        with pytest.raises(TimeoutError):
            broker.wait_for_commit("audit", timeout=0.2)
        consumer.commit(offsets=[TopicPartition("transfers", partition, 3) for partition in range(PARTITIONS)], asynchronous=False)
        broker.wait_for_commit("audit")


def assert_count(broker: ottla.Faults, topic: str, count: int, **options: Any) -> None:
    if count:  # A wait for 0 records is refused.
        broker.wait_for_records(topic, count, **options)
    with pytest.raises(TimeoutError, match=rf"it has {count}\."):
        broker.wait_for_records(topic, count + 1, timeout=0.1, **options)


@pytest.mark.parametrize("timestamp", [0, 1, 2], ids=["now", "old", "old_again"])
def test_earlier_tests_do_not_count(broker: ottla.Broker, timestamp: int) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
    for partition in range(PARTITIONS):
        producer.produce("reused", "book", partition=partition, timestamp=timestamp)
    assert producer.flush(90) == 0
    assert_count(broker, "reused", PARTITIONS, in_this_test=True)


@pytest.fixture
def sent_in_the_set_up(ottla_faults: ottla.Broker) -> None:
    assert produce(ottla_faults.bootstrap_servers, "prepared")


@pytest.mark.usefixtures("sent_in_the_set_up")
@pytest.mark.parametrize("_round", range(2))
def test_a_test_begins_with_the_fixture(ottla_faults: ottla.Broker, _round: int) -> None:
    assert_count(ottla_faults, "prepared", 1, in_this_test=True)
    with pytest.raises(ottla.FaultError, match="not known"):
        ottla.Faults(ottla_faults.url).wait_for_records("prepared", 1, in_this_test=True)


@pytest.fixture
def wrapped() -> Iterator[list[ottla.Broker]]:
    with ottla.broker_with_faults() as own:
        assert produce(own.bootstrap_servers, "orders")
        yield [own]


def test_the_start_is_not_guessed_for_a_hidden_broker(wrapped: list[ottla.Broker]) -> None:
    with pytest.raises(ottla.FaultError, match="not known"):
        wrapped[0].wait_for_records("orders", 1, in_this_test=True)


@pytest.mark.parametrize("keep_topics", [False, True])
def test_a_mark_holds_after_a_reset(keep_topics: bool) -> None:
    with ottla.broker_with_faults() as own:
        before_the_topic = own.mark("orders")
        assert produce(own.bootstrap_servers, "orders")
        assert_count(own, "orders", 1, after=before_the_topic)
        mark = own.mark("orders")
        own.reset(keep_topics=keep_topics)
        assert (own.mark("orders") == mark) == keep_topics
        assert produce(own.bootstrap_servers, "orders")
        assert_count(own, "orders", 1, after=mark)
        assert_count(own, "orders", 1, in_this_test=True)
        for wrong in "", own.mark("other"), mark + "x", mark + ".-1":
            with pytest.raises(ottla.FaultError, match="is not a mark"):
                own.wait_for_records("orders", 1, after=wrong)


@needs_cluster
def test_a_paused_node_spoils_only_the_marks_of_its_topics() -> None:
    with ottla.cluster(topics=["single:3:1", "orders:3"]) as cluster:
        assert produce(cluster.bootstrap_servers, "orders")
        cluster.pause_node(1)
        cluster.mark("orders")  # It waits for the new leaders.
        cluster._begin_test()
        assert_count(cluster, "orders", 0, in_this_test=True)
        with pytest.raises(ottla.FaultError, match="No leader of single-"):
            cluster.wait_for_records("single", 1, in_this_test=True)


def test_the_commands_wait_and_report(broker: ottla.Broker) -> None:
    url = f"--url={broker.url}"
    with consuming({"bootstrap.servers": broker.bootstrap_servers, "group.id": "billing"}, "orders", Queue()):
        assert command("wait", "assigned", "billing", url).returncode == 0
        assert produce(broker.bootstrap_servers, "orders")
        assert command("wait", "records", "orders", "1", url).returncode == 0
        assert command("wait", "committed", "billing", url).returncode == 0
    mark = command("wait", "mark", "orders", url).stdout.strip()
    late = command("wait", "records", "orders", "1", "--after", mark, "--timeout=1", url)
    assert late.returncode == 1 and "Timed out" in late.stderr
    for report in late.stderr, command("report", url).stdout, ottla.Faults(broker.url).report(), broker.report():
        assert 'Topic "orders": 1 record written' in report
        assert ("Node 1 is paused" in report) == isinstance(broker, ottla.Cluster)


def test_an_invalid_wait_is_refused(broker: ottla.Broker) -> None:
    for count, timeout in (-1, 1), (0, 1), (1, -1), (1, 301):
        with pytest.raises(ottla.FaultError) as refusal:
            broker.wait_for_records("orders", count, timeout)
        assert refusal.value.status == 400


@pytest.mark.parametrize("start", [ottla.broker_with_faults, CLUSTER])
def test_a_secured_broker_tells_a_stranger_nothing(start: Any) -> None:
    jaas = "listener.name.plaintext.plain.sasl.jaas.config"
    settings = {**SECURED, jaas: SECURED[jaas].replace(";", ' user_stranger="other";'),
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:admin;User:ANONYMOUS"}  # The controller's listener has no login.
    with start(topics=["salaries"], login=("admin", "secret"), **settings) as secured:
        assert produce(secured.bootstrap_servers, "salaries", **SASL)
        secured.wait_for_records("salaries", 1)
        assert "salaries" in command("report", f"--url={secured.url}", "--user=admin", OTTLA_FAULTS_PASSWORD="secret").stdout
        assert ottla.Faults(secured.url, login=("stranger", "other"))._request("GET", "/wait/mark") == {"marks": []}
        calls = {"report": [], "mark": ["salaries"], "wait_for_records": ["salaries", 1], "wait_for_commit": ["payroll"], "wait_for_assignment": ["payroll"]}
        for login, status in (None, 401), (("admin", "wrong"), 401), (("stranger", "other"), 403):
            for method, arguments in calls.items():
                with pytest.raises(ottla.FaultError) as refusal:
                    getattr(ottla.Faults(secured.url, login=login), method)(*arguments)
                assert refusal.value.status == status


def test_a_marker_finds_the_dead_letter_that_a_wait_for_the_commit_misses() -> None:
    """The manual's recipe for asserting that there is no dead letter."""
    with ottla.broker_with_faults(topics=["orders:3", "orders-dlq:3"]) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "billing", "auto.offset.reset": "earliest",
                             "auto.commit.interval.ms": 10})
        consumer.subscribe(["orders"])
        producer.produce("orders", key="c1", value='{"total": 120}')
        producer.flush(30)
        order = consumer.poll(60)
        broker.wait_for_commit("billing")
        assert broker.records("orders-dlq") == []

        producer.produce("orders", key="c1", value="marker")
        for rejected in order, consumer.poll(60):
            producer.produce("orders-dlq", key=rejected.key(), value=rejected.value())
        broker.records("orders-dlq", search="marker", count=1)
        assert [letter.value for letter in broker.records("orders-dlq")] == ['{"total": 120}', "marker"]
        consumer.close()
