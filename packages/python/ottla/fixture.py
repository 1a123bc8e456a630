"""The fixtures for pytest."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pytest

from . import Broker, Cluster, SaslSsl, _sections, broker_with_faults, cluster

# By address. Not a fixture of its own, because a conftest can import `ottla` alone.
_brokers: dict[str, Broker] = {}


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    _add_sections(pluginmanager)
    parser.addini("ottla_topics", "topics that Ottla's fixtures start with, one NAME[:PARTITIONS] per line", type="linelist")
    parser.addini("ottla_settings", "broker settings of Ottla's fixtures, one KEY=VALUE per line", type="linelist")
    parser.addini("ottla_schema_registry", "whether Ottla's fixtures serve a schema registry", type="bool", default=False)
    parser.addini("ottla_dev", "whether Ottla's fixtures shorten Kafka's timers, as `ottla --dev` does", type="bool", default=False)
    parser.addini("ottla_seed", "a folder that Ottla's fixtures start with, relative to this file")
    parser.addini("ottla_sasl_ssl", "USER:PASSWORD of a listener with SASL_SSL, for the fixture `ottla_sasl_ssl`")
    # pytest has this type since 8.4, and from 9 on refuses a number in TOML without it.
    kind: Any = "int" if getattr(pytest, "version_tuple", ()) >= (8, 4) else None
    parser.addini("ottla_port", "the port of the fixture `ottla` on localhost; by default a free one", type=kind, default=0)


def _add_sections(plugins: pytest.PytestPluginManager) -> None:
    """The fixtures call it too, because a conftest can import them without this plugin."""
    if not plugins.is_registered(_sections):
        plugins.register(_sections)


def _options(config: pytest.Config) -> dict[str, Any]:
    try:
        options = {"topics": config.getini("ottla_topics")}
    except ValueError:
        # The fixture was imported without the plugin. If the options are set, pytest warns that they are unknown.
        return {}
    for name in "schema_registry", "dev":
        options[name] = config.getini(f"ottla_{name}")
    # `port` is a setting of old Kafka versions, which tests may still pass.
    options["fixed_port"] = config.getini("ottla_port")
    options["sasl_ssl"] = config.getini("ottla_sasl_ssl") or None
    if seed := config.getini("ottla_seed"):
        # pytest can be started in any folder of the project.
        options["seed"] = (config.inipath.parent if config.inipath else config.rootpath) / seed
    for line in config.getini("ottla_settings"):
        key, separator, value = line.partition("=")
        if not separator:
            raise pytest.UsageError(f"ottla_settings: {line!r} is not KEY=VALUE")
        key = key.strip()
        if key in ("dev", "seed", "sasl_ssl"):
            # It is no setting, and any text would turn the option on.
            logging.getLogger("ottla").warning("ottla_settings: %s has no effect; the option is ottla_%s", key, key)
        else:
            options[key] = value.strip()
    return options


@pytest.fixture(scope="session")
def ottla(pytestconfig: pytest.Config) -> Iterator[str]:
    """The address of a broker that runs during the tests."""
    _add_sections(pytestconfig.pluginmanager)
    with broker_with_faults(**_options(pytestconfig)) as broker:
        _brokers[broker.bootstrap_servers] = broker
        # A plain string: libraries such as PyYAML refuse subclasses.
        yield broker.bootstrap_servers


@pytest.fixture(scope="session")
def ottla_schema_registry_url(ottla: str) -> str:
    """The URL of the schema registry in the broker of the fixture `ottla`. It needs the option `ottla_schema_registry`, or a seed with schemas."""
    if not (broker := _brokers.get(ottla)):
        raise RuntimeError("The fixture `ottla` is overridden: override `ottla_schema_registry_url` too.")
    return broker.schema_registry_url


@pytest.fixture(scope="session")
def ottla_sasl_ssl(ottla: str) -> SaslSsl:
    """The listener with SASL_SSL in the broker of the fixture `ottla`. It needs the option `ottla_sasl_ssl`."""
    if not (broker := _brokers.get(ottla)):
        raise RuntimeError("The fixture `ottla` is overridden: override `ottla_sasl_ssl` too.")
    return broker.sasl_ssl


@contextmanager
def _one_test(broker: Broker) -> Iterator[None]:
    """Begins a test, which fails if one of its rules never fires."""
    broker._begin_test()
    _sections.judged.append(broker)
    try:
        yield
    finally:
        _sections.judged.remove(broker)
        broker._has_added_rules, broker._unjudged = False, []


@pytest.fixture
def ottla_faults(ottla: str) -> Iterator[Broker]:
    """Makes the broker of the fixture `ottla` fail. A test begins without recent requests, and its rules end with it."""
    if not (broker := _brokers.get(ottla)):
        raise RuntimeError("The fixture `ottla` is overridden: override `ottla_faults` too, with ottla.broker_with_faults().")
    broker.clear_requests()
    with _one_test(broker):
        yield broker
    with suppress(ConnectionError):  # A broker that has died has no rules.
        broker._call("DELETE", "rules")


@pytest.fixture
def ottla_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """Three new nodes for one test, which fail on demand."""
    _add_sections(pytestconfig.pluginmanager)
    # The broker of the fixture `ottla` keeps `ottla_port` for the whole run, and only it can have SASL_SSL.
    with cluster(**{**_options(pytestconfig), "fixed_port": 0, "sasl_ssl": None}) as nodes, _one_test(nodes):
        yield nodes
