"""Transactional producers of librdkafka outlive a quick restart of their only broker."""

import shlex

from checks.platforms.computers.computer import TIMEOUT, Computer
from checks.protocol.clients import CONFLUENT
from rig import software
from rig.steps import refute, until

PRODUCERS = software.python("steady_transactions.py", *CONFLUENT)
COUNT = 5


def transactions_go_on_after_a_quick_restart(computer: Computer) -> None:
    job = computer.start(f"exec {shlex.join(map(str, PRODUCERS()))} localhost:9092 {COUNT}")

    def wait_for_commits() -> None:
        start = len(job.output())

        def have_all_committed() -> bool:
            # The first commit of a producer may have been on its way.
            return all(job.output()[start:].count(f"committed {number}\n") >= 2 for number in range(COUNT))

        until("each producer commits", have_all_committed, TIMEOUT // 2, pause=0.1)

    for _ in range(3):
        with computer.serving("ottla --dev"):
            wait_for_commits()
    job.process.kill()


def a_pause_before_the_commit_costs_no_connection(computer: Computer) -> None:
    with computer.serving("ottla --dev") as broker:
        job = computer.start(f"exec {shlex.join(map(str, PRODUCERS()))} localhost:9092 1 5")
        until("the producer commits", lambda: "committed" in job.output(), TIMEOUT, pause=0.1)
        job.process.kill()
        refute("Closing connection", broker.output())


STEPS = [transactions_go_on_after_a_quick_restart, a_pause_before_the_commit_costs_no_connection]
