"""Runs a consumer group of ten members under load while members and the broker are stopped, started and killed.

Every record must be processed, no partition may be owned by two members in one generation, and the lag must be zero at
the end. clients/group.py describes a round."""

import subprocess
import tempfile
import time

from rig import add_option, software
from rig.broker import Broker

# A short session timeout, so that many rounds fit into a minute.
SETTINGS = ["group.min.session.timeout.ms=1000", "group.initial.rebalance.delay.ms=500", "offsets.topic.num.partitions=5"]


def options(parser):
    parser.add_argument("--rounds", type=int, default=20)
    add_option.seed(parser)
    parser.add_argument("--cooperative", action="store_true", help="members keep what they own through a rebalance")
    add_option.kafka(parser)
    add_option.binary(parser)


def run(arguments):
    command = software.python("group.py", "confluent-kafka==2.16.2")()
    directory = tempfile.mkdtemp(prefix="ottla-groups-")
    print(f"{arguments.rounds} rounds, seed {arguments.seed}, files in {directory}", flush=True)
    binary = None if arguments.kafka else arguments.binary or software.ottla()
    strategy = "cooperative-sticky" if arguments.cooperative else "range"
    with Broker(directory, arguments.kafka, binary, settings=SETTINGS) as broker:
        broker.format().start()
        conductor = subprocess.Popen([*map(str, command), broker.address, str(arguments.rounds), str(arguments.seed), strategy],
                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        try:
            for line in conductor.stdout:
                print(line, end="", flush=True)
                if line.startswith("kill the broker"):
                    broker.kill()
                    time.sleep(0.2)
                    broker.start()
                    print("again", file=conductor.stdin, flush=True)
            failed = conductor.wait()
        finally:
            conductor.kill()
        broker.stop()
    return int(not failed), int(bool(failed))
