"""Starts, stops, kills and deletes a local broker from several processes at once: its directory always opens, and keeps what was decided about it.

Other steps fill the disk, kill all brokers after a topic was emptied, and let Apache Kafka open records that were written without expiry."""

import argparse
import contextlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from rig import add_option, software
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.steps import expect, refute, require, run_steps, select_steps, until
from rig.values import same

WORKERS = 4
ACTIONS_OF_A_WORKER = 3
OLD_RECORD = '{"timestamp": 1500000000000, "value": "old"}'


class Project:
    """A folder in which commands run, and the flags of its broker."""

    def __init__(self, folder: Path, binary: Path) -> None:
        self.folder, self.binary, self.ports = folder.resolve(), binary, free_ports(2)
        self.address = f"127.0.0.1:{self.ports[0]}"
        listeners = f"listeners=PLAINTEXT://{self.address},CONTROLLER://127.0.0.1:{self.ports[1]}"
        self.flags = ["--dev", "--override", listeners, "--override", "ottla.http.listener="]
        self.children: list[subprocess.Popen[bytes]] = []

    def run(self, *words: str, text: str = "", code: int | None = 0) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"OTTLA_BOOTSTRAP_SERVER": self.address}
        done = subprocess.run([self.binary, *words], cwd=self.folder, env=environment, input=text, capture_output=True, text=True, timeout=120, check=False)
        require(code in (None, done.returncode), f"{' '.join(words[:2])} ended with {done.returncode}: {done.stderr[-2000:]}")
        return done

    def detach(self, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        return self.run("--detach", "--json", *self.flags, code=code)

    def spawn(self, *words: str) -> None:
        quiet = subprocess.DEVNULL
        self.children.append(subprocess.Popen([self.binary, *words], cwd=self.folder, stdin=quiet, stdout=quiet, stderr=quiet))

    def processes(self) -> list[int]:
        """Only this check starts processes in the folder."""
        found = []
        for entry in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (entry / "cwd").readlink() == self.folder:
                    found.append(int(entry.name))
        return found

    def kill(self, processes: list[int]) -> None:
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)

    def kill_all(self) -> None:
        while processes := self.processes():
            self.kill(processes)
        while self.children:
            self.children.pop().wait()

    def delete(self) -> None:
        """A deletion fails if a broker creates a file meanwhile. What it has left is not a data directory, so it is repeated."""
        while subprocess.run(["rm", "-rf", self.folder / "ottla-data"], capture_output=True, check=False).returncode:
            pass


@contextlib.contextmanager
def new_project(binary: Path, disk_size: str | None = None) -> Iterator[Project]:
    software.need_linux("/proc")
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        if disk_size:
            if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={disk_size}", "tmpfs", folder], capture_output=True, check=False).returncode:
                raise software.Missing("needs root, to mount a small disk")
            stack.callback(software.sh, ["umount", "--lazy", folder])
        project = Project(Path(folder), binary)
        stack.callback(project.kill_all)
        yield project


def act(project: Project, choices: random.Random) -> list[str]:
    def kill_one() -> None:
        processes = project.processes()
        project.kill(choices.sample(processes, min(1, len(processes))))

    actions = {
        "detach": lambda: project.detach(code=None),
        "start": lambda: project.spawn(*project.flags),
        "start on another port": lambda: project.spawn("--dev", "--port=0"),
        "stop": lambda: project.run("stop", code=None),
        "kill": kill_one,
        "delete": project.delete,
        "create a topic": lambda: project.spawn("topics", "create", f"t{choices.randrange(100)}", "--partitions=8", "-b", project.address),
    }
    chosen = choices.choices(list(actions), weights=[3, 1, 1, 1, 2, 1, 1], k=ACTIONS_OF_A_WORKER)
    for name in chosen:
        time.sleep(choices.choice([0, 0.002, 0.01, 0.05]))
        actions[name]()
    return chosen


def any_order_ends_with_a_directory_that_opens(binary: Path, arguments: argparse.Namespace) -> None:
    seed = random.randrange(1 << 32) if arguments.seed is None else arguments.seed
    choices = random.Random(seed)
    for number in range(arguments.rounds):
        with new_project(binary) as project, ThreadPoolExecutor(WORKERS) as pool:
            if choices.random() < 0.5:
                project.detach()
            done = list(pool.map(act, [project] * WORKERS, [random.Random(choices.random()) for _ in range(WORKERS)]))
            try:
                project.kill_all()
                first = json.loads(project.detach().stdout)
                project.run("produce", "last", text="kept\n")
                project.kill([first["nodes"][0]["pid"]])
                project.detach()
                same(project.run("consume", "last", "--stop-at-end").stdout, "kept\n", "the records")
            except RuntimeError as error:
                raise RuntimeError(f"round {number + 1} of --seed {seed}, after {done}: {error}") from error


def the_advice_for_a_full_disk_helps(binary: Path, _: argparse.Namespace) -> None:
    with new_project(binary, disk_size="8m") as project:
        project.detach()
        project.run("produce", "small", text="kept\n")
        project.run("produce", "large", text=f"{'x' * 1000}\n" * 3000)
        project.run("stop")
        with contextlib.suppress(OSError), (project.folder / "other").open("wb", buffering=0) as file:
            while True:
                file.write(bytes(4096))
        errors = project.detach(code=1).stderr
        os.truncate(project.folder / "other", (project.folder / "other").stat().st_size - 500_000)
        expect(r"is almost full. The largest topics there are large", project.detach().stdout)
        project.run("stop")
        expect(rf"No space left on device.*The disk of {re.escape(str(project.folder))}/ottla-data is full. The largest topics there are large \(3\.\d MB\)", errors)
        advice = re.search(r"delete (\S+) while the broker is stopped, start the broker, and run `ottla (.*)`", errors)
        assert advice, errors
        shutil.rmtree(advice[1])
        project.detach()
        project.run(*advice[2].split())
        same(project.run("consume", "small", "--stop-at-end").stdout, "kept\n", "the records")


def an_emptied_topic_stays_empty_under_a_new_leader(binary: Path, _: argparse.Namespace) -> None:
    with new_project(binary) as project, Cluster(project.folder, binary=binary) as cluster:
        project.address = cluster.start().address
        project.run("topics", "create", "t", "--partitions=3", "--replication-factor=3")
        for partition in range(3):
            project.run("produce", "t", f"--partition={partition}", text="a\nb\n")
        project.run("topics", "empty", "t")
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            node.spawn()
        for node in cluster.nodes:
            node.wait_until_ready()
        until("all replicas are in sync", lambda: len(re.findall(r"Isr: \d,\d,\d", project.run("topics", "--describe", "--topic", "t").stdout)) == 3)
        for node in cluster.nodes:
            same((node.data / "log-start-offset-checkpoint").read_text().split("\n")[2:5], ["t 0 2", "t 1 2", "t 2 2"], "the start offsets of a replica")
        cluster.nodes[0].stop()
        same(project.run("consume", "t", "--stop-at-end").stdout, "", "the records")


def kafka_keeps_records_without_expiry(binary: Path, _: argparse.Namespace) -> None:
    # Kafka applies stored defaults after it has loaded its logs, so its first check must keep its delay of 30 s.
    settings = ["log.retention.hours=1", "log.retention.check.interval.ms=100"]
    with new_project(binary) as project, Broker(project.folder, kafka=True, ports=project.ports, settings=settings) as kafka:
        def is_empty(topic: str) -> bool:
            return project.run("get-offsets", "--topic", topic, "--time", "earliest").stdout.strip().endswith(":1")

        project.run("--detach", "--data-dir", str(kafka.data), *project.flags)
        project.run("produce", "t", "--json", text=OLD_RECORD)
        project.run("stop", "--data-dir", str(kafka.data))
        kafka.start()
        project.run("topics", "create", "short", "--config", "retention.ms=1")
        project.run("console-producer", "--topic", "short", text="x\n")
        until("Kafka has applied its retention", lambda: is_empty("short"))
        same(project.run("consume", "t", "--stop-at-end").stdout, "old\n", "the records")
        project.run("configs", "--alter", "--broker-defaults", "--delete-config", "log.retention.ms")
        until("the properties file counts again", lambda: is_empty("t"))


def kafkas_own_cluster_keeps_its_retention(binary: Path, _: argparse.Namespace) -> None:
    with new_project(binary) as project, Broker(project.folder, kafka=True, ports=project.ports) as kafka:
        kafka.format().start().stop()
        project.run("--detach", "--data-dir", str(kafka.data), *project.flags)
        refute("log.retention.ms", project.run("configs", "--describe", "--broker-defaults").stdout)


QUICK = [any_order_ends_with_a_directory_that_opens, the_advice_for_a_full_disk_helps]
STEPS = [*QUICK, an_emptied_topic_stays_empty_under_a_new_leader, kafka_keeps_records_without_expiry, kafkas_own_cluster_keeps_its_retention]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)
    add_option.binary(parser)
    add_option.seed(parser)
    add_option.quick(parser, "only the steps with a single broker of Ottla")
    parser.add_argument("--rounds", type=int, default=100, help="how often the random order begins anew")


def run(arguments: argparse.Namespace) -> tuple[int, int, int]:
    steps = select_steps(QUICK if arguments.quick else STEPS, arguments.step)
    return run_steps(steps, arguments.binary or software.ottla(), arguments)
