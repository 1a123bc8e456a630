"""Random sequences of requests about streams groups (KIP-1071). The topics ~t2 and ~t3 are the internal ones."""

from differential.groups import MAIN, MEMBERS, UNKNOWN, Groups, epoch, given, joining
from differential.settling import TASKS


def subtopology(name="0", **fields):
    return {"SubtopologyId": name, "SourceTopics": ["~t1"], **fields}


def internal(name, partitions=0, **settings):
    return [{"Name": name, "Partitions": partitions, "TopicConfigs": [{"Key": key.replace("_", "."), "Value": value} for key, value in settings.items()]}]


STORE = internal("~t2", cleanup_policy="compact")
TOPOLOGIES = [
    [subtopology()],
    [subtopology(StateChangelogTopics=STORE)],
    [subtopology(StateChangelogTopics=STORE), subtopology("1", SourceTopics=["~t0"])],
    *([subtopology(RepartitionSinkTopics=["~t3"]), subtopology("1", SourceTopics=[], RepartitionSourceTopics=internal("~t3", count), StateChangelogTopics=STORE)]
      for count in (0, 2)),
    [subtopology(SourceTopics=["~t0"], RepartitionSinkTopics=["~t3"]),
     subtopology("1", RepartitionSourceTopics=internal("~t3"), CopartitionGroups=[{"SourceTopics": [0], "RepartitionSourceTopics": [0]}])],
]
# Valid, but the group does not get ready.
UNREADY_TOPOLOGIES = [
    [subtopology(SourceTopics=["~t1", "~no.such"])],
    [subtopology(SourceTopics=["~t0", "~t1"], CopartitionGroups=[{"SourceTopics": [0, 1]}])],
    [subtopology(StateChangelogTopics=internal("~t0"))],
]
INVALID_TOPOLOGIES = [
    [subtopology(SourceTopics=["__consumer_offsets"])], [subtopology(SourceTopics=["a b"])], [subtopology(RepartitionSinkTopics=[".."])],
    [subtopology(StateChangelogTopics=internal("__transaction_state"))], [subtopology(StateChangelogTopics=internal("~t2", 3))],
    [subtopology(SourceTopicRegex=["~t.*"])], [subtopology(SourceTopics=[])],
    [subtopology(SourceTopics=[], RepartitionSourceTopics=internal("~t3"))],
    [subtopology(SourceTopics=[], RepartitionSourceTopics=internal("~t3"), RepartitionSinkTopics=["~t3"])],
]
# Kafka fails with an exception inside, which ends the comparison of a sequence.
FAILING_TOPOLOGIES = [[subtopology(CopartitionGroups=[{"SourceTopics": [5]}])], [subtopology(), subtopology()]]
MISTAKES = [
    {"GroupId": ""}, {"MemberId": ""}, {"MemberId": "m3"}, {"MemberEpoch": -3}, {"MemberEpoch": -2}, {"MemberEpoch": 1000}, {"InstanceId": ""}, {"RackId": ""},
    {"RebalanceTimeoutMs": -1}, {"Topology": None}, {"ActiveTasks": None}, {"StandbyTasks": None},
    {"Topology": {"Epoch": 1, "Subtopologies": TOPOLOGIES[0]}}, {"Topology": {"Subtopologies": [subtopology("other")]}},
    {"ActiveTasks": [{"SubtopologyId": "none", "Partitions": [0]}]}, {"ActiveTasks": [{"SubtopologyId": "0", "Partitions": [99]}]}]


class StreamsGroups(Groups):
    kind = "streams"

    def sequence(self, length, restart=None, absence=False):
        super().sequence(length, restart, absence)
        self.invalid_topology(FAILING_TOPOLOGIES)
        return self.steps

    def actions(self):
        return {self.join: 10, self.beat: 12, self.leave: 3, self.describe: 3, self.invalid_topology: 5, self.update_description: 2}

    def begin(self):
        self.topology = self.dice.choice(TOPOLOGIES + UNREADY_TOPOLOGIES)
        # Kafka fails with an exception inside when members have endpoints and the group is not ready, as after more partitions.
        self.endpoint = self.dice.choice([None, {"Host": "host", "Port": 80}]) if self.topology in TOPOLOGIES else None
        self.configure(MAIN, {"streams.num.standby.replicas": self.dice.choice("0112")})
        self.join()
        self.add("DescribeConfigs", Resources=[{"ResourceType": 2, "ResourceName": "~t2", "ConfigurationKeys": ["cleanup.policy"]}])

    def end(self):
        if not self.endpoint:
            self.add("CreatePartitions", Topics=[{"Name": "~t1", "Count": 4, "Assignments": None}], TimeoutMs=30_000)
            self.steps.append({"settle": "metadata"})
        self.settle()

    def send(self, member, body):
        self.heartbeat(member, **body | (self.dice.choice(MISTAKES) if self.dice.random() < 0.3 else {}))
        self.settle()

    def join(self):
        number = self.dice.randrange(len(MEMBERS))
        self.send(MEMBERS[number], {
            **joining(self.kind), "Topology": {"Subtopologies": self.topology}, "ProcessId": f"p{number}", "RackId": self.dice.choice([None, "r"]),
            "UserEndpoint": self.endpoint, "ClientTags": self.dice.choice([None, [{"Key": "zone", "Value": "a"}]])})

    def beat(self):
        member = self.member()
        tasks = {name: given(f"{name} {MAIN} {member}", []) for name in TASKS} if self.dice.random() < 0.7 else {}
        self.send(member, {"MemberEpoch": epoch(member, plus=self.dice.choice([0] * 5 + [1])), "ShutdownApplication": self.dice.random() < 0.1, **tasks})

    def leave(self):
        self.send(self.dice.choice(MEMBERS), {"MemberEpoch": -1})

    def invalid_topology(self, among=INVALID_TOPOLOGIES):
        group = f"~invalid{len(self.steps)}"
        self.heartbeat("m0", group, **{**joining(self.kind), "Topology": {"Subtopologies": self.dice.choice(among)}})

    def update_description(self):
        self.add("StreamsGroupTopologyDescriptionUpdate", GroupId=self.dice.choice([MAIN, MAIN, UNKNOWN, ""]), MemberId=self.dice.choice(["m0", "nobody", ""]))
