"""The data is in a folder that Windows or macOS shares with a container; shared_folder.c imitates both."""

import contextlib
import threading
from collections.abc import Iterator

from checks.platforms.computers import conditions, pages, programs
from checks.platforms.computers.computer import TIMEOUT, Computer, Job
from rig import wire
from rig.steps import expect, until

ROUNDS = 20


def mount_shared_folder(computer: Computer, system: str) -> Job:
    folder = computer.new_directory("shared")
    server = computer.start(f"{programs.shared_folder()} {system} {folder}")
    until("the folder is mounted", lambda: folder.is_mount() or server.process.poll() is not None, TIMEOUT)
    if not folder.is_mount():
        raise RuntimeError(server.describe())
    computer.directory = folder
    return server


def expect_new_topic_works(computer: Computer, topic: str, value: str) -> None:
    computer.run(f"echo {value} | kcat -b localhost:9092 -P -t {topic} -X enable.idempotence=true -X message.timeout.ms=60000")
    expect_only_record(computer, topic, value)


def expect_only_record(computer: Computer, topic: str, value: str) -> None:
    expect(rf"\A{value}\n\Z", computer.run(f"ottla consume {topic} --stop-at-end"))


@contextlib.contextmanager
def busy(topic: str) -> Iterator[None]:
    """One client writes, and another leaves a large response unread."""
    produce = wire.produce(topic, {0: wire.batch([bytes(100_000)])})
    writer = wire.Connection("127.0.0.1:9092")
    reader = wire.Connection("127.0.0.1:9092", receive_buffer=4096)
    has_ended = threading.Event()

    def write() -> None:
        # The step reports a broker that has ended.
        with contextlib.suppress(OSError):
            while not has_ended.wait(0.01):
                writer.call(produce)

    until("the topic has more than the sockets hold", lambda: wire.produced(topic, writer.call(produce))[1] >= 80, TIMEOUT, pause=0)
    reader.send(wire.fetch(topic, {0: 0}, partition_bytes=50 << 20))
    thread = threading.Thread(target=write)
    thread.start()
    with contextlib.closing(writer), contextlib.closing(reader):
        try:
            yield
        finally:
            has_ended.set()
            thread.join()


def the_first_steps_work_in_a_windows_folder(computer: Computer) -> None:
    mount_shared_folder(computer, "windows")
    pages.try_it_out(computer)


def busy_topics_are_recreated_in_a_windows_folder(computer: Computer) -> None:
    mount_shared_folder(computer, "windows")
    with computer.serving("ottla"):
        computer.run("ottla topics --create --topic orders")
        for _ in range(ROUNDS):
            with busy("orders"):
                computer.run("ottla topics --delete --topic orders")
            computer.run("ottla topics --create --topic orders")
            expect_new_topic_works(computer, "orders", "new")
    with computer.serving("ottla"):
        expect_only_record(computer, "orders", "new")


def a_topic_is_recreated_while_a_virus_scanner_reads_its_windows_folder(computer: Computer) -> None:
    server = mount_shared_folder(computer, "windows")
    with computer.serving("ottla"):
        expect_new_topic_works(computer, "orders", "old")
        with next(computer.directory.glob("ottla-data/orders-0/*.log")).open():
            computer.run("ottla topics --delete --topic orders; ottla topics --create --topic orders")
            until("a rename is refused", lambda: "orders-0" in server.output(), TIMEOUT)
            expect_new_topic_works(computer, "payments", "unaffected")
        expect_new_topic_works(computer, "orders", "new")
    with computer.serving("ottla"):
        expect_only_record(computer, "orders", "new")


def a_topic_comes_online_when_its_twin_leaves_a_macos_folder(computer: Computer) -> None:
    mount_shared_folder(computer, "macos")
    with computer.serving("ottla") as broker:
        expect_new_topic_works(computer, "Orders", "upper")
        computer.run("ottla topics --create --topic orders")
        until("the log names the cause", lambda: "ignores case" in broker.output(), TIMEOUT)
        expect_only_record(computer, "Orders", "upper")
        computer.run("ottla topics --delete --topic Orders")
        expect_new_topic_works(computer, "orders", "lower")
    with computer.serving("ottla"):
        expect_only_record(computer, "orders", "lower")


def a_directory_of_root_is_named_with_the_way_out(computer: Computer) -> None:
    conditions.no_root(computer)
    expect("ottla-data.*--data-dir", computer.run("cd /usr; ! ottla 2>&1"))
    expect("ottla-cluster.*--directory", computer.run("cd /usr; ! ottla cluster 2>&1"))


STEPS = [a_directory_of_root_is_named_with_the_way_out,
         the_first_steps_work_in_a_windows_folder, busy_topics_are_recreated_in_a_windows_folder,
         a_topic_is_recreated_while_a_virus_scanner_reads_its_windows_folder, a_topic_comes_online_when_its_twin_leaves_a_macos_folder]
