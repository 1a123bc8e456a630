"""Runs brokers for tests: `with ottla.broker() as address: …`, or in pytest the fixtures `ottla`, `ottla_faults` and `ottla_cluster`."""

import os
import re
import ssl
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from . import _process
from ._journal import Journal
from ._records import TopicRecord
from ._sasl_ssl import SaslSsl
from .faults import Broker, Cluster, FaultError, Faults, Hint, Node, Request, Rule, _parse

__all__ = ["Broker", "Cluster", "FaultError", "Faults", "Hint", "Node", "Request", "Rule", "SaslSsl", "TopicRecord", "broker", "broker_with_faults", "cluster"]


@contextmanager
def broker(*, topics: Sequence[str] = (), dev: bool = False, fixed_port: int = 0, seed: str | os.PathLike[str] | None = None,
           **settings: object) -> Iterator[str]:
    """Starts a broker on a free port, with its data in a temporary directory, and stops it at the end.

    `topics` exist from the start: `["orders:3", "payments"]` gives the first one three partitions.
    `dev` shortens Kafka's timers, as `ottla --dev` does. With `fixed_port`, it serves clients at localhost:PORT, or fails if that is in use.
    `seed` is a folder with topics, schemas and records to start with, as for `ottla --seed`.
    Settings have underscores in place of dots, such as `num_partitions=3`. The value is HOST:PORT."""
    if "schema_registry" in settings:
        raise TypeError("broker() gives only an address: use broker_with_faults(schema_registry=True), which has schema_registry_url")
    if "sasl_ssl" in settings:
        raise TypeError("broker() gives only an address: use broker_with_faults(sasl_ssl=...), which has the files for clients")
    with _start(Broker, [], _overrides(topics, dev, settings), fixed_port, flags=_flags(seed)) as started:
        yield started.bootstrap_servers


@contextmanager
def broker_with_faults(*, topics: Sequence[str] = (), dev: bool = False, fixed_port: int = 0, schema_registry: bool = False,
                       login: tuple[str, str] | None = None, token: str | None = None, tls: ssl.SSLContext | None = None,
                       seed: str | os.PathLike[str] | None = None, sasl_ssl: str | None = None, **settings: object) -> Iterator[Broker]:
    """Like `broker`, but the broker fails on demand. With `schema_registry`, it serves one at its `schema_registry_url`.

    `sasl_ssl="USER:PASSWORD"` adds a listener with SASL_SSL, which its attribute `sasl_ssl` describes.
    A secured broker needs `login`, `token` or `tls`, as `Faults` does."""
    overrides = _overrides(topics, dev, {"ottla_faults_enable": "true", "ottla_http_listener": "127.0.0.1:0", **settings})
    with _start(Broker, [], overrides, fixed_port, schema_registry, _flags(seed, sasl_ssl), login=login, token=token, tls=tls) as started:
        yield started


@contextmanager
def cluster(nodes: int = 3, *, topics: Sequence[str] = (), dev: bool = False, fixed_port: int = 0, schema_registry: bool = False,
            login: tuple[str, str] | None = None, token: str | None = None, seed: str | os.PathLike[str] | None = None,
            **settings: object) -> Iterator[Cluster]:
    """Starts nodes that fail on demand, and stops them at the end. Topics have up to three replicas by default. `fixed_port` is that of node 1."""
    # The program says why it refuses SASL_SSL.
    flags = _flags(seed, settings.pop("sasl_ssl", None))
    overrides = _overrides(topics, dev, {"ottla_faults_enable": "true", **settings})
    # As an override, this default would take precedence over that of dev mode.
    if not _is_true(overrides.get("ottla.dev.enable")):
        overrides.setdefault("group.initial.rebalance.delay.ms", 0)
    with _start(Cluster, ["cluster", f"--nodes={nodes}"], overrides, fixed_port, schema_registry, flags, login=login, token=token) as started:
        yield started


@contextmanager
def _start[Started: Broker](kind: type[Started], subcommand: list[str], overrides: dict[str, object], port: int, schema_registry: bool = False,
                            flags: Sequence[str] = (), **access: Any) -> Iterator[Started]:
    scheme = "https" if _is_true(overrides.get("ottla.http.ssl.enable")) else "http"
    with _process.run(subcommand, overrides, schema_registry, port, flags) as (process, stderr, started):
        routes = [Faults(f"{scheme}://{node['http']}", **access) for node in started["nodes"] if node["http"]]
        address = started["control"] or started["nodes"][0]["http"]
        url = f"{scheme}://{address}"
        control = Faults(url, **access) if address else None
        sasl_ssl = _parse(SaslSsl, started["sasl_ssl"]) if started.get("sasl_ssl") else None
        with (journal := Journal(process, stderr, started, control, routes)):
            running = kind(url, started["bootstrap_servers"], started.get("schema_registry"), _journal=journal, _sasl_ssl=sasl_ssl, **access)
            yield running
            running._check_rules()


def _flags(seed: str | os.PathLike[str] | None, sasl_ssl: object = None) -> list[str]:
    flags = [] if seed is None else [f"--seed={os.fspath(seed)}"]
    if sasl_ssl is None:
        return flags
    if not isinstance(sasl_ssl, str):
        raise TypeError('sasl_ssl must be "USER:PASSWORD"')
    return [*flags, f"--sasl-ssl={sasl_ssl}"]


def _is_true(value: object) -> bool:
    return str(value).strip().lower() == "true"


def _overrides(topics: Sequence[str], dev: bool, settings: dict[str, object]) -> dict[str, object]:
    if isinstance(topics, str) or not isinstance(topics, Sequence):
        raise TypeError(f"topics must be a list such as ['orders:3'], not {topics!r}")
    overrides = {_key(name): value for name, value in settings.items()}
    if dev:
        overrides.setdefault("ottla.dev.enable", dev)
    if topics:
        # After a single comma, a topic named "delete" could continue a cleanup policy.
        overrides["ottla.create.topics"] = ",,".join([*topics, str(overrides.get("ottla.create.topics", ""))])
    return overrides


def _key(name: str) -> str:
    """Underscores stand for dots, except in a listener's name, as in listener.name.sasl_ssl.max.connections."""
    return re.sub(r"(^listener\.name\.\w+\.)|_", lambda found: found[1] or ".", name)
