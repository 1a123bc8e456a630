"""Keeps brokers and clients running, and so warm, from one load to the next."""

import contextlib
import dataclasses
import functools
import shutil
from collections.abc import Sequence
from pathlib import Path

from bench import startup, turns
from bench.brokers import Brokers
from bench.clients import Client
from bench.figures import Result
from bench.loads import Load
from bench.session import Session


class Testbed:
    """`binaries` are the reference and the candidates. None stands for Kafka."""

    def __init__(self, directory: Path, binaries: Sequence[Path | None]) -> None:
        self.directory = directory
        self.binaries = binaries
        self.clients = {library: Client(library, directory) for library in ("java", "librdkafka")}
        self.sides: list[Brokers] = []

    def measure_start(self, plan: turns.Plan) -> Result:
        sides = [functools.partial(startup.measure, self.directory, binary) for binary in self.binaries]
        return turns.alternate(sides, dataclasses.replace(plan, rounds=min(plan.rounds, startup.ROUNDS)))

    def measure(self, load: Load, plan: turns.Plan) -> Result:
        if len(self.sides) < len(self.binaries) or not all(len(side.nodes) == load.nodes and side.is_running() for side in self.sides):
            self.start_brokers(load.nodes)
        client = self.clients[load.library]
        sessions = [Session(load, side, client) for side in self.sides]
        try:
            return turns.compare(sessions, plan)
        except (RuntimeError, OSError):
            # Nothing of a failed load may go on beside the next.
            client.kill()
            for session in sessions:
                with contextlib.suppress(RuntimeError, OSError):
                    session.brokers.delete_topic(session.topic)
            raise

    def start_brokers(self, nodes: int) -> None:
        self.kill_brokers()
        for number, binary in enumerate(self.binaries):
            self.sides.append(Brokers(self.directory / "brokers" / str(number), binary, nodes))
            self.sides[-1].start()

    def kill_brokers(self) -> None:
        while self.sides:
            self.sides.pop().kill()
        shutil.rmtree(self.directory / "brokers", ignore_errors=True)

    def close(self) -> None:
        for client in self.clients.values():
            client.kill()
        self.kill_brokers()
