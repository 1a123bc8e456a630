"""Replays records with `ottla copy`, and with the web UI in Chromium: the dead letters of a Spring application, and by filters, which must have only one reading.

`--pictures DIRECTORY` saves screenshots."""

import argparse
import json
import subprocess
import tempfile
import urllib.parse
from contextlib import closing

from checks.web import view_overview
from checks.web.view_overview import Visit
from rig import software
from rig.browser import Browser
from rig.steps import expect, run_steps, select_steps, until
from rig.terminal import LocalBroker, local_broker
from rig.values import same
from rig.view_records import post

SPRING = "org.springframework.boot:spring-boot-starter-kafka:4.2.1"
# More than the list loads, so that it does not show the older payment.
ORDERS = 60
TARGET = "document.querySelector('dialog [name=name]').value"

options = view_overview.options


def count(broker: LocalBroker, source: str) -> int:
    return len(broker.run(f"consume {source} -e").stdout.splitlines())


def make_dead_letters(broker: LocalBroker) -> None:
    for topic in "orders -p 3", "payments -p 3", "parcels -p 3", "failed", "parcels-dlt":
        broker.run(f"topics create {topic}")
    broker.run("produce payments -p 1", "payment")
    broker.run("produce parcels -p 2", "parcel")
    with subprocess.Popen([*software.java("SpringDeadLetters.java", SPRING)(), broker.address], stdin=subprocess.PIPE):
        until("the first dead letters", lambda: count(broker, "failed") and count(broker, "parcels-dlt"), 180)
        broker.run("produce orders -p 2", "order\n" * ORDERS)
        until("all dead letters", lambda: count(broker, "failed") == ORDERS + 1, 180)


def open_replay(visit: Visit, topic: str, **query: str) -> None:
    visit.go(f"topics/{topic}?{urllib.parse.urlencode(query)}", "Offset")
    visit.use("Resend all")


def dead_letters_return_to_their_topic_and_partition(visit: Visit) -> None:
    for source, header, origin, letters in [("failed", "kafka_dlt-original-topic=orders", "orders", ORDERS), ("parcels-dlt", "", "parcels", 1)]:
        open_replay(visit, source, header=header)
        visit.confirm(f"will be written to {origin},", "return to their original partitions")
        visit.see(f"Wrote {letters} record")
        same(count(visit.broker, f"{origin} -p 2"), 2 * letters)


def copy_returns_dead_letters_to_their_partitions(visit: Visit) -> None:
    """The application has ended, so nothing that is replayed fails again."""
    for source, origin, letters in [("failed --header kafka_dlt-original-topic=orders", "orders", ORDERS), ("parcels-dlt", "parcels", 1)]:
        before = [count(visit.broker, f"{origin} -p {partition}") for partition in range(3)]
        expect(f"Copied {letters} record.* original partition", visit.broker.run(f"copy {source} {origin}").stdout)
        same([count(visit.broker, f"{origin} -p {partition}") for partition in range(3)], [before[0], before[1], before[2] + letters])


def several_origins_are_named_and_none_is_proposed(visit: Visit) -> None:
    warning = f"several topics: orders ({ORDERS}), payments (1)."
    open_replay(visit, "failed")
    visit.see(warning)
    same(visit.browser.run(TARGET), "")
    visit.fill(name="orders")
    visit.see("will be written to orders", warning)
    visit.inspect("several-origins")


def one_dead_letter_returns_to_its_partition(visit: Visit) -> None:
    visit.go("topics/failed/record/0/0")
    visit.act("Resend", "It returns to partition 1.", name="payments")
    same(count(visit.broker, "payments -p 1"), 2)
    visit.broker.run("produce hand-made -k k -H __connect.errors.topic=payments -H __connect.errors.partition=1", "v")
    visit.go("topics/hand-made/record/0/0")
    visit.use("Resend")
    visit.see("It returns to partition 1.")
    visit.fill(headers="__connect.errors.topic=payments\n__connect.errors.partition=0")
    visit.see("It stays in partition 0.")


def a_replay_sends_only_what_a_filter_surely_means(visit: Visit) -> None:
    values = [{"city": "Oslo", "coupon": "a"}, {"city": "Lima", "coupon": "b"}, {"city": "Lima"}, {"city": "Trinidad and Tobago"}]
    records = [{"value": value, "headers": [{"key": name, "value": text} for name, text in value.items()]} for value in values]
    visit.broker.run("produce sales --json", "\n".join(map(json.dumps, records)))
    visit.broker.run("topics create copies")
    for text, offsets in [
            ("city!='Oslo' and coupon", [1]), ("coupon and city!=Oslo", [1]), ("city!='Trinidad and Tobago'", [0, 1, 2]), ("city='Lima' or coupon", [0, 1, 2]),
            ("city=Trinidad and Tobago", []), ("city=Lima or coupon", []), ("city!=Oslo and", [])]:
        for kind in "field", "header":
            fields = {kind: text, "topic": "sales", "from": "oldest", "name": "copies", "partition": 0, "ranges": f"0:0:{len(values)}"}
            status, page = post(visit.address, "records", **fields)
            same([text, [one["offset"] for one in page["records"]] if page else status], [text, offsets or 400])
            before = count(visit.broker, "copies")
            same([text, post(visit.address, "resend", **fields)[0]], [text, 200 if offsets else 400])
            same(count(visit.broker, "copies") - before, len(offsets))
    open_replay(visit, "sales", field="city!='Oslo' and coupon")
    visit.fill(name="sales")
    visit.see("1 record will be written to sales", 'read as city != "Oslo" and coupon')
    visit.inspect("filtered-replay")


def columns_are_offered_for_values_that_the_list_cuts(visit: Visit) -> None:
    visit.broker.run("produce long", json.dumps({"text": "x" * 2000, "city": "Oslo"}))
    visit.go("topics/long", "1 record")
    visit.use("Columns")
    visit.expect("dialog .check", ["text", "city"])


STEPS = [dead_letters_return_to_their_topic_and_partition, copy_returns_dead_letters_to_their_partitions,
         several_origins_are_named_and_none_is_proposed, one_dead_letter_returns_to_its_partition,
         a_replay_sends_only_what_a_filter_surely_means, columns_are_offered_for_values_that_the_list_cuts]


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory() as directory, local_broker(software.ottla()) as broker, closing(Browser(directory)) as browser:
        make_dead_letters(broker)
        browser.show_as("desktop", "light")
        return run_steps(select_steps(STEPS, arguments.step), Visit(browser, broker, arguments.pictures))
