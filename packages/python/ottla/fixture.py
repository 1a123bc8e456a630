"""The fixtures for pytest."""

from collections.abc import Iterator

import pytest

from . import Broker, Cluster, broker_with_faults, cluster

# By address. Not a fixture of its own, because a conftest can import `ottla` alone.
_brokers: dict[str, Broker] = {}


@pytest.fixture(scope="session")
def ottla() -> Iterator[str]:
    """The address of a broker that runs during the tests."""
    with broker_with_faults() as broker:
        _brokers[broker.bootstrap_servers] = broker
        # A plain string: libraries such as PyYAML refuse subclasses.
        yield broker.bootstrap_servers


@pytest.fixture
def ottla_faults(ottla: str) -> Iterator[Broker]:
    """Makes the broker of the fixture `ottla` fail. A test begins without recent requests, and its rules end with it."""
    if not (broker := _brokers.get(ottla)):
        raise RuntimeError("The fixture `ottla` is overridden: override `ottla_faults` too, with ottla.broker_with_faults().")
    broker.clear_requests()
    yield broker
    broker.clear_rules()


@pytest.fixture
def ottla_cluster() -> Iterator[Cluster]:
    """Three new nodes for one test, which fail on demand."""
    with cluster() as nodes:
        yield nodes
