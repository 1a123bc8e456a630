"""Tests dev mode and fixed ports."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import ottla
import pytest
from confluent_kafka.admin import AdminClient, ConfigResource
from test_reports import needs_cluster

DELAY = "group.initial.rebalance.delay.ms"


def setting(address: str, key: str) -> str:
    admin = AdminClient({"bootstrap.servers": address})
    [described] = admin.describe_configs([ConfigResource("broker", "1")]).values()
    return str(described.result(30)[key].value)


@pytest.fixture
def port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def test_only_the_port_for_clients_is_fixed_and_it_can_be_used_again(port: int) -> None:
    address = f"localhost:{port}"
    with ottla.broker_with_faults(fixed_port=port, schema_registry=True) as broker:
        assert setting(address, "listeners") == f"PLAINTEXT://{address},CONTROLLER://127.0.0.1:0"
        assert not broker.schema_registry_url.endswith(":8081")
        assert setting(address, DELAY) == "0"
        lingering = socket.create_connection(("localhost", port))
    with lingering, ottla.broker(fixed_port=port, dev=True):
        assert setting(address, DELAY) == "50"


@needs_cluster
def test_a_cluster_has_the_port_and_a_setting_wins_over_dev_mode(port: int) -> None:
    with ottla.cluster(2, fixed_port=port, dev=True, group_initial_rebalance_delay_ms=7) as cluster:
        assert cluster.bootstrap_servers.startswith(f"localhost:{port},127.0.0.1:")
        assert setting(f"localhost:{port}", DELAY) == "7"


def test_a_port_that_is_taken_only_for_ipv6_fails_the_start() -> None:
    try:
        other = socket.create_server(("::1", 0), family=socket.AF_INET6)
    except OSError:  # This computer has no IPv6.
        other = socket.create_server(("127.0.0.1", 0))
    with other, pytest.raises(RuntimeError, match="is already in use on"), ottla.broker(fixed_port=other.getsockname()[1]):
        pass


def test_the_setting_of_old_kafka_versions_fixes_no_port(port: int, caplog: pytest.LogCaptureFixture) -> None:
    settings = {"port": port}
    with socket.create_server(("127.0.0.1", port)), ottla.broker(**settings) as address:
        assert not address.endswith(f":{port}")
    assert "unknown key port" in caplog.text


def test_a_port_is_refused_beside_listeners(port: int) -> None:
    with pytest.raises(RuntimeError, match="port cannot be used with listeners"), ottla.broker(fixed_port=port, listeners="PLAINTEXT://127.0.0.1:0"):
        pass


@needs_cluster
def test_the_directory_of_a_cluster_does_not_keep_dev_mode(tmp_path: Path) -> None:
    command = [ottla._binary.find(), "cluster", "--nodes=1", "--port=0", f"--directory={tmp_path}", "--json", "--stop-with-stdin"]
    for flags, delay in (["--dev"], "50"), ([], "3000"):
        with subprocess.Popen([*command, *flags], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            assert process.stdout
            assert setting(json.loads(process.stdout.readline())["bootstrap_servers"], DELAY) == delay


def test_the_fixtures_take_dev_mode_and_a_port(port: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent), prepend=os.pathsep)
    (tmp_path / "pyproject.toml").write_text(f"""[tool.pytest.ini_options]
ottla_dev = true
ottla_port = {port}
ottla_settings = ["port=0", "dev=false"]
usefixtures = ["ottla"]""")
    (tmp_path / "test_shop.py").write_text(f"""from test_dev_and_port import DELAY, needs_cluster, setting
def test_unchanged():
    assert setting("localhost:{port}", DELAY) == "50"
@needs_cluster
def test_cluster(ottla_cluster):
    assert setting(ottla_cluster.bootstrap_servers, DELAY) == '50'""")
    subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "ottla.fixture"], cwd=tmp_path, check=True)
