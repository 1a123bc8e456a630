"""The main program of the Python rows: runs a client's operations in order and prints one line for each,
`operation TAB ok|skip|FAIL TAB detail`. The detail is the result, which is compared with Apache Kafka's."""

import os
import signal
import sys
import time

OPERATIONS = ["connect", "create-topic", "describe", "acks", "none", "gzip", "snappy", "lz4", "zstd", "idempotent",
              "records", "seek", "add-partitions", "configs", "delete-records", "delete-topic",
              "group-consume", "group-rebalance", "static-member", "cooperative-sticky", "groups-admin",
              "transactions-outcome", "transactions-offsets", "transactions-fencing"]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
SECONDS = 60
# Of each topic that an operation uses. The operations on topics themselves say how many they want.
REPLICAS = int(os.environ.get("REPLICAS", 1))


class Skip(Exception):
    """The client has no such feature."""


def wait_for_other_brokers():
    """Only the controller knows a change of metadata when it is acknowledged."""
    time.sleep(1 if REPLICAS > 1 else 0)


def expect(what, seen, wanted):
    """Fails the operation if a value is not the expected one."""
    if seen != wanted:
        text = f"{what}: {str(seen)[:200]} instead of {str(wanted)[:200]}"
        raise AssertionError(text)


def values(label, count):
    """Different values that codecs can compress."""
    return [f"{label}-{number} ".encode() * 20 for number in range(count)]


def timestamps(count):
    """`count` timestamps, one second apart, the first an hour ago."""
    first = (int(time.time()) - 3600) * 1000
    return [first + number * 1000 for number in range(count)]


# The records of the operation `records`: (key, value, headers). The second has two headers with the same name, one null and one empty.
RECORDS = [
    (b"key", b"value", []),
    (b"headers", b"value", [("a", b"1"), ("a", b"2"), ("null", None), ("empty", b"")]),
    (None, b"no key", []),
    (b"no value", None, []),
    (b"", b"", []),
    ("ключ".encode(), "значение".encode(), []),
    (b"large", bytes(range(256)) * 3906, []),
]
TOO_LARGE = b"x" * 1_100_000


def _too_long(_signal, _frame):
    raise TimeoutError(f"not done within {SECONDS} s")


def run(client):
    """Calls the client's method with the name of each operation. `codec(name)` is called for each codec. The operations on
    groups are in `groups`, those in transactions in `exactly_once`."""
    import exactly_once  # they use what is above
    import groups
    scenarios = {**groups.SCENARIOS, **exactly_once.SCENARIOS}
    signal.signal(signal.SIGALRM, _too_long)
    for operation in OPERATIONS:
        signal.alarm(SECONDS)
        try:
            if operation in CODECS:
                detail = client.codec(operation)
            elif operation in scenarios:
                detail = scenarios[operation](client)
            else:
                detail = getattr(client, operation.replace("-", "_"))()
            outcome = "ok"
        except Skip as reason:
            outcome, detail = "skip", str(reason)
        except Exception as error:
            outcome, detail = "FAIL", f"{type(error).__name__}: {error}"
        finally:
            signal.alarm(0)
        print(operation, outcome, " ".join((detail or "").split()), sep="\t", flush=True)
    sys.stdout.flush()
