"""The brokers of the training, and which loads each one gets."""

import subprocess
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from rig import certificates, registry, security
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.steps import require, until
from rig.training import coordinators, development, operations, records
from rig.training.target import TIMEOUT_SECONDS, Target

SETTINGS = [
    # Otherwise each broker would try the same port.
    "ottla.http.listener=",
    # The training should not wait for these.
    "group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0", "log.cleaner.backoff.ms=500", "log.segment.delete.delay.ms=0",
    *(f"group.{kind}.assignment.interval.ms=0" for kind in ("consumer", "share", "streams")),
    # A slow machine must not move a leader or drop a member, since the clients here do not follow.
    f"broker.session.timeout.ms={TIMEOUT_SECONDS * 1000}", "controller.quorum.fetch.timeout.ms=10000",
    f"group.share.session.timeout.ms={TIMEOUT_SECONDS * 1000}", f"group.share.max.session.timeout.ms={TIMEOUT_SECONDS * 1000}",
]
MAIN_LOADS = (records.single_records, records.waiting_consumers, records.batches_and_backlog)


def apply(target: Target, *loads: Callable[[Target], None]) -> None:
    for load in loads:
        start = time.monotonic()
        load(target)
        target.disconnect()
        print(f"  {load.__name__.replace('_', ' ')}: {time.monotonic() - start:.1f} s", flush=True)


def stop(*brokers: Broker) -> None:
    """Only a process that exits by itself writes its counts."""
    for broker in brokers:
        broker.process.terminate()
    for broker in brokers:
        code = broker.process.wait(TIMEOUT_SECONDS)
        require(code == 0, f"a broker ended with {code}")


def default_starts(target: Target) -> None:
    """Without a file, as in development and tests."""
    for options in [["--temporary"], ["--data-dir", "data"]] * target.scaled(5):
        command = [str(target.binary), "--port", "0", "--json", *options]
        with (open(target.directory / "broker.log", "ab") as log,
              subprocess.Popen(command, cwd=target.directory, stdout=subprocess.PIPE, stderr=log) as process):
            try:
                require(process.stdout and process.stdout.readline(), "a broker did not start")
                process.terminate()
                require(process.wait(TIMEOUT_SECONDS) == 0, "a broker did not stop cleanly")
            finally:
                process.kill()


def one_node(target: Target) -> None:
    http_port, registry_port, *ports = free_ports(4)
    settings = [*SETTINGS, f"ottla.http.listener=127.0.0.1:{http_port}", registry.listener(registry_port)]
    with Broker(target.directory, binary=target.binary, ports=ports, settings=settings) as broker:
        target = replace(target, address=broker.format().start().address)
        apply(target, operations.idle, *MAIN_LOADS, records.codecs, records.compaction, coordinators.groups, coordinators.queue,
              coordinators.transactions, operations.connections, operations.tools, records.many_partitions)
        operations.registry(target, registry_port)
        operations.metrics(target, http_port)
        stop(broker)
        # The start after a kill recovers the logs.
        broker.start().kill()
        for _ in range(2):
            broker.start()
            registry.Registry(registry_port).wait_until_ready().connection.close()
            target.connect().offsets("classic-group")
            target.disconnect()
            stop(broker)


def seeded_node(target: Target) -> None:
    """Starts with a folder that is written by hand, and then with the export of that node."""
    http_port, registry_port, *ports = free_ports(4)
    registry_url = f"http://127.0.0.1:{registry_port}"

    def seeded(folder: Path) -> Broker:
        settings = [*SETTINGS, f"ottla.http.listener=127.0.0.1:{http_port}", registry.listener(registry_port), f"ottla.seed.dir={folder}"]
        return Broker(target.directory / f"from-{folder.name}", binary=target.binary, ports=ports, settings=settings)

    with seeded(development.write_seed(target)) as broker:
        target = replace(target, address=broker.format().start().address)
        registry.Registry(registry_port).wait_until_ready(TIMEOUT_SECONDS).connection.close()
        development.json_and_schemas(target, registry_url)
        development.searches(target, http_port)
        exported = development.export(target, registry_url)
        target.disconnect()
        stop(broker)
    with seeded(exported) as broker:
        broker.format().start()
        development.consume(target, "plain", target.scaled(development.RECORDS))
        stop(broker)


def secured_node(target: Target) -> None:
    files = target.directory
    certificates.make_pem(files)
    admin = security.Login("admin", "admin-secret", security.PLAIN, ca_file=files / "ca.pem")
    user = security.Login("user", "user-secret", security.SCRAM_512, ca_file=files / "ca.pem")
    ports = free_ports(2)
    listeners = f"SASL_SSL://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]}"
    trust = ["ssl.truststore.type=PEM", f"ssl.truststore.location={files / 'ca.pem'}"]
    settings = [
        *SETTINGS, f"listeners={listeners}", f"advertised.listeners={listeners}", "inter.broker.listener.name=SASL_SSL",
        "listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
        *trust, "ssl.keystore.type=PEM", f"ssl.keystore.location={files / 'broker.both.pem'}",
        f"sasl.enabled.mechanisms={admin.mechanism},{user.mechanism}", f"sasl.mechanism.inter.broker.protocol={admin.mechanism}",
        "listener.name.sasl_ssl.plain.sasl.jaas.config=" + admin.jaas(f' user_admin="{admin.password}"'),
        f"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={user.jaas()}",
        security.AUTHORIZER, "super.users=User:admin;User:ANONYMOUS"]
    config = files / "client.properties"
    config.write_text("\n".join(["security.protocol=SASL_SSL", f"sasl.mechanism={user.mechanism}", f"sasl.jaas.config={user.jaas()}", *trust]))
    acls = [security.acl("user", "all", "topic", name) for name in ("single", "latency", "waiting-*", "batch*")]
    acls += [security.acl("user", "read", "group", "*"), security.acl("other", "write", "topic", "*", security.DENY)]
    acls += [security.acl(f"team-{number}", "read", "topic", f"team-{number}-*") for number in range(100)]
    with Broker(files, binary=target.binary, ports=ports, settings=settings) as broker:
        target = replace(target, address=broker.format().start().address, login=admin)
        client = target.connect()
        security.create_acls(client, acls)
        # Never reached, but accounted for in each request.
        for quota in ("producer_byte_rate", "consumer_byte_rate"):
            security.set_quota(client, "user", quota, 1e12)
        security.create_user(client, user)
        target.disconnect()
        target = replace(target, login=user, config=config, scale=target.scale * 0.25)
        until("the user can log in", target.connect, TIMEOUT_SECONDS)
        apply(target, *MAIN_LOADS, operations.connections)
        stop(broker)


def three_replicas(target: Target) -> None:
    with Cluster(target.directory, target.binary, settings=SETTINGS) as cluster:
        target = replace(target, address=cluster.start().nodes[0].address, replicas=3)
        client = target.connect()
        until("node 1 knows all brokers", lambda: len(client.call("Metadata", 13)["Brokers"]) == 3, TIMEOUT_SECONDS)
        apply(replace(target, scale=target.scale * 0.3), *MAIN_LOADS)
        apply(replace(target, scale=target.scale * 0.1), coordinators.transactions, records.many_partitions)
        target.disconnect()
        stop(*cluster.nodes)


STAGES = (default_starts, one_node, seeded_node, secured_node, three_replicas)
