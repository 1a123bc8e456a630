"""Steps of the check `view` that find, replay and upload records, and read them with schema files."""

import base64
import json
import struct
import urllib.error
import urllib.parse
import urllib.request

from rig.browser import ESCAPE, MARKUP, wait
from rig.values import same
from rig.view_tasks import BINARY, OFFSETS

LONG = "com.example.logistics.europe-north.parcel-tracking.delivery-attempts." * 2
PARCEL = """syntax = "proto3"; import "place.proto"; import "google/protobuf/timestamp.proto";
message Parcel { int64 order_id = 1; bool delivered = 2; Place to = 3; repeated string tags = 4; google.protobuf.Timestamp at = 5; Parcel inner = 6; }"""
PLACE = 'syntax = "proto3"; message Place { string city = 1; }'


def post(address, route, login="", **fields):
    """The status and the JSON of the response."""
    headers = {"ottla-view": "1"}
    if login:
        headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
    try:
        with urllib.request.urlopen(urllib.request.Request(f"{address}/api/{route}", urllib.parse.urlencode(fields).encode(), headers), timeout=60) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, None


def rights_on_records(address, admin, bob):
    """Bob may read one topic, and write another."""
    for topic, operation in (("readable", "READ"), ("writable", "WRITE")):
        post(address, "create-acl", admin, principal="User:bob", host="*", permission="ALLOW", operation=operation, resource="TOPIC", pattern="LITERAL", name=topic)
        post(address, "create-topic", admin, name=topic)
        wait("the topic", lambda topic=topic: post(address, "produce", admin, name=topic, value="v")[0] == 200)
    fields = {"partition": 0, "start": 0, "end": 1, "ranges": "0:0:1", "offset": 0, "from": "oldest", "records": '{"value": 1}'}
    for route, source, target, status in [("resend", "readable", "writable", 200), ("resend", "readable", "readable", 403), ("resend", "writable", "writable", 403),
                                          ("count", "readable", "", 200), ("count", "writable", "", 403), ("records", "writable", "", 403),
                                          ("record", "writable", "", 403), ("produce", "", "readable", 403), ("upload", "", "readable", 403),
                                          ("sample", "", "", 400)]:
        same([route, *(post(address, route, login, topic=source, name=target, **fields)[0] for login in (bob, ""))], [route, status, 401])
    same(post(address, "resend", admin, topic="readable", name="__consumer_offsets", **fields)[0], 403)


def binary(data):
    return {"base64": base64.b64encode(data).decode()}


class RecordTasks:
    """They use the cluster of `tasks`."""

    def __init__(self, tasks, directory, pictures):
        self.tasks = tasks
        self.page = tasks.page
        self.directory = directory
        self.pictures = pictures

    def steps(self):
        return [self.filters_match_or_say_why_not, self.a_large_record_again_keeps_its_partition, self.dead_letters, self.a_replay_ends_and_can_be_stopped,
                self.dead_letters_return_to_their_partitions, self.refused_records_are_named, self.uploads, self.uploads_to_a_topic_with_a_schema,
                self.schema_files, self.samples]

    def look(self, name):
        for size, scheme in (("phone", "dark"), ("desktop", "light")):
            self.page.browser.show_as(size, scheme)
            self.page.check_layout()
            if self.pictures:
                self.page.browser.picture(self.pictures / f"{name}-{size}-{scheme}.png")

    def click(self, text):
        """Faster than the keyboard, which the other steps cover."""
        scope = "(document.querySelector('dialog') ?? document)"
        one = f"[...{scope}.querySelectorAll('button:enabled')].find(one => one.textContent === {json.dumps(text)})"
        wait(text, lambda: self.page.browser.run(f"({one}).click() ?? true"))

    def pick(self, files):
        browser = self.page.browser
        for name, data in files.items():
            (self.directory / name).write_bytes(data)
        [field] = wait("the field", lambda: browser.run("document.querySelector('[type=file]')")).values()
        browser.call("POST", f"/element/{field}/value", {"text": "\n".join(str(self.directory / name) for name in files)})

    def search(self, topic, **query):
        self.page.browser.run(f"location.hash = '#/topics/{topic}?{urllib.parse.urlencode(query)}'")

    def found(self, topic, **query):
        status, page = post(self.page.address, "records", topic=topic, **{"from": "oldest"}, **query)
        return [one["offset"] for one in page["records"]] if page else status

    def filters_match_or_say_why_not(self):
        values = [{"city": "Oslo", "total": 5, "items": [{"sku": "a"}]}, {"city": "Lima", "total": 120}, {"city": "Trinidad and Tobago", "paid": True}]
        self.tasks.write("cities", [{"key": f"k{at}", "value": json.dumps(one), "headers": [{"key": "try", "value": str(at * 5)}]} for at, one in enumerate(values)])
        for field, offsets in [("city=Oslo or total>100", [0, 1]), ("$.city=Oslo", [0]), ("city='Oslo'", [0]), (".items[0]['sku'] == “a” && total<>6", [0]),
                               ('city="Trinidad and Tobago"', [2]), ("paid=True", [2]), ("=Oslo", 400), ("a" * 20000, 400),
                               ("city=Oslo && total", [0])]:
            same([field, self.found("cities", field=field)], [field, offsets])
        for field in ["city=Oslo, total=5", "(paid)", "city=Oslo&total>1", 'city="Oslo', 'items=["a","b"]', "city=Trinidad and Tobago", "total>"]:
            same([field, self.found("cities", field=field)], [field, 400])
        self.page.go("topics/cities?field=city!=Oslo,total=5", "cannot follow here. Join conditions")
        for route, field, status in [("count", "city!=Oslo", 200), ("count", "city!=Oslo,total=5", 400), ("resend", "city!=Oslo,total=5", 400)]:
            same(post(self.page.address, route, topic="cities", name="cities", partition=0, start=0, end=3, ranges="0:0:3", field=field)[0], status)
        texts = ["/a?b=1&c=2", "CN=a,O=b", "a b=c", "x or y=1", "'quoted'", "[1]"]
        self.tasks.write("notes", [{"value": json.dumps({"note": text})} for text in texts])
        for offset, text in enumerate(texts):
            same([text, self.found("notes", field=f"note={json.dumps(text)}")], [text, [offset]])
        same(self.found("notes", field="note!='/a?b=1&c=2'"), [1, 2, 3, 4, 5])
        same(self.found("cities", header="try > 6 or try='0'"), [0, 2])
        same(self.found("cities", key='"k1"'), [1])
        self.page.go("topics/cities?field=citi=Oslo", "named 'citi'. Did you mean 'city'?")
        self.page.go("topics/cities?field=error=timeout", "No record matches", "None of these records has a field named “error”")
        self.page.go("topics/cities?field=city>5", "city has another type")
        self.search("cities", field=f"city=‘{MARKUP}*’")
        self.page.see("No record matches", f'read as city = "{MARKUP}*"')
        self.look("no-match")
        for header, note in [("try=0,b=2", "Join conditions with"), ("try: 0", "“try:” has no operator")]:
            self.search("cities", header=header)
            self.page.see(note)

    def a_large_record_again_keeps_its_partition(self):
        self.tasks.write("placed", [{"key": "k", "value": binary(b"\xff" * 990_000), "partition": 0}, {"key": "k", "value": '"' * 137_000, "partition": 1}], "--partitions 2")
        for partition in (0, 1):
            self.page.go(f"topics/placed/record/{partition}/0?as=hex")
            self.click("Resend")
            self.page.confirm(f"It stays in partition {partition}.")
            self.page.expect("dialog", [])
            first, second = self.tasks.read(f"placed -p {partition}")
            same(first == second, True)

    def dead_letters(self):
        page = self.page
        topic = f"{LONG}v1"
        headers = {"kafka_dlt-original-topic": topic, "kafka_dlt-original-offset": binary(struct.pack(">q", 4711)),
                   "retry_topic-original-timestamp": binary((1_750_000_000_000).to_bytes(6))}
        headers = [{"key": name, "value": value} for name, value in headers.items()]
        values = [{"n": n, "to": {"city": "Oslo", MARKUP: ["{", 2**60]}} for n in range(120)]
        self.tasks.write(topic, [], "--partitions 2")
        self.tasks.write(f"{topic}-dlt", [{"key": "k", "value": one, "partition": one["n"] % 2, "headers": headers} for one in values], "--partitions 2")
        page.go(f"topics/{topic}-dlt?field=n>=10&header=kafka_dlt-original-offset=4711", "50 records")
        self.click("Resend all")
        page.see("110 records will be written", "Each keeps its partition")
        self.look("send-all")
        page.confirm()
        page.see("Wrote 110 records")
        same(self.tasks.read(f"{topic} -p 1"), self.tasks.read(f"{topic}-dlt -p 1")[5:])
        page.go(f"topics/{topic}-dlt/record/0/0", "4711", "1750000000000", "2025-06-1")
        page.browser.run("document.querySelectorAll('.fold')[2].click()")
        same(str(2**60) in page.browser.run("document.querySelector('.record').innerText"), False)
        self.look("dead-letter")
        page.browser.devtools("Browser.grantPermissions", permissions=["clipboardReadWrite"])
        page.tab_to("h3:nth-of-type(2) .copy")
        page.use("Copy")
        page.see("Copied.")
        same(json.loads(page.browser.run("navigator.clipboard.readText()")), values[0])

    def dead_letters_return_to_their_partitions(self):
        page = self.page
        origins = [("kafka_dlt-original-", struct.pack(">i", 1).decode()), ("__connect.errors.", "2")]
        headers = [[{"key": f"{prefix}topic", "value": "origin"}, {"key": f"{prefix}partition", "value": value}] for prefix, value in origins]
        letters = [{"key": "k", "value": "v", "headers": one} for one in headers]
        self.tasks.write("origin", [], "--partitions 3")
        self.tasks.write("origin-dlt", letters)
        page.go("topics/origin-dlt", "2 records")
        self.click("Resend all")
        page.confirm("return to their original partitions")
        page.see("Wrote 2 records")
        for offset, letter in enumerate(letters):
            page.go(f"topics/origin-dlt/record/0/{offset}")
            page.act("Resend", f"It returns to partition {offset + 1}.", name="origin")
            same(self.tasks.read(f"origin -p {offset + 1}"), [letter, letter])

    def refused_records_are_named(self):
        page = self.page
        # Only the broker knows the exact size of a batch, so a preview lets these pass.
        records = [{"key": str(n), "value": "v" * (1935 if n in (500, 501, 700) else 1)} for n in range(1500)]
        self.tasks.write("uneven", records)
        self.tasks.write("keyed", [], "--partitions 1 --config max.message.bytes=2000")
        page.go("topics/uneven")
        self.click("Resend all")
        page.fill(name="keyed")
        page.confirm("1,500 records will be written to keyed")
        page.see("Wrote 997 of 1,500 records to keyed. Failed: offset 500–501, 700 of partition 0 (", "It stopped before offset 1000 of partition 0.")
        self.look("refused")
        same(len(self.tasks.read("keyed")), 997)
        page.go("topics/keyed")
        self.click("Upload")
        # The blanks put the last records into a later request.
        self.pick({"records.json": (json.dumps(records[:1000], indent=2) + " " * 100_000 + json.dumps(records[1000:])).encode()})
        page.confirm('The first: {"key":"0","value":"v"}')
        page.see("Wrote 997 of 1,500 records to keyed. Failed: record 501–502, 701 (", "It stopped before record 1001.")

    def a_replay_ends_and_can_be_stopped(self):
        page = self.page
        self.tasks.write("loop", [{"value": str(n)} for n in range(2500)])
        page.go("topics/loop?from=offset&at=100")
        self.click("Resend all")
        page.fill(name="loop")
        page.confirm("2,400 records will be written")
        page.see("Wrote 2,400 records to loop.")
        self.click("Resend all")
        page.fill(name="loop")
        page.see("4,800 records will be written")
        # In one script, so that the stop comes while the first request is in flight.
        page.browser.run("[...document.querySelectorAll('dialog .bar button')].reverse().forEach(one => one.click())")
        page.see("Wrote 1,000 of 4,800 records to loop. It stopped before offset 1100 of partition 0.")
        same([int(one["value"]) for one in self.tasks.read("loop")], [*range(2500), *range(100, 2500), *range(100, 1100)])

    def uploads(self):
        page = self.page
        topic = f"{LONG}uploaded"
        record = {"key": MARKUP, "value": BINARY, "headers": [{"key": "h", "value": None}]}
        self.tasks.write(topic, [])
        page.go(f"topics/{topic}")
        self.click("Upload")
        self.pick({"bad.jsonl": b'{"key": "k", "value": 1}\n\n' * 1200 + b'{"key": "k"}'})
        page.see("in line 2401, missing field")
        self.look("upload")
        page.browser.press(ESCAPE)
        for name, data, text in [("saved.jsonl", json.dumps(record).encode(), "1 record"), ("lines.txt", "Zoë\r\n\r\nb\r\n".encode("utf-16"), "2 records"),
                                 ("array.json", b'[\n {"n": 9007199254740993},\n ["]"]\n]', "2 records"), ("picture.png", b"\x89\0\n", "1 record")]:
            self.click("Upload")
            self.pick({name: data})
            page.confirm(f"{text} will be written")
            page.expect("dialog", [])
        first, *others = self.tasks.read(topic)
        same([first, *(one["value"] for one in others)], [record, "Zoë", "b", '{"n":9007199254740993}', '["]"]', binary(b"\x89\0\n")])

    def uploads_to_a_topic_with_a_schema(self):
        page = self.page
        schema = json.dumps({"type": "record", "name": "U", "fields": [{"name": "id", "type": "int"}]})
        post(page.address, "register-schema", name="typed-value", schema=json.dumps({"schema": schema}))
        self.tasks.write("typed", [])
        page.go("topics/typed")
        self.click("Upload")
        self.pick({"typed.jsonl": b'{"key": "k", "value": {"id": 8}}'})
        page.see("Value subject", "1 record will be written")
        self.look("upload-typed")
        page.confirm()
        page.expect("dialog", [])
        same([(one["key"], one["value"][5:]) for one in self.tasks.read("typed")], [("k", "\x10")])
        self.click("Upload")
        self.pick({"decoded.jsonl": json.dumps({"topic": "plain", "key": "k", "value": json.dumps({"id": 9})}).encode()})
        page.see("consumers may fail", "choose “Records to encode”")
        self.look("upload-plain")
        page.browser.press(ESCAPE)
        self.click("Schema file")
        self.pick({"typed.avsc": schema.encode()})
        page.confirm('"id": 0')
        self.click("Produce")
        page.see("a schema file writes no schema id")
        post(page.address, "delete-schema", name="typed-value")

    def schema_files(self):
        page = self.page
        topic = f"{LONG}parcels"
        self.tasks.write(topic, [{"value": "\x08\x07"}, {"value": "\x08\x08\x10\x01"}])
        page.go(f"topics/{topic}")
        self.click("Schema file")
        self.pick({"place.proto": PLACE.encode(), "parcel.proto": PARCEL.encode("utf-8-sig")})
        page.see('"city": ""')
        self.look("schema-file")
        page.confirm()
        self.search(topic, field="delivered=false and order_id=7")
        page.expect(OFFSETS, ["0"])
        self.click("0")
        self.click("Resend")
        page.fill(value='{"orderId": 9}')
        page.confirm()
        self.click("Produce")
        self.click("Insert a sample")
        wait("the sample", lambda: page.browser.run("document.querySelector('textarea').value"))
        self.look("sample")
        page.confirm()
        page.expect("dialog", [])
        same([one["value"] for one in self.tasks.read(topic)[2:]], ["\x08\x09", "\x1a\0\x22\0\x2a\0"])
        # The import exists on the broker's disk.
        file = {"name": str(self.directory / "parcel.proto"), "text": PARCEL.replace("place.proto", str(self.directory / "place.proto"))}
        same(post(page.address, "sample", schema=json.dumps({"files": [file]}))[0], 400)

    def samples(self):
        """Each fits its subject, and a filter finds its zeros."""
        address = self.page.address
        types = {"paid": "boolean", "day": ["null", {"type": "int", "logicalType": "date"}], "next": ["null", "R"]}
        avro = {"type": "record", "name": "R", "fields": [{"name": name, "type": kind} for name, kind in types.items()]}
        properties = {"paid": {"type": "boolean"}, "n": {"type": "integer", "minimum": 18}, "e": {"type": "string", "enum": ["a"]}, "next": {"$ref": "#"}}
        self.tasks.write("sampled", [])
        for kind, text, expected in [("AVRO", json.dumps(avro), {"paid": False, "day": "1970-01-01", "next": None}),
                                     ("JSON", json.dumps({"type": "object", "properties": properties}), {"paid": False, "n": 18, "e": "a"}),
                                     ("PROTOBUF", 'syntax = "proto3"; message M { bool paid = 1; oneof o { int32 a = 2; int32 b = 3; } }', {"paid": False, "a": 0})]:
            post(address, "register-schema", name=kind, schema=json.dumps({"schemaType": kind, "schema": text}))
            sample = post(address, "sample", subject=kind)[1]["sample"]
            same(json.loads(sample), expected)
            same(post(address, "produce", name="sampled", subject=kind, value=sample)[0], 200)
            post(address, "delete-schema", name=kind)
        same(self.found("sampled", field="paid=false"), [0, 1, 2])
