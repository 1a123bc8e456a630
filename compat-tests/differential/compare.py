"""Answers in a form in which those of two brokers can be compared, and what of the differences may be."""

import re
import uuid

from differential import batches

# Stands in an answer's place when there is none.
CONNECTION = "Connection"
# What identifies the element of a list; order is not compared where there is one of these.
IDENTITY = ("ResourceType", "ResourceName", "Name", "TopicName", "Topic", "TopicId", "PartitionIndex", "PartitionId", "Partition", "Index", "GroupId", "MemberId",
            "ApiKey", "LogDir", "Feature", "NodeId", "BrokerId", "ReplicaId", "EntityType", "Key", "User", "FirstOffset", "Source", "BatchIndex", "ProducerId", "Entity", "TransactionalId",
            "SubtopologyId", "StatusCode")
# What depends on the moment, the machine or the program.
IGNORED = {"ThrottleTimeMs", "TotalBytes", "UsableBytes", "Documentation", "Port",
           "DescribeQuorum HighWatermark", "DescribeQuorum LogEndOffset", "DescribeQuorum LastFetchTimestamp", "DescribeQuorum LastCaughtUpTimestamp", "DescribeQuorum LeaderEpoch",
           "ApiVersions ApiKeys", "ApiVersions FinalizedFeaturesEpoch", "DescribeLogDirs PartitionSize"}
# What depends on the choices of an assignor, or on how many steps a broker has needed.
VAGUE = {"Assignment", "TargetAssignment", "ActiveTasks", "StandbyTasks", "WarmupTasks", "PartitionsByUserEndpoint", "EndpointInformationEpoch", "GroupEpoch", "AssignmentEpoch",
         "HeartbeatIntervalMs"}
# Numbers that a broker chooses: which of them is none, and how the names of the others begin.
CHOSEN = {"ProducerId": (-1, "producer"), "SessionId": (0, "session")}
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|(?<![\w-])(?=[\w-]*[A-Z0-9_-])[\w-]{22}(?![\w-])")
OTHERS = re.compile(r"\bs\d+-|^any-|^__")
RECENT_MS = 600_000
# Kafka answers for the partitions of a topic in one place or in several, as it comes.
SCATTERED = {"Fetch Responses", "OffsetDelete Topics", "OffsetCommit Topics", "OffsetFetch Topics", "OffsetFetch Groups[].Topics", "DescribeProducers Topics"}


class Normal:
    """Puts names in the place of what one broker chose by itself."""

    def __init__(self, side):
        self.side = side

    def flat(self, answer, api):
        """{path: value} of an answer."""
        found = {}
        self._add(found, "", relevant(answer) if api == "Fetch" else answer, api)
        return found

    def _add(self, found, path, value, api):
        if isinstance(value, dict):
            for name, each in value.items():
                if name not in IGNORED and f"{api} {name}" not in IGNORED:
                    self._add(found, f"{path}.{name}" if path else name, batches.contents(each) if name == "Records" and each else each, api)
        elif isinstance(value, list) and all(isinstance(each, dict) for each in value):
            found[path] = "a list"
            # Kafka lists producers in any order, and they may have nothing but numbers that their broker chose.
            for each in sorted(value, key=lambda one: (one["ProducerEpoch"], one["LastSequence"], one["LastTimestamp"])) if path.endswith("ActiveProducers") else value:
                self._add_element(found, path, each, api)
        else:
            found[path] = self._plain(path, value)

    def _add_element(self, found, path, element, api):
        identity = " ".join(str(self._plain(name, element[name])) for name in IDENTITY if element.get(name) is not None)
        if OTHERS.search(identity):
            return
        place, times = f"{path}[{identity}]", 1
        while place in found and f"{api} {self.kind(path)}" not in SCATTERED:
            times += 1
            place = f"{path}[{identity} #{times}]"
        found[place] = "there"
        self._add(found, place, element, api)

    def _plain(self, path, value):
        if isinstance(value, list):
            return sorted(str(self._plain(path, each)) for each in value)
        if isinstance(value, dict):
            return " ".join(str(self._plain(name, each)) for name, each in value.items())
        if isinstance(value, uuid.UUID):
            return self._name_of(value, f"id {value.int}" if value.int < 1000 else "an id")
        if isinstance(value, str):
            return self._text(value)
        field = path.rpartition(".")[2]
        if field in CHOSEN:
            none, kind = CHOSEN[field]
            return "none" if value == none else self._name_of(value, "a number", kind)
        if isinstance(value, int) and abs(value - self.side.base_time) < 50 * RECENT_MS:
            return "now" if value > self.side.base_time + 4 * RECENT_MS else f"time {value - self.side.base_time:+}"
        return value

    def _name_of(self, value, otherwise, kind=""):
        return next((f"<{name}>" for name, given in self.side.given.items() if given == value and type(given) is type(value) and name.startswith(kind)), otherwise)

    def _text(self, text):
        for name, given in self.side.given.items():
            if isinstance(given, str) and given in text:
                text = text.replace(given, f"<{name}>")
        broker = self.side.broker
        for known, name in ((self.side.name, "~"), (str(broker.directory), "<directory>")):
            text = text.replace(known, name)
        for port in broker.ports:
            text = re.sub(rf"(?<!\d){port}(?!\d)", "<port>", text)
        return UUID.sub("<id>", text)

    @staticmethod
    def kind(path):
        return re.sub(r"\[.*?\]", "[]", path)


def relevant(answer):
    """A fetch response without aborted transactions that begin after the returned records: Kafka returns some of them."""
    topics = [{**topic, "Partitions": [
        {**each, "AbortedTransactions": [one for one in each.get("AbortedTransactions") or [] if one["FirstOffset"] < each["LastStableOffset"]]}
        for each in topic["Partitions"]]} for topic in answer.get("Responses", [])]
    return {**answer, "Responses": topics}


def vague(value, name=None):
    """An answer about a group without assignments, epochs of members, and messages about single records."""
    if isinstance(value, dict):
        return {name: vague(each, name) for name, each in value.items() if name not in VAGUE and not (name == "ErrorMessage" and "PartitionIndex" in value)}
    if isinstance(value, list):
        return [vague(each) for each in value]
    if name == "ErrorMessage" and value:
        return re.sub(r"(?<=epoch )\(?\d+\)?|\(\d+\)", "N", value)
    return min(value, 1) if name == "MemberEpoch" else value


def differences(kafka, ottla):
    """[(path, Kafka's value, Ottla's)]. Where one did not answer, or the errors or a group's leaders differ, only that: the rest follows from it."""
    lines, missing = [], []
    for path in sorted({*kafka, *ottla}):
        pair = kafka.get(path, "missing"), ottla.get(path, "missing")
        if pair[0] != pair[1] and not any(path.startswith(above) for above in missing):
            lines.append((path, *pair))
            if "missing" in pair:
                missing.append(path)
    no_answer = [line for line in lines if line[0] == CONNECTION]
    errors = [line for line in lines if line[0].endswith("ErrorCode")]
    leaders = [line for line in lines if line[0] == "Leader"]
    return no_answer or errors or leaders or lines


class Accepted:
    """The list of differences that may be, with a reason for each."""

    def __init__(self, path):
        lines = [line for line in path.read_text().splitlines() if line and not line.startswith("#")]
        self.entries = [(re.compile(pattern), reason) for pattern, reason in (line.split("\t") for line in lines)]
        self.seen = set()

    def reason(self, api, path, kafka, ottla):
        text = f"{api} {path}: {kafka} | {ottla}"
        found = next((reason for pattern, reason in self.entries if pattern.search(text)), None)
        if found:
            self.seen.add(found)
        return found
