"""The fixtures for pytest."""

from collections.abc import Iterator

import pytest

from . import Broker, Cluster, broker_with_faults, cluster


@pytest.fixture(scope="session")
def _ottla_broker() -> Iterator[Broker]:
    with broker_with_faults() as broker:
        yield broker


@pytest.fixture(scope="session")
def ottla(_ottla_broker: Broker) -> str:
    """The address of a broker that runs during the tests."""
    # A plain string: libraries such as PyYAML refuse subclasses.
    return _ottla_broker.bootstrap_servers


@pytest.fixture
def ottla_faults(_ottla_broker: Broker) -> Iterator[Broker]:
    """Makes the broker of the fixture `ottla` fail. A test begins without recent requests, and its rules end with it."""
    _ottla_broker.clear_requests()
    yield _ottla_broker
    _ottla_broker.clear_rules()


@pytest.fixture
def ottla_cluster() -> Iterator[Cluster]:
    """Three new nodes for one test, which fail on demand."""
    with cluster() as nodes:
        yield nodes
