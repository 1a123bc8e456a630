"""The daily tasks in the web UI, by keyboard, on `ottla cluster` with its defaults."""

import base64
import csv
import json
import os
import signal
import struct
import subprocess
import urllib.parse

from rig import live_groups, software
from rig.browser import ENTER, ESCAPE, MARKUP, Page, wait
from rig.values import same

ORDERS = [{"id": 9007199254740993 + number, "total": total, "customer": {"city": city}}
          for number, (total, city) in enumerate([(120, "Oslo"), (9.5, "Lima"), (-3, "=1+1"), (80, "Oslo")])]
# A zero at the start would be taken for a schema id.
BINARY = {"base64": base64.b64encode(bytes(range(256))[::-1] * 8).decode()}
OFFSETS = ".records td:first-child"


class Tasks:
    """Each step makes its own topics and groups."""

    def __init__(self, browser, binary):
        self.binary = binary or software.ottla()
        overrides = [f"--override={setting}" for setting in (*live_groups.SETTINGS, "offsets.topic.num.partitions=3")]
        self.process = subprocess.Popen([self.binary, "cluster", "--temporary", "--port=0", "--schema-registry", "--json", "--stop-with-stdin", *overrides],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.nodes = json.loads(self.process.stdout.readline())["nodes"]
        self.page = Page(browser, f"http://{self.nodes[0]['http']}")

    def close(self):
        self.page.browser.open("about:blank")
        self.process.communicate()

    def steps(self):
        return [self.sorts_and_columns, self.filters, self.a_long_search_can_be_stopped, self.numbers_and_internal_topics, self.exports, self.a_record_again,
                self.emptying_and_partitions, self.resets, self.schemas, self.an_edited_record_keeps_its_protobuf_message,
                self.history_of_all_nodes, self.a_dead_node]

    def ottla(self, command, text=""):
        name, *words = command.split()
        done = subprocess.run([self.binary, name, "--bootstrap-server", self.nodes[0]["address"], *words], input=text, capture_output=True, text=True,
                              timeout=120, check=False)
        if done.returncode:
            raise RuntimeError(f"{command}: {done.stderr}")
        return done.stdout

    def write(self, topic, records, layout="--partitions 1"):
        self.ottla(f"topics --create --if-not-exists --topic {topic} {layout}")
        self.ottla(f"produce {topic} --json", text="".join(json.dumps(one) + "\n" for one in records))

    def read(self, topic):
        return [{name: one[name] for name in ("key", "value", "headers")} for one in map(json.loads, self.ottla(f"consume {topic} -e --json").splitlines())]

    def orders(self, topic):
        self.write(topic, [{"key": f"c{10**number}", "value": json.dumps(order, separators=(",", ":")), "headers": [{"key": "try", "value": str(number % 2)}]}
                           for number, order in enumerate(ORDERS)])

    def commit(self, group, topic, offset):
        self.ottla(f"consumer-groups --group {group} --topic {topic} --reset-offsets --to-offset {offset} --execute")

    def sorts_and_columns(self):
        page = self.page
        self.orders("sorted-a")
        self.write("sorted-b", [{"value": "x"}] * 10)
        page.go("topics?filter=sorted", "sorted-b")
        for column, names in (("Offsets", "ba"), ("Offsets", "ab"), ("Topic", "ab"), ("Topic", "ba")):
            page.use(column)
            page.expect("td a", [f"sorted-{name}" for name in names])
        page.go("topics/sorted-a", "4 records")
        page.use("Columns")
        page.tab_to("[value=total]")
        page.browser.press(" ")
        page.fill(other="id")
        page.confirm("customer.city")
        page.use("total")
        page.expect(".records td:nth-child(5)", ["-3", "9.5", "80", "120"])
        page.use("id")
        page.expect(".records td:nth-child(6)", [str(order["id"]) for order in ORDERS])
        page.go("topics/sorted-a/settings?filter=segment.", "Source")
        names = page.texts("td:first-child")
        page.use("Setting")
        page.use("Setting")
        page.expect("td:first-child", names[::-1])

    def filters(self):
        page = self.page
        self.orders("filtered")
        for fields, offsets in [({"field": "customer.city=Oslo"}, "30"), ({"field": "total<80"}, "21"), ({"key": "c10"}, "1"), ({"header": "try=1", "field": "total>10"}, "3"),
                                ({"header": "tr"}, ""), ({"text": '"total": 9.5,'}, "1")]:
            page.go("topics/filtered", "4 records")
            page.fill(**fields)
            page.see("searched 4")
            page.expect(OFFSETS, list(offsets))
        page.fill(field="=1")
        page.see("Write the field as in")

    def a_long_search_can_be_stopped(self):
        page = self.page
        self.ottla("topics --create --topic long --partitions 1 --replication-factor 1")
        self.ottla("produce long", text="".join(f"number {number}.\n" for number in range(100_000)))
        page.go("topics/long", "50 records")
        # So that the search outlasts the way to the button, however fast the broker is.
        page.browser.devtools("Network.enable")
        network = {"offline": False, "downloadThroughput": -1, "uploadThroughput": -1}
        page.browser.devtools("Network.emulateNetworkConditions", latency=1500, **network)
        try:
            page.fill(text="number 7.")
            page.see("of 100,000")
            same(len(page.texts("progress")), 1)
            page.use("Stop")
            page.see("Nothing found yet", "Load more")
        finally:
            page.browser.devtools("Network.emulateNetworkConditions", latency=0, **network)
        page.use("Load more")
        page.see("1 record, searched 100,000.")

    def numbers_and_internal_topics(self):
        page = self.page
        def packed(form, number):
            return {"base64": base64.b64encode(struct.pack(form, number)).decode()}

        self.write("counts", [{"key": packed(">i", -7), "value": packed(">q", 2**53 + 1)}, {"key": "text", "value": packed(">d", 1.5)}])
        page.go("topics/counts?key=-7", "9007199254740993", "1 record")
        page.go("topics/counts", "2 records")
        page.fill(**{"as": "float"})
        page.see("text 1.5")
        self.commit("counters", "counts", 1)
        page.go("topics/__consumer_offsets?text=counters&field=data.offset%3D1", '"topic":"counts"', "1 record")

    def exports(self):
        page = self.page
        self.orders("exported")
        self.write("exported", [{"key": "@sum(1)", "value": BINARY, "headers": [{"key": MARKUP, "value": None}]}, {"key": "\ufeffa\r\n\"b", "value": None}])
        page.go("topics/exported?columns=customer.city,total", "6 records")
        for kind in ("jsonl", "csv"):
            page.act("Export", format=kind)
            wait("the file", (page.browser.downloads / f"exported.{kind}").exists)
        self.ottla("produce imported --json", text=(page.browser.downloads / "exported.jsonl").read_text())
        same(self.read("imported"), self.read("exported"))
        with open(page.browser.downloads / "exported.csv", encoding="utf-8-sig", newline="") as file:
            rows = list(csv.DictReader(file))[::-1]
        same([rows[0]["key"], rows[1]["key"], rows[1]["value"], rows[3]["customer.city"], rows[3]["total"]],
             ["\ufeffa\r\n\"b", "'@sum(1)", f"base64:{BINARY['base64']}", "'=1+1", "-3"])

    def a_record_again(self):
        page = self.page
        record = {"key": "a\r\nb", "value": BINARY, "headers": [{"key": "n", "value": None}, {"key": "t", "value": "1"}]}
        self.write("failed", [record, {"key": "k", "value": "old"}])
        self.write("retried", [])
        page.go("topics/failed", "2 records")
        page.open_record(0)
        page.use("Link to this record")
        page.see("Show records from this offset")
        page.go(page.browser.run("location.hash")[2:], "2,048 bytes")
        page.act("Resend", name="retried")
        page.go("topics/failed/record/0/1", "old")
        page.act("Resend", name="retried", value="new", headers="a=b=c")
        same(self.read("retried"), [record, {"key": "k", "value": "new", "headers": [{"key": "a", "value": "b=c"}]}])
        page.go("topics/failed/record/0/2", "has no record at this offset")

    def emptying_and_partitions(self):
        page = self.page
        self.orders("emptied")
        page.go("topics/emptied", "4 records")
        page.use("Empty")
        page.see("deletes up to 4 records")
        self.write("emptied", [{"value": "later"}])
        page.confirm()
        page.expect(OFFSETS, ["4"])
        page.act("Add partitions", "from 1 to 3", partitions="3")
        page.see("Partitions 3")

    def resets(self):
        page = self.page
        self.write("shifted", [{"value": "x", "partition": number % 2} for number in range(20)], "--partitions 2")
        self.commit("shifters", "shifted", 8)
        page.go("groups/shifters", "Lag 4")
        page.use("Reset offsets")
        page.see("goes back by 16 offsets")
        same(page.browser.run("[...document.querySelectorAll('dialog input')].filter(one => one.checkVisibility()).map(one => one.name)"), ["partition"])
        page.browser.press(ESCAPE)
        page.act("Reset offsets", "shifted-1 8 2", partition="1", to="offset", offset="2")
        page.see("Lag 10")
        page.act("Reset offsets", "goes back by 5 offsets", "shifted-0 8 5 shifted-1 2 0", to="shift", shift="-3")
        page.see("Lag 15")
        page.use("Reset offsets")
        page.fill(to="latest")
        page.see("skips 15")
        self.write("shifted", [{"value": "after the preview", "partition": 1}])
        page.confirm()
        page.see("Lag 1 Type")
        groups = live_groups.LiveGroups(self.coordinator("ahead"))
        groups.epochs["ahead", ""] = -1
        groups.commit("ahead", "", "shifted", {0: 11})
        page.go("groups/ahead", "11 10 beyond the end")
        page.go("groups?filter=ahead", "beyond the end")

    def coordinator(self, group):
        client = live_groups.LiveGroups(self.nodes[0]["address"]).client
        node = wait("a coordinator", lambda: max(client.call("FindCoordinator", 3, Key=group)["NodeId"], 0))
        return self.nodes[node - 1]["address"]

    def schemas(self):
        page = self.page
        def schema(*fields):
            return json.dumps({"type": "record", "name": "P", "fields": [{"name": "name", "type": "string"}, *fields]})

        page.go("schemas", "No subjects yet")
        page.act("Register schema", name="people-value", schema=schema())
        page.see("Versions 1")
        page.use("Check compatibility")
        page.fill(schema=schema({"name": "age", "type": "int"}))
        page.see("The schema is not compatible", "age")
        newer = schema({"name": "age", "type": "int", "default": 0})
        page.fill(schema=newer)
        page.confirm("The schema is compatible")
        page.act("New version", schema=newer)
        page.use("Compare versions")
        page.see("1 line added, 0 removed")
        self.write("people", [])
        page.go("topics/people", "No records")
        page.act("Produce", value='{"name": "Ada", "age": 36}')
        page.open_record()
        page.act("Resend", value='{"name": "Ada", "age": 37}')
        page.open_record(1)
        page.see('"age": 37', "people-value, version 2")
        page.go("schemas/people-value", "Versions 2")
        page.act("Delete", "Delete version 2")
        page.see("Versions 1")
        page.act("Delete", "with its 1 version", version="")
        page.see("No subjects yet")

    def an_edited_record_keeps_its_protobuf_message(self):
        self.write("events", [])
        self.page.go("schemas")
        self.page.act("Register schema", name="events-value", format="PROTOBUF", schema='syntax = "proto3"; message A { int64 n = 1; } message B { int64 n = 1; }')
        self.page.go("topics/events?field=n<100")
        self.page.act("Produce", value='{"n": 25}', message="B")
        self.page.open_record()
        self.page.act("Resend", value='{"n": 26}')
        same([one["value"][5:] for one in self.read("events")], ["\x02\x02\x08\x19", "\x02\x02\x08\x1a"])

    def history_of_all_nodes(self):
        """All of it happens on other nodes than the page's, and before the page is opened."""
        page = self.page
        page.browser.open("about:blank")
        self.write("remote-payments", [{"value": "x", "partition": number % 2} for number in range(100)], "--replica-assignment 2,3")
        group = next(name for number in range(99) if self.coordinator(name := f"{MARKUP} {number}") != self.nodes[0]["address"])
        members = live_groups.LiveGroups(self.coordinator(group), MARKUP)
        members.join_consumer_group(group, "first", "remote-payments")
        members.commit(group, "first", "remote-payments", {0: 20, 1: 50})
        members.leave("ConsumerGroupHeartbeat", group, "first")
        self.ottla("produce remote-payment", text="a typo\n")
        page.go("flow?filter=remote-payments", "lag 30", "writes remote-payments")
        page.check_layout()
        page.tab_to("svg a.group")
        page.browser.press(ENTER)
        page.use("Open the group")
        page.see("Lag 30 peak 30")
        page.use("Rebalances")
        page.see("joins with the consumer protocol", "has left")
        page.go(f"groups/{urllib.parse.quote(group, safe='')}/rebalances", "has left")
        page.go("topics/remote-payments", "Records in / s")
        wait("a rate", lambda: not page.texts("figcaption")[0].split("peak ")[1].startswith("0 "))
        page.go("topics/remote-payment", "Hint:", "remote-payments")

    def a_dead_node(self):
        self.write("lost", [{"value": "x"}], "--replica-assignment 3")
        os.kill(self.nodes[2]["pid"], signal.SIGKILL)
        self.page.go("topics?filter=lost", "Broker 3 is fenced and does not serve clients", "lost1 offline 1 1 unknown unknown", "This leaves out broker 3")
        self.page.go("topics/lost", "Offsets unknown Size unknown", "Offline and left out: partition 0")
        self.page.expect("button[disabled][title='Partition 0 is offline.']", ["Empty"])
