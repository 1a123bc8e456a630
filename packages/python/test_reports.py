"""Tests what a failing test shows of its broker."""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import ottla
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from ottla import _log

needs_cluster = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no clusters")
CLUSTER = pytest.param(ottla.cluster, marks=needs_cluster)
KILLED = "exit status 1" if sys.platform == "win32" else "signal 9"
TOPICS = ["orders", "keyed:1:1:compact"]
REFUSAL = r"(?m)^Refused: .*keyed"
LOGGED_REFUSAL = r"(?m)keyed.* \(refusals\)$"
SECURED: dict[str, Any] = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.plaintext.plain.sasl.jaas.config":
        'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret" user_admin="secret";',
    "super.users": "User:admin",
}
SASL = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": "secret"}

SUITE = """
import ottla as package, pytest
from helpers import TOPICS, miss_records, produce

def test_passes(ottla):
    produce(ottla, "keyed")

def test_nothing_happens(ottla):
    assert False

@pytest.mark.xfail
def test_fails_as_expected(ottla):
    assert produce(ottla, "keyed")

def test_refusal(ottla):
    assert produce(ottla, "keyed")

def test_hint(ottla, ottla_faults):
    miss_records(ottla)
    assert not ottla_faults.hints()

@pytest.fixture
def filled(ottla):
    assert produce(ottla, "keyed")

def test_setup(filled):
    pass

def test_in_block():
    with package.broker(topics=TOPICS) as address:
        assert produce(address, "keyed")

def test_after_block():
    with package.broker(topics=TOPICS) as address:
        is_stored = produce(address, "keyed")
    assert is_stored

def test_after_a_caught_timeout(ottla, ottla_faults):
    with pytest.raises(TimeoutError):
        ottla_faults.wait_for_records("keyed", 1, timeout=0)
    assert produce(ottla, "keyed")

def test_unfired(ottla_faults):
    ottla_faults.disconnect("Produce", topic="order")

def test_caught(ottla_faults):
    with pytest.raises(ValueError), ottla_faults.disconnect("Produce", topic="order"):
        raise ValueError

@pytest.fixture
def outage(ottla_faults):
    with ottla_faults.disconnect("Produce"):
        yield

def test_skipped_in_an_outage(outage):
    pytest.skip()

def test_skipped(ottla_faults):
    ottla_faults.disconnect("Produce")
    pytest.skip()

def test_death(ottla_faults):
    with ottla_faults.disconnect("Fetch"):
        ottla_faults._journal._process.kill()
        assert False, "its own failure"
"""


def produce(servers: str, topic: str, **settings: str) -> bool:
    """Whether a record without a key is stored."""
    producer, errors = Producer({"bootstrap.servers": servers, **settings}), []
    producer.produce(topic, "book", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    return errors[0] is None


def miss_records(servers: str) -> None:
    assert produce(servers, "orders")
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "late", "enable.partition.eof": True, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition("orders", 0)])
    assert consumer.poll(60).error()
    consumer.close()


def failures(directory: Path, suite: str, *options: str) -> dict[str, str]:
    """Runs pytest, and returns its output for each test that it has any for."""
    shutil.copy(__file__, directory / "helpers.py")
    (directory / "test_suite.py").write_text(suite)
    command = [sys.executable, "-m", "pytest", "-q", "-rN", "--tb=short", "--disable-plugin-autoload", *options]
    output = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False).stdout
    parts = re.split(r"(?m)^_+ (.*test_\w+) _+$", output)
    return dict(zip(parts[1::2], parts[2::2]))


def note(error: pytest.ExceptionInfo[KeyError]) -> str:
    return "".join(getattr(error.value, "__notes__", []))


@pytest.fixture
def without_pytest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla._journal.watched", None)


def test_only_failing_tests_show_what_their_broker_saw(tmp_path: Path) -> None:
    shown = failures(tmp_path, SUITE, "-p", "ottla.fixture", "-o", "ottla_topics=" + "\n".join(TOPICS))
    assert "Refused" not in shown.pop("test_nothing_happens")
    expected = {"test_refusal": REFUSAL, "ERROR at setup of test_setup": REFUSAL, "test_in_block": REFUSAL, "test_after_block": REFUSAL,
                "test_after_a_caught_timeout": REFUSAL, "test_unfired": 'never fired. There is no topic "order"', "test_caught": "never fired",
                "test_hint": r"\nHint: .*auto.offset.reset", "test_death": rf"its own failure[\s\S]*-\nThe broker has died \({KILLED}\).*\n\["}
    assert shown.keys() == expected.keys()
    for name, pattern in expected.items():
        brokers = 2 if name.endswith("_block") else 1
        assert re.search(pattern, shown[name]) and shown[name].count("Ottla at") == brokers, shown[name]
    assert "Refused" not in shown["test_hint"] and "(refusals)" not in shown["test_refusal"] and "Connection" not in shown["test_death"]


def test_a_report_begins_after_the_last_millisecond_of_the_previous_test() -> None:
    with ottla.broker_with_faults() as broker:
        for _ in range(20):
            end_ms = time.time_ns() // 1_000_000
            broker._journal.advance()
            assert broker._journal._since_ms > end_ms


def test_a_report_does_not_follow_a_frozen_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    real = time.time_ns
    with ottla.broker_with_faults() as broker:
        # As freezegun does, this replaces the function in every module that has it.
        for module in list(sys.modules.values()):
            for name in [name for name, value in getattr(module, "__dict__", {}).items() if value is real]:
                monkeypatch.setattr(module, name, lambda: 0)
        start_ms = real() // 1_000_000
        broker._journal.advance()
        assert broker._journal._since_ms > start_ms


def test_a_fixture_that_is_imported_alone_reports(tmp_path: Path) -> None:
    suite = "from ottla.fixture import ottla, _brokers\ndef test_death(ottla):\n _brokers[ottla]._journal._process.kill()\n assert False"
    assert "- Ottla at" in failures(tmp_path, suite)["test_death"]


@pytest.mark.usefixtures("without_pytest")
@needs_cluster
def test_an_exception_gets_a_note_from_all_nodes() -> None:
    with pytest.raises(KeyError) as error, ottla.cluster(topics=["orders", "keyed:1:3:compact"]) as cluster:
        for node in 1, 2:
            cluster.move_leader("keyed", 0, node)
            assert not produce(cluster.bootstrap_servers, "keyed")
        cluster.kill_node(1)
        raise KeyError
    assert re.search(REFUSAL, note(error))
    assert "\nNode 1 " in note(error)
    assert len(re.findall(LOGGED_REFUSAL, note(error))) == 1


@pytest.mark.usefixtures("without_pytest")
def test_the_report_for_a_frozen_exception_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    class Frozen(Exception):
        def add_note(self, note: str) -> None:
            raise AttributeError("__notes__")

    with pytest.raises(Frozen), ottla.broker():
        raise Frozen
    assert "Ottla at" in caplog.text


def test_a_token_with_a_line_break_is_refused_but_not_shown() -> None:
    with pytest.raises(ValueError, match="^The token must be printable ASCII, without blanks and line breaks$"):
        ottla.Faults("http://localhost:1", token="secret\n")


@pytest.mark.usefixtures("without_pytest")
@pytest.mark.parametrize(("login", "pattern"), [(("admin", "secret"), REFUSAL), (None, LOGGED_REFUSAL)])
def test_a_secured_broker_reports(login: Any, pattern: str) -> None:
    with pytest.raises(KeyError) as error, ottla.broker_with_faults(topics=TOPICS, login=login, **SECURED) as broker:
        assert not produce(broker.bootstrap_servers, "keyed", **SASL)
        if login:
            assert broker.rules() == []
        else:
            with pytest.raises(ottla.FaultError, match="Log in"):
                broker.hints()
        raise KeyError
    assert re.search(pattern, note(error)) and "secret" not in note(error)


@pytest.mark.usefixtures("without_pytest")
def test_a_timeout_gets_no_second_report() -> None:
    with pytest.raises(TimeoutError, match="No client has connected") as error, ottla.broker_with_faults() as broker:
        broker.wait_for_commit("billing", timeout=0)
    assert not note(error)


def test_with_mocked_http_the_last_lines_are_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("http.client.HTTPConnection", Mock(side_effect=AssertionError("no network\nin tests")))
    with ottla.broker_with_faults() as broker:
        os.write(broker._journal._stderr.fileno(), b"any words\n" * 60)
        lines = broker.report().splitlines()
        assert lines[0] == "The broker gave no report (no network). Its last lines:"
        assert len(lines) == 16 and "any words" in lines
        broker._journal.advance()
        assert "any words" not in broker.report()


def test_a_rotated_log_is_read_from_its_start(tmp_path):
    path = tmp_path / "node.log"
    path.write_text("new")
    with path.open("rb") as log:
        assert [_log.read(log, offset) for offset in (3, 100)] == ["", "new"]
