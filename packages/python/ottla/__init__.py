"""Runs brokers for tests: `with ottla.broker() as address: …`, or in pytest the fixtures `ottla`, `ottla_faults` and `ottla_cluster`."""

from __future__ import annotations

import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .faults import Broker, Cluster, FaultError, Faults, Node, Request, Rule

__all__ = ["Broker", "Cluster", "FaultError", "Faults", "Node", "Request", "Rule", "broker", "broker_with_faults", "cluster"]


@contextmanager
def broker(**settings: object) -> Iterator[str]:
    """Starts a broker on a free port, with its data in a temporary directory, and stops it at the end.

    Settings have underscores in place of dots, such as `num_partitions=3`. The value is HOST:PORT."""
    with _started(settings) as log:
        yield _address(log)


@contextmanager
def broker_with_faults(**settings: object) -> Iterator[Broker]:
    """Like `broker`, but the broker fails on demand."""
    with _started({"ottla_faults_enable": "true", "ottla_http_listener": "127.0.0.1:0", **settings}) as log:
        yield Broker(_find(r"health and metrics at (\S+)", log), _address(log))


@contextmanager
def cluster(nodes: int = 3, **settings: object) -> Iterator[Cluster]:
    """Starts nodes that fail on demand, and stops them at the end. Topics have up to three replicas by default."""
    # The nodes also end with the input, so they do not outlive a test that is killed.
    command = ["ottla", "cluster", f"--nodes={nodes}", "--port=0", "--temporary", "--json", "--stop-with-stdin",
               *_overrides({"ottla_faults_enable": "true", "group_initial_rebalance_delay_ms": 0, **settings})]
    with tempfile.TemporaryFile("w+") as errors, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors) as process:
        try:
            if not (line := process.stdout and process.stdout.readline()):
                process.wait()
                errors.seek(0)
                raise RuntimeError(f"The cluster did not start:\n{errors.read()}")
            started = json.loads(line)
            yield Cluster(f"http://{started['control']}", started["bootstrap_servers"])
        finally:
            process.terminate()
            process.wait()


def _overrides(settings: dict[str, object]) -> list[str]:
    return [f"--override={name.replace('_', '.')}={value}" for name, value in settings.items()]


@contextmanager
def _started(settings: dict[str, object]) -> Iterator[str]:
    """Runs a broker. The value is its log until it serves clients."""
    with tempfile.TemporaryDirectory(prefix="ottla-") as directory:
        given = {"listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "log_dirs": f"{directory}/data", **settings}
        command = ["ottla", *_overrides(given)]
        log = Path(directory, "log")
        with open(log, "w") as output, subprocess.Popen(command, env={**os.environ, "RUST_LOG": "info"}, stdout=output, stderr=output) as process:
            try:
                with _watchdog(process.pid):
                    while "Kafka Server started" not in (text := log.read_text()):
                        if process.poll() is not None:
                            raise RuntimeError(f"The broker did not start:\n{log.read_text()}")
                        time.sleep(0.005)
                    yield text
            finally:
                process.terminate()


@contextmanager
def _watchdog(pid: int) -> Iterator[None]:
    """Stops a process if this one is killed, which closes the shell's input."""
    with subprocess.Popen(["/bin/sh", "-c", f"read line; kill {pid}"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as shell:
        try:
            yield
        finally:
            shell.kill()


def _address(log: str) -> str:
    return _find(r"connections on (?!CONTROLLER)\S+ at (\S+)", log)


def _find(pattern: str, log: str) -> str:
    if not (found := re.search(pattern, log)):
        raise RuntimeError(f"The broker's log has no address:\n{log}")
    return found[1]
