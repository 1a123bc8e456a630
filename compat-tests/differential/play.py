"""Plays a sequence to Kafka and to Ottla at once, up to the first answer that differs.

A step holds values that only a run knows, as dicts in braces: `{given: name, else: value}` is what the broker gave out before under
that name (with `plus: n`, a number n above), `{batch: …}` a record batch, `{transaction: id, state: fields}` one for `__transaction_state`, `{shard: id, of: count}` the partition for it,
`{time: ms}` a time within the run, `{uuid: n}` and `{hex: text}` such values (with `topic: name`, that name for the string TOPIC in the bytes). A `~` in a
text stands for the sequence, so that its topics and groups are no other's."""

import select
import time
import uuid
from dataclasses import dataclass, field

from differential import batches, settling
from differential.compare import CONNECTION, Normal, differences, vague
from rig import wire
from rig.messages import Client

# These may rightly wait for other clients.
PARKING = {"JoinGroup", "SyncGroup"}
PARKED_AFTER, PARKED_SECONDS = 0.3, 5
ANSWER_SECONDS = SETTLE_SECONDS = 30
CREATION_SECONDS = 1
# After these, clients see the change a little later, and logs obey new settings later still.
CHANGES = {"CreateTopics": 0, "DeleteTopics": 0, "CreatePartitions": 0, "Metadata": 0, "ElectLeaders": 0, "AlterPartitionReassignments": 0,
           "AlterClientQuotas": 0.05, "AlterConfigs": 0.1, "IncrementalAlterConfigs": 0.1}
# After these, markers of transactions are still being written.
ENDS = {"EndTxn", "InitProducerId"}
READS = ("Describe", "List", "Fetch", "Metadata", "OffsetFetch", "OffsetFor", "Find", "ApiVersions", "ReadShareGroupStateSummary")
TOPICS = [f"~t{number}" for number in range(4)]
NOT_YET = {3, 5, 6, 9}
NO_SUCH_ID = 105
# Only a client with this name can write to internal topics.
ADMINISTRATOR = "__admin_client"
UNKNOWN_PRODUCER_ID = 59


@dataclass
class Difference:
    """Where answers part, and after which step that was seen: `lines` are (path, Kafka's value, Ottla's)."""
    step: int
    api: str
    lines: list
    answers: tuple = field(default=(), repr=False)

    def kinds(self):
        """The same for the same difference in another run."""
        return {f"{self.api} {Normal.kind(path)}" for path, *_ in self.lines}


class Side:
    """One of the brokers, and what it gave out in this sequence."""

    def __init__(self, broker, messages, name, base_time):
        self.broker, self.messages, self.name, self.base_time = broker, messages, name, base_time
        self.given, self.clients, self.there = {}, {}, {}
        self.normal = Normal(self)

    def client(self, number):
        if number not in self.clients:
            name = number if number == ADMINISTRATOR else f"client-{number}"
            self.clients[number] = Client(self.messages, self.broker.address, name, ANSWER_SECONDS)
        return self.clients[number]

    def filled(self, value):
        if isinstance(value, list):
            return [self.filled(each) for each in value]
        if isinstance(value, str):
            return value.replace("~", self.name)
        if not isinstance(value, dict):
            return value
        match value:
            case {"given": name, "else": other}:
                found = self.given[name] if name in self.given else self.filled(other)
                return found + value["plus"] if "plus" in value else found
            case {"batch": wanted}:
                wanted = self.filled(wanted)
                return batches.build(wanted, self.base_time, wanted.get("id", self.given.get(f"producer {wanted.get('producer')}", -1)))
            case {"transaction": transactional_id, "state": state}:
                return self.messages.transaction(self.filled(transactional_id), self.filled(state))
            case {"shard": name, "of": count}:
                return shard(self.filled(name), count)
            case {"time": after} if len(value) == 1:
                return self.base_time + after
            case {"uuid": number}:
                return uuid.UUID(int=number)
            case {"hex": text, "topic": topic}:
                return bytes.fromhex(text).replace(wire.text("TOPIC"), wire.text(self.filled(topic)))
            case {"hex": text}:
                return bytes.fromhex(text)
        return {name: self.filled(each) for name, each in value.items()}

    def learn(self, step, answer):
        settling.learn(self, step["api"], step["body"], answer)
        for name, where in step.get("remember", {}).items():
            if answer.get(where) not in (None, "", -1):
                self.given[name] = answer[where]
        if step["api"] == "ListOffsets":
            asked = {(self.filled(topic["Name"]), each["PartitionIndex"]): each["Timestamp"] for topic in step["body"]["Topics"] or [] for each in topic["Partitions"] or []}
            for topic in answer["Topics"]:
                for each in topic["Partitions"]:
                    if asked.get((topic["Name"], each["PartitionIndex"])) == -2 and each["ErrorCode"] == 0:
                        self.given[f"start {topic['Name'].replace(self.name, '~')} {each['PartitionIndex']}"] = each["Offset"]

    def topics(self):
        """What it says of this sequence's topics now, and whether it serves them all."""
        metadata = self.client("state").call("Metadata", 12, Topics=[{"Name": self.filled(name)} for name in TOPICS], AllowAutoTopicCreation=False)
        there = [topic for topic in metadata["Topics"] if topic["ErrorCode"] == 0]
        self.there = {topic["Name"].replace(self.name, "~"): topic["TopicId"] for topic in there}
        self.given.update({f"id {name}": number for name, number in self.there.items()})
        ends = self.client("state").call("ListOffsets", 7, ReplicaId=-1, Topics=[
            {"Name": topic["Name"], "Partitions": [{"PartitionIndex": each["PartitionIndex"], "Timestamp": -1} for each in topic["Partitions"]]} for topic in there])
        served = not any(each["ErrorCode"] in NOT_YET for topic in ends["Topics"] for each in topic["Partitions"])
        return self.normal.flat({**metadata, "Ends": ends["Topics"]}, "Metadata"), served

    def undecided(self):
        """The transactions of this sequence whose markers are being written."""
        listed = self.client("state").call("ListTransactions", 0, StateFilters=["PrepareCommit", "PrepareAbort"])["TransactionStates"]
        return [each["TransactionalId"] for each in listed if each["TransactionalId"].startswith(self.name)]

    def close(self):
        for client in self.clients.values():
            client.close()
        self.clients.clear()


class Player:
    """Two brokers, Kafka first, that get the same requests. `accepted` says which differences may be."""

    def __init__(self, brokers, messages, accepted):
        self.brokers, self.messages, self.accepted = brokers, messages, accepted
        self.base_time = int(time.time() * 1000) - 3_600_000
        self.sequences = self.requests = 0

    def play(self, steps):
        """Returns the first difference that is not accepted, or None."""
        self.sequences += 1
        self.sides = [Side(broker, self.messages, f"s{self.sequences}-", self.base_time) for broker in self.brokers]
        self.parked = []
        try:
            for self.number, step in enumerate(steps):
                found = self._step(step)
                if found is not None:
                    # What follows a difference that is accepted tells nothing, unless the step only reads.
                    return found or None
            return None
        finally:
            self._clean_up(steps)

    def _step(self, step):
        """None when the sequence goes on, False when it ends, or the difference."""
        if "wait" in step:
            time.sleep(step["wait"])
            return self._parked_answers()
        if "know" in step:
            for side in self.sides:
                side.given.update(step["know"])
            return None
        if "restart" in step:
            self._restart(step["restart"])
            found = self._end_transactions()
            return self._settled(step["restart"]) if found is None else found
        if "settle" in step:
            return self._settle(step)
        if "until" in step:
            for side in self.sides:
                any(step["until"].items() <= side.normal.flat(side.client("state").call(step["api"], step["version"], **side.filled(step["body"])), step["api"]).items()
                    for _ in settling.attempts())
        self.requests += 1
        for side in self.sides:
            side.client(step["client"]).send(step["api"], step["version"], side.filled(step["body"]))
        waiting = (step, [side.client(step["client"]) for side in self.sides])
        if parks(step) and not self._readable(waiting, PARKED_AFTER):
            self.parked.append(waiting)
            for side in self.sides:
                # Until the answer comes, the client goes on with another connection.
                side.clients[f"parked {self.number}"] = side.clients.pop(step["client"])
            return None
        found = self._compare(waiting)
        if found is None and step["api"] in CHANGES:
            time.sleep(CHANGES[step["api"]])
            self._wait_for_creation(step)
            found = self._settled(step["api"])
        if step["api"] in ENDS and step["body"]["TransactionalId"] is not None:
            found = self._end_transactions() if found is None else found
        return self._parked_answers() if found is None else found

    @staticmethod
    def _readable(waiting, seconds):
        return select.select([client.connection.socket for client in waiting[1]], [], [], seconds)[0]

    def _parked_answers(self):
        for waiting in [each for each in self.parked if self._readable(each, 0)]:
            self.parked.remove(waiting)
            found = self._compare(waiting)
            if found is not None:
                return found
        return None

    def _compare(self, waiting):
        step, clients = waiting
        answers = []
        for side, client in zip(self.sides, clients):
            client.connection.socket.settimeout(PARKED_SECONDS if parks(step) else ANSWER_SECONDS)
            try:
                answer = client.receive(step["api"], step["version"])
                side.learn(step, answer)
            except (OSError, ValueError) as error:
                answer = {CONNECTION: "no answer" if isinstance(error, TimeoutError) else "closed" if isinstance(error, OSError) else str(error)}
                client.close()
                side.clients = {name: each for name, each in side.clients.items() if each is not client}
            answers.append(answer)
        if step["api"] == "ShareFetch":
            answers = settling.catch_up(self.sides, step, answers)
        flats = [side.normal.flat(vague(answer) if step.get("vague") else answer, step["api"]) for side, answer in zip(self.sides, answers)]
        found = self._judge(Difference(self.number, step["api"], differences(*flats), tuple(answers)))
        return (found or None) if step.get("goes_on") else found

    def _settle(self, step):
        """Waits for what the brokers do after their responses, and compares the result."""
        what = step["settle"]
        if what in settling.APIS:
            answers = [settling.rebalance(side, what, step["group"], step["matching"]) for side in self.sides]
            # Streams groups create topics.
            if what == "streams" and (found := self._settled("a rebalance")) is not None:
                return found
        else:
            answers = [{"metadata": settling.barrier, "share coordinators": settling.share_coordinators}[what](side) for side in self.sides]
            for side in self.sides:
                side.topics()
        flats = [side.normal.flat(answer, what) for side, answer in zip(self.sides, answers)]
        # What follows tells nothing if both are still busy.
        lines = differences(*flats) or [("Settled", False, False)] * (answers[0].get("Settled") is False)
        return self._judge(Difference(self.number, f"settled {what}", lines, tuple(answers)))

    def _judge(self, found):
        if not found.lines:
            return None
        left = [line for line in found.lines if not self.accepted.reason(found.api, *line)]
        if left:
            return Difference(found.step, found.api, left, found.answers)
        # Neither broker may store a batch with a reused sequence number. If Kafka has, the following steps show it.
        if found.api == "Produce" and all(ottla == UNKNOWN_PRODUCER_ID for _, _, ottla in found.lines):
            return None
        return None if found.api.startswith(READS) or found.api.endswith("Describe") else False

    def _settled(self, after):
        """Waits until both say the same of all topics."""
        end = time.monotonic() + SETTLE_SECONDS
        while True:
            (kafka, kafka_serves), (ottla, ottla_serves) = (side.topics() for side in self.sides)
            lines = differences(kafka, ottla)
            if not lines and kafka_serves and ottla_serves:
                return None
            if time.monotonic() > end:
                return self._judge(Difference(self.number, f"topics after {after}", lines or [("served", kafka_serves, ottla_serves)]))
            time.sleep(0.02)

    def _wait_for_creation(self, step):
        """Waits until one of them has the topics that a request for metadata creates; the brokers may have refused it."""
        body, end = step["body"], time.monotonic() + CREATION_SECONDS
        if step["api"] == "Metadata" and (step["version"] < 4 or body["AllowAutoTopicCreation"]):
            wanted = {topic["Name"] for topic in body["Topics"] or []} & {*TOPICS}
            while not any(side.topics() and wanted <= side.there.keys() for side in self.sides) and time.monotonic() < end:
                time.sleep(0.02)

    def _end_transactions(self):
        """Waits until all transactions of this sequence whose outcome is decided are complete; where one is not, that is the difference."""
        end = time.monotonic() + SETTLE_SECONDS
        while any(left := [side.undecided() for side in self.sides]):
            if time.monotonic() > end:
                return self._judge(Difference(self.number, "transactions", [("incomplete", *left)]))
            time.sleep(0.002)
        return None

    def _restart(self, how):
        for side in self.sides:
            side.close()
        self.parked.clear()
        for broker in self.brokers:
            broker.kill() if how == "kill" else broker.stop()
        for broker in self.brokers:
            broker.spawn()
        for broker in self.brokers:
            broker.wait_until_ready()
            wait_for_coordinators(Client(self.messages, broker.address))

    def _clean_up(self, steps):
        """Removes what a later sequence could see: topics, settings of brokers, quotas."""
        apis = {step.get("api") for step in steps}
        for side in self.sides:
            side.close()
            client = Client(self.messages, side.broker.address)
            client.call("DeleteTopics", 5, TopicNames=[side.filled(name) for name in [*TOPICS, "~no.such"]], TimeoutMs=5000)
            if apis & {"AlterConfigs", "IncrementalAlterConfigs"}:
                client.call("AlterConfigs", 2, Resources=[{"ResourceType": 4, "ResourceName": name, "Configs": []} for name in ("1", "")])
            if "AlterClientQuotas" in apis:
                quotas = client.call("DescribeClientQuotas", 1, Components=[], Strict=False)["Entries"] or []
                client.call("AlterClientQuotas", 1, Entries=[
                    {"Entity": each["Entity"], "Ops": [{"Key": value["Key"], "Value": 0.0, "Remove": True} for value in each["Values"]]} for each in quotas])
            client.close()


def parks(step):
    return step["api"] in PARKING and not step.get("at_once")


def shard(name, count):
    """The partition of an internal topic that a group or a transactional id belongs to."""
    code = 0
    for character in name:
        code = (31 * code + ord(character)) % 2**32
    return abs(code - (code >> 31 << 32)) % count


def wait_for_coordinators(client):
    """Until all groups, transactions and producers are served, which may be after the start."""
    names = [f"any-{number}" for number in range(50)]
    groups = [{"GroupId": name, "Topics": None} for name in names]
    while client.call("FindCoordinator", 3, Key="any", KeyType=0)["ErrorCode"] or client.call("FindCoordinator", 3, Key="any", KeyType=1)["ErrorCode"] or any(
            group["ErrorCode"] for group in client.call("OffsetFetch", 8, Groups=groups)["Groups"]) or any(
            state["ErrorCode"] != NO_SUCH_ID for state in client.call("DescribeTransactions", 0, TransactionalIds=names)["TransactionStates"]) or client.call(
            "InitProducerId", 3, TransactionalId=None, TransactionTimeoutMs=1)["ErrorCode"]:
        time.sleep(0.02)
    client.close()
