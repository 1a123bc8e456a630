"""What a new user does on each computer."""

import shlex
from collections.abc import Callable

from checks.platforms.computers import pages, programs
from checks.platforms.computers.computer import FILES, Computer, bind
from rig import software
from rig.steps import expect

NO_REBALANCE_DELAY = "--override group.initial.rebalance.delay.ms=0"


def with_properties_file(computer: Computer, host: str) -> str:
    """Formats a node whose listeners have this host; returns the command that starts it."""
    name = f"node-{host}"
    settings = ["process.roles=broker,controller", "node.id=1", "controller.quorum.voters=1@localhost:9093", "controller.listener.names=CONTROLLER",
                f"listeners=PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093", f"log.dirs={name}", "offsets.topic.replication.factor=1"]
    (computer.directory / f"{name}.properties").write_text("\n".join(settings))
    computer.run(f"ottla storage format --cluster-id=$(ottla storage random-uuid) --config {name}.properties")
    return f"ottla {name}.properties"


def exchange_with_librdkafka(computer: Computer, address: str = "localhost:9092", prefix: str = "") -> None:
    # Without -E, kcat ends if the first address of a name fails. Applications try the next one.
    kcat = f"{prefix} kcat -E -b {address}"
    computer.run(f"seq 3 | {kcat} -P -t digits -p 0 -X message.timeout.ms=60000")
    expect(r"(?m)^1\n2\n3$", computer.run(f"{kcat} -q -c 3 -X auto.offset.reset=earliest -G counters digits"))


def install_java_client() -> str:
    """Returns its command. Other users may have no access to the directories above the repository."""
    bind(software.WORK, FILES / "software")
    java, *arguments = (word.replace(str(software.WORK), str(FILES / "software")) for word in programs.java_client())
    # The JVM would write its counters to the real machine's /tmp.
    return shlex.join([java, "-XX:-UsePerfData", "-XX:+UseSerialGC", *arguments])


def run(conditions: list[Callable], computer: Computer) -> None:
    java_client = install_java_client()
    for condition in conditions:
        condition(computer)
    pages.try_it_out(computer)
    for command in "ottla", "ottla cluster", with_properties_file(computer, "localhost"):
        with computer.serving(f"{command} {NO_REBALANCE_DELAY}"):
            java = computer.start(f"{java_client} localhost:9092")
            exchange_with_librdkafka(computer)
            expect(r"(letter \d.*){3}", java.wait())
    # Only an empty host needs the computer's name.
    with computer.serving(f"{with_properties_file(computer, '')} {NO_REBALANCE_DELAY}"):
        exchange_with_librdkafka(computer)
        expect(r"(?m)^1\n2\n3$", computer.run("ottla consume digits --stop-at-end"))
    if computer.proxy_requests:
        raise RuntimeError(f"requests for this computer went to the proxy: {computer.proxy_requests}")
