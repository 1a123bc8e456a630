"""Tests the fixtures and the functions; `ottla` must be installed."""

import signal
import socket
import subprocess
import sys
import time

import ottla as package
import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from test_reports import needs_cluster


def test_records_arrive(ottla):
    assert type(ottla) is str
    producer = Producer({"bootstrap.servers": ottla})
    producer.produce("orders", "book")
    assert producer.flush(30) == 0
    consumer = Consumer({"bootstrap.servers": ottla, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(30).value() == b"book"
    consumer.close()


def test_a_broker_has_settings_and_ends():
    with package.broker(num_partitions=3) as address:
        admin = AdminClient({"bootstrap.servers": address, "allow.auto.create.topics": True})
        admin.list_topics("orders", timeout=30)
        while not (partitions := admin.list_topics("orders", timeout=30).topics["orders"].partitions):
            pass
        assert len(partitions) == 3


def test_the_fixture_works_without_the_plugin(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "test_alone.py").write_text("from ottla.fixture import ottla\ndef test_address(ottla): assert ':' in ottla")
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, check=True)


def produce(servers, topic, **settings):
    """Returns the error of one record."""
    producer, errors = Producer({"bootstrap.servers": servers, "retry.backoff.ms": 1, **settings}), []
    producer.produce(topic, "value", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    return errors[0]


def test_rules_fire_and_requests_are_listed(ottla, ottla_faults):
    assert produce(ottla, "ruled") is None  # A topic that is being created would add retries.
    scope = {"topic": "ruled", "partition": 0, "client_id": "shop", "times": 1}
    rules = [ottla_faults.disconnect("Produce", **scope), ottla_faults.lose_response("Produce", **scope),
             ottla_faults.fail("Produce", "NOT_ENOUGH_REPLICAS", **scope), ottla_faults.delay("Produce", 50, probability=1, seed=7, **scope)]
    # By default librdkafka bootstraps again after a disconnect, and can then close a connection on which it has already retried.
    assert produce(ottla, "ruled", **{"client.id": "shop", "metadata.recovery.strategy": "none"}) is None
    assert [rule.hits for rule in ottla_faults.rules()] == [1, 1, 1, 1]
    requests = ottla_faults.requests("Produce", topic="ruled", client_id="shop")
    assert [(each.rule, each.responded) for each in requests] == [(rule.id, number > 1) for number, rule in enumerate(rules)]
    assert requests[2].error == "NOT_ENOUGH_REPLICAS" and requests[3].duration_ms >= 50
    assert not ottla_faults.requests(topic="other")


def test_a_rule_ends_with_its_block(ottla, ottla_faults):
    with ottla_faults.fail("Produce", "INVALID_RECORD") as rule:
        with pytest.raises(TimeoutError):
            rule.wait(timeout=0)
        assert produce(ottla, "ruled") == KafkaError.INVALID_RECORD
        rule.wait()
    assert produce(ottla, "ruled") is None
    rule.remove()
    assert rule.hits == 1


def test_a_record_is_stored_before_its_error(ottla: str, ottla_faults: package.Broker) -> None:
    assert produce(ottla, "twice") is None
    with ottla_faults.fail_after("produce", KafkaError.NOT_ENOUGH_REPLICAS_AFTER_APPEND, topic="twice", skip=1, times=1) as rule:
        assert produce(ottla, "twice") is None and rule.hits == 0
        assert produce(ottla, "twice") is None and rule.hits == 1
    consumer = Consumer({"bootstrap.servers": ottla, "group.id": "counters"})
    assert consumer.get_watermark_offsets(TopicPartition("twice", 0), 30) == (0, 4)
    consumer.close()


def test_each_error_of_librdkafka_is_known_by_its_name(ottla_faults: package.Broker) -> None:
    for name, code in vars(KafkaError).items():
        if isinstance(code, int) and (code > 0 or code == KafkaError.UNKNOWN):
            with ottla_faults.fail("EndTxn", name, optional=True) as by_name, ottla_faults.fail("EndTxn", code, optional=True) as by_code:
                assert by_name._fields["error"] == by_code._fields["error"]


@needs_cluster
def test_one_node_is_slow(ottla_cluster: package.Cluster) -> None:
    with pytest.raises(package.FaultError, match="no node 4"):
        ottla_cluster.delay("all", 1, node=4)
    rule = ottla_cluster.delay("all", 1, node=2)
    for node in ottla_cluster.nodes():
        assert produce(node.address, "slow") is None
    assert {(each.node == 2, each.rule) for each in ottla_cluster.requests()} == {(True, rule.id), (False, None)}


@pytest.mark.parametrize("_again", [1, 2])
def test_a_rule_ends_with_its_test(ottla_faults, _again):
    assert not ottla_faults.rules()
    ottla_faults.disconnect("Produce", optional=True)


@pytest.mark.parametrize("start", [package.broker_with_faults, pytest.param(package.cluster, marks=needs_cluster)])
def test_a_rule_that_never_fired_names_what_is_missing(start):
    with pytest.raises(AssertionError, match="EndTxn.*never fired"), start(topics=["orders"]) as broker:
        consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "billing"})
        consumer.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
        consumer.close()
        with pytest.raises(AssertionError, match='no topic "order"; there are: orders'), broker.disconnect("Produce", topic="order"):
            assert produce(broker.bootstrap_servers, "orders") is None
        for remove in broker.clear_rules, broker.reset:
            broker.disconnect("OffsetCommit", group="biling")
            with pytest.raises(AssertionError, match='no group "biling"'):
                remove()
            assert not broker.rules()
        with pytest.raises(KeyError), broker.disconnect("Produce"):
            raise KeyError("the block's own error")
        broker.disconnect("EndTxn")


def test_refusals_name_the_cause(ottla_faults):
    for status, text, call in [(400, "Produce", lambda: ottla_faults.disconnect("Prodcue")),
                               (400, "topic", lambda: ottla_faults.disconnect("Produce", subject="a")),
                               (404, "absent", lambda: ottla_faults.expire_member("absent", "member")),
                               (404, "absent", lambda: ottla_faults.run_compaction("absent"))]:
        with pytest.raises(package.FaultError, match=text) as refusal:
            call()
        assert refusal.value.status == status


@needs_cluster
def test_nodes_fail_and_return(ottla_cluster):
    servers = ottla_cluster.bootstrap_servers
    assert produce(servers, "moved") is None
    leader = ottla_cluster.move_leader("moved", 0)
    other = leader % 3 + 1
    assert ottla_cluster.move_leader("moved", 0, other) == other
    ottla_cluster.kill_node(leader)
    assert [node.id for node in ottla_cluster.nodes() if node.state == "stopped"] == [leader]
    ottla_cluster.restart_node(leader)
    with ottla_cluster.fail("Produce", "INVALID_RECORD") as rule:
        assert produce(servers, "moved") == KafkaError.INVALID_RECORD
    assert rule.hits == 1
    assert [each.rule for each in ottla_cluster.requests("Produce") if each.error == "INVALID_RECORD"] == [rule.id]


@needs_cluster
def test_a_cluster_that_cannot_start_says_why():
    with pytest.raises(RuntimeError, match="num.partitions"), package.cluster(num_partitions="many"):
        pass


@needs_cluster
def test_brokers_end_with_a_test_that_is_killed(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    script = """import os, ottla
with ottla.broker() as address, ottla.cluster() as cluster:
    cluster.pause_node(1)
    print(address, cluster.bootstrap_servers, sep=",", flush=True)
    os.kill(os.getpid(), 9)"""
    killed = subprocess.run([sys.executable, "-c", script], stdout=subprocess.PIPE, text=True, check=False)
    assert killed.returncode == -signal.SIGKILL
    deadline = time.monotonic() + 60
    for host, port in (address.split(":") for address in killed.stdout.strip().split(",")):
        with pytest.raises(ConnectionError):
            while time.monotonic() < deadline:
                socket.create_connection((host, port)).close()
                time.sleep(0.1)
