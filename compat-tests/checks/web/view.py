"""Uses the page at / of the HTTP listener in Chromium: by keyboard, on a phone, dark and light.

Names and records that try to be markup must stay text, and the browser must report no error. `--pictures DIRECTORY` saves screenshots."""

import json
import re
import shutil
import subprocess
import tempfile
import urllib.parse
from contextlib import closing
from pathlib import Path

from rig import add_option, live_groups, software, wire
from rig.broker import Broker, free_ports
from rig.browser import ENTER, MARKUP, SIZES, TAB, Browser, Firefox, Page, wait
from rig.seeds import serving, tool
from rig.steps import PASSED, isolated, run_steps, select_steps, total
from rig.values import same
from rig.view_records import RecordTasks, rights_on_records
from rig.view_tasks import Tasks

PYTHON_CLIENT = "confluent-kafka[avro,json,protobuf,schemaregistry]==2.16.2"


class Visit(Page):
    """The steps on one broker with busy clients."""

    def click(self, selector, number=0):
        one = f"document.querySelectorAll('{selector}')[{number}]"
        wait(selector, lambda: self.browser.run(f"{one} !== undefined"))
        self.browser.run(f"{one}.click()")

    def changes(self):
        """Creates a topic, produces a record, and deletes the topic."""
        self.go("topics", "orders")
        self.act("Create topic", name="notes", partitions="2")
        self.use("notes")
        self.see("No records")
        self.act("Produce", value="a & b\nc/d", headers="from=a=b\nto=c", partition="1")
        self.open_record()
        self.expect(".record pre", ["null", "a & b\nc/d", "a=b", "c"])
        self.act("Produce", mode="lines")
        self.see("Wrote 2 records.")
        self.act("Produce", mode="tombstone")
        self.expect(".records .value", ["null", "c/d", "a & b", "a & b c/d"])
        self.expect(".records td:nth-child(2)", ["1"] * 4)
        self.check_layout()
        self.go("topics/notes/settings?filter=segment.ms", "7 days")
        self.act("Edit", "from 604800000 to 5400000", value="1h 30m")
        self.expect("td.short", ["90 minutes5400000"])
        self.act("Delete", "with up to 4 records")
        wait("the topics without notes", lambda: "orders" in (names := self.texts("td a")) and "notes" not in names)

    def transactions_and_offsets(self):
        """Marks of records that are not committed, and a reset of the group that has read them."""
        self.go("topics/refunds?from=oldest", "3 records")
        self.expect(".records .value", ["refund 0", "abortedrefund 1", "openrefund 2"])
        self.use("Resend all")
        self.fill(name="refunds")
        self.see("1 record will be written", "Left out: 2 records")
        self.go("topics/refunds?from=oldest")
        self.use("Export")
        self.see("1 record will be exported", "Left out: 2 records")
        for target, lag in (("earliest", "5"), ("latest", "0")):
            self.go("groups/audit")
            self.act("Reset offsets", to=target)
            self.see(f"Lag {lag} Type")
        self.go("topics/refunds/consumers", "audit", "Empty")

    def a_link_to_a_time_holds_in_each_zone(self):
        self.browser.devtools("Emulation.setTimezoneOverride", timezoneId="Asia/Tokyo")
        self.go("topics/refunds?from=time", "Time in Asia/Tokyo")
        field = "document.querySelector('[type=datetime-local]')"
        self.browser.run(f"void ({field}.value = '2020-01-01T09:00', {field}.dispatchEvent(new Event('change')))")
        link = self.browser.run("location.hash").removeprefix("#/")
        self.browser.devtools("Emulation.setTimezoneOverride", timezoneId="America/New_York")
        self.go(link, "Time in America/New_York", "3 records")
        shown = self.browser.run(f"{field}.value")
        self.browser.devtools("Emulation.setTimezoneOverride", timezoneId="")
        if not shown.startswith("2019-12-31T19:00"):
            raise RuntimeError(f"{link} shows {shown}")

    def by_keyboard(self):
        """From the list of topics to a record, without a mouse."""
        self.go("topics", "orders", "clicks")
        self.browser.press("/ord")
        wait("only one topic", lambda: "clicks" not in self.browser.text())
        self.use("orders")
        self.open_record()
        self.see("Header trace")
        numbers = re.findall(r'"order": (\d+)', self.browser.text())
        if not numbers or int(numbers[0]) < 2**53:
            raise RuntimeError(f"the number of the order is rounded or missing: {numbers}")

    def markup_stays_text(self):
        """Group ids, keys, values and headers that would run a script."""
        self.go("topics/customers?from=oldest&text=ONERROR", MARKUP, "1 record, searched 3")
        self.open_record()
        self.see(f"Header {MARKUP}")
        self.go("groups", MARKUP)
        self.browser.run("[...document.querySelectorAll('td a')].find(one => one.innerText.includes('img')).click()")
        self.use("Members")
        self.see("clicks-1")
        if self.browser.run("document.images.length"):
            raise RuntimeError("there is an image on the page")

    def groups_of_each_type(self):
        """Their ids, and those of members and processes, try to be markup."""
        self.go("groups", "Classic" if self.browser.run("innerWidth") > 1000 else "billing", *(f"{kind} {MARKUP}" for kind in live_groups.KINDS))
        for kind, *texts in [("consumer", "Type Consumer", "Reconciling", "Assignor range", "payments: 0, 1, 2", "changing to payments: 0, 1"),
                             ("share", "Type Share", "Stable", "payments: 0, 1, 2"),
                             ("streams", "Type Streams", "Tasks", "active: 0_0, 0_1, 0_2, 1_0, 1_1, 1_2", f"process process-of-{MARKUP}")]:
            self.go(f"groups/{urllib.parse.quote(f'{kind} {MARKUP}', safe='')}/members", "Assignment epoch", *texts)
            self.expect("main > header button:disabled", ["Reset offsets", "Delete"])
            self.check_layout()
        self.go("groups/idle-share", "Start offset")
        for group in ("idle-share", "idle-streams"):
            for target, lag in (("earliest", "3"), ("latest", "0")):
                self.go(f"groups/{group}")
                self.act("Reset offsets", to=target)
                self.see(f"Lag {lag} Type")

    def records_in_each_form(self):
        self.go("topics/customers?from=oldest&as=hex", "00 01 02")
        self.click(".records .value")
        self.see("000010 10 11 12")
        self.click(".records .value", 2)
        self.fill(**{"as": ""})
        self.see('"text": "long long')
        wait("the whole record", lambda: self.browser.text().count("long ") > 900)

    def all_pages(self):
        self.go("topics", "Records in / s", "Requests / s")
        wait("a chart", lambda: self.browser.run("document.querySelector('figure .fill').getBBox().height") > 30)
        self.go("flow", "rdkafka writes orders", "billing reads payments")
        self.go("topics/orders/partitions", "Topic id", "Partition", "In sync")
        self.go("topics/orders/settings?filter=retention.ms", "7 days", "default")
        self.go("topics/orders")
        self.use("Live tail")
        self.see("Stop live tail")
        same(self.browser.run("location.hash"), "#/topics/orders?from=end")
        wait("new records", lambda: len(self.texts(".records .value")) > 20)
        self.use("Stop live tail")
        wait("the newest records", lambda: self.browser.run("location.hash") == "#/topics/orders")
        self.go("groups/billing/members", "Stable", "billing-1", "billing-2")
        self.go("groups/billing/rebalances", "Preparing to rebalance", "Stabilized")
        self.go("brokers", "active controller")
        self.go("brokers/1?filter=log.dirs", "static")
        self.go("topics/none", "There is no topic none.")

    def the_value_gets_the_room(self):
        """Long keys and the time must not squeeze the values in a small window."""
        for size, least in (("narrow", 350), ("phone", 190)):
            self.browser.show_as(size, "light")
            self.go("topics/long-keys", "1 record")
            self.check_layout()
            if (width := self.browser.run("document.querySelector('.records .value').offsetWidth")) < least:
                raise RuntimeError(f"in a {size} window, the value is only {width} pixels wide")

    def durations_and_sizes(self):
        self.go("topics", "orders")

        def call(function, key, text):
            arguments = json.dumps([key, text])
            return self.browser.run(f"import('/units.js').then(units => units.{function}(...{arguments}) ?? null)")

        for key, value, text in [("retention.ms", "604800000", "7 days"), ("retention.ms", "-1", "unlimited"), ("segment.ms", "1500", "1.5 seconds"),
                                 ("log.retention.hours", "168", "7 days"), ("flush.ms", str(2**63 - 1), "unlimited"),
                                 ("segment.bytes", str(2**30), "1 GiB"), ("retention.bytes", "5000000", "5 MB")]:
            same([call("readable", key, value), call("editableValue", key, value)], [text, text])
        for key, value, text in [("max.message.bytes", "1048588", "about 1 MiB"), ("local.retention.ms", "-2", None), ("flush.messages", "1000", None)]:
            same([call("readable", key, value), call("editableValue", key, value)], [text, value])
        self.act("Create topic", name="sized", settings="max.message.bytes=2 MiB\nretention.ms=36 hours")
        self.go("topics/sized/settings?filter=max.message", "Retention 36 hours", "2 MiB 2097152 topic")

    def fits(self):
        """No page is wider than the screen."""
        for path, text in [("topics", "orders"), ("topics/orders", "50 records"), ("topics/orders/partitions", "Topic id"), ("groups/billing/members", "billing-1"),
                           ("flow", "billing"), ("groups/audit", "Reset offsets"), ("topics/orders/settings", "Source"), ("brokers", "PLAINTEXT"), ("brokers/1", "Source")]:
            self.go(path, text)
            self.check_layout()


class Schemas:
    """The steps with a registry. Confluent's serializers write the records, and read those of the page."""

    def __init__(self, visit: Visit, broker: Broker, url: str, directory: str) -> None:
        self.visit, self.broker, self.url = visit, broker, url
        self.client("write")
        file = Path(directory) / "markup.avsc"
        file.write_text(json.dumps({"type": "record", "name": "M", "doc": MARKUP, "fields": [{"name": "of", "type": "shop.Shipment"}]}))
        software.sh([broker.binary, "schemas", "--schema-registry", url, "register", f"a/{MARKUP}", file, "--reference", "shop.Shipment=shipments-value:1"])

    def client(self, action: str, *topic: str) -> str:
        return str(software.sh([software.venv(PYTHON_CLIENT), software.CLIENTS / "shipments.py", action, self.broker.address, self.url, *topic]))

    def decoded_records(self) -> None:
        visit = self.visit
        for topic, kind in (("shipments", "Avro"), ("invoices", "Protobuf"), ("reviews", "JSON Schema")):
            visit.go(f"""topics/{topic}?from=oldest&text={urllib.parse.quote('"ZOË"')}""", "2 records, searched")
            visit.open_record()
            for text in ('"customer": "Zoë"', kind, "Header __value_schema_id"):
                visit.see(text)
            visit.check_layout()
        visit.go("topics/mixed?text=zo%C3%AB", '"Zoë"', "1 record, searched 2", "searched only as bytes")
        visit.go("topics/mixed", "not decoded", "of another registry")
        visit.open_record()
        visit.see("schema 999")

    def the_registrys_topic_is_internal(self) -> None:
        visit = self.visit
        visit.go("topics", "shipments")
        same("_schemas" in visit.texts("td a"), False)
        # Scripts that call the route get the same list as before.
        same(visit.browser.run("import('/api.js').then(api => api.getOnce('topics', { filter: '_schemas' })).then(list => list.total)"), 1)
        # The flow shows only recent traffic. The registry writes first, so it would appear no later than the other topic.
        for command in (f"schemas register words - -t avro --schema-registry {self.url}", f"produce schema-notes -b {self.broker.address}"):
            subprocess.run([self.broker.binary, *command.split()], input='"string"', text=True, capture_output=True, check=True)
        visit.go("flow?filter=schema", "schema-notes")
        same("_schemas" in visit.browser.text(), False)
        visit.go("topics?internal=true", "_schemas", "__consumer_offsets")
        visit.use("_schemas")
        visit.expect("main > header button:disabled", ["Produce", "Upload", "Add partitions", "Empty", "Delete"])

    def encoded_records(self) -> None:
        for topic, message in (("shipments", ""), ("invoices", "Invoice"), ("reviews", "")):
            self.visit.go(f"topics/{topic}", "12 records")
            self.visit.use("Produce")
            line = json.dumps({"customer": "Noor", "city": "Amman"})
            self.visit.fill(key="order-4726", value=line + '\n{"customer": []}', mode="lines", message=message)
            self.visit.confirm()
            self.visit.see("Nothing was written: in line 2")
            self.visit.fill(value=line)
            self.visit.confirm()
            self.visit.see("13 records")
            if "Amman" not in (record := self.client("read", topic)):
                raise RuntimeError(f"the deserializer reads {record}")

    def subjects_and_differences(self) -> None:
        visit = self.visit
        visit.go("schemas", "shipments-value", "Protobuf", "JSON Schema")
        visit.click("td a")
        visit.see(f'"doc": "{MARKUP}"')
        visit.check_layout()
        visit.click("td a")
        visit.see('"type": "int"')
        visit.go("schemas/shipments-value", "Versions 2", "BACKWARD", "express")
        visit.click("main nav a", 1)
        visit.see("2 lines added, 1 removed")
        visit.expect("del", ['{"name": "grams", "type": "int", "default": 0},'])
        visit.check_layout()
        # For all pairs of short texts, the differences contain both.
        texts = "Array.from({ length: 100 }, (_, n) => [...n.toString(3).slice(1)])"
        has_both = "[['ins', a], ['del', b]].every(([other, text]) => `${diff(a, b).filter(one => one.kind !== other).map(one => one.line)}` === `${text}`)"
        if not visit.browser.run(f"import('/schemas.js').then(({{ diff }}) => {texts}.every((a, _, all) => all.every(b => {has_both})))"):
            raise RuntimeError("a difference loses or adds a line")


def rights(visit: Visit, directory: Path | None) -> None:
    """Adds and removes an ACL, a user and a quota, without a reload, which would log out."""
    for tab, label, fields, row in [
        ("ACLs", "Add ACL", {"principal": f"User:{MARKUP}", "pattern": "PREFIXED", "name": "orders"}, [f"User:{MARKUP}", "Allow read", "Topic prefix orders"]),
        ("users", "Add user", {"name": MARKUP, "password": "secret"}, [MARKUP, "SCRAM-SHA-256", "4,096"]),
        ("quotas", "Set quota", {"user": "<default>", "client": MARKUP, "value": "2 MB"}, [f"User <default>, Client id {MARKUP}", "producer_byte_rate", "2 MB/s2,000,000 bytes/s"]),
    ]:
        visit.browser.run(f"location.hash = '#/security/{tab.lower()}'")
        visit.see(f"No {tab}.")
        visit.act(label, **fields)
        visit.expect("td", [*row, "Remove"])
        for size, scheme in (("phone", "dark"), ("desktop", "light")):
            visit.browser.show_as(size, scheme)
            visit.check_layout()
            if directory:
                visit.browser.picture(directory / f"{tab.lower()}-{size}-{scheme}.png")
        visit.act("Remove", "This takes effect at once")
        visit.see(f"No {tab}.")


def add_groups(broker):
    """A group of each newer type with members, and a share and a streams group without."""
    groups = live_groups.LiveGroups(broker.address, MARKUP)
    groups.join_consumer_group(f"consumer {MARKUP}", "first", "payments")
    groups.join_consumer_group(f"consumer {MARKUP}", "second", "payments", waits=False)
    groups.join_share_group(f"share {MARKUP}", MARKUP, "payments")
    groups.join_streams_group(f"streams {MARKUP}", MARKUP, "payments", prefix="totals")
    groups.join_streams_group("idle-streams", "thread", "customers")
    groups.commit("idle-streams", "thread", "customers", {0: 1})
    groups.leave("StreamsGroupHeartbeat", "idle-streams", "thread")
    software.sh([broker.binary, "share-groups", "--bootstrap-server", broker.address,
                 *"--reset-offsets --group idle-share --topic customers --to-offset 1 --execute".split()])


def pictures(visit, directory):
    for size in SIZES:
        for scheme in ("light", "dark"):
            visit.browser.show_as(size, scheme)
            for name, path, text in [("topics", "topics", "orders"), ("records", "topics/orders", "50 records"), ("partitions", "topics/orders/partitions", "Topic id"),
                                     ("group", "groups/billing", "Committed"), ("groups", "groups", "billing"), ("broker", "brokers/1", "Source"),
                                     ("brokers", "brokers", "PLAINTEXT"), ("decoded", "topics/shipments", "Utrecht"), ("subjects", "schemas", "Avro"),
                                     ("flow", "flow", "billing"), ("subject", "schemas/invoices-value", "proto3"),
                                     ("differences", "schemas/shipments-value/differences", "added")]:
                visit.go(path, text)
                if name == "records":
                    visit.click(".records .value")
                    visit.see("Header trace")
                if name == "decoded":
                    visit.click(".records .value", 1)
                    visit.see("Avro")
                visit.browser.picture(directory / f"{name}-{size}-{scheme}.png")


def login(browser, directory, binary, picture_directory):
    """A second broker, with SASL: a wrong password, the right one, rights, and logging out."""
    http, *ports = free_ports(3)
    listeners = f"SASL_PLAINTEXT://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]}"
    users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="a:secret" user_bob="b";'
    settings = [f"ottla.http.listener=127.0.0.1:{http}", f"listeners={listeners}", f"advertised.listeners={listeners}",
                "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=SASL_PLAINTEXT",
                "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=PLAIN", "ottla.http.view.write.enable=true",
                "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:alice;User:ANONYMOUS",
                f"listener.name.sasl_plaintext.plain.sasl.jaas.config={users}"]
    with Broker(Path(directory) / "secured", binary=binary, ports=ports, settings=settings).format().start():
        visit = Visit(browser, f"http://localhost:{http}")
        for password, text in (("wrong", "The credentials are not valid."), ("a:secret", "No topics yet.")):
            visit.go("topics", "Log in with")
            visit.tab_to("[name=user]")
            browser.press(f"alice{TAB}{password}{ENTER}")
            visit.see(text)
        visit.see("User:alice")
        rights(visit, picture_directory)
        rights_on_records(visit.address, "alice:a:secret", "bob:b")
        if browser.run("document.cookie + localStorage.length + sessionStorage.length") != "00":
            raise RuntimeError("the page stores something in the browser")
        visit.click("#logout")
        visit.see("Log in with")
        browser.open("about:blank")
    if errors := [error for error in browser.errors() if "status of 401" not in error]:
        raise RuntimeError("\n".join(errors))


def recent_requests(visit, directory, binary):
    """Another broker, with failures on demand: the page says so, and shows rules and requests as they come."""
    visit.go("topics", "orders")
    if re.search("Fault injection is enabled|is read-only", visit.browser.text()):
        raise RuntimeError("the page has a notice that does not apply")
    http, *ports = free_ports(3)
    settings = [f"ottla.http.listener=127.0.0.1:{http}", "ottla.faults.enable=true"]
    with Broker(tempfile.mkdtemp(dir=directory), binary=binary, ports=ports, settings=settings).format().start() as broker:
        visit = Visit(visit.browser, f"http://localhost:{http}")
        visit.go("faults", "Fault injection is enabled", "No rules.", "No requests.", "The web UI is read-only.")
        visit.use("Topics")
        visit.expect("button[disabled][title*='ottla.http.view.write.enable']", ["Create topic"] * 2)
        visit.use("Faults")
        software.sh([broker.binary, "faults", "--url", visit.address, "delay", "ApiVersions", "1", "--client-id", f"rule {MARKUP}"])
        with closing(wire.Connection(broker.address)) as connection:
            for client in ("rule", "other"):
                connection.call(wire.frame(wire.API_VERSIONS, 2, b"", client=f"{client} {MARKUP}"))
        for text in (f"client_id rule {MARKUP}", f"other {MARKUP}", "ApiVersions v2", "rule 1"):
            visit.see(text)
        images, width, screen = visit.browser.run("[document.images.length, document.documentElement.scrollWidth, innerWidth]")
        visit.browser.open("about:blank")
    if images or width > screen:
        raise RuntimeError(f"the page of faults has {images} images, and is {width} pixels wide")


def options(parser):
    parser.add_argument("--pictures", type=Path, help="save screenshots of all pages in this directory")
    parser.add_argument("--only", default="", metavar="PATTERN", help="only the steps whose functions match")
    parser.add_argument("--firefox", action="store_true", help="use Firefox, with geckodriver on the path; the steps that need Chromium's DevTools fail")
    add_option.binary(parser)
    add_option.step(parser)
    add_option.quick(parser, "only one visit, without clients: create a topic, produce, read, change a setting and delete")


def prepare(_arguments):
    software.need("chromedriver")


def one_visit(binary):
    with tempfile.TemporaryDirectory() as directory, closing(Browser(directory)) as browser:
        with serving([binary, "--temporary", "--override=ottla.http.view.write.enable=true"], Path(directory, "log")) as ready:
            tool(binary, "topics", "create", "orders", "-b", ready["bootstrap_servers"])
            browser.show_as("desktop", "light")
            Visit(browser, f"http://{ready['control']}").changes()
            same(browser.errors(), [], "the browser's errors")


def run(arguments):
    if arguments.quick:
        return run_steps([one_visit], arguments.binary or software.ottla())
    directory = tempfile.mkdtemp(prefix="ottla-view-")
    http, registry = free_ports(2)
    settings = [f"ottla.http.listener=127.0.0.1:{http}", "ottla.http.view.write.enable=true", f"ottla.schema.registry.listener=127.0.0.1:{registry}",
                *live_groups.SETTINGS]
    counts = []
    shop = browser = tasks = None
    try:
        with Broker(directory, binary=arguments.binary, settings=settings).format().start() as broker:
            shop = subprocess.Popen([software.venv(PYTHON_CLIENT), software.CLIENTS / "shop.py", broker.address], stdout=subprocess.PIPE, text=True)
            browser = (Firefox if arguments.firefox else Browser)(directory)
            visit = Visit(browser, f"http://localhost:{http}")
            if "open" not in shop.stdout.readline():
                raise RuntimeError("the clients did not start")
            add_groups(broker)
            subprocess.run([broker.binary, "produce", "long-keys", "-b", broker.address, "--key", "customer-" * 5], input="value " * 50, text=True,
                           capture_output=True, check=True)
            schemas = Schemas(visit, broker, f"http://127.0.0.1:{registry}", directory)
            steps = [(size, scheme, step) for size, scheme in (("desktop", "light"), ("phone", "dark"))
                     for step in (visit.all_pages, visit.by_keyboard, visit.markup_stays_text, visit.records_in_each_form, visit.fits, visit.changes,
                                  visit.transactions_and_offsets, visit.groups_of_each_type, schemas.decoded_records, schemas.subjects_and_differences)]

            def login_and_logout():
                login(browser, directory, arguments.binary, arguments.pictures)

            def failures_on_demand():
                recent_requests(visit, directory, arguments.binary)

            steps += [("desktop", "light", step) for step in (visit.a_link_to_a_time_holds_in_each_zone, visit.the_value_gets_the_room,
                                                              visit.durations_and_sizes, schemas.the_registrys_topic_is_internal)]
            steps += [("desktop", "light", schemas.encoded_records), ("desktop", "light", failures_on_demand), ("phone", "dark", failures_on_demand)]
            tasks = Tasks(browser, arguments.binary)
            steps += [("desktop", "light", step) for step in (login_and_logout, *RecordTasks(tasks, Path(directory), arguments.pictures).steps(), *tasks.steps())]
            selected = select_steps([step for _, _, step in steps], arguments.step)
            for size, scheme, step in [one for one in steps if one[2] in selected and re.search(arguments.only, one[2].__name__)]:
                name = f"{step.__name__.replace('_', ' ')}, {size}, {scheme}"
                with isolated(name, counts):
                    browser.show_as(size, scheme)
                    step()
                    if errors := browser.errors():
                        raise RuntimeError("\n".join(errors))
                    counts.append(PASSED)
                    print(f"ok    {name}", flush=True)
            if arguments.pictures:
                pictures(visit, arguments.pictures)
            # Before the broker, of which its clients would complain.
            shop.kill()
    finally:
        if tasks:
            tasks.close()
        if browser:
            browser.close()
        if shop:
            shop.kill()
            shop.wait()
        shutil.rmtree(directory, ignore_errors=True)
    return total(counts)
