"""Tests the option for SASL_SSL."""

import subprocess
import sys
from pathlib import Path

import ottla
import pytest
from test_reports import needs_cluster


def test_the_fixture_has_settings_and_faults_need_no_login(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "pytest.ini").write_text("[pytest]\nottla_sasl_ssl = app:se=cret\nottla_topics = orders")
    (tmp_path / "test_shop.py").write_text("""from confluent_kafka import Producer
def test_order(ottla_sasl_ssl, ottla_faults):
    producer = Producer(ottla_sasl_ssl.settings())
    producer.produce("orders", "book")
    ottla_faults.wait_for_records("orders", 1)""")
    subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "ottla.fixture"], cwd=tmp_path, check=True)


@needs_cluster
def test_a_cluster_refuses_it() -> None:
    with pytest.raises(RuntimeError, match="only for a single broker"), ottla.cluster(sasl_ssl="app:secret"):
        pass
