"""Random sequences of requests about share groups (KIP-932): members, delivery, administration of offsets, and the share coordinator."""

from differential.groups import CLASSIC, MAIN, MEMBERS, OTHERS, TOPICS, UNKNOWN, Groups, epoch, given, joining, topic_id

# One group for each of delivery, administration and the share coordinator, so that changes of members do not race with them.
READING, ADMINISTERED, STATE = "~reading", "~administered", "~state"
SUBSCRIPTIONS = [["~t1"], ["~t0", "~t1"], ["~t0"], ["~t1", "~t2"], ["~no.such"]]
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
MISTAKES = [{"GroupId": ""}, {"MemberId": ""}, {"MemberId": "m3"}, {"MemberEpoch": -2}, {"MemberEpoch": 1000}, {"RackId": ""}, {"SubscribedTopicNames": None},
            {"SubscribedTopicNames": []}]
SESSION_MISTAKES = [{"GroupId": None}, {"MemberId": None}, {"MemberId": ""}, {"MemberId": "m" * 37}, {"MemberId": "nobody", "ShareSessionEpoch": 1},
                    {"MemberId": "nobody", "ShareSessionEpoch": -1}, {"ShareSessionEpoch": 1000}, {"ShareSessionEpoch": -2}]
FETCH = {"MaxWaitMs": 0, "MinBytes": 1, "MaxBytes": 1 << 20, "MaxRecords": 500, "BatchSize": 500}


def partition(batches=(), topic="~t0", index=0):
    return [{"TopicId": topic_id(topic), "Partitions": [{"PartitionIndex": index, "AcknowledgementBatches": [*batches]}]}]


def batch(first, last, *types):
    return {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": [*types]}


def session(member, group=READING):
    """Each session has a connection of its own, with which it ends."""
    return {"client": f"{group} {member}".replace("~", ""), "GroupId": group, "MemberId": member, "ShareSessionEpoch": given(f"session {group} {member}", 0)}


class ShareGroups(Groups):
    kind = "share"

    def actions(self):
        return {self.change_member: 8, self.produce: 6, self.fetch: 16, self.acknowledge: 24, self.wrong_session: 5, self.describe_offsets: 5,
                self.administer: 6, self.state: 10}

    def begin(self):
        self.produced = 0
        self.configure(READING, {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": self.dice.choice(["2", "3", "5"]),
                                 "share.renew.acknowledge.enable": self.dice.choice(["true", "true", "false"])})
        for group in (MAIN, READING):
            self.heartbeat("m0", group, **joining(self.kind))
            self.settle(group)
        # With the last session of a group, Kafka would forget its partitions while it still writes what that session has released.
        self.add("ShareFetch", **session("idle"))
        self.produce()
        self.fetch("m0")["expects"] = "some"
        self.fetch("m1")
        self.state("InitializeShareGroupState")
        self.add("AlterShareGroupOffsets", GroupId=ADMINISTERED, Topics=[{"TopicName": "~t1", "Partitions": [{"StartOffset": 0}]}])

    def end(self):
        """Kafka releases the records of a closed session after its response, so nothing but one large fetch follows."""
        self.describe_offsets()
        for member in MEMBERS[:2]:
            self.add(self.dice.choice(["ShareFetch", "ShareAcknowledge"]), **{**session(member), "ShareSessionEpoch": -1})
        self.produce()
        self.add("ShareFetch", **session("last"), **FETCH, Topics=partition())["expects"] = "all"
        self.change_topic()
        self.settle()

    def change_member(self):
        member = self.dice.choice(MEMBERS)
        subscription = {"SubscribedTopicNames": self.dice.choice(SUBSCRIPTIONS), "RackId": self.dice.choice([None, "r"])}
        body = self.dice.choice([*[{"MemberEpoch": 0, **subscription}] * 3, {"MemberEpoch": epoch(member), **subscription}, {"MemberEpoch": -1}])
        self.heartbeat(member, **body | (self.dice.choice(MISTAKES) if self.dice.random() < 0.3 else {}))
        self.settle()

    def produce(self):
        count = self.dice.choice([1, 2, 3, 5])
        self.produced += count
        records = {"batch": {"count": count, "codec": self.dice.choice([0, 1])}}
        self.add("Produce", versions=[9], Acks=-1, TimeoutMs=30_000, TopicData=[{"Name": "~t0", "PartitionData": [{"Index": 0, "Records": records}]}])

    def fetch(self, member=None):
        limits = {"MaxRecords": self.dice.choice([1, 2, 4, 500]), "BatchSize": self.dice.choice([1, 500]), "ShareAcquireMode": self.dice.choice([0, 0, 1])}
        # Whether a fetch sees what its own request releases is left to chance.
        batches = self.batches([ACCEPT, REJECT]) if member is None and self.dice.random() < 0.3 else []
        return self.add("ShareFetch", **session(member or self.dice.choice(MEMBERS[:2])), **FETCH | limits, Topics=partition(batches))

    def batches(self, types):
        """Mostly of recent offsets. Many are not acquired, belong to another member, or were acknowledged before."""
        first = max(0, self.produced - self.dice.choice([1, 2, 3, 4, 5, 6, 8, 12]))
        last = first + self.dice.choice([0, 0, 0, 1, 2])
        found = batch(first, last, *self.dice.choices(types, k=self.dice.choice([1, last - first + 1])))
        wrong = [[found, found], [batch(last + 1, first, ACCEPT)], [batch(first, last)], [batch(first, last, 9)], [batch(first, last, *[ACCEPT] * 9)],
                 [batch(1000, 1001, ACCEPT)], [found, batch(last + 1, last + 1, ACCEPT)]]
        return self.dice.choice(wrong) if self.dice.random() < 0.2 else [found]

    def acknowledge(self):
        renews = self.dice.random() < 0.15
        self.add("ShareAcknowledge", **session(self.dice.choice(["m0", "m0", "m1"])), IsRenewAck=renews and self.dice.random() < 0.8,
                 Topics=partition(self.batches([RENEW, RENEW, ACCEPT] if renews else [ACCEPT, RELEASE, RELEASE, RELEASE, REJECT, GAP])))["goes_on"] = True

    def wrong_session(self):
        api, accepted = self.dice.choice(["ShareFetch", "ShareAcknowledge"]), [batch(0, 0, ACCEPT)]
        self.dice.choice([
            *[lambda: self.add(api, **session("m0") | self.dice.choice(SESSION_MISTAKES), **FETCH)] * 3,
            lambda: self.add(api, **{**session("new"), "ShareSessionEpoch": 0}, **FETCH, Topics=partition(accepted)),
            lambda: self.add("ShareFetch", versions=[2], **session("m0"), **FETCH, IsRenewAck=True),
            lambda: self.add("ShareAcknowledge", **session("m0"), Topics=partition(accepted, self.dice.choice(["~no.such", "~t1"]))),
            lambda: self.add("ShareFetch", **{**session("lost"), "ShareSessionEpoch": 0}, **FETCH, Topics=partition(topic="~no.such"))])()

    def topics(self):
        """Kafka needs more than 30 seconds to describe a partition that its topic does not have."""
        topic = self.dice.choice(["~t0", "~t1", "~t1", "~no.such"])
        return topic, self.dice.sample(range(TOPICS.get(topic, 2)), self.dice.choice([1, 2]) if topic != "~t0" else 1)

    def describe_offsets(self, group=None):
        topic, partitions = self.topics()
        group = group or self.dice.choice([READING, READING, READING, MAIN, UNKNOWN, OTHERS["consumer"]])
        self.add("DescribeShareGroupOffsets", Groups=[{"GroupId": group, "Topics": self.dice.choice([None, [{"TopicName": topic, "Partitions": partitions}]])}])

    def administer(self):
        topic, partitions = self.topics()
        group = self.dice.choice([ADMINISTERED] * 6 + [READING, CLASSIC, OTHERS["consumer"], ""])
        offsets = [{"PartitionIndex": each, "StartOffset": self.dice.choice([0, 1])} for each in [*partitions, *self.dice.choice([[], [], [], [9]])]]
        api = self.dice.choice(["AlterShareGroupOffsets"] * 4 + ["DeleteShareGroupOffsets"] * 3 + ["DeleteGroups"])
        self.add(api, GroupId=group, GroupsNames=[group], Topics=[{"TopicName": topic, "Partitions": offsets}])
        self.describe_offsets(ADMINISTERED)

    def state(self, api=None):
        """What brokers ask of the share coordinator."""
        mistakes = [{"Partition": -1}, {"Partition": 9}, {"StateEpoch": 0}, {"StateEpoch": 9}, {"LeaderEpoch": -1}, {"StartOffset": -1}] + [{}] * 18
        first = self.dice.randrange(10)
        batches = [{"FirstOffset": first, "LastOffset": first + self.dice.randrange(5), "DeliveryState": self.dice.choice([0, 2, 4]), "DeliveryCount": self.dice.choice([1, 2])}]
        fields = {"Partition": 0, "StateEpoch": 1, "LeaderEpoch": self.dice.choice([1, 1, 1, 2]), "StartOffset": self.dice.choice([0, 0, 2, 5]),
                  "DeliveryCompleteCount": self.dice.randrange(3), "StateBatches": batches} | ({} if api else self.dice.choice(mistakes))
        topics = [{"TopicId": topic_id("~t1"), "Partitions": [fields]}]
        if not api:
            topics = self.dice.choice([topics] * 12 + [[], [{**topics[0], "Partitions": []}], [{**topics[0], "TopicId": {"uuid": 99}}]])
            api = self.dice.choice(["WriteShareGroupState"] * 5 + ["ReadShareGroupState"] * 4 + ["ReadShareGroupStateSummary"] * 2
                                   + ["InitializeShareGroupState", "DeleteShareGroupState"])
        self.add(api, GroupId=STATE, Topics=topics)

    def absence(self):
        """A lock expires, and another member gets the records."""
        super().absence()
        group = "~slow"
        self.configure(group, {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "1000"})
        self.add("Produce", versions=[9], Acks=-1, TimeoutMs=30_000, TopicData=[{"Name": "~t0", "PartitionData": [{"Index": 0, "Records": {"batch": {"count": 1}}}]}])
        self.add("AlterShareGroupOffsets", GroupId=group, Topics=[{"TopicName": "~t0", "Partitions": [{"PartitionIndex": 0, "StartOffset": self.produced}]}])
        for member in MEMBERS[:2]:
            self.add("ShareFetch", **session(member, group), **FETCH, Topics=partition())["expects"] = "some"
        # The message tells whether the second lock has expired, too.
        self.add("ShareAcknowledge", **session("m0", group), Topics=partition([batch(self.produced, self.produced, ACCEPT)]))["vague"] = True
