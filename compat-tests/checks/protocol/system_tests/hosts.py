"""What the hosts of a case have in `/opt`, and how a case runs on them.

Of Kafka's source tree only the tests, `bin/` and `config/` are used. Nothing of it is built: all jars are released ones."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
import zipfile
from collections.abc import Iterable
from pathlib import Path

from rig import network, software

from .cases import Case

HERE = Path(__file__).resolve().parent
WORK = software.WORK / "system-tests"
OPT = WORK / "opt"
DUCKTAPE = ("ducktape==0.14.0", "setuptools")
# Kafka's tests require this ducktape, which requires a pyzmq that has no build for a later Python.
DUCKTAPE_PYTHON = "python=3.13"
# Where kafka-run-class.sh looks in a source tree.
LIBRARIES = "tools/build/dependant-libs-2.13"
DEV = (*software.KAFKA_COORDINATES, "org.junit.jupiter:junit-jupiter-api:5.14.4", *(f"org.apache.kafka:{artifact}" for artifact in (
    "kafka-clients:4.4.0", "kafka-clients:4.4.0:test-fixtures", "kafka-streams:4.4.0", "kafka-streams:4.4.0:test", "kafka-streams:4.4.0:test-fixtures")))
# Trogdor and the connectors are not published for 4.4, and those of 4.3 do not link with it. So Trogdor and Connect are 4.3.1 as a whole.
WORKERS = (*software.KAFKA_COORDINATES[2:], "com.fasterxml.jackson.dataformat:jackson-dataformat-yaml:2.21.7",
           *(f"org.apache.kafka:{artifact}:4.3.1" for artifact in ("kafka-tools", "connect-runtime", "trogdor")))
CONNECTORS = {"file": "connect-file:4.3.1", "test-plugins": "connect-test-plugins:4.3.1"}


def ducktape_python() -> Path:
    recipe = " ".join((DUCKTAPE_PYTHON, *DUCKTAPE))
    directory = software.named("venv", recipe)

    def build() -> None:
        software.sh([software.conda(DUCKTAPE_PYTHON) / "python3", "-m", "venv", directory])
        software.sh([directory / "bin/pip", "install", "-q", "--disable-pip-version-check", *DUCKTAPE])

    return software.once(directory, recipe, build) / "bin/python"


def jar(artifact: str) -> Path:
    return Path(next(software.jars(f"org.apache.kafka:{artifact}", transitive=False).glob("*.jar")))


def link(file: Path, name: Path) -> None:
    name.parent.mkdir(parents=True, exist_ok=True)
    name.hardlink_to(file)


def environment(ottla: Path | None) -> dict[str, str]:
    jdk = Path(shutil.which("javac") or "").resolve().parent.parent
    return {**os.environ, "OPT": str(OPT), "JDK": str(jdk), "OTTLA": str(ottla or "")}


def make_on_host(file: Path, command: str) -> None:
    """The command leaves a file of that name in its /tmp."""
    with tempfile.TemporaryDirectory() as directory:
        software.sh([HERE / "on-hosts", "1", "ssh", "-F", "/run/ssh_config", "host1", command], cwd=directory, env=environment(None))
        shutil.move(Path(directory, "hosts/host1/tmp", file.name), file)


def archive_classes(home: Path) -> None:
    """Halves the cost of a short JVM. The list is that of 4.4; other releases have most of its classes."""
    # Of the two names for the archive, the last counts.
    flags = "-Xshare:dump -XX:SharedClassListFile=/opt/kafka-dev/classes -XX:SharedArchiveFile=/tmp/classes.jsa"
    make_on_host(home / "classes.jsa", f"KAFKA_OPTS='{flags}' /opt/{home.relative_to(OPT)}/bin/kafka-run-class.sh none")


class Suite:
    def __init__(self, source: Path):
        self.source = source.resolve()
        if not (source / "tests/kafkatest").is_dir():
            raise SystemExit(f"{source} is no source tree of Kafka: it lacks tests/kafkatest")
        self.python = ducktape_python()
        self.env = ["env", f"PYTHONPATH={self.source}/tests", f"PYTHONPYCACHEPREFIX={WORK}/pyc"]
        found = json.loads(software.sh([*self.env, self.python, "-W", "ignore", HERE / "discover.py"], cwd=source / "tests").splitlines()[-1])
        self.version = found["version"]
        self.cases = list({case.name: case for case in (Case(**fields).without_kerberos() for fields in found["cases"])}.values())

    def install(self, release: str) -> None:
        """Makes `/opt/kafka-RELEASE`. The release `dev` is 4.4.0."""
        home = OPT / f"kafka-{release}"
        recipe = self.version + "".join(file.read_text() for file in (Path(__file__), HERE / "MiniKdc.java", self.source / "bin/kafka-run-class.sh"))
        software.once(home, recipe, lambda: self.install_dev(home) if release == "dev" else self.install_release(home, release))

    def install_files(self, home: Path, jars: Iterable[Path]) -> None:
        for folder in ("bin", "config"):
            shutil.copytree(self.source / folder, home / folder)
        for script in home.glob("bin/*.sh"):
            script.chmod(0o755)
        for file in jars:
            link(file, home / LIBRARIES / file.name)
        # Much CPU time of a case goes into starting JVMs. An archive fits only the jars that it was made from, and the JMX agent is rarely asked.
        launcher = home / "bin/kafka-run-class.sh"
        launcher.write_text(launcher.read_text().replace("\n", f"""
KAFKA_JVM_PERFORMANCE_OPTS="$KAFKA_JVM_PERFORMANCE_OPTS -XX:SharedArchiveFile=/opt/{home.relative_to(OPT)}/classes.jsa"
[ "$JMX_PORT" ] || KAFKA_JMX_OPTS=' '
""", 1))

    def install_dev(self, home: Path) -> None:
        self.install_files(home, software.jars(*DEV).glob("*.jar"))
        self.install_files(home / "workers", software.jars(*WORKERS).glob("*.jar"))
        for script in [home / "bin/trogdor.sh", *home.glob("bin/connect-*.sh")]:
            script.write_text(f'#!/bin/sh\nexec /opt/kafka-dev/workers/bin/{script.name} "$@"\n')
        # The tests look for these names.
        link(jar("kafka-tools:4.4.0"), home / f"tools/build/libs/kafka-tools-{self.version}.jar")
        for module, artifact in CONNECTORS.items():
            link(jar(artifact), home / f"connect/{module}/build/libs/connect-{module}-{self.version}.jar")
        for mount_point in ("jdk", "rig"):
            (OPT / mount_point).mkdir(exist_ok=True)
        (OPT / "ottla").touch()
        with tempfile.TemporaryDirectory() as directory:
            software.sh(["javac", "-d", directory, HERE / "MiniKdc.java"])
            software.sh(["jar", "cf", home / LIBRARIES / "minikdc.jar", "-C", directory, "."])
        make_on_host(home / "classes", "/opt/rig/list-classes")
        archive_classes(home)
        archive_classes(home / "workers")

    def install_release(self, home: Path, release: str) -> None:
        version = tuple(map(int, release.split(".")))
        core = f"org.apache.kafka:kafka_{'2.13' if version >= (2, 4) else '2.12'}:{release}"
        logging = software.KAFKA_COORDINATES[2:] if version >= (4,) else [f"org.slf4j:slf4j-reload4j:{software.SLF4J}"]
        # The dependencies of kafka-tools would bring all of Connect. A second logger would warn in the output that tests parse.
        libraries = software.jars(core, "net.sourceforge.argparse4j:argparse4j:0.7.0", *logging).glob("*.jar")
        jars = [jar(f"kafka-tools:{release}"), *(file for file in libraries if not re.match(r"slf4j-log4j12|log4j-1\.2\.", file.name))]
        self.install_files(home, jars)
        (home / "libs/defaults").mkdir(parents=True)
        (home / "libs/defaults/log4j.properties").write_text("log4j.rootLogger=OFF\n")
        if release == "3.5.2":
            link(jar("connect-file:3.5.2"), home / "libs/connect-file-3.5.2.jar")
        # Maven has no scripts. Those of 4.4 serve, with the packages that the tools had then.
        classes: dict[str, str] = {}
        for file in jars:
            with zipfile.ZipFile(file) as archive:
                classes |= {Path(name).stem: name.removesuffix(".class").replace("/", ".")
                            for name in archive.namelist() if re.match(r"kafka/(admin|tools)/|org/apache/kafka/tools/", name)}
        for script in home.glob("bin/kafka-*.sh"):
            script.write_text(re.sub(r"org\.apache\.kafka\.tools\.[\w.]*?(\w+) ", lambda main: classes.get(main[1], main[0]) + " ", script.read_text()))
        archive_classes(home)

    def play(self, case: Case, ottla: Path | None, directory: Path, seconds: int, stop: threading.Event) -> str | None:
        """Runs a case in a new directory, until it ends or `stop` is set. Returns its error, or None if it passes."""
        directory.mkdir()
        nodes = [{"externally_routable_ip": f"10.77.0.{n}",
                  "ssh_config": {"host": f"host{n}", "hostname": f"host{n}", "user": "root", "identityfile": "/run/key"}} for n in range(1, case.hosts + 1)]
        (directory / "cluster.json").write_text(json.dumps({"nodes": nodes}))
        # ducktape reports failures only of tests below its directory, and Connect's tests look for their jars there.
        (directory / "kafkatest").symlink_to(self.source / "tests/kafkatest")
        (directory / "connect").symlink_to(OPT / "kafka-dev/connect")
        symbol = f"{case.file}::{case.method}"
        selection = [symbol, f"--subset={case.subset[0]}", f"--subsets={case.subset[1]}"]
        if case.overrides:
            selection = [symbol, "--parameters", json.dumps(case.parameters | case.overrides)]
        command = [f"{HERE}/on-hosts", str(case.hosts), *self.env, "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1", f"{self.python.parent}/ducktape",
                   *selection, "--cluster", "ducktape.cluster.json.JsonCluster", "--cluster-file", "cluster.json"]
        deadline = time.monotonic() + seconds
        with (directory / "ducktape.log").open("w") as log, subprocess.Popen(
                command, cwd=directory, env=environment(ottla), stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True) as hosts:
            while hosts.poll() is None:
                if stop.wait(0.5) or time.monotonic() > deadline:
                    hosts.kill()
                    # The kernel ends all processes of the namespaces, but the kill does not wait for that.
                    time.sleep(2)
                    return f"not finished in {seconds} s"
        report = directory / "results/latest/report.json"
        results = json.loads(report.read_text())["results"] if report.exists() else []
        if len(results) != 1 or not (case.overrides or results[0]["test_id"] == case.id):
            raise RuntimeError(f"ducktape has not run the case: see {directory}/ducktape.log")
        return None if results[0]["test_status"] == "PASS" else (results[0]["summary"] or results[0]["test_status"]).split("\n")[0][:300]


def need_tools() -> None:
    software.need_linux("namespaces")
    software.need("javac", "sshd", "ip", "iptables", "nc", "ps")
    if reason := network.missing():
        raise software.Missing(reason)
