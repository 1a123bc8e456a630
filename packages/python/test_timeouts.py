"""The usual mistakes that make a test time out: pytest's output alone must name the cause, with a wait of Ottla's and with the test's own."""

import re
from pathlib import Path

import pytest
from test_reports import failures

SUITE = """
import socket
import pytest
from confluent_kafka import Consumer, Producer

def send(address, topic, count=1):
    producer = Producer({"bootstrap.servers": address, "client.id": "shop"})
    for _ in range(count):
        producer.produce(topic, "confidential")
    assert producer.flush(60) == 0

@pytest.fixture
def consumer(ottla):
    consumer = Consumer({"bootstrap.servers": ottla, "client.id": "biller", "group.id": "billing", "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10})
    yield consumer
    consumer.close()

def test_wrong_address(ottla_faults):
    with socket.socket() as elsewhere:
        elsewhere.bind(("127.0.0.1", 0))
        producer = Producer({"bootstrap.servers": "%s:%d" % elsewhere.getsockname()})
        producer.produce("orders", "confidential")
        producer.flush(0.1)
        del producer
    ottla_faults.wait_for_records("orders", 1, timeout=0.1)

def test_consumer_not_started(ottla, ottla_faults):
    send(ottla, "payments")
    ottla_faults.wait_for_commit("billing", timeout=0.1)

def test_wrong_topic(ottla, ottla_faults, consumer):
    consumer.subscribe(["orders"])
    consumer.poll(60)
    send(ottla, "purchases")
    ottla_faults.wait_for_records("orders", 1, timeout=0.1)

def test_consumer_stuck(ottla, ottla_faults, consumer):
    send(ottla, "invoices", 5)
    consumer.subscribe(["invoices"])
    for _ in range(2):
        consumer.commit(consumer.poll(60), asynchronous=False)
    consumer.poll(60)
    ottla_faults.wait_for_commit("billing", timeout=0.1)

def test_transaction_not_committed(ottla, ottla_faults):
    producer = Producer({"bootstrap.servers": ottla, "transactional.id": "bank"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("transfers", "confidential")
    producer.flush(60)
    ottla_faults.wait_for_records("transfers", 1, timeout=0.1)
"""
TOPICS = ["orders", "payments", "purchases", "invoices", "transfers"]
CAUSES = {
    "test_wrong_address": [r"No client has connected to 127\.0\.0\.1:\d+"],
    "test_consumer_not_started": ['Topic "payments": 1 record written by "shop". No consumer has read it'],
    "test_wrong_topic": ['Topic "purchases": 1 record written by "shop". No consumer has read it', 'Topic "orders": no records written. Read by "biller"'],
    "test_consumer_stuck": ['Group "billing": Stable, 1 member .* 3 unread records', "invoices-0: committed 2, .* Offset 2 was fetched and not committed"],
    "test_transaction_not_committed": ['Open transaction "bank", .* in transfers-0: .* only after a commit'],
}


@pytest.mark.parametrize("uses_waits", [True, False])
def test_the_output_names_the_cause_once(tmp_path: Path, uses_waits: bool) -> None:
    suite = SUITE if uses_waits else re.sub(r"ottla_faults\.wait_for.*", 'raise TimeoutError("the record never came")', SUITE)
    shown = failures(tmp_path, suite, "-p", "ottla.fixture", "-o", "ottla_topics=" + "\n".join(TOPICS))
    assert shown.keys() == CAUSES.keys()
    for name, causes in CAUSES.items():
        output = shown[name]
        assert "TimeoutError" in output and "confidential" not in output, output
        for cause in causes:
            assert len(re.findall(f"(?m)^E? *{cause}", output)) == 1, output
    assert "payments" not in shown["test_wrong_topic"], "an earlier test's records would mislead"
