"""A broker that thousands of tests have used still reports the latest one, and what it remembers of the others costs little.

The tests in question use kcat. Those before them are raw requests, since only their number matters."""

import argparse
import contextlib
import json
import re
import struct
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from rig import add_option, allocated, software, wire
from rig.broker import Broker, free_ports
from rig.steps import expect, require, run_steps, select_steps, until

# That of docs/test/wait-and-reset.md.
BUDGET_MIB = 12
# Longer than a finished group stays in the charts, and than the time between two of their samples.
SETTLE_SECONDS = 16


class SharedBroker(Broker):
    def __init__(self, directory, *settings):
        *ports, self.http = free_ports(3)
        own = ["ottla.hints.enable=true", f"ottla.http.listener=127.0.0.1:{self.http}", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1"]
        super().__init__(tempfile.mkdtemp(dir=directory), ports=ports, settings=[*own, *settings])
        self.format()

    def get(self, path):
        request = urllib.request.Request(f"http://127.0.0.1:{self.http}{path}", headers={"ottla-view": "1"})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return json.load(response)

    def finish_groups(self, topic, count):
        """Each has read the only record of a new topic."""
        def commit(group):
            offsets = wire.array([wire.text(topic) + wire.array([struct.pack(">iq", 0, 1) + wire.text("")])])
            return wire.frame(8, 5, wire.text(group) + struct.pack(">i", -1) + wire.text("") + offsets)

        wire.create_topic(self.address, topic)
        with contextlib.closing(wire.Connection(self.address)) as connection:
            connection.call(wire.produce(topic, {0: wire.batch([b"x"])}))
            connection.call(wire.frame(10, 0, wire.text("done-0")))
            until("the coordinator is ready", lambda: connection.call(commit("done-0")).endswith(b"\0\0"))
            for number in range(count):
                require(connection.call(commit(f"done-{number}")).endswith(b"\0\0"), "a commit was refused")


@contextlib.contextmanager
def kcat(address, *words):
    with subprocess.Popen(["kcat", "-q", "-b", address, *words], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def stuck_groups_come_before_finished_ones(directory):
    with SharedBroker(directory).start() as broker, contextlib.ExitStack() as stack:
        broker.finish_groups("orders", 2000)
        stuck = [f"stuck-{number}" for number in range(4)]
        for group in stuck:
            stack.enter_context(kcat(broker.address, "-X", "auto.offset.reset=earliest", "-X", "enable.auto.offset.store=false", "-X", f"client.id={group}",
                                     "-G", group, "orders"))
        for group in stuck:
            broker.get(f"/wait/assigned?group={group}")
        report = broker.get("/report")["text"]
        named = re.findall(r'(?m)^Group "(.*?)"', report)
        require(sorted(named[:4]) == stuck and named[4].startswith("done-19"), report)
        expect("and 1999 more groups", report)
        in_tab = [it["name"] for it in broker.get("/api/consumers?name=orders")["groups"]]
        require(in_tab[:4] == stuck, f"the tab Consumers has {in_tab}")


def the_newest_topics_come_first_and_deleted_ones_last(directory):
    with SharedBroker(directory).start() as broker:
        producer = wire.Connection(broker.address)
        for number in range(210):
            wire.create_topic(broker.address, topic := f"test-{number}")
            producer.call(wire.produce(topic, {0: wire.batch([b"x"])}))
            if number not in (7, 208, 209):
                producer.call(wire.delete_topic(topic))
            # Reports tell times apart by milliseconds.
            time.sleep(0.002)
        report = broker.get("/report")["text"]
        require(re.findall(r'Topic "test-(\d+)": 1 record written', report) == ["209", "208", "7", "207", "206", "205"], report)


def short_connections_stay_within_the_budget(directory):
    software.need_linux("a preloaded library")
    heap = directory / "allocated"
    with SharedBroker(directory) as broker:
        broker.prefix = allocated.prefix(allocated.build(directory), heap)
        wire.create_topic(broker.start().address, "wide", 1000)
        latest = wire.array([struct.pack(">iq", partition, -1) for partition in range(1000)])
        before = allocated.at_rest(heap)
        for _ in range(520):
            with contextlib.closing(wire.Connection(broker.address)) as connection:
                connection.call(wire.frame(2, 1, struct.pack(">i", -1) + wire.array([wire.text("wide") + latest])))
        kept = (allocated.at_rest(heap) - before) / 2**20
        print(f"520 connections with 1,000 lookups each: {kept:.1f} MiB stay")
        require(kept <= BUDGET_MIB, f"the budget is {BUDGET_MIB} MiB")


def a_client_at_the_wrong_listener_is_told_the_right_one(directory):
    """The listeners are those of many Compose files. In another container, nothing listens on localhost."""
    for_host, for_containers, controller, closed = free_ports(4)
    settings = [f"listeners=HOST://127.0.0.1:{for_host},INSIDE://:{for_containers},CONTROLLER://127.0.0.1:{controller}",
                f"advertised.listeners=HOST://localhost:{closed},INSIDE://ottla:19092", f"controller.quorum.bootstrap.servers=127.0.0.1:{controller}",
                "listener.security.protocol.map=HOST:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=INSIDE",
                "ottla.create.topics=orders"]
    with SharedBroker(directory, *settings).start() as broker, kcat(f"127.0.0.1:{for_host}", "-G", "billing", "orders"):
        until("there is a hint", lambda: broker.get("/hints")["hints"], 30)
        text = broker.get("/hints")["hints"][0]["text"]
        require("connect to ottla:19092" in text and "advertised.listeners" not in text, text)


def finished_groups_cost_nothing_until_someone_looks(directory):
    software.need_linux("/proc")
    with SharedBroker(directory).start() as broker, SharedBroker(directory, "ottla.http.view.enable=false").start() as plain:
        for each in (broker, plain):
            each.finish_groups("orders", 20_000)
        time.sleep(SETTLE_SECONDS)
        before = [each.processor_seconds() for each in (broker, plain)]
        time.sleep(2 * SETTLE_SECONDS)
        for name, each, seconds in zip(("with", "without"), (broker, plain), before, strict=True):
            print(f"20,000 groups {name} the web UI: {(each.processor_seconds() - seconds) / (2 * SETTLE_SECONDS):.2%} of a core, "
                  f"{each.resident_mebibytes():.0f} MiB")
        require(broker.resident_mebibytes() <= 1.25 * plain.resident_mebibytes(), "the web UI adds more than a quarter")

        def sampled():
            return [it["name"] for it in broker.get("/api/history?flows=true")["flows"] if it["measure"] == "lag"]
        until("the chart of a group has its lag", lambda: broker.get("/api/history?group=done-7")["series"]["lag"][0] == 0, 30)
        require(sampled() == ["done-7"], "groups were sampled that nobody has looked at")
        until("Flow has the others", lambda: len(sampled()) > 1000, 30)


QUICK = [stuck_groups_come_before_finished_ones, the_newest_topics_come_first_and_deleted_ones_last, short_connections_stay_within_the_budget,
         a_client_at_the_wrong_listener_is_told_the_right_one]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.quick(parser, "without the 20,000 groups, which take a minute")
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    software.need("kcat", "cc")
    steps = QUICK if arguments.quick else [*QUICK, finished_groups_cost_nothing_until_someone_looks]
    with tempfile.TemporaryDirectory(prefix="ottla-recorder-") as directory:
        return tuple(run_steps(select_steps(steps, arguments.step), Path(directory)))
