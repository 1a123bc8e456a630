"""Random sequences of requests about consumer groups (KIP-848).

The range assignor leaves no choice, so with it all answers must be equal, also in the middle of a rebalance. With the uniform assignor and
with patterns, only the state after a rebalance is compared."""

import struct

from differential.groups import CLASSIC, LONG_MS, MAIN, MEMBERS, Groups, epoch, given, joining, topic_id
from rig.wire import array, text

SUBSCRIPTIONS = [["~t1"], ["~t1"], ["~t0", "~t1"], ["~t0", "~t1"], ["~t0"], ["~t1", "~t2"], ["~no.such"], [], ["a b", "~t1", "~t1"]]
# With the topics that each matches.
PATTERNS = {"~t[01]": ["~t0", "~t1"], r"^~t\d$": ["~t0", "~t1"], r"\Q~t\E0": ["~t0"], r"~\pL1": ["~t1"], "(?i)~T1|none": ["~t1"], "t0": [], "(?P<n>~t)0": ["~t0"]}
INVALID_PATTERNS = ["(", "[", "*", "a**", "a{2,1}", "a{1001}", "(?=a)", r"(a)\1", "[z-a]", "\\", r"\p{None}", "(?P<n>a)(?P<n>b)"]
MISTAKES = [
    {"GroupId": ""}, {"GroupId": " "}, {"MemberId": " "}, {"MemberEpoch": -3}, {"MemberEpoch": -2}, {"MemberEpoch": 1000}, {"InstanceId": ""},
    {"RackId": ""}, {"ServerAssignor": "none"}, {"ServerAssignor": ""}, {"RebalanceTimeoutMs": -1}, {"SubscribedTopicNames": None},
    {"TopicPartitions": None}, {"TopicPartitions": [{"TopicId": topic_id("~t1"), "Partitions": [0, 1, 2, 99]}]},
    {"TopicPartitions": [{"TopicId": {"uuid": 99}, "Partitions": [0]}]}, {"MemberId": "m3", "InstanceId": None}]


class ConsumerGroups(Groups):
    kind = "consumer"

    def actions(self):
        return {self.join: 10, self.beat: 30, self.leave: 4, self.describe: 10, self.change_topic: 2, self.commit_in_transaction: 2, self.invalid_pattern: 2}

    def begin(self):
        self.instances = {member: self.dice.choice([None, None, f"i{number % 2}"]) for number, member in enumerate(MEMBERS)}
        self.pattern()
        self.uniform()
        self.migration()
        self.join()
        self.join()

    def end(self):
        for member in MEMBERS:
            self.heartbeat(member, MemberEpoch=epoch(member), TopicPartitions=given(f"TopicPartitions {MAIN} {member}", []))
        self.describe()
        self.add("OffsetFetch", versions=[8, 9], Groups=[{"GroupId": MAIN, "Topics": None}])
        # A classic group that has only offsets is taken over.
        self.heartbeat("m0", CLASSIC, **joining(self.kind))
        self.add("OffsetFetch", versions=[8, 9], Groups=[{"GroupId": CLASSIC, "Topics": None}])

    def mistake(self):
        return self.dice.choice(MISTAKES) if self.dice.random() < 0.2 else {}

    def join(self):
        member = self.dice.choice(MEMBERS)
        if self.instances[member]:
            # Otherwise Kafka refuses a static member because it holds its instance id itself.
            self.heartbeat(member, MemberEpoch=-2, InstanceId=self.instances[member])
        self.heartbeat(member, **{**joining(self.kind), "SubscribedTopicNames": self.dice.choice(SUBSCRIPTIONS), "InstanceId": self.instances[member],
                                  "RackId": self.dice.choice([None, "r"]), **self.mistake()})

    def beat(self):
        member = self.member()
        owned = given(f"TopicPartitions {MAIN} {member}", [])
        body = {"MemberEpoch": epoch(member, plus=self.dice.choice([0] * 8 + [-1, 1])), "TopicPartitions": self.dice.choice([owned, owned, owned, None, []]),
                "InstanceId": self.dice.choice([None, self.instances[member]] * 6 + ["i0", "i1"]), "ServerAssignor": "range"}
        if self.dice.random() < 0.2:
            body |= {"SubscribedTopicNames": self.dice.choice(SUBSCRIPTIONS), "RebalanceTimeoutMs": self.dice.choice([-1, LONG_MS])}
        self.heartbeat(member, **body | self.mistake())

    def leave(self):
        member = self.member()
        instance = self.instances[member]
        if instance and self.dice.random() < 0.3:
            self.add("LeaveGroup", versions=[3, 4, 5], GroupId=MAIN, Members=[{"MemberId": "", "GroupInstanceId": instance}])
        else:
            self.heartbeat(member, MemberEpoch=self.dice.choice([-1, -2 if instance else -1]), InstanceId=instance)

    def commit_in_transaction(self):
        member, member_epoch = self.committer()
        producer = {"TransactionalId": "~x", "ProducerId": given("producer x", 7), "ProducerEpoch": given("epoch x", 0)}
        self.add("InitProducerId", TransactionalId="~x", TransactionTimeoutMs=600_000)["remember"] = {"producer x": "ProducerId", "epoch x": "ProducerEpoch"}
        self.add("AddOffsetsToTxn", **producer, GroupId=MAIN)
        self.add("TxnOffsetCommit", **producer, GroupId=MAIN, MemberId=member, GenerationIdOrMemberEpoch=member_epoch, Topics=self.offsets())
        self.add("EndTxn", versions=[3, 4], **producer, Committed=True)

    def invalid_pattern(self):
        self.heartbeat("m0", "~invalid", [1], **joining(self.kind), SubscribedTopicRegex=self.dice.choice(INVALID_PATTERNS))

    def pattern(self):
        """One pattern, before topics change: Kafka looks again after ten seconds at the earliest."""
        pattern = self.dice.choice(sorted(PATTERNS))
        for member in MEMBERS[:2]:
            self.heartbeat(member, "~pattern", [1], **{**joining(self.kind), "SubscribedTopicNames": []}, SubscribedTopicRegex=pattern)["vague"] = True
            self.settle("~pattern", matching=PATTERNS[pattern])

    def uniform(self):
        group, topics = "~uniform", self.dice.choice(SUBSCRIPTIONS[:4])
        for member in MEMBERS:
            body = {**joining(self.kind), "SubscribedTopicNames": self.dice.choice([topics, topics, ["~t1"]]), "ServerAssignor": None}
            self.heartbeat(member, group, **body)["vague"] = True
            self.settle(group)
        self.heartbeat(self.dice.choice(MEMBERS), group, MemberEpoch=-1)
        self.settle(group)

    def migration(self):
        """A classic member, whose group a newer one converts, and leaves again. Each has a topic of its own."""
        group = "~mixed"
        member = {"GroupId": group, "MemberId": given("classic member", ""), "GenerationId": given("classic generation", -1)}
        version = struct.pack(">h", self.dice.choice([0, 1]))
        subscription = version + array([text("TOPIC")]) + struct.pack(">ii", -1, 0)
        assignment = version + array([text("TOPIC") + array([struct.pack(">i", 0)])]) + struct.pack(">i", -1)

        def rejoin():
            self.add("JoinGroup", versions=[5, 7, 9], **member, SessionTimeoutMs=LONG_MS, RebalanceTimeoutMs=LONG_MS, ProtocolType="consumer",
                     Protocols=[{"Name": "range", "Metadata": {"hex": subscription.hex(), "topic": "~t0"}}]).update(
                at_once=True, remember={"classic member": "MemberId", "classic generation": "GenerationId"})

        def sync():
            self.add("SyncGroup", **member, ProtocolType="consumer", ProtocolName="range",
                     Assignments=[{"MemberId": member["MemberId"], "Assignment": {"hex": assignment.hex(), "topic": "~t0"}}])["at_once"] = True
            self.add("Heartbeat", **member)

        # The first request only gets a member id.
        rejoin()
        rejoin()
        sync()
        self.heartbeat("m0", group, **joining(self.kind, "~t1"))
        self.describe(group)
        self.add("Heartbeat", **member)
        rejoin()
        sync()
        self.commit(group, member["MemberId"], member["GenerationId"])
        self.describe(group)
        self.heartbeat("m0", group, MemberEpoch=-1)
        self.add("DescribeGroups", Groups=[group])
        self.add("Heartbeat", **member)
        self.add("LeaveGroup", **member, Members=[{"MemberId": member["MemberId"]}])
