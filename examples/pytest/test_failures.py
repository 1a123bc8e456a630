"""Six failures that a correct application survives. They need `pip install pytest confluent-kafka` and Ottla's wheel.

With the variable NAIVE=1, each test also runs with a naive application, and fails."""

import os
import sys
from contextlib import suppress

import pytest
from billing import writing_invoices
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

pytestmark = pytest.mark.parametrize("naive", [False, True] if os.environ.get("NAIVE") else [False])


def test_lost_response(ottla, ottla_faults, naive):
    send(ottla, "orders", "pen")
    producer = Producer({"bootstrap.servers": ottla, "enable.idempotence": not naive})
    with ottla_faults.lose_response("Produce", topic="orders", times=1) as rule:
        producer.produce("orders", "book")
        producer.flush()
    assert rule.hits == 1
    assert [record.value for record in ottla_faults.records("orders")] == ["pen", "book"]


def test_rebalance_before_commit(ottla, ottla_faults, naive):
    def commit(consumer, _partitions):
        if not naive:
            consumer.commit(asynchronous=False)

    consumer = new_consumer(ottla, "billing")
    send(ottla, "payments", "first")
    consumer.subscribe(["payments"], on_revoke=commit)
    with writing_invoices(ottla, consumer):
        ottla_faults.wait_for_records("invoices", 1, in_this_test=True)
        ottla_faults.rebalance("billing")
        ottla_faults.wait_for_assignment("billing")
        send(ottla, "payments", "second")
        ottla_faults.wait_for_records("invoices", 2, in_this_test=True)
    assert [record.value for record in ottla_faults.records("invoices")] == ["first", "second"]


def test_output_is_blocked(ottla, ottla_faults, naive):
    def billing():
        consumer = new_consumer(ottla, "billing")
        consumer.subscribe(["payments"])
        return writing_invoices(ottla, consumer, commits=True, ignores_errors=naive)

    send(ottla, "payments", "first")
    # Clients do not retry after this error, so the application has to deal with it. It may give up.
    with ottla_faults.fail("Produce", "TOPIC_AUTHORIZATION_FAILED", topic="invoices") as rule, suppress(KafkaException), billing():
        rule.wait()
    # The application has stopped, so no commit is still to come.
    assert committed(ottla, "billing", "payments") == 0, "a payment is committed without its invoice"
    with billing():
        ottla_faults.wait_for_commit("billing")
    assert [record.value for record in ottla_faults.records("invoices")] == ["first"]


def test_transaction_times_out(ottla, ottla_faults, naive):
    for attempt in range(1 if naive else 2):
        producer = Producer({"bootstrap.servers": ottla, "transactional.id": "bank"})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("transfers", "100 EUR")
        producer.flush()
        if attempt == 0:
            ottla_faults.time_out_transaction("bank")
        try:
            producer.commit_transaction()
            break
        except KafkaException as error:
            print("not committed:", error)
    assert [record.value for record in ottla_faults.records("transfers")] == ["100 EUR"]


def test_retention_overtakes_consumer(ottla, ottla_faults, naive):
    send(ottla, "events", "from 1970", timestamp=1)
    ottla_faults.run_retention("events")
    send(ottla, "events", "from today")
    consumer = new_consumer(ottla, "audit", reset="earliest" if naive else "error")
    consumer.assign([TopicPartition("events", 0, offset=0)])  # where it had stopped
    error = consumer.poll(60).error()
    consumer.close()
    assert error == KafkaError._AUTO_OFFSET_RESET, "records were skipped silently"


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no clusters")
def test_leader_dies(ottla_cluster, naive):
    servers = ottla_cluster.bootstrap_servers
    producer = Producer({"bootstrap.servers": servers, **({"acks": 1} if naive else {"enable.idempotence": True})})
    producer.produce("clicks", "start")
    producer.flush()
    leader = producer.list_topics("clicks").topics["clicks"].partitions[0].leader
    followers = {1, 2, 3} - {leader}
    for node in followers:
        ottla_cluster.pause_node(node)
    for number in range(200):
        producer.produce("clicks", f"{number:10000}")  # in all, more than a follower gets in one fetch
    producer.flush(60 if naive else 0.1)  # only acks=1 is acknowledged without the followers
    ottla_cluster.kill_node(leader)
    for node in followers:
        ottla_cluster.resume_node(node)
    producer.flush()
    stored = len({record.value for record in ottla_cluster.records("clicks")})
    assert stored == 201, "acknowledged records are lost"


@pytest.fixture(autouse=True)
def empty_broker(ottla_faults):
    ottla_faults.reset()


def new_consumer(servers, group, reset="earliest"):
    """It commits only when it is told to, and notices a rebalance soon."""
    return Consumer({"bootstrap.servers": servers, "group.id": group, "auto.offset.reset": reset, "enable.auto.commit": False,
                     "isolation.level": "read_committed", "heartbeat.interval.ms": 100, "fetch.wait.max.ms": 50})


def send(servers, topic, value, **options):
    producer = Producer({"bootstrap.servers": servers})
    producer.produce(topic, value, **options)
    producer.flush()


def committed(servers, group, topic):
    """The group's offset in a topic with one partition; 0 without a commit."""
    consumer = new_consumer(servers, group)
    [partition] = consumer.committed([TopicPartition(topic, 0)], timeout=60)
    consumer.close()
    return max(partition.offset, 0)
