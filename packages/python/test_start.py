"""Tests how brokers are found, configured and started."""

import json
import os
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
from test_reports import CLUSTER, needs_cluster

IS_WINDOWS = sys.platform == "win32"
PROGRAM = "ottla.exe" if IS_WINDOWS else "ottla"


def metadata(address):
    client = AdminClient({"bootstrap.servers": address})
    return client.list_topics(timeout=30)


def partitions(address):
    return {name: len(topic.partitions) for name, topic in metadata(address).topics.items()}


def register(url):
    request = Request(f"{url}/subjects/orders-value/versions", json.dumps({"schema": '"long"'}).encode(), {"Content-Type": "application/json"})
    with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)["id"]


@pytest.fixture
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty directory for temporary files, with a name that no single code page of Windows has."""
    directory = tmp_path / "Zoë Ж 李"
    directory.mkdir()
    for name in "TMPDIR", "TMP", "TEMP":
        monkeypatch.setenv(name, str(directory))
    monkeypatch.setattr("tempfile.tempdir", str(directory))
    return directory


def wait_until_empty(directory: Path) -> None:
    deadline = time.monotonic() + 60
    while left := list(directory.iterdir()):
        assert time.monotonic() < deadline, left
        time.sleep(0.01)


@pytest.mark.parametrize(("site", "recorded", "binary"), [("lib/python3/site-packages", "../../../bin", "bin"),
                                                          ("Lib/site-packages", "../../Scripts", "Scripts"),
                                                          ("app/target", "../../bin", "app/target/bin")])
def test_the_binary_of_the_wheel_is_used(tmp_path, site, recorded, binary):
    """The layouts are those of pip in an environment, and with --target."""
    shutil.copytree(Path(ottla.__file__).parent, tmp_path / site / "ottla")
    (tmp_path / site / "ottla-1.dist-info").mkdir()
    (tmp_path / site / "ottla-1.dist-info/RECORD").write_text(f"{recorded}/{PROGRAM},,\n")
    for folder in "bin", binary:
        (tmp_path / folder).mkdir(exist_ok=True)
        (tmp_path / folder / PROGRAM).touch()
    script = "import os, sys, ottla; assert os.path.samefile(ottla._binary.find(), sys.argv[1])"
    subprocess.run([sys.executable, "-c", script, tmp_path / binary / PROGRAM], cwd=tmp_path / site, env={**os.environ, "OTTLA_BINARY": ""}, check=True)


def test_the_module_is_the_command() -> None:
    done = subprocess.run([sys.executable, "-m", "ottla", '--a "b" ü'], capture_output=True, encoding="utf-8", check=False)
    assert done.returncode == 2 and '--a "b" ü' in done.stderr


@pytest.mark.parametrize("start", [ottla.broker_with_faults, CLUSTER])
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
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent), prepend=os.pathsep)
    (tmp_path / "test_options.py").write_text("""from test_start import needs_cluster, partitions
def test_options(ottla):
    assert partitions(ottla) == {"orders": 2}
@needs_cluster
def test_cluster(ottla_cluster):
    assert partitions(ottla_cluster.bootstrap_servers) == {"orders": 2}""")
    subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "ottla.fixture"], cwd=tmp_path, check=True)


def test_the_fixtures_serve_a_schema_registry(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "pyproject.toml").write_text("[tool.pytest.ini_options]\nottla_schema_registry = true")
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent), prepend=os.pathsep)
    (tmp_path / "test_registry.py").write_text("""from test_start import needs_cluster, register
def test_registry(ottla_schema_registry_url):
    assert register(ottla_schema_registry_url) == 1
@needs_cluster
def test_cluster(ottla_cluster):
    assert register(ottla_cluster.schema_registry_url) == 1""")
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


@pytest.mark.parametrize("start", [ottla.broker, CLUSTER])
def test_a_mistyped_setting_is_refused_and_a_foreign_one_is_logged(caplog, start):
    with pytest.raises(RuntimeError, match="Did you mean num.partitions"), start(num_partitons=3):
        pass
    with start(vendor_license=3):
        [(logger, _, message)] = caplog.record_tuples
        assert logger == "ottla" and "vendor.license" in message


@pytest.mark.parametrize("start", ["broker()", pytest.param("cluster(1)", marks=needs_cluster)])
def test_nothing_is_left_when_the_process_group_is_killed(temporary, start):
    kill = "kill" if IS_WINDOWS else "killpg"
    script = f"import os, ottla\nwith ottla.{start}:\n assert os.listdir()\n os.{kill}(os.getpid(), 9)"
    killed = subprocess.run([sys.executable, "-c", script], cwd=temporary, start_new_session=True, check=False)
    assert killed.returncode == (9 if IS_WINDOWS else -signal.SIGKILL)
    wait_until_empty(temporary)


@pytest.mark.parametrize("is_killed", [False, True])
def test_nothing_is_left_of_a_broker(temporary: Path, is_killed: bool) -> None:
    with ottla.broker_with_faults(topics=["orders"]) as broker:
        process = broker._journal._process
        assert list(temporary.iterdir())
        if is_killed:
            process.kill()
    assert (process.returncode != 0) == is_killed
    wait_until_empty(temporary)


def test_a_chosen_directory_stays_after_a_kill(tmp_path: Path) -> None:
    directory = tmp_path / "ottla-chosen"
    with ottla.broker_with_faults(log_dirs=directory) as broker:
        broker._journal._process.kill()
    assert (directory / "meta.properties").exists()


def test_a_setting_arrives_unchanged(caplog: pytest.LogCaptureFixture) -> None:
    with ottla.broker(**{'a "Ж" %OS%': 1}):
        assert r'a \"Ж\" %OS%' in caplog.text


if IS_WINDOWS:
    def test_a_cluster_is_refused() -> None:
        with pytest.raises(RuntimeError, match="not available on Windows"), ottla.cluster():
            pass


def test_a_failed_start_says_why(tmp_path, monkeypatch):
    with pytest.raises(RuntimeError, match="num.partitions"), ottla.broker(num_partitions="many"):
        pass
    monkeypatch.setenv("OTTLA_BINARY", str(tmp_path / "absent"))
    with pytest.raises(FileNotFoundError, match="OTTLA_BINARY"), ottla.broker():
        pass


def test_a_program_that_hangs_is_ended(temporary, monkeypatch):
    monkeypatch.setenv("OTTLA_BINARY", sys.executable)
    monkeypatch.setattr("ottla._process.START_TIMEOUT_SECONDS", 0)
    monkeypatch.setattr("ottla._process.STOP_TIMEOUT_SECONDS", 0)
    with pytest.raises(RuntimeError, match="did not start within"), ottla._process.run(["-c", "import time; time.sleep(600)"], {}, False):
        pass
    wait_until_empty(temporary)
