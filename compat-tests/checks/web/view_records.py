"""The records page in Chromium: its dialogs must act on what it shows, follow the rules of `ottla produce`, and report only what has happened."""

import argparse
import json
import tempfile
import time
from contextlib import closing

from checks.web import view_overview
from checks.web.view_overview import Visit
from rig import software
from rig.browser import Browser, wait
from rig.steps import run_steps, select_steps
from rig.terminal import local_broker
from rig.values import same
from rig.view_records import post

SCHEMA = json.dumps({"schema": json.dumps({"type": "record", "name": "U", "fields": [{"name": "id", "type": "int"}]})})
KEYS = [f"customer-{number:06}" for number in range(40)]

options = view_overview.options


def lines(records: list[dict]) -> str:
    return "".join(json.dumps(one) + "\n" for one in records)


def read(visit: Visit, source: str) -> list[dict]:
    return [json.loads(line) for line in visit.broker.run(f"consume {source} -e --json").stdout.splitlines()]


def click(visit: Visit, text: str) -> None:
    """As with a mouse, which leaves no time between the end of typing and the click."""
    one = f"[...(document.querySelector('dialog') ?? document).querySelectorAll('button:enabled')].find(one => one.textContent === {json.dumps(text)})"
    wait(text, lambda: visit.browser.run(f"(one => (one.focus(), one.click(), true))({one})"))


def network(visit: Visit, latency: int = 0, offline: bool = False) -> None:
    visit.browser.devtools("Network.enable")
    visit.browser.devtools("Network.emulateNetworkConditions", latency=latency, offline=offline, downloadThroughput=-1, uploadThroughput=-1)


def upload(visit: Visit, topic: str, records: list[dict]) -> None:
    file = visit.browser.downloads.with_name("records.jsonl")
    file.write_text(lines(records))
    visit.go(f"topics/{topic}")
    click(visit, "Upload")
    [field] = wait("the field", lambda: visit.browser.run("document.querySelector('[type=file]')")).values()
    visit.browser.call("POST", f"/element/{field}/value", {"text": str(file)})


def is_refused(visit: Visit, topic: str, reason: str) -> None:
    visit.see(reason, "Write anyway")
    visit.check_layout()
    visit.confirm()
    time.sleep(0.5)
    same(read(visit, topic), [])


def write_anyway(visit: Visit) -> None:
    visit.tab_to("dialog [type=checkbox]")
    visit.browser.press(" ")
    visit.confirm()
    visit.expect("dialog", [])


def exported(visit: Visit, topic: str) -> list[dict]:
    file = visit.browser.downloads / f"{topic}.jsonl"
    wait("the file", file.exists)
    return [json.loads(line) for line in file.read_text().splitlines()]


def filters_are_read_at_the_click(visit: Visit) -> None:
    visit.broker.run("produce typed --json", lines([{"key": f"k{number % 150}", "value": "v"} for number in range(600)]))
    visit.broker.run("topics create typed-copy")
    for button in "Resend all", "Export":
        visit.go("topics/typed", "50 records")
        visit.tab_to("[name=key]")
        visit.browser.press("k7")
        click(visit, button)
        if button == "Resend all":
            visit.fill(name="typed-copy")
        visit.confirm("4 records will be", "Filters: Key k7.")
        visit.expect("dialog", [])
    same([one["key"] for one in read(visit, "typed-copy") + exported(visit, "typed")], ["k7"] * 8)


def an_export_has_all_matches(visit: Visit) -> None:
    visit.broker.run("topics create many -p 3")
    visit.broker.run("produce many --json", lines([{"key": str(number), "value": "wanted" if number < 446 else "other"} for number in range(900)]))
    visit.go("topics/many?text=wanted", "Load more")
    visit.act("Export")
    same(exported(visit, "many"), sorted((one for one in read(visit, "many") if one["value"] == "wanted"), key=lambda one: (one["partition"], one["offset"])))
    visit.see("Exported 446 records.")
    visit.go("topics/many?from=end", "Waiting for new records")
    visit.broker.run("produce many", "new\n" * 3)
    visit.see("3 records")
    visit.use("Export")
    visit.see("3 records will be exported")


def an_export_can_be_stopped(visit: Visit) -> None:
    visit.broker.run("produce large", ("x" * 700_000 + "\n") * 3)
    visit.go("topics/large", "3 records")
    visit.use("Export")
    wait("the preview", lambda: visit.texts("dialog .primary:enabled"))
    network(visit, latency=300)
    try:
        visit.browser.run("[...document.querySelectorAll('dialog .bar button')].reverse().forEach(one => one.click())")
        time.sleep(4)
        same((visit.browser.downloads / "large.jsonl").exists(), False)
        visit.see("no file was saved")
    finally:
        network(visit)


def an_upload_keeps_timestamps_unless_they_expire(visit: Visit) -> None:
    visit.broker.run("topics create timed --config retention.ms=-1")
    visit.broker.run("topics create brief --config retention.ms=3600000")
    records = [{"key": "k", "value": "v", "timestamp": 1_600_000_000_000}]
    upload(visit, "timed", records)
    visit.confirm("1 record will be written")
    visit.expect("dialog", [])
    same(read(visit, "timed")[0]["timestamp"], records[0]["timestamp"])
    upload(visit, "brief", records)
    is_refused(visit, "brief", "older than the topic's retention.ms")
    visit.fill(restamp="true")
    visit.confirm("with the current time")
    visit.expect("dialog", [])
    same(read(visit, "brief")[0]["timestamp"] > records[0]["timestamp"], True)
    visit.broker.run("topics create punctual --config message.timestamp.before.max.ms=60000")
    upload(visit, "punctual", [records[0] | {"timestamp": int(time.time() + 60) * 1000}, *records])
    visit.see("Nothing was written: in line 2, its timestamp is out of the range")


def copies_do_not_split_keys(visit: Visit) -> None:
    for topic in "two -p 2", "six -p 6", "also-two -p 2":
        visit.broker.run(f"topics create {topic}")
    # The file needs several requests.
    visit.broker.run("produce two --json", lines([{"key": key, "value": "v" * 10_000} for key in KEYS]))
    upload(visit, "six", read(visit, "two"))
    visit.confirm("40 records will be written", "placed by Java's hash")
    visit.expect("dialog", [])
    visit.broker.run("produce six --json -X partitioner=java", lines([{"key": key, "value": "v"} for key in KEYS]))
    same(len({(one["key"], one["partition"]) for one in read(visit, "six")}), len(KEYS))
    upload(visit, "also-two", read(visit, "two"))
    visit.confirm("40 records will be written")
    visit.see("Wrote 40 records")


def records_must_fit_the_schemas(visit: Visit) -> None:
    same(post(visit.address, "register-schema", name="users-value", schema=SCHEMA)[0], 200)
    for topic in "users", "foreign":
        visit.broker.run(f"topics create {topic}")
    upload(visit, "foreign", [{"topic": "far", "partition": 0, "offset": 0, "key": None, "value": {"base64": "AAAAAAEQ"}}])
    is_refused(visit, "foreign", "schema id 1, which is not known to mean the same")
    visit.broker.run("produce plain", '{"id": 1}')
    visit.go("topics/plain", "1 record")
    visit.use("Resend all")
    visit.fill(name="users")
    is_refused(visit, "users", "lacks the schema")
    visit.go("topics/plain/record/0/0")
    visit.use("Resend")
    visit.fill(name="users")
    visit.confirm()
    is_refused(visit, "users", "lacks the schema")
    visit.go("topics/users")
    visit.use("Produce")
    visit.fill(value='{"di": 1}')
    visit.confirm()
    visit.see("/di: the schema has no such field")
    visit.fill(raw="true")
    visit.confirm()
    visit.expect("dialog", [])
    same([one["value"] for one in read(visit, "users")], ['{"di": 1}'])
    upload(visit, "foreign", [{"topic": "far", "partition": 0, "offset": 0, "key": None, "value": {"base64": "AAAAAAEQ"}}])
    visit.see("Write anyway")
    write_anyway(visit)
    visit.see("Wrote 1 record")


def an_export_with_schema_ids_is_uploaded_again(visit: Visit) -> None:
    same(post(visit.address, "register-schema", name="saved-value", schema=SCHEMA)[0], 200)
    visit.broker.run("produce saved", '{"id": 1}')
    visit.go("topics/saved", "1 record")
    visit.act("Export")
    records = exported(visit, "saved")
    visit.broker.run("topics empty saved")
    upload(visit, "saved", records)
    visit.confirm("1 record will be written")
    visit.see("Wrote 1 record")


def the_start_of_an_upload_does_not_outvote_a_few_keys(visit: Visit) -> None:
    visit.broker.run("topics create outvoted -p 6")
    old = [{"key": key, "value": "v"} for key in KEYS[:4]]
    visit.broker.run("produce outvoted --json -X partitioner=librdkafka", lines(old))
    # The file needs several requests.
    upload(visit, "outvoted", [{"key": f"new-{number}", "value": "v" * 1000} for number in range(200)] + old)
    visit.confirm("204 records will be written")
    visit.see("Wrote 204 records")
    same(len({(one["key"], one["partition"]) for one in read(visit, "outvoted")}), 204)


def the_newest_match_comes_first(visit: Visit) -> None:
    visit.broker.run("topics create uneven -p 2")
    visit.broker.run("produce uneven -p 0", "match old\n" * 60)
    visit.broker.run("produce uneven -p 1", "match new\n" + "other\n" * 25_000)
    visit.go("topics/uneven?text=match", "Load more")
    same(visit.texts(".records .value")[:2], ["match new", "match old"])


def produce_remembers_its_mode(visit: Visit) -> None:
    visit.broker.run("topics create drafted")
    visit.go("topics/drafted")
    visit.act("Produce", value="a\nb\nc", mode="lines")
    visit.act("Produce")
    same([one["value"] for one in read(visit, "drafted")], list("abcabc"))


def the_own_topic_is_not_proposed(visit: Visit) -> None:
    visit.broker.run("produce lost-dlt", "letter")
    visit.go("topics/lost-dlt", "1 record")
    visit.use("Resend all")
    visit.see("1 record matches. Enter a topic.")
    same(visit.browser.run("document.querySelector('dialog [name=name]').value"), "")


def deleted_records_leave_the_page(visit: Visit) -> None:
    visit.broker.run("produce passing", "first")
    visit.go("topics/passing", "first")
    visit.broker.run("topics empty passing")
    visit.expect(".records .value", [])
    visit.broker.run("produce passing", "second")
    for query, value in ("", "third"), ("?from=end", "fourth"):
        visit.go(f"topics/passing{query}", "Waiting for new" if query else "second")
        visit.broker.run("topics delete passing")
        visit.broker.run("produce passing", value)
        visit.expect(".records .value", [value])


def the_live_tail_resumes(visit: Visit) -> None:
    visit.broker.run("topics create tailed")
    visit.go("topics/tailed?from=end", "Waiting for new records")
    network(visit, offline=True)
    try:
        visit.expect(".card .notice", ["The broker is not responding."])
        visit.broker.run("produce tailed", "meanwhile")
    finally:
        network(visit)
    visit.expect(".records .value", ["meanwhile"])
    visit.expect(".card .notice", [])


def tabs_keep_filters_and_keys_fit(visit: Visit) -> None:
    visit.broker.run("produce tabbed --json", lines([{"key": key, "value": "v" * 300} for key in KEYS]))
    visit.go(f"topics/tabbed?key={KEYS[3]}", "1 record,")
    visit.use("Partitions")
    visit.see("Topic id")
    visit.use("Records")
    visit.see("1 record,")
    visit.browser.show_as("narrow", "light")
    same(visit.browser.run("(one => one.scrollWidth <= one.clientWidth)(document.querySelector('.records .key'))"), True)
    visit.browser.show_as("desktop", "light")


STEPS = [filters_are_read_at_the_click, an_export_has_all_matches, an_export_can_be_stopped, an_upload_keeps_timestamps_unless_they_expire, copies_do_not_split_keys,
         records_must_fit_the_schemas, an_export_with_schema_ids_is_uploaded_again, the_start_of_an_upload_does_not_outvote_a_few_keys,
         the_newest_match_comes_first, produce_remembers_its_mode, the_own_topic_is_not_proposed,
         deleted_records_leave_the_page, the_live_tail_resumes, tabs_keep_filters_and_keys_fit]


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with (tempfile.TemporaryDirectory() as directory, local_broker(software.ottla(), "ottla.schema.registry.listener=127.0.0.1:0") as broker,
          closing(Browser(directory)) as browser):
        browser.show_as("desktop", "light")
        return run_steps(select_steps(STEPS, arguments.step), Visit(browser, broker, arguments.pictures))
