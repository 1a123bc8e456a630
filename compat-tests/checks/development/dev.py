"""What `--dev` changes for real clients with their default timers, and what it must leave alone.

bench/dev has the times, and `clients --dev` runs the matrix. To run another check with the switch, set KAFKA_OTTLA_DEV_ENABLE=true."""

import argparse
import re
import signal
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from checks.protocol.applications import CONNECT
from rig import add_option, software, wire
from rig.broker import free_ports
from rig.cluster import Cluster
from rig.default_clients import CONSUMERS, PARTITIONS, Desk, desk, run_tool
from rig.steps import expect, require, run_steps, select_steps, total, until

# Far more than a removal takes, and less than the session timeout of most clients.
PATIENCE = 20
# More than a removal takes, and less than any session timeout.
STOPPED_SECONDS = 5
CLOSED = "its connection has closed"
REMOVAL = f"its session (has )?expired|{CLOSED}"


def expect_no_removal(site: Desk) -> None:
    lines = [line for line in site.broker.log.read_text().splitlines() if re.search(REMOVAL, line)]
    require(not lines, "\n".join(lines))


def a_restarted_application_does_not_wait_for_its_predecessor(binary: Path, client: str) -> None:
    with desk(binary) as site:
        site.feed()
        site.launch(client).start().wait_for(PARTITIONS).signal(signal.SIGKILL)
        site.launch(client).start().wait_for(PARTITIONS, PATIENCE)
        expect(CLOSED, site.broker.log.read_text())
        require("waits for up to" not in site.broker.log.read_text(), "a hint announces a wait that does not come")


def the_old_process_can_end_after_the_new_one_has_joined(binary: Path, client: str) -> None:
    with desk(binary) as site:
        site.feed()
        second = site.launch(client)
        first = site.launch(client).start().wait_for(PARTITIONS)
        second.start().wait_for_a_record()
        first.signal(signal.SIGKILL)
        second.wait_for(PARTITIONS, PATIENCE)


def a_process_in_a_debugger_stays_until_it_is_killed(binary: Path, client: str) -> None:
    with desk(binary) as site:
        site.feed()
        second = site.launch(client)
        first = site.launch(client).start().wait_for(PARTITIONS)
        first.signal(signal.SIGSTOP)
        second.start()
        time.sleep(STOPPED_SECONDS)
        expect_no_removal(site)
        first.signal(signal.SIGKILL)
        second.wait_for(PARTITIONS, PATIENCE)


def a_client_that_only_reconnects_stays(binary: Path, client: str) -> None:
    with desk(binary, has_proxy=True) as site:
        site.feed()
        second = site.launch(client)
        site.launch(client).start().wait_for(PARTITIONS)
        site.proxy.stop()
        site.proxy.start()
        second.start().wait_for_a_record()
        expect_no_removal(site)


def the_group_of_a_killed_consumer_can_be_reset_at_once(binary: Path, client: str) -> None:
    if client in ("java-share", "java-streams"):
        return
    with desk(binary) as site:
        site.feed()
        consumer = site.launch(client).start().wait_for(PARTITIONS)
        reset = f"groups reset-offsets {site.name} --topic {site.name} --to-earliest --execute"
        expect("is inactive", site.tool(reset))
        consumer.signal(signal.SIGKILL)
        consumer.process.wait()
        expect("NEW-OFFSET\\n.", site.tool(reset))


def a_static_member_that_was_killed_does_not_prevent_a_reset(binary: Path) -> None:
    the_group_of_a_killed_consumer_can_be_reset_at_once(binary, "librdkafka-static")


def kafkas_own_tool_resets_the_group_of_a_killed_consumer(binary: Path) -> None:
    """It describes the group first, and sends no commit if the group has members."""
    with desk(binary) as site:
        site.feed()
        site.launch("librdkafka").start().wait_for(PARTITIONS).signal(signal.SIGKILL)
        tool = site.broker.kafka_command("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "--bootstrap-server", site.address,
                                         "--group", site.name, "--topic", site.name, "--reset-offsets", "--to-earliest", "--execute")
        until("the offsets are reset", lambda: re.search(rf"{site.name} +{site.name} +0 +0", software.sh(tool)), PATIENCE)


def librdkafka_does_not_wait_for_its_own_old_session(binary: Path) -> None:
    """After a sleep, the client's session can end while the broker's goes on. That is a race, so a rule makes the client give up its id."""
    url = f"127.0.0.1:{free_ports(1)[0]}"
    with desk(binary, settings=["ottla.faults.enable=true", f"ottla.http.listener={url}"]) as site:
        site.feed()
        consumer = site.launch("librdkafka").start().wait_for(PARTITIONS)
        software.sh([binary, "faults", "--url", url, "fail-after", "Heartbeat", "UNKNOWN_MEMBER_ID", "--times=1"])
        until("the old member is replaced", lambda: "joins again under a new id" in site.broker.log.read_text(), PATIENCE)
        consumer.lines.clear()
        consumer.wait_for(PARTITIONS, PATIENCE)


def a_member_that_a_rule_sends_away_stays(binary: Path) -> None:
    url = f"127.0.0.1:{free_ports(1)[0]}"
    with desk(binary, settings=["ottla.faults.enable=true", f"ottla.http.listener={url}"]) as site:
        site.feed()
        second = site.launch("java-classic")
        site.launch("java-classic").start().wait_for(PARTITIONS)
        software.sh([binary, "faults", "fail", "Heartbeat", "NOT_COORDINATOR", "--url", url])
        second.start()
        time.sleep(2 * STOPPED_SECONDS)
        expect_no_removal(site)


def a_connected_member_stays_beside_many_readers(binary: Path) -> None:
    """They fill the budget of what hints remember."""
    with desk(binary) as site:
        site.feed()
        wire.create_topic(site.address, "wide", 500)
        second = site.launch("librdkafka")
        site.launch("librdkafka").start().wait_for(PARTITIONS).signal(signal.SIGSTOP)
        readers = [wire.Connection(site.address) for _ in range(200)]
        for reader in readers:
            reader.call(wire.fetch("wide", dict.fromkeys(range(500), 0)))
        second.start()
        time.sleep(PATIENCE)
        expect_no_removal(site)


def a_reset_and_a_restart_need_no_hints(binary: Path) -> None:
    url = f"127.0.0.1:{free_ports(1)[0]}"
    for is_dev in (False, True):
        with desk(binary, is_dev, settings=["ottla.hints.enable=false", "ottla.faults.enable=true", f"ottla.http.listener={url}"]) as site:
            site.feed()
            site.launch("librdkafka").start().wait_for(PARTITIONS).signal(signal.SIGKILL)
            second = site.launch("librdkafka")
            if not is_dev:
                software.sh([binary, "faults", "reset", "--keep-topics", "--url", url])
            second.start().wait_for(PARTITIONS, PATIENCE)


def streams_waits_for_a_late_source_topic_as_long_as_on_kafka(binary: Path) -> None:
    with desk(binary) as site:
        application = site.launch("java-streams").start()
        until("the application joins", lambda: "joins the streams group" in site.broker.tail())
        time.sleep(3)
        site.feed()
        application.wait_for(PARTITIONS, 2 * PATIENCE)


def a_topic_for_three_brokers_works_on_one(binary: Path) -> None:
    create = "topics --create --topic orders --replication-factor 3 --config min.insync.replicas=2"
    with desk(binary) as site:
        expect("Created topic", site.tool(create))
        expect("already exists", site.tool(create))
        site.tool("produce orders", "book\n")
        expect("book", site.tool("consume orders --stop-at-end"))
        require(site.broker.log.read_text().count('topic "orders" from 3 to 1') == 1, site.broker.tail())
        expect("from 3 to 1.*ottla cluster --dev", site.broker.log.read_text())
    with desk(binary, is_dev=False) as site:
        expect("Unable to replicate", site.tool(create))
        until("a hint names the switch", lambda: "--dev" in site.broker.tail(), PATIENCE)


def a_node_that_is_down_lowers_nothing(binary: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="ottla-dev-") as directory, Cluster(directory, binary, settings=["ottla.dev.enable=true"]) as cluster:
        *running, late = cluster.nodes

        def topics(options: str) -> str:
            return run_tool(binary, running[0].address, f"topics --topic orders {options}")

        for node in running:
            node.format().spawn()
        for node in running:
            node.wait_until_ready()
        expect("Unable to replicate the partition 3 time", topics("--create --replication-factor 3"))
        late.format().start().stop()
        expect("Created topic", topics("--create --replication-factor 5"))
        until("the topic has three replicas", lambda: "ReplicationFactor: 3" in topics("--describe"), PATIENCE)


def the_first_write_of_kafka_go_creates_its_topic(binary: Path) -> None:
    def write(address: str, topic: str) -> str:
        return subprocess.check_output([*software.go("go-defaults", "first-write")(), address, topic], text=True, timeout=90)

    with desk(binary, is_dev=False) as site:
        expect("Unknown Topic", write(site.address, "orders"))
        until("a hint names the switch", lambda: "--dev" in site.broker.tail(), PATIENCE)
    for nodes in (1, 3):
        with tempfile.TemporaryDirectory(prefix="ottla-dev-") as directory, Cluster(directory, binary, nodes, settings=["ottla.dev.enable=true"]) as cluster:
            cluster.start()
            for number in range(10):
                expect("^<nil>$", write(cluster.address, f"orders-{number}"))


def connect_starts_with_its_default_of_three_replicas(binary: Path) -> None:
    with desk(binary) as site:
        url = f"http://127.0.0.1:{free_ports(1)[0]}"
        file = site.broker.directory / "connect.properties"
        file.write_text("\n".join([
            f"bootstrap.servers={site.address}", f"listeners={url}", "group.id=workers", "plugin.discovery=service_load",
            *(f"{name}.storage.topic={name}\n{name}.storage.min.insync.replicas=2" for name in ("offset", "config", "status")),
            *(f"{name}.converter=org.apache.kafka.connect.storage.StringConverter" for name in ("key", "value"))]))
        program = software.java_command("org.apache.kafka.connect.cli.ConnectDistributed", *CONNECT)
        worker = site.stack.enter_context(subprocess.Popen([*program, file], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        site.stack.callback(worker.kill)
        until("the worker is healthy", lambda: urllib.request.urlopen(f"{url}/health", timeout=30).read(), 120)
        until("it has written its session key", lambda: "HmacSHA" in site.tool("consume config --stop-at-end"))


CLIENT_STEPS = [a_restarted_application_does_not_wait_for_its_predecessor, the_old_process_can_end_after_the_new_one_has_joined,
                a_process_in_a_debugger_stays_until_it_is_killed, a_client_that_only_reconnects_stays, the_group_of_a_killed_consumer_can_be_reset_at_once]
STEPS = [a_topic_for_three_brokers_works_on_one, a_node_that_is_down_lowers_nothing, the_first_write_of_kafka_go_creates_its_topic,
         connect_starts_with_its_default_of_three_replicas, a_member_that_a_rule_sends_away_stays, streams_waits_for_a_late_source_topic_as_long_as_on_kafka,
         a_connected_member_stays_beside_many_readers, a_reset_and_a_restart_need_no_hints, a_static_member_that_was_killed_does_not_prevent_a_reset,
         kafkas_own_tool_resets_the_group_of_a_killed_consumer, librdkafka_does_not_wait_for_its_own_old_session]


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--client", action="append", choices=CONSUMERS, help="only this client; can be repeated")
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    binary = software.ottla()
    selected = select_steps([*STEPS, *CLIENT_STEPS], arguments.step)
    counts = [run_steps([step for step in STEPS if step in selected], binary)]
    for client in arguments.client or CONSUMERS:
        print(client, flush=True)
        counts.append(run_steps([step for step in CLIENT_STEPS if step in selected], binary, client))
    return tuple(total(counts))
