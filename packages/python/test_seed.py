"""Tests the option for a seed folder."""

import subprocess
import sys
from pathlib import Path

import pytest


def test_a_seed_is_there_after_the_start_and_after_a_reset(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "kafka/records").mkdir(parents=True)
    (tmp_path / "kafka/topics.txt").write_text("orders:3\n")
    (tmp_path / "kafka/records/orders.jsonl").write_text('{"key":"a","value":"b"}\n' * 2)
    (tmp_path / "pytest.ini").write_text("[pytest]\nottla_seed = kafka")
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_shop.py").write_text("""def test_orders(ottla_faults):
    ottla_faults.wait_for_records("orders", 2)
    ottla_faults.reset()
    ottla_faults.wait_for_records("orders", 2)""")
    subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "ottla.fixture"], cwd=tmp_path / "tests", check=True)
