"""Row kafka-python-tests: the integration tests in kafka-python's source archive (Apache-2.0), each test is one operation.
They run against the given broker. kafka_python_tests.tsv lists those that are left out, with the reason."""

import os
import sys
import types
from pathlib import Path

import pytest
from kafka import KafkaConsumer

HERE = Path(__file__).resolve().parent
LEFT_OUT = dict(line.split("\t") for line in (HERE / "kafka_python_tests.tsv").read_text().splitlines() if not line.startswith("#"))


class ExternalService:
    """A broker that runs already. The tests need a module with this name, which is not in the archive."""

    def __init__(self, host, port):
        self.host, self.port = host, port

    def open(self):
        pass

    def close(self):
        pass


def provide(sources):
    """Imports the package `test` of the archive instead of Python's, with the missing module."""
    package, service = types.ModuleType("test"), types.ModuleType("test.service")
    package.__path__ = [str(sources / "test")]
    service.ExternalService, service.SpawnedService = ExternalService, None
    sys.modules.update({"test": package, "test.service": service})


class Report:
    """Prints a line for each test. A test also fails if its setup or teardown fails."""

    def pytest_collection_modifyitems(self, config, items):
        kept = [item for item in items if item.name.split("[")[0] not in LEFT_OUT and item.path.name not in LEFT_OUT]
        config.hook.pytest_deselected(items=[item for item in items if item not in kept])
        items[:] = kept

    def pytest_runtest_logreport(self, report):
        if report.when == "call" or report.outcome != "passed":
            status = {"passed": "ok", "failed": "FAIL", "skipped": "skip"}[report.outcome]
            reason = str(report.longrepr[2]) if report.outcome == "skipped" else ""
            if report.outcome == "failed":
                reason = f"{report.when}: {report.longrepr.reprcrash.message}" if hasattr(report.longrepr, "reprcrash") else report.when
            print(report.nodeid.split("::", 1)[1], status, " ".join(reason.split()), sep="\t", file=OUT, flush=True)


sources, address = Path(sys.argv[1]), sys.argv[2]
OUT, sys.stdout = sys.stdout, sys.stderr
os.environ.update(KAFKA_URI=f"kafka://{address}", KAFKA_VERSION="4.4.0", KAFKA_ROOT=str(sources))
provide(sources)
# A consumer that subscribes while a metadata request is in flight learns of its topic only with the next refresh, also with Kafka.
KafkaConsumer.DEFAULT_CONFIG["metadata_max_age_ms"] = 5000
code = pytest.main(["-p", "no:cacheprovider", "-q", "-o", "addopts=", "--timeout=60", "--timeout-method=signal", "--log-level=ERROR",
                    str(sources / "test" / "integration")], plugins=[Report()])
# The lines show which tests failed.
sys.exit(0 if code in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED) else code)
