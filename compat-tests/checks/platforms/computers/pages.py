"""Follows the manual's first steps, and then crashes a broker and a node of a cluster, as a curious new user does.

A surprise fails, too: a question, a warning, a hint, a refused request, or a web UI that has gone."""

import os
import pty
import re
import signal

# The two checks import each other, so the names in these modules may not exist yet.
from checks.development.examples import page, session
from checks.platforms.computers.computer import TIMEOUT, Computer
from rig import software
from rig.steps import expect, until
from rig.values import same

FIRST_STEPS = software.REPOSITORY / "docs/start/first-steps.md"
ALL_IN_SYNC = r"(?s)(Isr: \d,\d,\d.*){3}"
SURPRISE = re.compile(r"(?i)warn|error|\? ")
CTRL_D = b"\x04"
PRODUCE_ORDERS = r"printf 'alice:book\ncarol:pen\ndave:lamp\n' | ottla produce orders --key-separator :"
DESCRIBE_ORDERS = "ottla topics --describe --topic orders"


def fetch_web_ui(computer: Computer, url: str) -> None:
    # Browsers use no proxy for their own computer.
    expect("<title>Ottla", computer.run(f"curl --silent --show-error --fail --location --noproxy '*' {url}"))


def enter(computer: Computer, command: str) -> str:
    """The output of a command that reads from a terminal, since programs ask questions only there."""
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, CTRL_D * 20)
        output = computer.start(command, terminal).wait()
    finally:
        os.close(keyboard)
        os.close(terminal)
    if SURPRISE.search(output):
        raise RuntimeError(f"`{command}` has printed {output}")
    return output


def look_around(computer: Computer) -> None:
    """What a reader may try after any step."""
    fetch_web_ui(computer, "http://localhost:9404")
    expect(r"\AThere are no hints and no refused requests.\n\Z", enter(computer, "ottla hints"))
    enter(computer, "ottla topics list; ottla groups list")


def expect_orders(computer: Computer, orders: list[str], options: str = "") -> None:
    same(sorted(enter(computer, f"ottla consume orders --stop-at-end {options}").split()), sorted(orders), "the orders")


def follow_first_steps(computer: Computer) -> None:
    """Each command must print what the page shows. The computers have no Python client, so the blocks that need one are left out."""
    reader = session.Session(computer, is_rewriting=False)
    # The banner names the program as it was called, and on some computers a wrapper calls it by its full path.
    reader.varying.append(r"\S*ottla(?= produce greetings)")
    for step in page.parse(FIRST_STEPS.read_text()):
        if isinstance(step, page.Action):
            reader.act(step)
        elif "needs" not in step.marks:
            reader.run_block(step)
        if differences := reader.report():
            raise RuntimeError("\n".join([FIRST_STEPS.name, *differences]))
        if reader.running:
            look_around(computer)
    if reader.running:
        raise RuntimeError(f"{FIRST_STEPS.name} does not stop its broker")


def crash_a_broker(computer: Computer) -> None:
    with computer.serving("ottla --dev") as broker:
        enter(computer, f"ottla topics create orders --partitions 3; {PRODUCE_ORDERS}")
        expect_orders(computer, ["book", "pen", "lamp"], "--group billing")
        enter(computer, "echo mug | ottla produce orders")
        expect(r"billing +orders +\d +\d +\d +1 ", enter(computer, "ottla groups describe billing"))
        broker.process.send_signal(signal.SIGKILL)
        broker.process.wait(TIMEOUT)
    with computer.serving("ottla"):
        expect_orders(computer, ["mug"], "--group billing")
        look_around(computer)
    computer.run("rm -rf ottla-data")


def kill_a_node(computer: Computer) -> None:
    with computer.serving("ottla cluster --nodes 3 --temporary --override ottla.faults.enable=true --control-port 9404"):
        enter(computer, f"ottla topics create orders --partitions 3 --replication-factor 3; {PRODUCE_ORDERS}")
        description = enter(computer, DESCRIBE_ORDERS)
        for pattern in "Leader: 1", "Leader: 2", "Leader: 3", ALL_IN_SYNC:
            expect(pattern, description)
        look_around(computer)
        enter(computer, "ottla faults kill-node 2; echo chair | ottla produce orders --key dave")
        expect_orders(computer, ["book", "pen", "lamp", "chair"])
        expect(r"Isr: [13],[13]\s", enter(computer, DESCRIBE_ORDERS))
        enter(computer, "ottla faults restart-node 2")
        look_around(computer)
        until("node 2 is in sync again", lambda: re.search(ALL_IN_SYNC, computer.run(DESCRIBE_ORDERS)), TIMEOUT)


def try_it_out(computer: Computer) -> None:
    for scenario in follow_first_steps, crash_a_broker, kill_a_node:
        scenario(computer)
        if left := os.listdir(computer.directory) + os.listdir(computer.environment["TMPDIR"]):
            raise RuntimeError(f"{scenario.__name__} has left {left}")
