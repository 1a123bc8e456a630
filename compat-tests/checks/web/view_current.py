"""Keeps the web UI's pages open in Chromium while clients change the cluster, and while the broker or a registry fails.

Each page must follow the broker without a reload, and say nothing that has stopped being true."""

import argparse
import base64
import json
import re
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from checks.web import view_overview
from checks.web.view_admin import ADMIN, external_registry, log_in, own_broker, schema, secured_broker
from checks.web.view_overview import Visit
from rig import live_groups, software, wire
from rig.broker import free_ports
from rig.browser import ESCAPE, Browser, Page, wait
from rig.messages import Client, Messages
from rig.seeds import serving, tool
from rig.steps import refute, require, run_steps, select_steps, until
from rig.terminal import local_broker
from rig.values import same
from rig.view_records import post

VALUES = ".records .value"
HINTS = "[aria-label=Hints] b"
TRANSACTIONAL = 16  # an attribute of a batch
options = view_overview.options


@contextmanager
def own_cluster(visit: Visit) -> Iterator[tuple[Page, dict]]:
    """Gives the first node's web UI, and what `ottla cluster` prints when it is ready."""
    with tempfile.TemporaryDirectory() as directory, serving([software.ottla(), "cluster", "--temporary"], Path(directory, "log")) as ready:
        yield Page(visit.browser, f"http://{ready['nodes'][0]['http']}"), ready
        visit.browser.open("about:blank")


def a_short_list_of_records_follows_its_topic(visit: Visit) -> None:
    visit.broker.run("topics create short --partitions 1")
    visit.go("topics/short", "No records")
    visit.broker.run("produce short", "a\nb\n")
    visit.expect(VALUES, ["b", "a"])
    visit.open_record(0)
    visit.broker.run("produce short", "c\n")
    visit.expect(VALUES, ["c", "b", "a"])
    visit.see("3 records.", "Link to this record")
    visit.go("topics/short?from=oldest&text=d", "No record matches")
    visit.broker.run("produce short", "d\n")
    visit.see("1 record, searched 4.")
    visit.go("topics/short/record/0/4", "has no record at this offset")
    visit.broker.run("produce short", "awaited\n")
    visit.see("awaited")
    refute("has no record", visit.browser.text())


def a_long_list_of_records_says_what_it_lacks(visit: Visit) -> None:
    visit.broker.run("topics create long --partitions 1")
    visit.broker.run("produce long", "old\n" * 60)
    visit.go("topics/long", "50 records")
    for value, label in ("new", "Read again"), ("newer", "Records"):
        visit.broker.run("produce long", f"{value}\n")
        visit.see("1 offset was added since this list was read.")
        visit.use(label)
        wait(f"the record {value}", lambda value=value: visit.texts(VALUES)[:1] == [value])
        refute("was added", visit.browser.text())


def a_long_list_says_that_its_topic_was_compacted(visit: Visit) -> None:
    with own_broker(visit, "ottla.faults.enable=true") as (page, broker):
        post(page.address, "create-topic", name="latest", settings="cleanup.policy=compact")
        wait("the topic", lambda: post(page.address, "produce", name="latest", key="k", value="v\n" * 70, lines="true")[0] == 200)
        page.go("topics/latest", "50 records")
        tool(broker.binary, "faults", "--url", page.address, "run-compaction", "latest")
        page.see("compaction may have removed some of these records")
        page.use("Read again")
        page.see("1 record.")


def the_focus_stays_with_its_row(visit: Visit) -> None:
    visit.broker.run("topics create row-z")
    visit.go("topics?filter=row-", "row-z")
    visit.browser.run("[...document.querySelectorAll('main td a')].find(one => one.textContent === 'row-z').focus()")
    visit.broker.run("topics create row-a")
    visit.see("row-a")
    same(visit.browser.run("document.activeElement.textContent"), "row-z", "the link with the focus")


def the_focus_stays_among_rows_that_begin_alike(visit: Visit) -> None:
    visit.broker.run("topics create alike --partitions 2")
    visit.broker.run("produce alike --partition 1", "v\n")
    visit.broker.run("groups reset-offsets alike --create --topic alike:1 --to-earliest --execute")
    visit.go("groups/alike", "Lag 1 Type")
    visit.tab_to("td button", "Reset")
    visit.broker.run("groups reset-offsets alike --topic alike --to-latest --execute")
    visit.see("alike 0 0 0 0", "alike 1 1 1 0")
    same(visit.browser.run("document.activeElement.closest('tr').cells[1].textContent"), "1", "the partition with the focus")


def a_topic_has_nothing_of_its_predecessor(visit: Visit) -> None:
    visit.broker.run("topics create reborn --partitions 1 --config max.message.bytes=1000")
    visit.broker.run("console-producer --topic reborn", "x" * 2000)
    visit.go("topics/reborn", "MESSAGE_TOO_LARGE")
    visit.broker.run("topics delete reborn")
    visit.broker.run("topics create reborn --config max.message.bytes=1000 --config retention.ms=-1 --config retention.bytes=1GB")
    visit.see("Retention 1 GB per partition")
    refute("MESSAGE_TOO_LARGE", visit.browser.text())


def a_topic_has_no_writers_and_refusals_from_before_its_creation(visit: Visit) -> None:
    visit.broker.run("topics create renewed --partitions 1")
    visit.broker.run("console-producer --topic renewed --command-property client.id=earlier", "v\n")
    visit.broker.run("topics delete renewed")
    with closing(wire.Connection(visit.broker.address)) as connection:
        connection.call(wire.produce("renewed", {0: wire.batch([b"v"])}))
    require("renewed" in visit.broker.run("hints").stdout, "the write was not refused")
    visit.broker.run("topics create renewed --partitions 1")
    visit.broker.run("console-producer --topic renewed --command-property client.id=later", "v\n")
    visit.go("flow?filter=renewed", "later writes renewed")
    refute("earlier", visit.browser.text())
    visit.go("topics/renewed", "1 record")
    same(visit.texts(HINTS), [])


def a_group_has_nothing_of_its_predecessor(visit: Visit) -> None:
    visit.broker.run("produce handed-on", "a\nb\n")
    visit.broker.run("groups reset-offsets heirs --create --topic handed-on --to-earliest --execute")
    groups = live_groups.LiveGroups(visit.broker.address, "ancestor")
    with closing(groups.client):
        groups.join_consumer_group("heirs", "first", "handed-on")
        groups.client.call("DeleteGroups", 2, GroupsNames=["heirs"])
        visit.go("groups/heirs/rebalances", "ancestor", "NON_EMPTY_GROUP")
        groups.leave("ConsumerGroupHeartbeat", "heirs", "first")
    visit.go("flow?filter=heirs", "heirs reads handed-on")
    visit.broker.run("groups delete heirs")
    visit.go("flow?filter=heirs", "Records per second")
    refute("heirs reads", " ".join(visit.browser.text().split()))
    visit.broker.run("groups reset-offsets heirs --create --topic handed-on --to-latest --execute")
    visit.go("groups/heirs/rebalances", "No recent rebalances.")
    same(visit.texts(HINTS), [])


def a_deleted_partition_is_not_offline(visit: Visit) -> None:
    visit.broker.run("topics create vanishing")
    with subprocess.Popen(["kcat", "-q", "-b", visit.broker.address, "-X", "topic.metadata.refresh.interval.ms=-1", "-G", "left-over", "vanishing"]) as consumer:
        try:
            visit.go("groups/left-over", "Stable", "vanishing 0")
            visit.broker.run("topics delete vanishing")
            visit.see("No offsets yet.")
            refute("offline", visit.browser.text())
        finally:
            consumer.kill()


def an_open_record_follows_the_right_to_write(visit: Visit) -> None:
    with own_broker(visit) as (page, broker):
        post(page.address, "create-topic", name="guarded")
        wait("the topic", lambda: post(page.address, "produce", name="guarded", key="k", value="v")[0] == 200)
        page.go("topics/guarded", "1 record")
        page.open_record()
        broker.stop()
        page.see("Broker 1, state unknown")
        with broker.properties.open("a") as file:
            file.write("\nottla.http.view.write.enable=false\n")
        broker.start()
        page.expect(".record button:disabled", ["Resend", "Delete this key"])


def only_settings_that_can_change_offer_it(visit: Visit) -> None:
    visit.broker.run("produce settled", "v\n")
    visit.broker.run("groups reset-offsets settlers --create --topic settled --to-earliest --execute")
    for path in "brokers/1?filter=min.insync", "brokers/1?filter=ssl.keystore.", "topics/__consumer_offsets/settings?filter=segment":
        visit.go(path, "Source")
        same([path, set(visit.texts(".settings td.actions"))], [path, {"read-only"}])


def a_broker_that_is_gone_is_not_waited_for(visit: Visit) -> None:
    binary = software.ottla()
    with own_cluster(visit) as (page, ready):
        tool(binary, "faults", "--url", f"http://{ready['control']}", "kill-node", "2")
        page.go("brokers", "Broker 2 is fenced")
        page.go("brokers/2", "Broker 2 is fenced, so it cannot be asked")
        page.go("brokers/9", "There is no broker 9.")


def schemas_and_security_follow_other_clients(visit: Visit) -> None:
    visit.go("schemas?filter=late", "No subjects match")
    post(visit.address, "register-schema", name="late-value", schema=json.dumps({"schema": schema("a")}))
    visit.use("late-value")
    visit.see("Versions 1")
    post(visit.address, "register-schema", name="late-value", schema=json.dumps({"schema": schema("a", "b")}))
    visit.see("Versions 2")
    visit.go("security/quotas", "No quotas.")
    visit.broker.run(f"configs --alter --entity-type clients --entity-name free --add-config producer_byte_rate={2**63 - 1}")
    visit.see("Client id free producer_byte_rate unlimited")
    visit.use("Set quota")
    visit.fill(client="other", value="unlimited")
    visit.see("of client-id other to unlimited.")


def a_live_tail_keeps_its_records_for_a_filter(visit: Visit) -> None:
    visit.broker.run("topics create tailed --partitions 1")
    visit.broker.run("produce tailed", "red before\n")
    visit.go("topics/tailed?from=end", "Waiting for new records")
    visit.broker.run("produce tailed", "red\nblue\nred too\n")
    visit.expect(VALUES, ["red too", "blue", "red"])
    visit.fill(text="red")
    visit.expect(VALUES, ["red too", "red"])
    visit.use("Export")
    visit.see("2 records will be exported")
    visit.browser.press(ESCAPE)
    visit.fill(text="")
    visit.expect(VALUES, ["red too", "blue", "red"])


def a_live_tail_follows_a_transaction_to_its_end(visit: Visit) -> None:
    visit.broker.run("topics create paid --partitions 1")
    visit.go("topics/paid?from=end", "Waiting for new records")
    visit.broker.run("producer-perf-test --topic paid --num-records 4 --record-size 5 --throughput 1 --transactional-id payer --transaction-duration-ms 60000")
    visit.see("4 records")
    visit.expect(".records .badge", [])


def succeed(client: Client, api: str, **values: object) -> dict:
    response = {}

    def has_no_error() -> bool:
        response.update(client.call(api, 3, **values))
        return str(response).count("ErrorCode': ") == str(response).count("ErrorCode': 0")

    until(f"{api} succeeds", has_no_error)
    return response


def begin_transaction(client: Client, topic: str, name: str) -> dict:
    """Writes two records, and returns the fields for EndTxn."""
    succeed(client, "FindCoordinator", Key=name, KeyType=1)
    given = succeed(client, "InitProducerId", TransactionalId=name, TransactionTimeoutMs=600_000)
    producer = {"TransactionalId": name, "ProducerId": given["ProducerId"], "ProducerEpoch": given["ProducerEpoch"]}
    succeed(client, "AddPartitionsToTxn", **{f"V3AndBelow{key}": value for key, value in producer.items()}, V3AndBelowTopics=[{"Name": topic, "Partitions": [0]}])
    batch = wire.batch([name.encode()] * 2, producer=(given["ProducerId"], given["ProducerEpoch"], 0), attributes=TRANSACTIONAL)
    client.connection.call(wire.produce(topic, {0: batch}, transactional_id=name))
    return producer


def a_mark_does_not_wait_for_an_earlier_transaction(visit: Visit) -> None:
    visit.broker.run("topics create mixed --partitions 1")
    visit.go("topics/mixed?from=end", "Waiting for new records")
    with closing(Client(Messages(software.jars(*software.KAFKA_COORDINATES)), visit.broker.address)) as client:
        first, second, third = (begin_transaction(client, "mixed", name) for name in ("1st", "2nd", "3rd"))
        visit.expect(".records .badge", ["open"] * 6)
        for producer, commits, marks in (third, False, ["aborted"] * 2 + ["open"] * 4), (second, True, ["aborted"] * 2 + ["open"] * 2), (first, True, ["aborted"] * 2):
            succeed(client, "EndTxn", Committed=commits, **producer)
            visit.expect(".records .badge", marks)


def a_replay_writes_only_what_its_preview_has_promised(visit: Visit) -> None:
    visit.broker.run("topics create promised-copy")
    visit.broker.run("produce promised", "before")
    with closing(Client(Messages(software.jars(*software.KAFKA_COORDINATES)), visit.broker.address)) as client:
        producer = begin_transaction(client, "promised", "late")
        visit.broker.run("produce promised", "behind")
        visit.go("topics/promised", "behind")
        visit.use("Resend all")
        visit.fill(name="promised-copy")
        visit.see("1 record will be written to promised-copy")
        succeed(client, "EndTxn", Committed=True, **producer)
    same(visit.broker.run("consume promised --count").stdout, "4\n")
    visit.confirm()
    visit.see("Wrote 1 record to promised-copy.")
    same(visit.broker.run("consume promised-copy -e").stdout, "before\n")


def each_preview_of_a_replay_counts_what_is_committed_by_then(visit: Visit) -> None:
    visit.broker.run("topics create recounted-copy")
    visit.broker.run("produce recounted", "before")
    with closing(Client(Messages(software.jars(*software.KAFKA_COORDINATES)), visit.broker.address)) as client:
        producer = begin_transaction(client, "recounted", "meanwhile")
        visit.broker.run("produce recounted", "behind")
        visit.go("topics/recounted", "behind")
        visit.use("Resend all")
        visit.see("2 records match. Enter a topic.")
        succeed(client, "EndTxn", Committed=True, **producer)
    until("the commit", lambda: visit.broker.run("consume recounted --count").stdout == "4\n")
    visit.fill(name="recounted-copy")
    visit.see("4 records will be written to recounted-copy")
    refute("Left out", visit.browser.text())
    visit.confirm()
    visit.see("Wrote 4 records to recounted-copy.")


def see_a_held_request(page: Page, binary: Path, control: str, address: str) -> None:
    rule = json.dumps({"api": "ApiVersions", "effect": "hold", "client_id": "held"}).encode()
    urllib.request.urlopen(urllib.request.Request(f"{control}/faults/rules", rule, {"Content-Type": "application/json"}), timeout=60).close()
    with closing(wire.Connection(address)) as connection:
        connection.send(wire.frame(wire.API_VERSIONS, 2, b"", client="held"))
        page.go("faults?filter=+HELD+", "ApiVersions v2 waiting rule 1")
        tool(binary, "faults", "--url", control, "clear-rules")
        page.see("ApiVersions v2 ok rule 1")
        refute("waiting", page.browser.text())


def faults_list_a_held_request(visit: Visit) -> None:
    with own_broker(visit, "ottla.faults.enable=true") as (page, broker):
        see_a_held_request(page, broker.binary, page.address, broker.address)


def faults_list_a_request_that_another_node_holds(visit: Visit) -> None:
    binary = software.ottla()
    with own_cluster(visit) as (page, ready):
        see_a_held_request(page, binary, f"http://{ready['control']}", ready["nodes"][1]["address"])


def faults_say_which_requests_were_dropped(visit: Visit) -> None:
    with own_broker(visit, "ottla.faults.enable=true") as (page, broker):
        tool(broker.binary, "faults", "--url", page.address, "delay", "ApiVersions", "1", "--client-id", "slowed")
        with closing(wire.Connection(broker.address)) as connection:
            for client in ["slowed"] + ["other"] * 10_000:
                connection.call(wire.frame(wire.API_VERSIONS, 2, b"", client=client))
        page.go("faults", "1 request is no longer listed", "the latest 200 of 10,000 requests")
        same(page.texts("td a"), [])


def the_hint_to_skip_a_record_ends_with_the_skip(visit: Visit) -> None:
    visit.broker.run("topics create poison --partitions 1")
    visit.broker.run("produce poison", "good\nbad\ngood\n")
    visit.broker.run("groups reset-offsets crashing --create --topic poison --to-offset 1 --execute")
    for _ in range(3):
        visit.broker.run("console-consumer --topic poison --group crashing --max-messages 1 --command-property enable.auto.commit=false")
    visit.go("groups/crashing", "To skip it")
    visit.act("Reset offsets", to="offset", offset="2")
    visit.see("Lag 1 Type")
    wait("that the hint has gone", lambda: "To skip it" not in visit.browser.text())
    visit.act("Reset offsets", to="earliest")
    visit.see("Lag 3 Type")
    refute("To skip it", visit.browser.text())


def a_hint_ends_with_the_state_that_it_describes(visit: Visit) -> None:
    visit.broker.run("topics create stated --partitions 1 --config max.message.bytes=1000")
    visit.broker.run("produce stated", "v\n")
    visit.broker.run("groups reset-offsets finished --create --topic stated --to-latest --execute")
    visit.broker.run("console-producer --topic stated", "x" * 3000)
    with subprocess.Popen(["kcat", "-q", "-b", visit.broker.address, "-G", "finished", "stated"]) as consumer:
        try:
            visit.go("topics/stated", "max.message.bytes is 1000", "has committed offset 1 already")
        finally:
            consumer.terminate()
    visit.broker.run("topics alter stated --config max.message.bytes=2000")
    visit.broker.run("groups reset-offsets finished --topic stated --to-earliest --execute")
    visit.expect(HINTS, ["Refused:"])
    # A hint does not end for good in its first second.
    time.sleep(1)
    visit.go("topics/stated", "Refused:")
    visit.broker.run("groups reset-offsets finished --topic stated --to-latest --execute")
    visit.go("topics/stated", "Refused:")
    same(visit.texts(HINTS), ["Refused:"])


def a_topic_shows_its_refused_requests(visit: Visit) -> None:
    visit.broker.run("topics create small --partitions 1 --config max.message.bytes=1000")
    visit.go("topics/small", "No records")
    for _ in range(2):
        visit.broker.run("console-producer --topic small", "x" * 2000)
    visit.see("MESSAGE_TOO_LARGE", "Raise that", "2 times")
    visit.expect(HINTS, ["Hint:", "Refused:"])
    visit.broker.run("topics alter small --config max.message.bytes=5000")
    visit.expect(HINTS, ["Refused:"])


def a_lost_response_causes_no_duplicate(visit: Visit) -> None:
    visit.broker.run("topics create once --partitions 1")
    visit.go("topics/once", "No records")
    lose = "(path, options) => real(path, options).then(response => path === 'api/produce' ? Promise.reject(new TypeError()) : response)"
    visit.browser.run(f"void (window.real = fetch.bind(window), window.fetch = {lose})")
    visit.use("Produce")
    visit.fill(value="v")
    refute("Write anyway", visit.browser.text())
    visit.confirm()
    visit.see("the write may have happened", "1 record.")
    visit.browser.run("void (window.fetch = real)")
    visit.confirm()
    visit.tab_to("dialog [type=checkbox]")
    same(visit.broker.run("consume once -e").stdout, "v\n")
    visit.browser.press(" ")
    visit.confirm()
    visit.see("Wrote 1 record.", "2 records.")


def a_write_is_in_doubt_only_if_it_can_be_stored(visit: Visit) -> None:
    binary = software.ottla()
    with own_cluster(visit) as (page, ready):
        first = ready["nodes"][0]
        tool(binary, "topics", "create", "shaky", "--replica-assignment", "1:3", "--config", "min.insync.replicas=2", "-b", first["address"])
        tool(binary, "faults", "--url", f"http://{ready['control']}", "kill-node", "3")
        page.go("topics/shaky", "1 under-replicated")
        page.use("Produce")
        page.fill(value="v")
        page.confirm()
        page.see("Nothing was written")
        refute("Write anyway", page.browser.text())
        tool(binary, "topics", "create", "steady", "--replica-assignment", "1", "-b", first["address"])
        wait("the record", lambda: post(page.address, "produce", name="steady", value="v")[0] == 200)
        page.go("topics/steady", "1 record")
        page.use("Resend all")
        page.fill(name="shaky")
        page.see("At present, writes fail in 1 partition")
        tool(binary, "faults", "--url", f"http://{ready['control']}", "restart-node", "3")
        wait("the end of the warning", lambda: "writes fail" not in page.browser.text())
        page.see("will be written to shaky")


def a_topic_names_the_brokers_with_their_own_defaults(visit: Visit) -> None:
    binary = software.ottla()
    with own_cluster(visit) as (page, ready):
        first = ready["nodes"][0]
        tool(binary, "topics", "create", "uneven", "--replica-assignment", "2", "-b", first["address"])
        for broker in "123":
            tool(binary, "configs", "--alter", "--broker", broker, "--add-config", "log.retention.ms=10000", "-b", first["address"])
        page.go("topics/uneven", "than those shown here: broker 1 has its own log.retention.ms, broker 2 has its own log.retention.ms.")
        tool(binary, "topics", "alter", "uneven", "--config", "retention.ms=1h", "-b", first["address"])
        wait("the end of the warning", lambda: "has its own" not in page.browser.text())


def a_change_that_times_out_may_have_been_made(visit: Visit) -> None:
    binary = software.ottla()
    with own_cluster(visit) as (page, ready):
        first = ready["nodes"][0]
        tool(binary, "topics", "create", "lagging", "--replica-assignment", "1:2:3", "-b", first["address"])
        wait("the record", lambda: post(page.address, "produce", name="lagging", value="v")[0] == 200)
        page.go("topics/lagging", "1 record")
        page.use("Empty")
        page.see("up to 1 record")
        for node in "23":
            tool(binary, "faults", "--url", f"http://{ready['control']}", "pause-node", node)
        page.confirm()
        page.see("The change may have been made")


def produce_reports_the_brokers_count(visit: Visit) -> None:
    visit.broker.run("topics create lined")
    visit.go("topics/lined", "No records")
    visit.use("Produce")
    visit.fill(mode="lines")
    visit.browser.run("void (document.querySelector('dialog [name=value]').value = 'a\\n\\ufeff\\n \\nb')")
    visit.confirm()
    visit.see("Wrote 3 records.")
    same(visit.broker.run("consume lined --count").stdout, "3\n")


def a_preview_refuses_records_without_a_key_for_a_compacted_topic(visit: Visit) -> None:
    visit.broker.run("topics create table --config cleanup.policy=compact")
    visit.broker.run("produce keyless", "v\n")
    visit.go("topics/keyless", "1 record")
    visit.use("Resend all")
    visit.fill(name="table")
    visit.see("the record has no key, and table is compacted")
    visit.expect("dialog .primary:disabled", ["Send"])


def the_preview_of_a_setting_is_the_brokers_plan(visit: Visit) -> None:
    visit.broker.run("topics create planned")
    visit.go("topics/planned/settings?filter=segment.ms", "7 days")
    visit.use("Edit")
    visit.fill(value="1M")
    wait("the refusal", lambda: visit.texts("dialog .effect .alert"))
    for text, value in ("2w 1d", "1296000000"), ("1.5 seconds", "1500"), ("9007199254740993 ms", "9007199254740993"):
        visit.fill(value=text)
        visit.see(f"Change segment.ms of topic planned from 604800000 to {value}.")
    visit.go("topics")
    visit.use("Create topic")
    visit.fill(name="planned-too", settings="segment.bytes=1GiB")
    visit.see("segment.bytes=1073741824.")
    refute("planned-too", visit.broker.run("topics list").stdout)


def a_setting_without_a_value_is_not_overwritten(visit: Visit) -> None:
    key = "leader.replication.throttled.replicas"
    visit.broker.run("topics create contested")
    visit.go(f"topics/contested/settings?filter={key}", "Edit")
    visit.use("Edit")
    visit.fill(value="0:1")
    visit.see("to 0:1.")
    visit.broker.run(f"topics alter contested --config {key}=*")
    visit.confirm()
    visit.see("has changed to * meanwhile")


def a_user_links_to_the_acls_that_apply(visit: Visit) -> None:
    with secured_broker(visit, "PLAIN,SCRAM-SHA-256") as page:
        log_in(page, "security/users")
        page.see("No users.")
        post(page.address, "set-user", ADMIN, name="shop", password="p")
        page.use("shop")
        page.see("No ACL applies to shop.")
        for principal in "User:shop", "User:shop2", "User:*":
            post(page.address, "create-acl", ADMIN, principal=principal, host="*", permission="ALLOW", operation="READ", resource="TOPIC", pattern="LITERAL", name="t")
        page.expect("td:first-child", ["User:*", "User:shop"])
        page.use("Show all")
        page.expect("td:first-child", ["User:*", "User:shop", "User:shop2"])


def records_appear_when_the_right_is_granted(visit: Visit) -> None:
    with secured_broker(visit) as page:
        def allow(operation: str) -> None:
            post(page.address, "create-acl", ADMIN, principal="User:bob", host="*", permission="ALLOW", operation=operation, resource="TOPIC", pattern="LITERAL", name="t")

        post(page.address, "create-topic", ADMIN, name="t")
        wait("the topic", lambda: post(page.address, "produce", ADMIN, name="t", value="v")[0] == 200)
        allow("DESCRIBE")
        log_in(page, "topics/t", "bob:b")
        page.see("lacks the right Read")
        allow("READ")
        page.expect(VALUES, ["v"])
        refute("lacks the right", page.browser.text())
        page.use("Consumers")
        page.see("Only the groups that you may describe are listed.")


def names_that_cannot_work_are_refused(visit: Visit) -> None:
    with secured_broker(visit, "PLAIN,SCRAM-SHA-256") as page:
        for tab, label, fields in ("users", "Add user", {"name": "a:b", "password": "p"}), ("ACLs", "Add ACL", {"principal": "User:shop,User:bob", "name": "t"}):
            log_in(page, f"security/{tab.lower()}")
            page.use(label)
            page.fill(**fields)
            page.confirm()
            wait("the refusal", lambda: page.texts("dialog [role=alert] .alert"))
            page.see(f"No {tab}.")


def failed_logins_of_others_do_not_end_a_login(visit: Visit) -> None:
    with secured_broker(visit) as page:
        log_in(page, "topics")
        page.see("No topics yet")
        wait("the limit", lambda: post(page.address, "records", "admin:wrong")[0] == 429)
        page.see("You are still logged in", "This page is from", "No topics yet", "User:admin")
        wait("the end of the limit", lambda: post(page.address, "create-topic", ADMIN, name="later")[0] == 200, patience=90)
        page.see("later")
        page.expect("#trouble", [""])


def a_key_is_deleted_in_every_partition(visit: Visit) -> None:
    visit.broker.run("topics create users --partitions 2 --config cleanup.policy=compact")
    key = {"base64": base64.b64encode(b"\xff\xfe binary").decode()}
    visit.broker.run("produce users --json", "".join(json.dumps({"key": key, "value": "v", "partition": number}) + "\n" for number in range(2)))
    visit.go("topics/users", "2 records")
    visit.open_record()
    visit.act("Delete this key", "Compaction will later remove")
    visit.see("Wrote the tombstone.", "4 records")
    records = [json.loads(line) for line in visit.broker.run("consume users -e --json").stdout.splitlines()]
    same(sorted((one["partition"], one["key"]) for one in records if one["value"] is None), [(0, key), (1, key)])
    visit.broker.run("produce log --key k", "v\n")
    visit.go("topics/log", "1 record")
    visit.open_record()
    visit.use("Delete this key")
    visit.see("The topic is not compacted")


def searches_ignore_case_and_outer_blanks(visit: Visit) -> None:
    visit.broker.run("produce pasted --key k", "needle\n")
    visit.broker.run("groups reset-offsets pasted-readers --create --topic pasted --to-earliest --execute")
    for path, text in [("topics?filter=+PASTED+", "pasted 1 1 1"), ("groups?filter=+PASTED-R%09", "pasted-readers"), ("flow?filter=+PASTED+", "writes pasted"),
                       ("topics/pasted/settings?filter=+SEGMENT.MS+", "7 days"), ("topics/pasted?text=+NEEDLE+", "1 record, searched 1"),
                       ("topics/pasted?key=K", "No record matches"), ("topics/pasted?key=k+", "No record matches")]:
        visit.go(path, text)


def an_error_names_the_field_of_the_form(visit: Visit) -> None:
    visit.go("schemas")
    visit.use("Register schema")
    visit.fill(name=" ", schema='"string"')
    visit.confirm()
    visit.see("The field “Subject” is missing.")
    visit.broker.run("produce shifted", "v\n")
    visit.broker.run("groups reset-offsets shifters --create --topic shifted --to-earliest --execute")
    visit.go("groups/shifters")
    visit.use("Reset offsets")
    visit.fill(to="offset", offset="1.5")
    visit.see("The field “Offset” must be a whole number")


def a_sample_button_has_a_name(visit: Visit) -> None:
    visit.broker.run("topics create typed")
    post(visit.address, "register-schema", name="typed-value", schema=json.dumps({"schema": schema("a")}))
    visit.go("topics/typed")
    visit.use("Produce")
    visit.tab_to(".sample button")
    [button] = visit.browser.call("GET", "/element/active").values()
    same(visit.browser.call("GET", f"/element/{button}/computedlabel"), "Insert a sample")


def pages_fit_a_phone(visit: Visit) -> None:
    # A word is broken if its letters are on several lines.
    broken = """[...document.querySelectorAll('td div, td small')].flatMap(one => [...one.childNodes]).filter(node => node instanceof Text).flatMap(node =>
        [...node.data.matchAll(/\\w+/g)].filter(word => {
            const range = new Range();
            range.setStart(node, word.index);
            range.setEnd(node, word.index + word[0].length);
            return range.getClientRects().length > 1;
        }).map(word => word[0]))"""
    is_cut = "[...document.querySelectorAll('.card:has(table)')].some(one => one.scrollWidth > one.clientWidth)"
    with own_broker(visit, "ottla.faults.enable=true") as (page, broker):
        post(page.address, "create-topic", name="orders", partitions="3")
        wait("the topic", lambda: post(page.address, "produce", name="orders", value="v\n" * 1000, lines="true")[0] == 200)
        tool(broker.binary, "faults", "--url", page.address, "fail", "InitProducerId", "COORDINATOR_NOT_AVAILABLE", "--times", "1")
        tool(broker.binary, "produce", "orders", "--key", "k", "--tombstone", "-b", broker.address)
        visit.browser.show_as("phone", "light")
        try:
            for path, text in ("faults", "rule 1"), ("topics/orders/partitions", "Topic id"), ("topics/orders", "50 records"):
                page.go(path, text)
                if visit.pictures:
                    visit.browser.picture(visit.pictures / f"{path.replace('/', '-')}-phone.png")
                page.check_layout()
                same([path, visit.browser.run(broken), visit.browser.run(is_cut)], [path, [], False])
            # A browser's own bars take a part of the screen.
            bottom = visit.browser.run("document.querySelector('.records tbody').getBoundingClientRect().bottom")
            require(bottom < 700, f"the first record ends at {bottom} pixels")
            page.use("More")
            page.fill(key="k")
            page.see("1 record, searched")
        finally:
            visit.browser.show_as("desktop", "light")


def pages_say_that_a_registry_fails(visit: Visit) -> None:
    with external_registry(visit) as (page, registry):
        page.go("schemas/far-value", "Versions 1")
        for behavior, text in (500, "Not today"), (["GET"], "schema registry"):
            registry.behavior = behavior
            wait("the notice", lambda text=text: text in page.texts("#trouble")[0] and "This page is from" in page.texts("#trouble")[0])
            page.see("Versions 1")
            registry.behavior = 200
            page.expect("#trouble", [""])
        registry.behavior = ["GET /config/far-value"]
        page.see("Compatibility unknown", "The compatibility level cannot be read")
        registry.behavior = 200
        page.see("Compatibility FULL")
        post(page.address, "create-topic", name="far")
        record = json.dumps({"value": {"base64": base64.b64encode(b"\0\0\0\0\x01\x0e").decode()}})
        wait("the topic", lambda: post(page.address, "produce", name="far", record=record, anyway="true")[0] == 200)
        registry.behavior = ["GET"]
        page.go("topics/far", "not decoded")
        page.use("Schemas")
        page.see("Loading…", "has not responded")
        registry.behavior = 500
        page.go("topics/far", "not decoded")
        registry.behavior = 200
        page.expect(VALUES, ['{"a":7}'])


def a_search_finds_short_records_once_the_registry_is_back(visit: Visit) -> None:
    with external_registry(visit) as (page, registry):
        registry.behavior = 500
        post(page.address, "create-topic", name="far")
        # With its schema id, this value has eight bytes, like a long.
        record = json.dumps({"value": {"base64": base64.b64encode(b"\0\0\0\0\x01\xa0\x9c\x01").decode()}})
        wait("the topic", lambda: post(page.address, "produce", name="far", record=record, raw="true", anyway="true")[0] == 200)
        page.go("topics/far", "not decoded")
        page.go("topics/far?field=a%3D10000", "searched only as bytes")
        refute("has a field named", page.browser.text())
        registry.behavior = 200
        page.expect(VALUES, ['{"a":10000}'])


def a_filter_misses_no_record_while_the_registry_fails(visit: Visit) -> None:
    with external_registry(visit) as (page, registry):
        def write() -> bool:
            record = json.dumps({"value": {"base64": base64.b64encode(b"\0\0\0\0\x01\x0e").decode()}})
            return post(page.address, "produce", name="far", record=record, raw="true", anyway="true")[0] == 200

        post(page.address, "create-topic", name="far")
        wait("the topic", write)
        page.go("topics/far?from=end&field=a%3D7", "Waiting for new records")
        write()
        page.see("1 record, searched 1.")
        registry.behavior = 500
        write()
        page.see("searched only as bytes")
        registry.behavior = 200
        page.see("2 records, searched 2.")
        refute("only as bytes", page.browser.text())
        registry.behavior = 500
        for label in "Export", "Resend all":
            page.go("topics/far?field=a%3D7", "searched only as bytes")
            page.use(label)
            page.see("The filter needs the schema registry: Not today")
        # The registry can also fail after the preview.
        step = {"name": "far", "topic": "far", "ranges": "0:0:3", "anyway": "true"}
        same(post(page.address, "resend", field="a=7", **step)[0], 502)
        same(post(page.address, "resend", header="kind=other", **step)[1]["count"], 0)


def records_are_decoded_once_their_schema_is_registered(visit: Visit) -> None:
    def register(subject: str) -> int:
        _, response = post(visit.address, "register-schema", name=subject, schema=json.dumps({"schema": schema(subject)}))
        return int(response["id"])

    last = register("early")
    for field, query, text in ("b", "", "not decoded"), ("c", "?field=c%3D7", "searched only as bytes"):
        last += 1
        visit.broker.run(f"produce early-{field} --json --raw value", json.dumps({"value": {"base64": base64.b64encode(b"\0" + last.to_bytes(4) + b"\x0e").decode()}}))
        visit.go(f"topics/early-{field}{query}", text)
        refute("has a field named", visit.browser.text())
        same(register(field), last)
        visit.expect(VALUES, [f'{{"{field}":7}}'])


def an_open_record_follows_its_subject(visit: Visit) -> None:
    visit.broker.run("schemas register labelled-value - -t avro", schema("label"))
    visit.broker.run("produce labelled", '{"label":7}')
    visit.go("topics/labelled/record/0/0", "labelled-value")
    visit.broker.run("schemas delete labelled-value")
    wait("the end of the link", lambda: "labelled-value" not in visit.browser.text())


def a_preview_follows_another_clients_change(visit: Visit) -> None:
    visit.broker.run("topics create growing --partitions 4")
    visit.go("topics/growing/partitions", "Add partitions")
    visit.use("Add partitions")
    visit.fill(partitions="8")
    visit.see("from 4 to 8")
    visit.broker.run("topics alter growing --partitions 6")
    visit.see("has changed to 6")


def charts_name_a_broker_that_has_lost_its_history(visit: Visit) -> None:
    with own_cluster(visit) as (page, ready):
        page.go("topics", "Records in / s")
        wait("20 s of history", lambda: re.search(r"in the last [2-9]\d s", page.browser.text()), patience=60)
        refute("leave out", page.browser.text())
        tool(software.ottla(), "faults", "--url", f"http://{ready['control']}", "restart-node", "3")
        page.see("the peaks leave out broker 3")


STEPS = [a_short_list_of_records_follows_its_topic, a_long_list_of_records_says_what_it_lacks, schemas_and_security_follow_other_clients,
         a_live_tail_keeps_its_records_for_a_filter, faults_list_a_held_request, faults_list_a_request_that_another_node_holds,
         faults_say_which_requests_were_dropped, the_hint_to_skip_a_record_ends_with_the_skip, a_topic_shows_its_refused_requests,
         a_lost_response_causes_no_duplicate, a_preview_refuses_records_without_a_key_for_a_compacted_topic, failed_logins_of_others_do_not_end_a_login,
         a_key_is_deleted_in_every_partition, searches_ignore_case_and_outer_blanks, an_error_names_the_field_of_the_form, a_sample_button_has_a_name,
         pages_fit_a_phone, pages_say_that_a_registry_fails, the_preview_of_a_setting_is_the_brokers_plan, a_setting_without_a_value_is_not_overwritten,
         a_user_links_to_the_acls_that_apply, names_that_cannot_work_are_refused, the_focus_stays_with_its_row,
         a_search_finds_short_records_once_the_registry_is_back, a_write_is_in_doubt_only_if_it_can_be_stored,
         the_focus_stays_among_rows_that_begin_alike, a_topic_has_nothing_of_its_predecessor, an_open_record_follows_the_right_to_write,
         only_settings_that_can_change_offer_it, a_broker_that_is_gone_is_not_waited_for, a_live_tail_follows_a_transaction_to_its_end,
         a_topic_has_no_writers_and_refusals_from_before_its_creation, a_group_has_nothing_of_its_predecessor, a_mark_does_not_wait_for_an_earlier_transaction,
         a_replay_writes_only_what_its_preview_has_promised, each_preview_of_a_replay_counts_what_is_committed_by_then,
         a_topic_names_the_brokers_with_their_own_defaults, produce_reports_the_brokers_count, a_deleted_partition_is_not_offline,
         a_change_that_times_out_may_have_been_made, an_open_record_follows_its_subject, a_preview_follows_another_clients_change,
         charts_name_a_broker_that_has_lost_its_history,
         a_long_list_says_that_its_topic_was_compacted, a_hint_ends_with_the_state_that_it_describes, records_appear_when_the_right_is_granted,
         records_are_decoded_once_their_schema_is_registered, a_filter_misses_no_record_while_the_registry_fails]


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    settings = (*live_groups.SETTINGS, f"ottla.schema.registry.listener=127.0.0.1:{free_ports(1)[0]}")
    with tempfile.TemporaryDirectory() as directory, local_broker(software.ottla(), *settings) as broker, closing(Browser(directory)) as browser:
        browser.show_as("desktop", "light")
        return run_steps(select_steps(STEPS, arguments.step), Visit(browser, broker, arguments.pictures))
