"""Runs brokers for tests: `with ottla.broker() as address: …`, or in pytest the fixtures `ottla`, `ottla_faults` and `ottla_cluster`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from . import _process
from .faults import Broker, Cluster, FaultError, Faults, Node, Request, Rule

__all__ = ["Broker", "Cluster", "FaultError", "Faults", "Node", "Request", "Rule", "broker", "broker_with_faults", "cluster"]


@contextmanager
def broker(*, topics: Sequence[str] = (), **settings: object) -> Iterator[str]:
    """Starts a broker on a free port, with its data in a temporary directory, and stops it at the end.

    `topics` exist from the start: `["orders:3", "payments"]` gives the first one three partitions.
    Settings have underscores in place of dots, such as `num_partitions=3`. The value is HOST:PORT."""
    if "schema_registry" in settings:
        raise TypeError("broker() gives only an address: use broker_with_faults(schema_registry=True), which has schema_registry_url")
    with _process.run([], _overrides(topics, settings)) as started:
        yield started["bootstrap_servers"]


@contextmanager
def broker_with_faults(*, topics: Sequence[str] = (), schema_registry: bool = False, **settings: object) -> Iterator[Broker]:
    """Like `broker`, but the broker fails on demand. With `schema_registry`, it serves one at its `schema_registry_url`."""
    overrides = _overrides(topics, {"ottla_faults_enable": "true", "ottla_http_listener": "127.0.0.1:0", **settings})
    scheme = "https" if str(overrides.get("ottla.http.ssl.enable")).strip().lower() == "true" else "http"
    with _process.run([], overrides, schema_registry) as started:
        yield Broker(f"{scheme}://{started['control'] or started['nodes'][0]['http']}", started["bootstrap_servers"], started.get("schema_registry"))


@contextmanager
def cluster(nodes: int = 3, *, topics: Sequence[str] = (), schema_registry: bool = False, **settings: object) -> Iterator[Cluster]:
    """Starts nodes that fail on demand, and stops them at the end. Topics have up to three replicas by default."""
    overrides = _overrides(topics, {"ottla_faults_enable": "true", "group_initial_rebalance_delay_ms": 0, **settings})
    with _process.run(["cluster", f"--nodes={nodes}"], overrides, schema_registry) as started:
        yield Cluster(f"http://{started['control']}", started["bootstrap_servers"], started.get("schema_registry"))


def _overrides(topics: Sequence[str], settings: dict[str, object]) -> dict[str, object]:
    if isinstance(topics, str) or not isinstance(topics, Sequence):
        raise TypeError(f"topics must be a list such as ['orders:3'], not {topics!r}")
    overrides = {_key(name): value for name, value in settings.items()}
    if topics:
        overrides["ottla.create.topics"] = ",".join([*topics, str(overrides.get("ottla.create.topics", ""))])
    return overrides


def _key(name: str) -> str:
    """Underscores stand for dots, except in a listener's name, as in listener.name.sasl_ssl.max.connections."""
    return re.sub(r"(^listener\.name\.\w+\.)|_", lambda found: found[1] or ".", name)
