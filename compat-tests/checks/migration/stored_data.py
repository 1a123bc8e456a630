"""The data directories and seed folders that earlier releases have written open, with all their records.

`stored/` has three kinds of archive, each with the module that writes and verifies it. An archive is never replaced."""

import argparse
import contextlib
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

from checks.clusters.operations import LAST_RELEASE, last_release
from rig import add_option, software
from rig.broker import Broker, free_ports
from rig.steps import require, run_steps, select_steps
from stored import features, seeds

STORED = software.HERE / "stored"
# What a broker must serve from the seeds' archives, with one fact on each line.
SEED_FACTS = STORED / "seeds.txt"
# Nothing expires, and the files stay small.
SETTINGS = ["log.retention.ms=-1", f"offsets.retention.minutes={2**31 - 1}", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2",
            "log.index.size.max.bytes=4096", "group.initial.rebalance.delay.ms=0"]
# The directory gets a compacted segment and a snapshot of the metadata.
WRITER_SETTINGS = ["log.cleaner.backoff.ms=100", "log.initial.task.delay.ms=0", "metadata.log.max.record.bytes.between.snapshots=1024"]


def client(action: str, broker: Broker) -> None:
    software.sh([software.venv("confluent-kafka==2.16.2"), "-m", "stored.data", action, broker.address], cwd=software.HERE, timeout=120)


def write_data(binary: Path, directory: Path) -> None:
    with Broker(directory, binary=binary, settings=SETTINGS + WRITER_SETTINGS) as broker:
        client("write", broker.format().start())
        broker.stop()
        client("write-more", broker.start())
        broker.kill()


def write_features(binary: Path, directory: Path) -> None:
    with features.FeatureBroker(str(directory), binary, SETTINGS + WRITER_SETTINGS) as broker:
        features.write(broker)


def record(binary: Path) -> None:
    """Adds the archives that the last release lacks, and what it serves from its seeds."""
    for kind, write, folders in ("data", write_data, ["data"]), ("features", write_features, ["data", "objects"]), ("seeds", seeds.write, seeds.FOLDERS):
        file = STORED / f"{kind}-{LAST_RELEASE}.tar.xz"
        if not file.exists():
            with tempfile.TemporaryDirectory() as directory:
                write(binary, Path(directory))
                with tarfile.open(file, "w:xz") as archive:
                    for folder in folders:
                        archive.add(Path(directory, folder), folder)
    known = SEED_FACTS.read_text(encoding="utf-8").splitlines()
    if not any(fact.startswith(LAST_RELEASE) for fact in known):
        added = seed_facts(binary, STORED / f"seeds-{LAST_RELEASE}.tar.xz")
        SEED_FACTS.write_text("".join(f"{fact}\n" for fact in [*known, *added]), encoding="utf-8")


def archives(kind: str) -> list[Path]:
    found = sorted(STORED.glob(f"{kind}-*.tar.xz"))
    require(STORED / f"{kind}-{LAST_RELEASE}.tar.xz" in found, f"{LAST_RELEASE} has no archive of the kind {kind}; add it with --record")
    return found


@contextlib.contextmanager
def unpacked(file: Path) -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as directory:
        with tarfile.open(file) as archive:
            archive.extractall(directory)
        try:
            yield Path(directory)
        except RuntimeError as error:
            raise RuntimeError(f"{file.name}: {error}") from error


def seed_facts(binary: Path, file: Path) -> list[str]:
    release = file.name.removeprefix("seeds-").removesuffix(".tar.xz")
    with unpacked(file) as directory:
        return [f"{release} {fact}" for fact in seeds.facts(binary, directory)]


def records_transactions_and_offsets_are_kept(binary: Path) -> None:
    for file in archives("data"):
        with unpacked(file) as directory, Broker(directory, binary=binary, ports=free_ports(2), settings=SETTINGS) as broker:
            client("verify", broker.start())
            require(broker.stop() == 0, broker.tail())


def groups_users_schemas_and_remote_segments_are_kept(binary: Path) -> None:
    for file in archives("features"):
        with unpacked(file) as directory, features.FeatureBroker(str(directory), binary, SETTINGS) as broker:
            features.verify(broker)
            require(broker.stop() == 0, broker.tail())


def seeds_and_seeded_data_are_kept(binary: Path) -> None:
    served = {fact for file in archives("seeds") for fact in seed_facts(binary, file)}
    gone = [fact for fact in SEED_FACTS.read_text(encoding="utf-8").splitlines() if fact not in served]
    require(not gone, "\n      ".join(["gone or changed:", *gone]))


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)
    add_option.binary(parser)
    parser.add_argument("--record", action="store_true", help=f"first add the archives of {LAST_RELEASE}, with a build of that commit")


def run(arguments: argparse.Namespace) -> tuple[int, int, int]:
    binary = (arguments.binary or (last_release() if arguments.record else software.ottla())).resolve()
    if arguments.record:
        record(binary)
    steps = [records_transactions_and_offsets_are_kept, groups_users_schemas_and_remote_segments_are_kept, seeds_and_seeded_data_are_kept]
    return run_steps(select_steps(steps, arguments.step), binary)
