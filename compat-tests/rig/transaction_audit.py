"""Writes transactions with librdkafka, and finds out what a power failure has made of them. Each topic has one partition."""

import contextlib
import functools
import subprocess
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from differential.play import wait_for_coordinators
from rig import software
from rig.messages import Client, Messages
from rig.steps import until

HANGING = "hanging"
WRONGLY_VISIBLE = "wrongly visible"
PARTLY_VISIBLE = "partly visible"
BLOCKED = "blocked producers"
FAULTS = (HANGING, WRONGLY_VISIBLE, PARTLY_VISIBLE, BLOCKED)
LOST = "committed and not visible"
KEPT = "wholly visible"
WRITTEN = "written"


@dataclass
class Transaction:
    # All its records have this key.
    key: str
    records: int = 0
    is_commit_requested: bool = False
    is_commit_acknowledged: bool = False


class Producer:
    """A process of clients/scripted_producer.py, and what it has been told to do."""

    def __init__(self, address: str, transactional_id: str, key_prefix: str = "") -> None:
        self.transactional_id = transactional_id
        self.transactions: list[Transaction] = []
        self._key_prefix = key_prefix or transactional_id
        command = software.python("scripted_producer.py", "confluent-kafka==2.16.2")()
        self.process = subprocess.Popen([*command, address, transactional_id], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self._expect_ok()
        self._begin()

    def write(self, topic: str, records: int) -> None:
        """Each record has 1 kB."""
        self.transactions[-1].records += records
        self._call(f"write {topic} {self.transactions[-1].key} {records}")

    def commit(self) -> None:
        self.transactions[-1].is_commit_requested = True
        self._call("commit")
        self.transactions[-1].is_commit_acknowledged = True
        self._begin()

    def abort(self) -> None:
        self._call("abort")
        self._begin()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def _begin(self) -> None:
        self.transactions.append(Transaction(f"{self._key_prefix}-{len(self.transactions)}"))

    def _call(self, command: str) -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{command}\n".encode())
        self._expect_ok()

    def _expect_ok(self) -> None:
        assert self.process.stdout
        response = self.process.stdout.readline().decode().strip()
        if response != "ok":
            raise RuntimeError(f"producer {self.transactional_id}: {response or 'has ended'}")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


@functools.cache
def _messages() -> Messages:
    return Messages(software.jars(*software.KAFKA_COORDINATES))


def connect(address: str) -> Client:
    return Client(_messages(), address)


def wait_for_markers(address: str) -> None:
    """A coordinator acknowledges the end of a transaction before it writes the markers."""
    with contextlib.closing(connect(address)) as client:
        def are_written() -> bool:
            response = client.call("ListTransactions", 0, StateFilters=["PrepareCommit", "PrepareAbort", "PrepareEpochFence"])
            return not response["ErrorCode"] and not response["TransactionStates"]

        until("all markers are written", are_written, pause=0.05)


def _count_open_transactions(address: str, topics: Sequence[str]) -> int:
    """Asks the partitions, not the coordinator. A producer counts once."""
    partitions = []
    with contextlib.closing(connect(address)) as client:
        def are_described() -> bool:
            response = client.call("DescribeProducers", 0, Topics=[{"Name": topic, "PartitionIndexes": [0]} for topic in topics])
            partitions[:] = [topic["Partitions"][0] for topic in response["Topics"]]
            return not any(partition["ErrorCode"] for partition in partitions)

        until("all partitions have a leader", are_described)
    return len({each["ProducerId"] for partition in partitions for each in partition["ActiveProducers"] if each["CurrentTxnStartOffset"] >= 0})


def _read_committed_keys(address: str, topics: Sequence[str]) -> Counter[str]:
    software.need("kcat")
    consume = ["kcat", "-C", "-b", address, "-e", "-q", "-f", r"%k\n", "-X", "isolation.level=read_committed", "-X", "fetch.wait.max.ms=10"]
    return Counter(key for topic in topics for key in software.sh([*consume, "-t", topic], timeout=120).split())


def audit(address: str, producers: Sequence[Producer], topics: Sequence[str]) -> Counter[str]:
    """Goes on as an application does after a power failure, and counts the transactions of its former producers by their fate."""
    counts: Counter[str] = Counter()
    wait_for_coordinators(connect(address))
    with contextlib.ExitStack() as stack:
        # This ends each transaction that the coordinator knows of. No timeout would end the others.
        successors = [stack.enter_context(Producer(address, each.transactional_id, "successor")) for each in producers]
        wait_for_markers(address)
        counts[HANGING] = _count_open_transactions(address, topics)
        # The marker of a new transaction also commits what hangs with the same producer id.
        for successor in successors:
            try:
                for topic in topics:
                    successor.write(topic, 1)
                successor.commit()
            except RuntimeError as error:
                print(error, flush=True)
                counts[BLOCKED] += 1
    wait_for_markers(address)
    keys = _read_committed_keys(address, topics)
    for transaction in (each for producer in producers for each in producer.transactions if each.records):
        visible = keys[transaction.key]
        counts[WRITTEN] += 1
        if visible == 0:
            counts[LOST] += transaction.is_commit_acknowledged
        elif not transaction.is_commit_requested or visible > transaction.records:
            counts[WRONGLY_VISIBLE] += 1
        elif visible < transaction.records:
            counts[PARTLY_VISIBLE] += 1
        else:
            counts[KEPT] += 1
    return counts


def describe(counts: Counter[str]) -> str:
    return ", ".join(f"{counts[kind]} {kind}" for kind in (WRITTEN, KEPT, LOST, *FAULTS))
