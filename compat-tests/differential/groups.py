"""What the random sequences about consumer, share and streams groups have in common: settings, topics, and the older APIs for groups.

Steps can have these besides those of generate.py:

    {settle: "metadata"}, {settle: "share coordinators"}, {settle: KIND, group, matching}    see settling.py
    `vague`: epochs and assignments in the answer may differ. `until`: {path: value} that the request is repeated for.
    `at_once`: this JoinGroup or SyncGroup waits for nobody. `expects`: see `settling.catch_up`.
    `goes_on`: an accepted difference does not end the sequence."""

from differential.generate import Generator
from differential.settling import APIS, GROUP

TOPICS = {"~t0": 1, "~t1": 3}
MAIN, CLASSIC, UNKNOWN = "~g0", "~g1", "~g2"
# Groups of the other kinds, each with a member.
OTHERS = {"consumer": "~consumer", "share": "~share", "streams": "~streams"}
MEMBERS = ["m0", "m1", "m2"]
# No sequence takes as long, also on a loaded machine.
LONG_MS = 1_800_000
BROKER_SETTINGS = [
    *(f"group.{kind}.{setting}" for kind in APIS for setting in (
        f"session.timeout.ms={LONG_MS}", f"max.session.timeout.ms={LONG_MS}", "min.session.timeout.ms=1000", "min.heartbeat.interval.ms=100",
        "assignment.interval.ms=0", "assignor.offload.enable=false", "max.size=3")),
    f"group.share.record.lock.duration.ms={LONG_MS}", f"group.share.max.record.lock.duration.ms={LONG_MS}", "group.share.min.record.lock.duration.ms=1000",
    "group.streams.initial.rebalance.delay.ms=0", "share.coordinator.state.topic.num.partitions=3"]

MILLISECONDS, SWITCH = ["0", "100", "6000", "50000", "2000000", "-1", "x"], ["true", "FALSE", "yes"]
SETTINGS = {
    **{f"{kind}.{key}": MILLISECONDS for kind in APIS for key in ("session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms")},
    **{f"{kind}.assignor.offload.enable": ["true", "false", "yes"] for kind in APIS},
    **dict.fromkeys(("share.record.lock.duration.ms", "streams.initial.rebalance.delay.ms", "streams.task.offset.interval.ms"), MILLISECONDS),
    **dict.fromkeys(("share.delivery.count.limit", "streams.num.standby.replicas", "streams.num.warmup.replicas"), ("-1", "0", "1", "2", "10", "11", "21")),
    **dict.fromkeys(("share.renew.acknowledge.enable", "errors.deadletterqueue.copy.record.enable"), SWITCH),
    "share.partition.max.record.locks": ["99", "100", "4000", "4001"], "share.isolation.level": ["read_committed", "READ_COMMITTED", "none"],
    "share.auto.offset.reset": ["earliest", "LATEST", "none", "by_duration:PT1H", "by_duration:-PT1H", "by_duration", "by_duration:1h"],
    "streams.acceptable.recovery.lag": ["0", "-1", "10000000000"], "streams.assignor.name": ["sticky", "none", ""],
    "streams.rack.aware.assignment.tags": ["", "zone", "zone,rack", "zone,zone"], "errors.deadletterqueue.topic.name": ["", "dlq.letters", "__letters"],
    "no.such.key": ["1"],
}


def given(name, otherwise):
    return {"given": name, "else": otherwise}


def topic_id(topic):
    return given(f"id {topic}", {"uuid": 99})


def epoch(member, group=MAIN, plus=0):
    return {**given(f"epoch {group} {member}", 1000), "plus": plus}


def joining(kind, topic="~t0"):
    """The fields with which a member joins a group of this kind."""
    return {"MemberEpoch": 0, **{
        "consumer": {"RebalanceTimeoutMs": LONG_MS, "SubscribedTopicNames": [topic], "TopicPartitions": [], "ServerAssignor": "range"},
        "share": {"SubscribedTopicNames": [topic]},
        "streams": {"RebalanceTimeoutMs": LONG_MS, "ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": [], "ProcessId": "p0",
                    "Topology": {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": [topic]}]}}}[kind]}


class Groups(Generator):
    """One sequence about the kind of a subclass, which has `actions`: {function: how often}."""

    kind = ""

    def sequence(self, length, restart=None, absence=False):
        for topic, partitions in TOPICS.items():
            self.add("CreateTopics", Topics=[{"Name": topic, "NumPartitions": partitions, "ReplicationFactor": 1}], TimeoutMs=30_000)
        self.steps += [{"settle": "share coordinators"}, {"settle": "metadata"}]
        for kind, group in OTHERS.items():
            if kind != self.kind:
                self.add(f"{APIS[kind]}Heartbeat", GroupId=group, MemberId="other", **joining(kind))["vague"] = True
                self.settle(group, kind)
        self.commit(CLASSIC, "", -1)
        self.begin()
        actions = {**self.actions(), self.older_api: 10, self.other_kind: 3, self.change_setting: 3}
        end = len(self.steps) + length
        while len(self.steps) < end:
            self.dice.choices([*actions], [*actions.values()])[0]()
        if restart:
            self.steps += [{"restart": restart}, {"settle": "share coordinators"}, {"settle": "metadata"}]
        self.end()
        if absence:
            self.absence()
        self.list_groups()
        return self.steps

    def begin(self):
        """Adds the first steps."""

    def add(self, api, client=0, versions=None, **body):
        """Adds a request with just these fields."""
        versions = versions or self.versions[api]
        self.steps.append({"client": client, "api": api, "version": self.dice.choice([versions[-1], self.dice.choice(versions)]), "body": body})
        return self.steps[-1]

    def heartbeat(self, member, group=MAIN, versions=None, **body):
        step = self.add(f"{APIS[self.kind]}Heartbeat", versions=versions, **{"GroupId": group, "MemberId": member, **body})
        step["vague"] = self.kind != "consumer"
        return step

    def member(self):
        """Mostly one that has tried to join."""
        joined = [step["body"]["MemberId"] for step in self.steps if step.get("body", {}).get("MemberEpoch") == 0 and step["body"]["GroupId"] == MAIN]
        return self.dice.choice([each for each in joined[-4:] if each in MEMBERS] * 5 + MEMBERS)

    def settle(self, group=MAIN, kind=None, matching=()):
        self.steps.append({"settle": kind or self.kind, "group": group, "matching": [*matching]})

    def describe(self, *groups):
        step = self.add(f"{APIS[self.kind]}Describe", GroupIds=[*groups] or [MAIN], IncludeAuthorizedOperations=self.dice.random() < 0.5,
                        IncludeTopologyDescription=self.dice.random() < 0.5)
        step["vague"] = self.kind != "consumer"
        return step

    def configure(self, group, settings):
        self.add("IncrementalAlterConfigs", Resources=[
            {"ResourceType": GROUP, "ResourceName": group, "Configs": [{"Name": key, "Value": value} for key, value in settings.items()]}])
        self.steps.append({"settle": "metadata"})

    def change_setting(self):
        """Of a group without members, which would obey it."""
        key = self.dice.choice(sorted(SETTINGS))
        setting = {"Name": key, "Value": self.dice.choice(SETTINGS[key]), "ConfigOperation": self.dice.choice([0, 0, 0, 0, 1, 2])}
        resource = {"ResourceType": GROUP, "ResourceName": "~settings", "Configs": [setting], "ConfigurationKeys": None}
        self.add(self.dice.choice(["IncrementalAlterConfigs"] * 4 + ["AlterConfigs"]), Resources=[resource])["goes_on"] = True
        self.steps.append({"settle": "metadata"})
        self.add("DescribeConfigs", Resources=[resource], IncludeSynonyms=self.dice.random() < 0.5)

    def change_topic(self):
        topic = self.dice.choice(["~t1", "~t1", "~t2"])
        self.dice.choice([
            lambda: self.add("CreatePartitions", Topics=[{"Name": topic, "Count": self.dice.choice([4, 5]), "Assignments": None}], TimeoutMs=30_000),
            lambda: self.add("CreateTopics", Topics=[{"Name": topic, "NumPartitions": 2, "ReplicationFactor": 1}], TimeoutMs=30_000),
            lambda: self.add("DeleteTopics", versions=[5], TopicNames=[topic], TimeoutMs=30_000)])()
        self.steps.append({"settle": "metadata"})

    def offsets(self):
        topic = self.dice.choice(sorted(TOPICS))
        partition = {"PartitionIndex": self.dice.randrange(TOPICS[topic]), "CommittedOffset": self.dice.randrange(100)}
        return [{"Name": topic, "TopicId": topic_id(topic), "Partitions": [partition], "PartitionIndexes": [partition["PartitionIndex"]]}]

    def commit(self, group, member, member_epoch):
        self.add("OffsetCommit", GroupId=group, MemberId=member, GenerationIdOrMemberEpoch=member_epoch, Topics=self.offsets())

    def committer(self):
        """A member id and an epoch. Whether an earlier epoch is accepted depends on the assignment."""
        member = self.member()
        earlier = [(member, epoch(member, plus=-1)), (member, 1)] if self.kind == "consumer" else []
        return self.dice.choice([*[(member, epoch(member))] * 4, *earlier, (member, epoch(member, plus=1)), (member, -1), ("", -1), ("nobody", 5)])

    def older_api(self):
        member, member_epoch = self.committer()
        classic = {"GroupId": MAIN, "MemberId": member, "GenerationId": member_epoch}
        fetched = {"GroupId": MAIN, "MemberId": member or None, "MemberEpoch": member_epoch, "Topics": self.offsets()}
        self.dice.choice([
            *[lambda: self.commit(MAIN, member, member_epoch)] * 3,
            *[lambda: self.add("OffsetFetch", GroupId=MAIN, Topics=fetched["Topics"], Groups=[fetched])] * 2,
            lambda: self.add("OffsetDelete", GroupId=MAIN, Topics=self.offsets()),
            lambda: self.add("DescribeGroups", Groups=[MAIN]),
            lambda: self.add("DeleteGroups", GroupsNames=[MAIN]),
            lambda: self.add("Heartbeat", **classic),
            lambda: self.add("SyncGroup", **classic, ProtocolType="consumer", ProtocolName="range").update(at_once=True),
            lambda: self.add("LeaveGroup", GroupId=MAIN, MemberId="nobody", Members=[{"MemberId": "nobody"}]),
            lambda: self.add("JoinGroup", GroupId=self.dice.choice(sorted(OTHERS.values())), MemberId="nobody", SessionTimeoutMs=60_000, RebalanceTimeoutMs=60_000,
                             ProtocolType="consumer", Protocols=[{"Name": "range"}]).update(at_once=True),
            self.list_groups])()

    def list_groups(self):
        self.add("ListGroups", StatesFilter=self.dice.choice([[], [], ["Empty"], ["stable", "Reconciling", "Assigning"]]),
                 TypesFilter=self.dice.choice([[], [], [self.kind], ["Classic", "SHARE", "none"]]))

    def other_kind(self):
        """Requests of this kind for groups of other kinds, and for none."""
        groups = [group for kind, group in OTHERS.items() if kind != self.kind]
        if self.dice.random() < 0.5:
            self.describe(*self.dice.sample([*groups, CLASSIC, UNKNOWN, ""], 2))
        else:
            self.heartbeat("m0", self.dice.choice(groups), **joining(self.kind))
            self.heartbeat("m0", self.dice.choice([*groups, CLASSIC, UNKNOWN]), MemberEpoch=self.dice.choice([1, -1]))

    def absence(self):
        """A member misses its session, and comes back."""
        group = "~away"
        self.configure(group, {f"{self.kind}.session.timeout.ms": "1000", f"{self.kind}.heartbeat.interval.ms": "500"})
        self.heartbeat("m0", group, **joining(self.kind))
        self.describe(group)["until"] = {f"Groups[{group}].GroupState": "Empty"}
        self.heartbeat("m0", group, MemberEpoch=epoch("m0", group))
