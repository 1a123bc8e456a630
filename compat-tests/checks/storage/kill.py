"""Kills the broker with -9 under load: no acknowledged record is lost, duplicated or reordered.

All rounds use the same data directory. See clients/load.py for the load."""

import random
import signal
import subprocess
import tempfile
import time

from rig import add_option, software
from rig.broker import Broker

# Small segments and a checkpoint each second, so that kills also happen while segments, snapshots and checkpoints are written.
SETTINGS = ["log.segment.bytes=2097152", "log.flush.offset.checkpoint.interval.ms=1000", "log.retention.check.interval.ms=1000"]


def options(parser):
    parser.add_argument("--rounds", type=int, default=20)
    add_option.seed(parser)
    add_option.kafka(parser)
    add_option.release(parser)
    add_option.binary(parser)


def run(arguments):
    chance = random.Random(arguments.seed)
    command = software.python("load.py", "confluent-kafka==2.16.2")()
    directory = tempfile.mkdtemp(prefix="ottla-kill-")
    print(f"{arguments.rounds} rounds, seed {arguments.seed}, files in {directory}", flush=True)

    slowest = 0.0
    binary = None if arguments.kafka else arguments.binary or software.ottla(arguments.release)
    with Broker(directory, arguments.kafka, binary, settings=SETTINGS) as broker:
        broker.format().start()
        load = subprocess.Popen([*map(str, command), broker.address], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        try:
            load.stdout.readline()
            for _ in range(arguments.rounds):
                time.sleep(chance.uniform(0.1, 1.2))
                broker.kill()
                if chance.random() < 0.2:
                    # Kill it during recovery, too.
                    broker.spawn()
                    time.sleep(chance.uniform(0, 0.06))
                    broker.kill()
                broker.start()
                slowest = max(slowest, broker.ready_seconds)
            time.sleep(1)
            load.send_signal(signal.SIGTERM)
            verdict, _ = load.communicate(timeout=600)
        finally:
            load.kill()
        broker.stop()
    print(verdict.strip())
    print(f"slowest start after a kill {slowest * 1000:.0f} ms")
    return int(load.returncode == 0), int(load.returncode != 0)
