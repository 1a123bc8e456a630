"""The columns of the matrix for consumer, share and streams groups: one broker, and the operations that each client runs against it.

A client's program only keeps members. It reads one command per line, with tabs between the fields, and answers each with one line:
`ok TAB words`, `error TAB the library's error` or `skip TAB what the library lacks`.

    join NAME PROTOCOL ADDRESS GROUP TOPIC PATTERN INSTANCE ASSIGNOR    classic, consumer, share or streams; empty fields are not set
    poll NAME                   waits briefly; the records as TOPIC:PARTITION:OFFSET:DELIVERY_COUNT, or the counts of streams as KEY:COUNT
    assignment NAME             TOPIC:PARTITION for each partition, or TASK:active and TASK:standby
    commit NAME                 commits the offsets of what was polled
    acknowledge NAME TYPE...    accept, release, reject or renew for each record of the last poll, and waits for the response
    close NAME"""

import itertools
import os
import re
import signal
import subprocess
import threading
import time
from functools import partial

from rig import software, wire
from rig.broker import Broker
from rig.messages import Client, Messages
from rig.security_columns import Failed, Lacking
from rig.steps import until

SECONDS = 90
GROUP = 32
LEFT_FOR_A_WHILE = -2


class GroupBroker(Broker):
    """Members learn of changes with their heartbeats, so these are frequent."""

    def __init__(self, directory, kafka, binary, settings):
        self.messages = Messages(software.jars(*software.KAFKA_COORDINATES))
        super().__init__(directory, kafka, binary, settings=[
            *settings,
            *(f"group.{kind}.{bound}heartbeat.interval.ms=200" for kind in ("consumer", "share", "streams") for bound in ("", "min.")),
            "group.streams.initial.rebalance.delay.ms=0",
            "offsets.topic.num.partitions=3",
            "share.coordinator.state.topic.num.partitions=3",
            "auto.create.topics.enable=false"])

    def call(self, api, version, **values):
        client = Client(self.messages, self.address, timeout=SECONDS)
        try:
            return client.call(api, version, **values)
        finally:
            client.close()

    def set_up(self):
        until("a group coordinator", lambda: not self.call("FindCoordinator", 3, Key="any")["ErrorCode"])

    def produce(self, topic, partitions, count, key=None):
        connection = wire.Connection(self.address)
        connection.call(wire.produce(topic, {partition: wire.batch([b"v"] * count, key) for partition in range(partitions)}))
        connection.close()

    def configure(self, group, key, value):
        resources = [{"ResourceType": GROUP, "ResourceName": group, "ConfigurationKeys": [key], "Configs": [{"Name": key, "Value": value}]}]
        response = self.call("IncrementalAlterConfigs", 1, Resources=resources)["Responses"][0]
        if response["ErrorCode"]:
            raise Failed(f"{key} was refused: {response['ErrorMessage']}")
        until(f"{key} is set", lambda: value in [each["Value"] for each in self.call("DescribeConfigs", 4, Resources=resources)["Results"][0]["Configs"]])


class Program:
    """The program of a row. It starts once for all operations, and again after one that has failed."""

    def __init__(self, row, command, broker):
        self.row, self.command, self.broker = row, command, broker
        self.process = None

    def ask(self, *fields):
        """Returns the words of the answer."""
        if self.process is None:
            with open(self.broker.directory / f"{self.row}.log", "ab") as errors:
                self.process = subprocess.Popen(list(map(str, self.command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors,
                                                text=True, start_new_session=True, cwd=self.broker.directory)
        deadline = threading.Timer(SECONDS, os.killpg, [self.process.pid, signal.SIGKILL])
        deadline.start()
        try:
            print(*fields, sep="\t", file=self.process.stdin, flush=True)
            kind, _, text = self.process.stdout.readline().rstrip("\n").partition("\t")
        finally:
            deadline.cancel()
        if kind != "ok":
            raise {"skip": Lacking, "error": Refused}.get(kind, Failed)(text or f"the program has ended, or has not done '{fields[0]}' within {SECONDS} s")
        return text.split()

    def close(self):
        if self.process is not None:
            if self.process.poll() is None:
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.communicate()
            self.process = None


class Refused(Failed):
    """The library has returned an error."""


class Group:
    """The group of one operation, and its members. Its topic has the same name."""

    def __init__(self, program, name):
        self.program, self.broker, self.name = program, program.broker, name
        self.members, self.numbers, self.records = [], itertools.count(), []

    def create_topic(self, partitions, records=0, suffix=""):
        wire.create_topic(self.broker.address, self.name + suffix, partitions)
        if records:
            self.broker.produce(self.name + suffix, partitions, records)

    def join(self, protocol, pattern="", instance="", assignor=""):
        member = f"{self.name}-{next(self.numbers)}"
        self.program.ask("join", member, protocol, self.broker.address, self.name, "" if pattern else self.name, pattern, instance, assignor)
        self.members.append(member)
        return member

    def close(self, *members):
        for member in members:
            self.members.remove(member)
            self.program.ask("close", member)

    def poll(self, member):
        records = [word.removeprefix(self.name).removeprefix(":") for word in self.program.ask("poll", member)]
        self.records += records
        return records

    def assignment(self, member):
        return {word.removeprefix(f"{self.name}:") for word in self.program.ask("assignment", member)}

    def wait(self, what, holds, poll=None):
        """Lets the members poll until a function returns something true, and returns that."""
        deadline = time.monotonic() + SECONDS
        while not (found := holds()):
            if time.monotonic() > deadline:
                raise Failed(f"not within {SECONDS} s: {what}; records: {self.records}")
            for member in self.members:
                (poll or self.poll)(member)
            if not self.members:
                time.sleep(0.05)
        return found

    def read(self, count, poll=None):
        """The next records."""
        self.wait(f"{count} records", lambda: len(self.records) >= count, poll)
        records, self.records = self.records, []
        return " ".join(sorted(records))

    def balanced(self, each):
        """Waits until all members have so many partitions or tasks, and none of another member; returns them."""
        def assignments():
            found = [self.assignment(member) for member in self.members]
            return all(len(one) == each for one in found) and len(set().union(*found)) == each * len(found) and found
        return self.wait(f"each member has {each}", assignments)

    def describe(self, api, state=None, holds=lambda _: True):
        """Waits until the group has this state, and returns its description."""
        def described():
            found = self.broker.call(api, 1, GroupIds=[self.name])["Groups"][0]
            return state in (None, found["GroupState"]) and holds(found) and found
        return self.wait(f"the group is as expected, and {state}", described)

    def type(self):
        return next(each["GroupType"] for each in self.broker.call("ListGroups", 5)["Groups"] if each["GroupId"] == self.name)

    def committed(self):
        topics = self.broker.call("OffsetFetch", 8, Groups=[{"GroupId": self.name, "Topics": None}])["Groups"][0]["Topics"]
        return sorted(each["CommittedOffset"] for topic in topics for each in topic["Partitions"])

    def wait_until_processed(self, poll):
        """Waits until a share group has no lag. Its stored start offset follows only with the next acknowledgement."""
        def lags():
            topics = self.broker.call("DescribeShareGroupOffsets", 1, Groups=[{"GroupId": self.name, "Topics": None}])["Groups"][0]["Topics"]
            return [each["Lag"] for topic in topics for each in topic["Partitions"]]
        self.wait("no lag", lambda: lags() == [0], poll)

    def refusal(self, *arguments, **options):
        """The error that a member gets when it joins."""
        try:
            self.join(*arguments, **options)
            self.wait("an error", lambda: False)
        except Refused as refused:
            # Member ids are random.
            return re.sub(r"(?<=Static member )\S+|(?<=owned by )\S+", "ID", str(refused).replace(self.name, "G"))


def consumer_consume(group):
    """A member commits, and the next one continues there."""
    group.create_topic(2, 2)
    member = group.join("consumer")
    first = group.read(4)
    group.program.ask("commit", member)
    assignor = group.describe("ConsumerGroupDescribe", "Stable")["AssignorName"]
    group.close(member)
    group.describe("ConsumerGroupDescribe", "Empty")
    committed = group.committed()
    group.broker.produce(group.name, 2, 1)
    group.join("consumer")
    return f"{group.type()} group with {assignor}: {first}, committed {committed}, then {group.read(2)}"


def consumer_rebalance(assignor, group):
    group.create_topic(4)
    first = group.join("consumer", assignor=assignor)
    group.balanced(4)
    group.join("consumer", assignor=assignor)
    halves = sorted(map(sorted, group.balanced(2)))
    name = group.describe("ConsumerGroupDescribe", "Stable")["AssignorName"]
    group.close(first)
    group.balanced(4)
    return f"{name}: 4, {halves if assignor else '2 and 2'}, 4"


def consumer_pattern(group):
    for suffix in (".a1", ".a2", ".b1"):
        group.create_topic(1, 1, suffix)
    group.join("consumer", pattern=rf"^{re.escape(group.name)}\.a\d$")
    records = group.read(2)
    member = group.describe("ConsumerGroupDescribe", "Stable")["Members"][0]
    return f"{records}; {len(member['Assignment']['TopicPartitions'])} topics, by {'the broker' if member['SubscribedTopicRegex'] else 'the client'}"


def consumer_static(group):
    """A member returns to its partitions, which the other one does not get meanwhile."""
    group.create_topic(4)
    group.join("consumer", instance="one")
    leaving = group.join("consumer", instance="two")
    before = group.balanced(2)
    group.close(leaving)
    group.describe("ConsumerGroupDescribe", holds=lambda found: LEFT_FOR_A_WHILE in [each["MemberEpoch"] for each in found["Members"]])
    group.join("consumer", instance="two")
    return "the same partitions" if group.balanced(2) == before else "other partitions"


def consumer_instance_in_use(group):
    group.create_topic(1)
    group.join("consumer", instance="one")
    group.balanced(1)
    return group.refusal("consumer", instance="one")


def consumer_refused(options, group):
    group.create_topic(1)
    return group.refusal("consumer", **options)


def consumer_migration(group):
    """A live group changes its protocol, and back."""
    group.create_topic(4)
    group.join("classic")
    group.balanced(4)
    types = [group.type()]
    newer = group.join("consumer")
    group.balanced(2)
    members = group.describe("ConsumerGroupDescribe", "Stable")["Members"]
    types.append(group.type())
    group.close(newer)
    group.balanced(4)
    return f"{', '.join([*types, group.type()])}; member types {sorted(each['MemberType'] for each in members)}"


def acknowledging(group, choose=lambda offset: "accept"):
    """A function that polls, and acknowledges each record as `choose` says."""
    def poll(member):
        if records := group.poll(member):
            group.program.ask("acknowledge", member, *(choose(int(record.split(":")[1])) for record in records))
    return poll


def share_consume(group):
    """Two members share one partition."""
    group.create_topic(1, 3)
    group.broker.configure(group.name, "share.auto.offset.reset", "earliest")
    poll = acknowledging(group)
    group.join("share")
    group.join("share")
    first = group.read(3, poll)
    group.broker.produce(group.name, 1, 2)
    second = group.read(2, poll)
    group.wait_until_processed(poll)
    described = group.describe("ShareGroupDescribe", "Stable", lambda found: [len(each["Assignment"]["TopicPartitions"]) for each in found["Members"]] == [1, 1])
    group.close(*group.members)
    group.describe("ShareGroupDescribe", "Empty")
    return f"{group.type()} group with {described['AssignorName']}: {first}, then {second}"


def share_release(group):
    """A released record comes again up to the limit of deliveries; accepted and rejected ones do not."""
    group.create_topic(1, 3)
    group.broker.configure(group.name, "share.auto.offset.reset", "earliest")
    poll = acknowledging(group, ["accept", "release", "reject"].__getitem__)
    group.join("share")
    group.wait_until_processed(poll)
    return group.read(0)


def share_renew(group):
    group.create_topic(1, 1)
    group.broker.configure(group.name, "share.auto.offset.reset", "earliest")
    member = group.join("share")
    records = group.read(1, acknowledging(group, lambda _: "renew"))
    # The Java client returns a renewed record again; others keep it.
    group.program.ask("acknowledge", member, "accept")
    group.wait_until_processed(acknowledging(group))
    return records


def share_leave(group):
    """Another member gets what one has left without acknowledgement."""
    group.create_topic(1, 1)
    group.broker.configure(group.name, "share.auto.offset.reset", "earliest")
    member = group.join("share")
    first = group.read(1)
    group.close(member)
    group.join("share")
    # A client that fetches ahead may have acquired it once more before it left.
    return f"{first}, then {group.read(1, acknowledging(group)).rpartition(':')[0]}"


def share_other_type(group):
    group.create_topic(1)
    group.join("consumer")
    group.balanced(1)
    return group.refusal("share")


def streams_count(group):
    """The broker creates the internal topics of a topology that repartitions and counts."""
    group.create_topic(2)
    group.broker.produce(group.name, 2, 2, b"word")
    group.join("streams")
    counts = group.read(4)
    group.wait("offsets are committed", lambda: sum(group.committed()) == 8)
    internal = [each for each in group.broker.call("Metadata", 12, Topics=None)["Topics"] if each["Name"].startswith(f"{group.name}-")]
    topics = []
    for topic in sorted(internal, key=lambda each: each["Name"]):
        settings = group.broker.call("DescribeConfigs", 4, Resources=[{"ResourceType": 2, "ResourceName": topic["Name"], "ConfigurationKeys": None}])
        own = sorted(f"{each['Name']}={each['Value']}" for each in settings["Results"][0]["Configs"] if each["ConfigSource"] == 1)
        topics.append(f"{topic['Name'].removeprefix(group.name)} with {len(topic['Partitions'])} partitions and {' '.join(own)}")
    return f"{group.type()} group: {counts}; {'; '.join(topics)}"


def streams_rebalance(group):
    """Two instances share the tasks, each with a standby of the other's store. One takes over and counts on."""
    group.create_topic(2)
    group.broker.configure(group.name, "streams.num.standby.replicas", "1")
    group.broker.produce(group.name, 1, 1, b"word")
    first = group.join("streams")
    group.read(1)
    group.wait("offsets are committed", lambda: sum(group.committed()) == 2)
    group.join("streams")
    tasks = sorted(set().union(*group.balanced(3)))
    group.close(first)
    group.wait("all tasks are active", lambda: sum(task.endswith("active") for task in group.assignment(group.members[0])) == 4)
    group.broker.produce(group.name, 1, 1, b"word")
    return f"{' '.join(tasks)}; then {group.read(1)}"


OPERATIONS = {
    "consumer-consume": consumer_consume,
    "consumer-uniform": partial(consumer_rebalance, ""),
    "consumer-range": partial(consumer_rebalance, "range"),
    "consumer-pattern": consumer_pattern,
    "consumer-static": consumer_static,
    "consumer-migration": consumer_migration,
    "consumer-instance-in-use": consumer_instance_in_use,
    "consumer-invalid-pattern": partial(consumer_refused, {"pattern": "^(unclosed"}),
    "consumer-unknown-assignor": partial(consumer_refused, {"assignor": "unknown"}),
    "share-consume": share_consume,
    "share-release": share_release,
    "share-renew": share_renew,
    "share-leave": share_leave,
    "share-other-type": share_other_type,
    "streams-count": streams_count,
    "streams-rebalance": streams_rebalance,
}

# What a client cannot do with Kafka either, where its program cannot tell from the command.
IMPOSSIBLE = {
    **{(row, "consumer-invalid-pattern"): "it refuses the pattern itself"
       for row in ("confluent-kafka", "confluent-kafka-javascript", "franz-go", "rdkafka", "java-3.9.2")},
    ("platformatic", "consumer-static"): "it leaves for good when it closes",
    ("platformatic", "consumer-migration"): "its classic member fails with ILLEGAL_GENERATION",
    ("franz-go", "consumer-static"): "it does not tell the broker when it closes",
    ("franz-go", "share-other-type"): "it tries again without end",
}


def run_row(row, command, broker, protocols):
    """Runs the operations of these protocols; returns {operation: (status, detail)}."""
    program, seen = Program(row, command, broker), {}
    try:
        for operation in (each for each in OPERATIONS if each.partition("-")[0] in protocols):
            group = Group(program, f"{row}.{operation}")
            try:
                if (row, operation) in IMPOSSIBLE:
                    raise Lacking(IMPOSSIBLE[row, operation])
                seen[operation] = "ok", OPERATIONS[operation](group)
            except Lacking as lacking:
                seen[operation] = "skip", str(lacking)
            except Exception as error:  # noqa: BLE001 (the other operations must still run)
                seen[operation] = "FAIL", str(error) if isinstance(error, Failed | OSError | RuntimeError) else repr(error)
                program.close()
                continue
            try:
                group.close(*group.members)
            except (Failed, OSError):
                # A member that was refused may return its error again.
                program.close()
    finally:
        program.close()
    return seen
