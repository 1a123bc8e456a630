"""One node with default settings loses power. Its own syncs must not have stored only one of a partition and `__transaction_state`."""

import contextlib
import itertools
import time
from collections.abc import Iterator

from checks.storage.power import TOPIC
from checks.storage.recovery.scenario import scratch_directory
from differential.play import shard, wait_for_coordinators
from rig import software, wire
from rig.broker import Broker
from rig.open_transactions import SHARDS
from rig.transaction_audit import FAULTS, Producer, audit, connect, describe, wait_for_markers
from rig.volume import lose_power, on_volumes, write_back

# Nothing tells that a broker has decided against a sync, so it gets this long for one.
SYNC_SECONDS = 3


@contextlib.contextmanager
def before_power_failure(binary: str, topic: str = TOPIC) -> Iterator[tuple[Broker, Producer]]:
    """The producer has committed to `TOPIC` long ago. After the block the power fails, and `topic` is audited."""
    with scratch_directory() as directory, Broker(directory, binary=binary) as broker, on_volumes(broker):
        broker.format().start()
        wire.create_topic(broker.address, TOPIC)
        wait_for_coordinators(connect(broker.address))
        with Producer(broker.address, "orders") as producer:
            producer.write(TOPIC, 1)
            producer.commit()
            time.sleep(SYNC_SECONDS)
            write_back(broker)
            yield broker, producer
            time.sleep(SYNC_SECONDS)
            lose_power(broker)
        broker.start()
        counts = audit(broker.address, [producer], sorted({TOPIC, topic}))
        if any(counts[fault] for fault in FAULTS):
            raise RuntimeError(describe(counts))


def a_large_open_transaction_is_aborted(binary: str) -> None:
    with before_power_failure(binary) as (_, producer):
        producer.write(TOPIC, 10_000)


def an_open_transaction_in_a_new_topic_is_aborted(binary: str) -> None:
    with before_power_failure(binary, "new") as (broker, producer):
        wire.create_topic(broker.address, "new")
        producer.write("new", 1)


def a_transaction_whose_state_is_lost_is_aborted(binary: str) -> None:
    with before_power_failure(binary) as (broker, producer):
        producer.write(TOPIC, 1)
        # The kernel can store one file before another.
        software.sh(["sync", *broker.data.glob(f"{TOPIC}-0/*.log")])


def grow_transaction_log(address: str, transactional_id: str) -> None:
    """Writes 9 MB to the partition of `__transaction_state` with this id. A long id stands in for many other producers."""
    candidates = (f"{'x' * 30_000}{number}" for number in itertools.count())
    neighbour = next(each for each in candidates if shard(each, SHARDS) == shard(transactional_id, SHARDS))
    with contextlib.closing(connect(address)) as client:
        for _ in range(300):
            if error := client.call("InitProducerId", 5, TransactionalId=neighbour, TransactionTimeoutMs=60_000)["ErrorCode"]:
                raise RuntimeError(f"InitProducerId has failed with {error}")


def a_transaction_is_not_complete_without_its_marker(binary: str) -> None:
    with before_power_failure(binary) as (broker, producer):
        producer.write(TOPIC, 1)
        write_back(broker)
        producer.commit()
        wait_for_markers(broker.address)
        grow_transaction_log(broker.address, producer.transactional_id)


STEPS = [a_large_open_transaction_is_aborted, an_open_transaction_in_a_new_topic_is_aborted, a_transaction_whose_state_is_lost_is_aborted,
         a_transaction_is_not_complete_without_its_marker]
