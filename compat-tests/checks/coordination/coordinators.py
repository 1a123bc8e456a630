"""Uses groups and transactions while topics are deleted, and while followers or the quorum are away.

Node 1 coordinates everything and has the records. Two replicas must be in sync. Consumers must start at their committed offset."""

import contextlib
import signal
import subprocess
import tempfile
import time

from rig import add_option, software, wire
from rig.cluster import Cluster
from rig.messages import Client, Messages
from rig.steps import expect, isolated, run_steps, total, until
from rig.values import same

# A paused node stays in sync for the whole step.
SETTINGS = ["offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0",
            "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000", "broker.session.timeout.ms=120000",
            "replica.lag.time.max.ms=120000", "auto.create.topics.enable=false"]
# For a second cluster.
IDLE_SECONDS = 2
UNUSUAL_SETTINGS = ["transaction.partition.verification.enable=false", f"connections.max.idle.ms={IDLE_SECONDS * 1000}"]
TOPIC, COMMITTED = "records", 3
# Groups with an even hash are on three replicas, the others on two.
ON_THREE, ON_TWO, MEMBERS, TRANSACTIONAL = "b", "a", "d", "f"
TIMEOUT = 30


def offsets(topic, offset):
    return [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": offset}]}]


class Site:
    """The cluster, and requests to node 1."""

    def __init__(self, cluster, java):
        self.nodes, self.address, self.java = cluster.nodes, cluster.nodes[0].address, java
        self.messages = Messages(software.jars(*software.KAFKA_COORDINATES))
        self.program = software.python("first_offset.py", "confluent-kafka==2.16.2")()
        self.create("__consumer_offsets", [[1, 2, 3], [1, 2, 3]])
        fewer = {"Name": "__consumer_offsets", "Partitions": [{"PartitionIndex": 1, "Replicas": [1, 2]}]}
        self.succeed("AlterPartitionReassignments", 0, Topics=[fewer])
        self.create("__transaction_state", [[1, 2]], [{"Name": "max.message.bytes", "Value": "4096"}])
        self.create(TOPIC, [[1], [1]])
        subprocess.run(["kcat", "-b", self.address, "-P", "-t", TOPIC, "-p", "0"], input=b"0\n1\n2\n3\n4\n", check=True)
        for group in (ON_THREE, ON_TWO, MEMBERS):
            self.succeed("OffsetCommit", 7, GroupId=group, Topics=offsets(TOPIC, COMMITTED))

    def connect(self):
        return contextlib.closing(Client(self.messages, self.address, timeout=TIMEOUT))

    def call(self, api, version, **values):
        with self.connect() as client:
            return client.call(api, version, **values)

    def succeed(self, api, version, **values):
        """Repeats a request until its response has no error at any depth."""
        response = {}

        def has_no_error():
            response.update(self.call(api, version, **values))
            return str(response).count("ErrorCode': ") == str(response).count("ErrorCode': 0")
        until(f"{api} succeeds", has_no_error, TIMEOUT)
        return response

    def create(self, name, replicas, configs=()):
        assignments = [{"PartitionIndex": index, "BrokerIds": brokers} for index, brokers in enumerate(replicas)]
        topic = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": assignments, "Configs": configs}
        topic_id = self.succeed("CreateTopics", 7, Topics=[topic])["Topics"][0]["TopicId"]
        until(f"node 1 knows {name}", lambda: self.call("Metadata", 12, Topics=[{"Name": name}])["Topics"][0]["TopicId"] == topic_id)

    def producer(self, name, timeout_ms=60000):
        response = self.succeed("InitProducerId", 3, TransactionalId=name, TransactionTimeoutMs=timeout_ms)
        return {"TransactionalId": name, "ProducerId": response["ProducerId"], "ProducerEpoch": response["ProducerEpoch"]}

    def send_offset(self, name, group, topic, offset):
        producer = self.producer(name)
        self.succeed("AddOffsetsToTxn", 3, GroupId=group, **producer)
        self.succeed("TxnOffsetCommit", 3, GroupId=group, Topics=offsets(topic, offset), **producer)
        return producer

    def offset(self, group, topic, stable):
        response = self.succeed("OffsetFetch", 7, GroupId=group, Topics=[{"Name": topic, "PartitionIndexes": [0]}], RequireStable=stable)
        return response["Topics"][0]["Partitions"][0]["CommittedOffset"]

    def transactions(self):
        return {state["TransactionalId"]: state["TransactionState"] for state in self.call("ListTransactions", 0)["TransactionStates"]}

    def in_sync(self, partition):
        with contextlib.closing(wire.Connection(self.address)) as connection:
            return wire.leaders(connection.call(wire.metadata(["__consumer_offsets"])))["__consumer_offsets", partition][1]

    def log_bytes(self, partition):
        return sum(segment.stat().st_size for segment in (self.nodes[0].data / partition).glob("*.log"))

    @contextlib.contextmanager
    def follower_paused(self):
        self.nodes[1].pause()
        try:
            yield
        finally:
            self.nodes[1].process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def consumer(self, group, mode, command=None):
        """A consumer that runs during the block, and must have read the record at the committed offset soon afterwards."""
        command = [*(command or self.program), self.address, TOPIC, group, mode]
        with subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, bufsize=0) as process:
            try:
                process.stdout.readline()
                yield process
                same(process.communicate(timeout=TIMEOUT)[0].decode(), f"{COMMITTED}\n")
            finally:
                process.kill()

    def consumers_start(self, group, mode):
        for name, command in {"librdkafka": self.program, "Java": self.java}.items():
            if command:
                with self.consumer(group, mode, command):
                    begun = time.monotonic()
                print(f"      {name}, {mode}: {time.monotonic() - begun:.2f} s")

    def kcat_starts(self):
        command = ["kcat", "-b", self.address, "-G", MEMBERS, "-q", "-c", "1", TOPIC]
        expect(f"(?m)^{COMMITTED}$", software.sh(command, timeout=TIMEOUT))
        self.succeed("OffsetCommit", 7, GroupId=MEMBERS, Topics=offsets(TOPIC, COMMITTED))


def librdkafka_commits_an_offset_in_a_transaction(site):
    program = software.python("send_offset.py", "confluent-kafka==2.16.2")()
    software.sh([*program, site.address, TOPIC, TRANSACTIONAL, str(COMMITTED)], timeout=TIMEOUT)
    until("the transaction is complete", lambda: site.transactions()[TRANSACTIONAL] == "CompleteCommit")
    same(site.offset(TRANSACTIONAL, TOPIC, stable=True), COMMITTED)


def offsets_are_committed_without_verification(site):
    librdkafka_commits_an_offset_in_a_transaction(site)


def consumers_start_after_idle_connections_were_closed(site):
    # This opens the coordinator's connections to the other replicas.
    same(site.offset(MEMBERS, TOPIC, stable=True), COMMITTED)
    time.sleep(IDLE_SECONDS + 1)
    site.consumers_start(MEMBERS, "subscribe")
    time.sleep(IDLE_SECONDS + 1)
    site.kcat_starts()


def a_deleted_topic_takes_pending_offsets_along(site):
    site.create("again", [[1]])
    producer = site.send_offset("pending", "reader", "again", 50)
    site.succeed("DeleteTopics", 4, TopicNames=["again"], TimeoutMs=TIMEOUT * 1000)
    site.create("again", [[1]])
    site.succeed("EndTxn", 3, Committed=True, **producer)
    same(site.offset("reader", "again", stable=True), -1)


def transactions_time_out_with_small_batches(site):
    names = [f"{number}\n" + "x" * 1000 for number in range(30)]
    for producer in [site.producer(name, timeout_ms=1) for name in names]:
        site.succeed("AddOffsetsToTxn", 3, GroupId="late", **producer)
    until("all are aborted", lambda: set(map(site.transactions().get, names)) == {"CompleteAbort"}, TIMEOUT)


def rebalances_and_timeouts_are_logged(site):
    site.kcat_starts()
    until("the log has the last rebalance", lambda: f'Group "{MEMBERS}" is empty' in site.nodes[0].log.read_text(), TIMEOUT)
    log = site.nodes[0].log.read_text()
    expect(rf'Preparing to rebalance group "{MEMBERS}" .*: member ".*" joined', log)
    expect(r'Aborting the transaction of "0\\nx{253}"\.\.\. .* timed out after 1 ms', log)


def consumers_start_with_a_paused_follower(site):
    with site.follower_paused():
        for group in (ON_THREE, ON_TWO, TRANSACTIONAL):
            site.consumers_start(group, "assign")


def reads_answer_from_committed_state(site):
    site.succeed("OffsetCommit", 7, GroupId="c", Topics=offsets(TOPIC, 1))
    producer, partitions = site.producer("waiting"), ["__consumer_offsets-1", "__transaction_state-0"]
    with site.follower_paused(), site.connect() as first, site.connect() as second:
        before = list(map(site.log_bytes, partitions))
        first.send("OffsetCommit", 7, {"GroupId": "c", "Topics": offsets(TOPIC, 2)})
        second.send("AddOffsetsToTxn", 3, {"GroupId": "c", **producer})
        until("both are appended", lambda: all(site.log_bytes(name) > size for name, size in zip(partitions, before)))
        expect("'GroupId': 'c'", str(site.call("ListGroups", 4)))
        same(site.call("DescribeGroups", 5, Groups=["c"])["Groups"][0]["GroupState"], "Empty")
        same(site.offset("c", TOPIC, stable=False), 1)
        same(site.transactions()["waiting"], "Empty")
        same(site.call("DescribeTransactions", 0, TransactionalIds=["waiting"])["TransactionStates"][0]["TransactionState"], "Empty")
    same(site.offset("c", TOPIC, stable=True), 2)
    until("the transaction is visible", lambda: site.transactions()["waiting"] == "Ongoing")
    site.succeed("EndTxn", 3, Committed=False, **producer)
    until("the transaction is complete", lambda: site.transactions()["waiting"] == "CompleteAbort")


def consumers_start_with_a_stopped_follower(site):
    # With an offset from a transaction, this group is only served if the controller confirms its coordinator.
    site.succeed("EndTxn", 3, Committed=True, **site.send_offset("on two", "e", TOPIC, COMMITTED))
    same(site.offset("e", TOPIC, stable=True), COMMITTED)
    site.nodes[1].stop()
    until("the follower has left", lambda: site.in_sync(1) == 1)
    site.consumers_start("e", "assign")
    site.consumers_start(MEMBERS, "subscribe")
    site.kcat_starts()


def consumers_start_without_a_quorum(site):
    site.nodes[2].kill()
    site.consumers_start(ON_THREE, "assign")


def consumers_of_transactions_wait_for_a_witness(site):
    with contextlib.ExitStack() as stack:
        kinds = [("assign", site.program), ("reassign", site.program), ("assign", site.java)]
        consumers = [stack.enter_context(site.consumer(TRANSACTIONAL, mode, command)) for mode, command in kinds if command]
        time.sleep(3)
        same({consumer.poll() for consumer in consumers}, {None})
        site.nodes[1].start()


def options(parser):
    add_option.binary(parser)
    parser.add_argument("--java", action="store_true", help="Kafka's own consumer, too")


def run(arguments):
    software.need("kcat")
    java = software.java("FirstOffset.java", *software.KAFKA_COORDINATES)() if arguments.java else None
    counts = []

    def run_on_cluster(settings, steps):
        with isolated("the cluster", counts), Cluster(tempfile.mkdtemp(prefix="ottla-coordinators-"), arguments.binary, settings=settings) as cluster:
            counts.append(run_steps(steps, Site(cluster.start(), java)))

    run_on_cluster(SETTINGS, [
        librdkafka_commits_an_offset_in_a_transaction, a_deleted_topic_takes_pending_offsets_along, transactions_time_out_with_small_batches,
        rebalances_and_timeouts_are_logged, consumers_start_with_a_paused_follower, reads_answer_from_committed_state,
        consumers_start_with_a_stopped_follower, consumers_start_without_a_quorum, consumers_of_transactions_wait_for_a_witness])
    run_on_cluster(SETTINGS + UNUSUAL_SETTINGS, [
        offsets_are_committed_without_verification, consumers_start_after_idle_connections_were_closed])
    return total(counts)
