"""Tests the call `records` with librdkafka. The broker's own tests cover its filters and limits."""

from pathlib import Path
from typing import Any

import ottla
import pytest
from confluent_kafka import Producer
from test_reports import CLUSTER, failures


@pytest.mark.parametrize("start", [ottla.broker_with_faults, CLUSTER])
def test_records_are_filtered_and_awaited(start: Any) -> None:
    with start(topics=["invoices:2"]) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        producer.produce("invoices", '{"total": 12345678901234567890123}', "c1 &+ü", partition=1, timestamp=7, headers=[("source", "shop")])
        producer.produce("invoices", b"\xff", "c2", partition=0)
        producer.produce("invoices", None, "c2", partition=0)
        assert producer.flush(90) == 0
        binary, tombstone, invoice = broker.records("invoices", in_this_test=True)
        assert (binary.value_bytes, tombstone.value, tombstone.json()) == (b"\xff", None, None)
        assert (invoice.key, invoice.timestamp_ms, invoice.headers, invoice.json()) == ("c1 &+ü", 7, [("source", "shop")], {"total": 12345678901234567890123})
        for filters in {"key": "c1 &+ü"}, {"header": "source=shop"}, {"where": "total>1"}, {"search": "TOTAL"}, {"partition": 1}:
            assert broker.records("invoices", count=1, **filters) == [invoice]
        assert broker.records("invoices", after=broker.mark("invoices")) == []
        with pytest.raises(TimeoutError, match=r"(?s)has 1 matching record: it has 0.*offset 1: key c2, value null"):
            broker.records("invoices", key="c3", count=1, timeout=0)


def test_a_commit_is_visible_at_once_and_other_transactions_are_not(ottla: str, ottla_faults: ottla.Broker) -> None:
    producer = Producer({"bootstrap.servers": ottla, "transactional.id": "ledger", "linger.ms": 0})
    producer.init_transactions(90)
    committed = []
    for number in map(str, range(10)):
        producer.begin_transaction()
        producer.produce("ledger", number)
        assert producer.flush(90) == 0
        assert [record.value for record in ottla_faults.records("ledger")] == committed
        if int(number) % 2:
            producer.abort_transaction(90)
        else:
            producer.commit_transaction(90)
            committed.append(number)
        assert [record.value for record in ottla_faults.records("ledger")] == committed


SUBTESTS = """
from helpers import produce

def test_with_subtests(ottla, ottla_faults, subtests):
    assert produce(ottla, "orders")
    with subtests.test("first"):
        raise KeyError("on purpose")
    ottla_faults.wait_for_records("orders", 1, in_this_test=True)
    raise KeyError("the end is reached")
"""


def test_a_failing_subtest_leaves_the_start_of_its_test(tmp_path: Path) -> None:
    assert "the end is reached" in failures(tmp_path, SUBTESTS, "-p", "ottla.fixture")["test_with_subtests"]
