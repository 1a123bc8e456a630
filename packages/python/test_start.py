"""Tests how brokers are found, configured and started."""

import json
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import ottla
import pytest
from confluent_kafka.admin import AdminClient


def metadata(address):
    client = AdminClient({"bootstrap.servers": address})
    return client.list_topics(timeout=30)


def partitions(address):
    return {name: len(topic.partitions) for name, topic in metadata(address).topics.items()}


def register(url):
    request = Request(f"{url}/subjects/orders-value/versions", json.dumps({"schema": '"long"'}).encode(), {"Content-Type": "application/json"})
    with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)["id"]


def program(path, code):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!{sys.executable}\nimport sys\n{code}")
    path.chmod(0o755)
    return str(path)


@pytest.mark.parametrize(("site", "recorded", "binary"), [("lib/python3/site-packages", "../../../bin/ottla", "bin/ottla"),
                                                          ("app/target", "../../bin/ottla", "app/target/bin/ottla")])
def test_the_binary_of_the_wheel_is_used(tmp_path, site, recorded, binary):
    """The layouts are those of pip in an environment, and with --target."""
    shutil.copytree(Path(ottla.__file__).parent, tmp_path / site / "ottla")
    (tmp_path / site / "ottla-1.dist-info").mkdir()
    (tmp_path / site / "ottla-1.dist-info/RECORD").write_text(f"{recorded},,\n")
    program(tmp_path / "bin/ottla", "sys.exit('another binary')")
    program(tmp_path / binary, "sys.exit('its own binary')")
    done = subprocess.run([sys.executable, "-c", "import ottla\nwith ottla.broker(): pass"], cwd=tmp_path / site, env={"PATH": ""},
                          capture_output=True, text=True, check=False)
    assert "its own binary" in done.stderr


@pytest.mark.parametrize("start", [ottla.broker_with_faults, ottla.cluster])
@pytest.mark.parametrize(("name", "value"), [("KAFKA_COMPRESSION_TYPE", "none"), ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://127.0.0.1:{port}")])
def test_variables_of_the_application_are_ignored(monkeypatch, start, name, value):
    with socket.socket() as elsewhere:
        elsewhere.bind(("127.0.0.1", 0))
        monkeypatch.setenv(name, value.format(port=elsewhere.getsockname()[1]))
        with start() as broker:
            advertised = {node.port for node in metadata(broker.bootstrap_servers).brokers.values()}
            assert advertised and elsewhere.getsockname()[1] not in advertised


def test_topics_exist_at_the_start():
    with ottla.broker(topics=["orders:3", "payments"], ottla_create_topics="events:4", num_partitions=2) as address:
        assert partitions(address) == {"orders": 3, "payments": 2, "events": 4}
    with pytest.raises(TypeError, match="list"), ottla.broker(topics={"orders": 3}):
        pass


def test_the_name_of_a_listener_keeps_its_underscore():
    assert ottla._key("listener.name.sasl_ssl.max_connections") == "listener.name.sasl_ssl.max.connections"


def test_the_fixtures_take_options(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "pyproject.toml").write_text('[tool.pytest.ini_options]\nottla_topics = ["orders"]\nottla_settings = ["num.partitions=2"]')
    shutil.copy(__file__, tmp_path / "helpers.py")
    (tmp_path / "test_options.py").write_text("""from helpers import partitions
def test_options(ottla, ottla_cluster):
    assert partitions(ottla) == partitions(ottla_cluster.bootstrap_servers) == {"orders": 2}""")
    subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "ottla.fixture"], cwd=tmp_path, check=True)


def test_the_fixtures_serve_a_schema_registry(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "pyproject.toml").write_text("[tool.pytest.ini_options]\nottla_schema_registry = true")
    shutil.copy(__file__, tmp_path / "helpers.py")
    (tmp_path / "test_registry.py").write_text("""from helpers import register
def test_registry(ottla_schema_registry_url, ottla_cluster):
    assert register(ottla_schema_registry_url) == register(ottla_cluster.schema_registry_url) == 1""")
    subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "ottla.fixture"], cwd=tmp_path, check=True)


def test_a_schema_registry_needs_its_option():
    with ottla.broker_with_faults() as broker, pytest.raises(AttributeError, match="schema_registry=True"):
        register(broker.schema_registry_url)
    with pytest.raises(TypeError, match="broker_with_faults"), ottla.broker(schema_registry=True):
        pass


def test_a_broker_returns_with_its_port_and_data(tmp_path):
    with ottla.broker(ottla_create_topics="kept", log_dirs=tmp_path) as first:
        pass
    with ottla.broker(log_dirs=tmp_path, listeners=f"CONTROLLER://127.0.0.1:0,PLAINTEXT://{first}") as second:
        assert (second, partitions(second)) == (first, {"kept": 1})


@pytest.mark.parametrize("start", [ottla.broker, ottla.cluster])
def test_a_mistyped_setting_is_logged(caplog, start):
    with start(num_partitons=3):
        [(logger, _, message)] = caplog.record_tuples
        assert logger == "ottla" and "num.partitons" in message


@pytest.mark.parametrize("start", ["broker()", "cluster(1)"])
def test_nothing_is_left_when_the_process_group_is_killed(tmp_path, monkeypatch, start):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    script = f"import os, ottla\nwith ottla.{start}:\n assert os.listdir()\n os.killpg(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", script], cwd=tmp_path, start_new_session=True, check=False).returncode == -signal.SIGKILL
    deadline = time.monotonic() + 60
    while left := list(tmp_path.iterdir()):
        assert time.monotonic() < deadline, left
        time.sleep(0.01)


def test_a_failed_start_says_why(tmp_path, monkeypatch):
    with pytest.raises(RuntimeError, match="num.partitions"), ottla.broker(num_partitions="many"):
        pass
    monkeypatch.setenv("OTTLA_BINARY", str(tmp_path / "absent"))
    with pytest.raises(FileNotFoundError, match="OTTLA_BINARY"), ottla.broker():
        pass


def test_a_start_has_a_deadline(tmp_path, monkeypatch):
    monkeypatch.setenv("OTTLA_BINARY", program(tmp_path / "silent", "sys.stdin.read()"))
    monkeypatch.setattr("ottla._process.START_TIMEOUT_SECONDS", 0)
    with pytest.raises(RuntimeError, match="did not start within"), ottla.broker():
        pass
