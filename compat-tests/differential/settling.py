"""What brokers do for consumer, share and streams groups after their response, and how a sequence waits for it.

Nothing here sleeps for a fixed time or counts attempts: each function waits for a state that does not change any more."""

import itertools
import time
import uuid

from differential import batches

SECONDS = 60
# How long a broker may hold back records that the other one has returned.
RECORD_SECONDS = 15
APIS = {"consumer": "ConsumerGroup", "share": "ShareGroup", "streams": "StreamsGroup"}
HEARTBEATS = {f"{api}Heartbeat" for api in APIS.values()}
SESSIONS = {"ShareFetch", "ShareAcknowledge"}
TASKS = ("ActiveTasks", "StandbyTasks", "WarmupTasks")
GROUP, SHARE_COORDINATOR = 32, 2
MISSING_INTERNAL_TOPICS = 3
LOADING = {14, 15, 16}
barriers = itertools.count(45_000)


def attempts(seconds=SECONDS):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield
        time.sleep(0.005)


def learn(side, api, body, answer):
    """Keeps what a member knows after a response: its epoch, what it owns, and the next epoch of its share session."""
    # When Kafka fails with an exception inside, it has counted the request of a session.
    if api not in HEARTBEATS | SESSIONS or answer["ErrorCode"] not in ((0, -1) if api in SESSIONS else (0,)):
        return
    member = f"{body['GroupId']} {body['MemberId']}".replace(side.name, "~")
    if api in SESSIONS:
        side.given[f"session {member}"] = side.filled(body["ShareSessionEpoch"]) + 1
        return
    side.given[f"epoch {member}"] = answer["MemberEpoch"]
    owned = {"TopicPartitions": (answer.get("Assignment") or {}).get("TopicPartitions"), **{name: answer.get(name) for name in TASKS}}
    side.given.update({f"{name} {member}": value for name, value in owned.items() if value is not None})


def barrier(side):
    """Waits until the coordinators know all earlier changes of topics and settings. Kafka tells them after it has begun to answer with the
    new metadata, but before it looks at the next change. The first of these two may come together with an earlier one."""
    for _ in range(2):
        key, value = "consumer.session.timeout.ms", str(next(barriers))
        resources = [{"ResourceType": GROUP, "ResourceName": "s0-barrier", "ConfigurationKeys": [key], "Configs": [{"Name": key, "Value": value}]}]
        client = side.client("state")
        client.call("IncrementalAlterConfigs", 1, Resources=resources)
        if not any(value in [each["Value"] for each in client.call("DescribeConfigs", 4, Resources=resources)["Results"][0]["Configs"]] for _ in attempts()):
            return {"Settled": False}
    return {"Settled": True}


def share_coordinators(side):
    """Waits until the topic of the share coordinator exists and is loaded."""
    side.topics()
    client, topic = side.client("state"), side.given.get("id ~t0", uuid.UUID(int=9))
    for _ in attempts():
        client.call("FindCoordinator", 6, KeyType=SHARE_COORDINATOR, CoordinatorKeys=["any:AAAAAAAAAAAAAAAAAAAACQ:0"])
        results = [client.call("ReadShareGroupStateSummary", 0, GroupId=f"any-{number}", Topics=[{"TopicId": topic, "Partitions": [{}]}]) for number in range(12)]
        if not any(each["ErrorCode"] in LOADING for result in results for topic in result["Results"] for each in topic["Partitions"]):
            return {"Settled": True}
    return {"Settled": False}


def parts(assignment):
    """The partitions or the active tasks of an assignment."""
    return {(each.get("TopicId") or each["SubtopologyId"], partition)
            for each in assignment.get("TopicPartitions") or assignment.get("ActiveTasks") or [] for partition in each["Partitions"]}


def rebalance(side, kind, group, matching):
    """Lets the members heartbeat as clients do, until each has its target. Returns what all correct assignors have in common.
    `matching` are the topics that the group's pattern must find."""
    client, group_id = side.client("member"), side.filled(group)

    def describe():
        return client.call(f"{APIS[kind]}Describe", 1, GroupIds=[group_id])["Groups"][0]

    for _ in attempts():
        answers, members = [], [each["MemberId"] for each in describe()["Members"]]
        for member in members:
            owned = {name: side.given.get(f"{name} {group} {member}", []) for name in ("TopicPartitions", *TASKS)}
            body = {"GroupId": group_id, "MemberId": member, "MemberEpoch": side.given.get(f"epoch {group} {member}", 0), **owned}
            answers.append(client.call(f"{APIS[kind]}Heartbeat", 1, **body))
            learn(side, f"{APIS[kind]}Heartbeat", body, answers[-1])
            held = [part for each in members for part in parts({name: side.given.get(f"{name} {group} {each}") for name in owned})]
            if answers[-1]["ErrorCode"] or (kind != "share" and len(held) > len(set(held))):
                return {"Settled": f"error {answers[-1]['ErrorCode']}, or two owners"}
        described = describe()
        if is_final(side, kind, described, answers, matching):
            return summary(kind, described, answers)
    return {"Settled": False}


def is_final(side, kind, described, answers, matching):
    members = described["Members"]
    if not all(each["MemberEpoch"] == described["GroupEpoch"] and parts(each["Assignment"]) == parts(each.get("TargetAssignment", each["Assignment"]))
               for each in members):
        return False
    if kind == "streams":
        return (all(each["Assignment"]["StandbyTasks"] == each["TargetAssignment"]["StandbyTasks"] or described["GroupState"] == "Stable" for each in members)
                and not any(status["StatusCode"] == MISSING_INTERNAL_TOPICS for answer in answers for status in answer["Status"] or []))
    names = {name for each in members for name in each["SubscribedTopicNames"]} | {*side.filled(matching if members else [])}
    topics = side.client("state").call("Metadata", 12, Topics=[{"Name": name} for name in names], AllowAutoTopicCreation=False)["Topics"]
    wanted = {(topic["TopicId"], each["PartitionIndex"]) for topic in topics for each in topic["Partitions"]}
    return wanted <= set().union(*(parts(each["Assignment"]) for each in members))


def summary(kind, described, answers):
    """Without who has what, and without epochs, which count how many steps a broker needed."""
    members = described["Members"]
    assignments = [each["Assignment"] for each in members]
    found = {name: value for name, value in described.items() if not name.endswith("Epoch")} | {
        "Members": [{name: value for name, value in each.items() if name not in ("MemberEpoch", "Assignment", "TargetAssignment")} for each in members],
        "Intervals": [answer["HeartbeatIntervalMs"] for answer in answers],
        "Assigned": [{"Name": name, "Partition": partition} for name, partition in set().union(*map(parts, assignments))]}
    if kind == "consumer" and len({(*sorted(each["SubscribedTopicNames"]), each["SubscribedTopicRegex"]) for each in members}) == 1:
        found["Sizes"] = [len(parts(each)) for each in assignments]
    if kind == "streams":
        found["Standbys"] = [f"{tasks['SubtopologyId']} {partition}" for each in assignments for tasks in each["StandbyTasks"] for partition in tasks["Partitions"]]
        found["Status"] = [f"{status['StatusCode']} {status['StatusDetail']}" for answer in answers for status in answer["Status"] or []]
    return found


def acquired(answer):
    """{offset: delivery count} in a response to ShareFetch. Sessions have one partition, because the order of several is not specified."""
    return {offset: each["DeliveryCount"] for topic in answer.get("Responses", []) for partition in topic["Partitions"]
            for each in partition["AcquiredRecords"] for offset in range(each["FirstOffset"], each["LastOffset"] + 1)}


def catch_up(sides, step, answers):
    """A ShareFetch may return nothing although there are records, while its partition is loading or busy. So a broker is asked again if the
    other has returned records, or if the step `expects` "some"; with "all", until both have returned the same. Returns the merged answers."""
    expects, member = step.get("expects"), f"{step['body']['GroupId']} {step['body']['MemberId']}"
    pages = [[answer] for answer in answers]
    for _ in attempts(RECORD_SECONDS):
        got = [{offset for page in each for offset in acquired(page)} for each in pages]
        behind = [at for at in (0, 1) if (got[1 - at] - got[at] if expects == "all" else not got[at] and (got[1 - at] or expects))]
        if not behind or any(page.get("ErrorCode", 1) for each in pages for page in each):
            break
        for at in behind:
            body = {**sides[at].filled(step["body"]), "ShareSessionEpoch": sides[at].given[f"session {member}"], "Topics": [], "MaxWaitMs": 100}
            pages[at].append(sides[at].client(step["client"]).call("ShareFetch", step["version"], **body))
            learn(sides[at], "ShareFetch", body, pages[at][-1])
    return [merged(each) for each in pages]


def merged(pages):
    """The errors of some responses to ShareFetch, each acquired offset, and the batches with these."""
    partitions = [{**partition, "TopicId": topic["TopicId"]} for page in pages for topic in page.get("Responses", []) for partition in topic["Partitions"]]
    offsets = {offset: count for page in pages for offset, count in acquired(page).items()}
    contents = {batch["FirstOffset"]: batch for partition in partitions for batch in batches.contents(partition["Records"] or b"")}
    return {**pages[0],
            "Responses": [{name: value for name, value in each.items() if name not in ("Records", "AcquiredRecords")}
                          for each in partitions if each["ErrorCode"] or each["AcknowledgeErrorCode"]],
            "Acquired": " ".join(f"{offset}x{offsets[offset]}" for offset in sorted(offsets)),
            "Batches": [batch for batch in contents.values() if any(batch["FirstOffset"] <= offset <= batch["LastOffset"] for offset in offsets)]}
