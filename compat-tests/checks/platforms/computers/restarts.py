"""Transactional producers of librdkafka outlive a quick restart of all their brokers."""

import re
import shlex

from checks.platforms.computers.computer import TIMEOUT, Computer, Job
from checks.protocol.clients import CONFLUENT
from rig import software
from rig.steps import refute, until

PRODUCERS = software.python("steady_transactions.py", *CONFLUENT)
COUNT = 5


def start_producers(computer: Computer, pause: int = 0) -> Job:
    return computer.start(f"exec {shlex.join(map(str, PRODUCERS()))} localhost:9092 {COUNT} {pause}")


def wait_for_commits(job: Job) -> None:
    start = len(job.output())

    def have_all_committed() -> bool:
        # The first commit of a producer may have been on its way.
        return all(job.output()[start:].count(f"committed {number}\n") >= 2 for number in range(COUNT))

    until("each producer commits", have_all_committed, TIMEOUT // 2, pause=0.1)


def transactions_go_on_after_a_quick_restart(computer: Computer) -> None:
    job = start_producers(computer)
    for _ in range(3):
        with computer.serving("ottla --dev"):
            wait_for_commits(job)
    job.process.kill()


def a_pause_after_an_abort_or_before_a_commit_costs_no_connection(computer: Computer) -> None:
    with computer.serving("ottla --dev --override ottla.faults.enable=true") as broker:
        computer.run("ottla faults fail TxnOffsetCommit GROUP_AUTHORIZATION_FAILED --times 1")
        job = computer.start(f"exec {shlex.join(map(str, PRODUCERS()))} localhost:9092 1 5")
        until("the producer commits", lambda: "committed" in job.output(), TIMEOUT, pause=0.1)
        job.process.kill()
        refute("Closing connection", broker.output())


def transactions_go_on_after_all_nodes_were_down(computer: Computer) -> None:
    # With more replicas, the node that returns first becomes the coordinator of everything.
    spread = "--override offsets.topic.replication.factor=1 --override transaction.state.log.replication.factor=1 --override transaction.state.log.min.isr=1"
    with computer.serving(f"ottla cluster --dev --override ottla.faults.enable=true {spread}") as cluster:
        faults = f"ottla faults --url {re.findall(r'--url (.+)', cluster.output())[0]}"
        job = start_producers(computer)
        wait_for_commits(job)
        computer.run(f"for n in 1 2 3; do {faults} kill-node $n; done; for n in 1 2 3; do {faults} restart-node $n & done; wait")
        wait_for_commits(job)
        job.process.kill()


def a_pause_costs_no_connection_in_a_cluster(computer: Computer) -> None:
    for verifies in "true", "false":
        with computer.serving(f"ottla cluster --dev --data-dir {verifies} --override transaction.partition.verification.enable={verifies}"):
            job = start_producers(computer, pause=3)
            wait_for_commits(job)
            job.process.kill()
        refute("seems to wait for a coordinator", computer.run(f"cat {verifies}/*.log"))


STEPS = [transactions_go_on_after_a_quick_restart, a_pause_after_an_abort_or_before_a_commit_costs_no_connection,
         transactions_go_on_after_all_nodes_were_down, a_pause_costs_no_connection_in_a_cluster]
