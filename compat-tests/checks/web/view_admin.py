"""Uses the web UI's dialogs for offsets, users, ACLs, settings and schemas, while other clients change the same things.

A dialog must do what it shows, and the page must say only what has happened, also if a broker or a registry fails."""

import argparse
import json
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from checks.web import view_overview
from checks.web.view_overview import Visit
from rig import live_groups, software, wire
from rig.broker import Broker, free_ports
from rig.browser import ENTER, ESCAPE, TAB, Browser, Page, wait
from rig.seeds import serving, tool
from rig.steps import expect, refute, require, run_steps, select_steps
from rig.terminal import local_broker
from rig.values import same
from rig.view_records import post

ADMIN = "admin:secret"
options = view_overview.options


@contextmanager
def own_broker(visit: Visit, *settings: str, ports: list[int] | None = None) -> Iterator[tuple[Page, Broker]]:
    http = free_ports(1)[0]
    settings = (f"ottla.http.listener=127.0.0.1:{http}", "ottla.http.view.write.enable=true", *settings)
    with tempfile.TemporaryDirectory() as directory, Broker(directory, ports=ports, settings=settings).format().start() as broker:
        yield Page(visit.browser, f"http://localhost:{http}"), broker
        visit.browser.open("about:blank")


@contextmanager
def secured_broker(visit: Visit, mechanisms: str = "PLAIN") -> Iterator[Page]:
    ports = free_ports(2)
    listeners = f"SASL_PLAINTEXT://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]}"
    users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret" user_bob="b";'
    with own_broker(visit, f"listeners={listeners}", f"advertised.listeners={listeners}", "inter.broker.listener.name=SASL_PLAINTEXT",
                    "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", f"sasl.enabled.mechanisms={mechanisms}",
                    "sasl.mechanism.inter.broker.protocol=PLAIN", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                    "super.users=User:admin;User:ANONYMOUS", f"listener.name.sasl_plaintext.plain.sasl.jaas.config={users}", ports=ports) as (page, _):
        yield page


def log_in(page: Page, path: str, login: str = ADMIN) -> None:
    page.go(path, "Log in with")
    page.tab_to("[name=user]")
    page.browser.press(login.replace(":", TAB) + ENTER)
    page.see(f"User:{login.partition(':')[0]}")


def can_log_in(page: Page, login: str) -> bool:
    return bool(post(page.address, "records", login)[0] != 401)


def schema(*names: str) -> str:
    return json.dumps({"type": "record", "name": "R", "fields": [{"name": name, "type": "int", "default": 0} for name in names]})


def a_reset_previews_again_if_the_offsets_have_changed(visit: Visit) -> None:
    visit.broker.run("produce moved", "record\n" * 10)
    visit.broker.run("groups reset-offsets movers --create --topic moved --to-offset 2 --execute")
    visit.go("groups/movers", "Lag 8")
    visit.use("Reset offsets")
    visit.fill(to="shift", shift="1")
    visit.see("moved-0 2 3")
    visit.broker.run("groups reset-offsets movers --topic moved --to-offset 7 --execute")
    visit.confirm()
    visit.see("changed since the preview", "moved-0 7 8", "Lag 3 Type")
    visit.confirm()
    visit.see("Reset the offsets of movers.", "Lag 2 Type")


def a_lag_says_which_records_are_gone(visit: Visit) -> None:
    visit.broker.run("produce emptied", "record\n" * 10)
    visit.broker.run("groups reset-offsets late --create --topic emptied --to-offset 2 --execute")
    visit.broker.run("topics empty emptied")
    visit.go("flow?node=group:late", "lag 8, 8 deleted unread", "reads emptied 0 8 8 deleted unread")
    visit.go("groups/late", "Lag 8 8 deleted unread", "those records are gone")
    visit.use("Reset offsets")
    visit.fill(to="offset", offset="99")
    visit.see("Offset 99 is outside partition emptied-0")
    visit.fill(nearest="true")
    visit.confirm("emptied-0 2 10")
    visit.see("Lag 0 Type")


def a_referenced_schema_is_refused_in_the_preview(visit: Visit) -> None:
    visit.broker.run("schemas register part - --type avro", schema("a"))
    visit.broker.run("schemas register whole - --type avro --reference R=part:1", '["null", "R"]')
    visit.go("schemas/part", "Versions 1")
    visit.use("Delete")
    visit.see("in the subject whole refers to it")
    visit.expect("dialog button:disabled", ["Delete"])
    visit.browser.press(ESCAPE)


def a_double_press_confirms_nothing(visit: Visit) -> None:
    visit.broker.run("topics create twice --partitions 2")
    visit.go("topics/twice", "Partitions 2")
    visit.tab_to("button", "Add partitions")
    visit.browser.press(ENTER + ENTER)
    visit.see("from 2 to 3")
    expect("PartitionCount: 2", visit.broker.run("topics --describe --topic twice").stdout)
    visit.confirm()
    visit.see("twice has 3 partitions.")


def a_dialog_does_not_replace_what_another_client_has_changed(visit: Visit) -> None:
    for topic in "first", "second":
        visit.broker.run(f"topics create {topic} --partitions 1")
    visit.go("topics/first", "Partitions 1")
    visit.use("Add partitions")
    visit.fill(partitions="5")
    visit.see("from 1 to 5")
    visit.broker.run("topics alter first --partitions 2")
    visit.confirm()
    visit.see("has changed to 2 meanwhile")
    visit.browser.press(ESCAPE)
    visit.go("topics/first/settings?filter=delete.retention.ms", "delete.retention.ms")
    visit.use("Edit")
    visit.fill(value="14 days")
    visit.broker.run("topics alter first --config delete.retention.ms=5")
    visit.confirm()
    visit.see("has changed to 5 meanwhile")
    visit.browser.press(ESCAPE)
    visit.broker.run("groups reset-offsets growing --create --topic first --to-earliest --execute")
    visit.go("groups/growing", "first")
    visit.use("Delete")
    visit.see("in 2 partitions")
    visit.broker.run("groups reset-offsets growing --topic second --to-earliest --execute")
    visit.confirm()
    visit.see("changed since the preview", "in 3 partitions")
    visit.confirm()
    visit.see("Deleted growing.")


def a_new_user_gets_an_enabled_mechanism(visit: Visit) -> None:
    with secured_broker(visit, "PLAIN,SCRAM-SHA-512") as page:
        log_in(page, "security/users")
        page.act("Add user", name="carol ", password="first")
        page.expect("td", ["carol", "SCRAM-SHA-512", "4,096", "Remove"])
        same(can_log_in(page, "carol:first"), True)
        same(post(page.address, "set-user", ADMIN, name="dave", mechanism="SCRAM-SHA-256", password="p")[0], 400)
    visit.go("security/users", "SCRAM users cannot log in")
    visit.expect("main button:disabled", ["Add user"])


def a_new_password_replaces_all_credentials(visit: Visit) -> None:
    with secured_broker(visit, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512") as page:
        log_in(page, "security/users")
        page.act("Add user", name="carol", password="first", mechanism="SCRAM-SHA-512")
        page.see("carol SCRAM-SHA-512")
        page.act("Add user", name="carol", password="second", mechanism="SCRAM-SHA-256")
        page.see("carol SCRAM-SHA-256")
        wait("that the old password fails", lambda: not can_log_in(page, "carol:first"))
        same(can_log_in(page, "carol:second"), True)


def an_acl_that_cannot_match_is_refused(visit: Visit) -> None:
    with secured_broker(visit) as page:
        log_in(page, "security/acls")
        page.use("Add ACL")
        for principal, host, name, error in [("user:bob", "*", "orders", "with a capital U"), ("User:bob", "localhost", "orders", "do not resolve host names"),
                                             ("User:bob", "*", "orders*", "choose Prefixed"), ("User:bob", "*", "a, b", "No topic can have this name")]:
            page.fill(principal=principal, host=host, name=name)
            page.confirm()
            page.see(error)


def the_names_of_an_acl_are_trimmed(visit: Visit) -> None:
    with secured_broker(visit) as page:
        log_in(page, "security/acls")
        post(page.address, "create-topic", ADMIN, name="orders")
        page.act("Add ACL", principal=" User: bob ", host=" 127.0.0.1", operation="WRITE", name="orders ")
        wait("that bob may write", lambda: post(page.address, "produce", "bob:b", name="orders", value="v")[0] == 200)


def charts_and_previews_allow_for_hidden_topics(visit: Visit) -> None:
    with secured_broker(visit) as page:
        for resource, name in ("CLUSTER", "kafka-cluster"), ("GROUP", "g"), ("TOPIC", "open"):
            post(page.address, "create-acl", ADMIN, principal="User:bob", host="*", permission="ALLOW", operation="DESCRIBE", resource=resource,
                 pattern="LITERAL", name=name)
        for topic, records in ("open", 3), ("hidden", 40):
            post(page.address, "create-topic", ADMIN, name=topic)
            wait("the topic", lambda topic=topic, records=records: post(page.address, "produce", ADMIN, name=topic, value="v\n" * records, lines="true")[0] == 200)
        with tempfile.NamedTemporaryFile("w") as file:
            file.write('security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n'
                       'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret";\n')
            file.flush()
            log_in(page, "brokers")
            page.see("SASL_PLAINTEXT://")
            address = page.browser.text().split("SASL_PLAINTEXT://")[1].split()[0]
            visit.broker.run(f"groups reset-offsets g --create --topic open --topic hidden --to-earliest --execute -b {address} --command-config {file.name}")
        log_in(page, "groups/g")
        page.see("Lag 43 peak 43")
        log_in(page, "groups/g", "bob:b")
        page.see("Lag 3 Type", "Lag 3 peak 3 ")
        for operation, resource, name in ("READ", "TOPIC", "open"), ("WRITE", "TOPIC", "open"), ("DELETE", "GROUP", "g"):
            post(page.address, "create-acl", ADMIN, principal="User:bob", host="*", permission="ALLOW", operation=operation, resource=resource,
                 pattern="LITERAL", name=name)
        log_in(page, "groups/g", "bob:b")
        page.use("Delete")
        page.see("Delete the group g with its offsets.")
        log_in(page, "topics/open", "bob:b")
        page.use("Resend all")
        page.fill(name="open ")
        page.see("3 records will be written to open,", "not checked against them")


def an_unknown_setting_is_refused(visit: Visit) -> None:
    visit.go("brokers/1?filter=log.retenton")
    visit.use("Add setting")
    visit.fill(key="log.retenton.ms", value="1000")
    visit.confirm()
    visit.see("Nothing was changed")


def a_static_setting_cannot_be_emptied(visit: Visit) -> None:
    visit.go("brokers/1?filter=message.max.bytes", "static")
    visit.use("Edit")
    visit.fill(value="")
    visit.confirm()
    same(visit.texts("dialog :invalid[name]"), [""])
    expect("which is not set there", post(visit.address, "set-broker-setting", name="1", key="message.max.bytes")[1]["steps"][0])


def a_read_only_setting_has_no_edit_button(visit: Visit) -> None:
    visit.go("brokers/1?filter=process.roles", "broker,controller")
    same(visit.texts("td.actions")[-1], "read-only")


def an_untouched_secret_is_kept(visit: Visit) -> None:
    key, describe = "listener.name.plaintext.ssl.key.password", "configs --describe --entity-type brokers --entity-name 1"
    visit.broker.run(f"configs --alter --entity-type brokers --entity-name 1 --add-config {key}=secret")
    visit.go(f"brokers/1?filter={key}", "hidden")
    visit.use("Edit")
    visit.confirm()
    expect(key, visit.broker.run(describe).stdout)
    visit.fill(change="remove")
    visit.confirm("to the value that it inherits")
    visit.see(f"Removed the value of {key}.")
    refute(key, visit.broker.run(describe).stdout)


def enter_saves_a_setting_at_once(visit: Visit) -> None:
    visit.broker.run("topics create quick")
    visit.go("topics/quick/settings?filter=segment.ms", "7 days")
    visit.use("Edit")
    visit.tab_to("[name=value]")
    visit.browser.select_all()
    visit.browser.press(f"2h{ENTER}")
    visit.expect("td.short", ["2 hours7200000"])
    visit.act("Edit", "to its default", value="")
    visit.expect("td.short", ["7 days604800000"])


def unlimited_fits_a_32_bit_setting(visit: Visit) -> None:
    visit.broker.run("topics create narrow")
    visit.go("topics/narrow/settings?filter=max.message.bytes", "Source")
    visit.use("Edit")
    visit.fill(value="4 GiB")
    visit.see("can be at most 2147483647")
    visit.fill(value="unlimited")
    visit.confirm("to 2147483647")
    visit.see("2147483647 topic")


def settings_are_readable_on_a_phone(visit: Visit) -> None:
    visit.browser.show_as("phone", "light")
    try:
        visit.go("brokers/1?filter=log.", "Source")
        visit.check_layout()
        if visit.pictures:
            visit.browser.picture(visit.pictures / "settings-phone.png")
        width = visit.browser.run("Math.min(...[...document.querySelectorAll('td.short > div')].map(one => one.offsetWidth))")
        require(width >= 150, f"a value is only {width} pixels wide")
    finally:
        visit.browser.show_as("desktop", "light")


def an_older_schema_is_not_registered_again(visit: Visit) -> None:
    visit.go("schemas")
    visit.act("Register schema", name="again-value", schema=schema("a"))
    visit.act("New version", schema=schema("a", "b"))
    visit.see("Versions 2")
    visit.act("New version", schema=schema("a"))
    visit.see("No version was added, because this schema is already version 1.")
    visit.use("Delete")
    visit.fill(version="")
    visit.see("with its 2 versions")
    post(visit.address, "register-schema", name="again-value", schema=json.dumps({"schema": schema("a", "b", "c")}))
    visit.confirm()
    visit.see("changed since the preview", "with its 3 versions")


def offsets_are_not_called_records(visit: Visit) -> None:
    visit.broker.run("produce counted", "record\n" * 3)
    visit.go("topics?filter=counted", "counted")
    same(visit.texts("th")[3], "Offsets")
    visit.go("topics/counted", "Offsets 3")


def flow_names_client_id(visit: Visit) -> None:
    visit.broker.run("produce unnamed -X client.id=rdkafka", "record")
    visit.go("flow", "rdkafka writes unnamed", "All clients named rdkafka share one box. Set client.id")


def faults_cover_the_whole_cluster(visit: Visit) -> None:
    binary = software.ottla()
    with tempfile.TemporaryDirectory() as directory, serving([binary, "cluster", "--temporary"], Path(directory, "log")) as ready:
        first, second, _ = ready["nodes"]
        page = Page(visit.browser, f"http://{first['http']}")
        tool(binary, "faults", "--url", f"http://{ready['control']}", "delay", "ApiVersions", "1", "--client-id", "slowed", "--times", "2")
        tool(binary, "faults", "--url", page.address, "delay", "Metadata", "1", "--client-id", "local")
        with closing(wire.Connection(second["address"])) as connection:
            for client in ["slowed"] + ["other"] * 250:
                connection.call(wire.frame(wire.API_VERSIONS, 2, b"", client=client))
        page.go("faults", "1 at most 2 on each node", "only on this node Metadata")
        page.use("Requests")
        page.see("to node 2 ApiVersions v2 ok rule 1")
        same(len(page.texts("td.short:not(.wide)")), 1)
        visit.browser.open("about:blank")


def the_requests_of_a_rule_can_be_found(visit: Visit) -> None:
    with own_broker(visit, "ottla.faults.enable=true") as (page, broker):
        tool(broker.binary, "faults", "--url", page.address, "delay", "ApiVersions", "1", "--client-id", "slowed", "--times", "2")
        with closing(wire.Connection(broker.address)) as connection:
            for client in ["slowed"] + ["other"] * 250:
                connection.call(wire.frame(wire.API_VERSIONS, 2, b"", client=client))
        page.go("faults?filter=rule+1", "1 of 2", "ApiVersions v2 ok rule 1")


def schemas_return_with_the_broker(visit: Visit) -> None:
    with own_broker(visit, f"ottla.schema.registry.listener=127.0.0.1:{free_ports(1)[0]}") as (page, broker):
        page.go("topics", "No topics yet")
        broker.stop()
        page.use("Schemas")
        page.expect(".empty b", ["The broker is not responding."])
        broker.start()
        page.see("No subjects yet")


class Registry(BaseHTTPRequestHandler):
    """A registry with one subject. Its server's `behavior` is a status, or the methods and paths for which it hangs."""

    def respond(self) -> None:
        behavior = self.server.behavior
        if isinstance(behavior, list) and (self.command in behavior or f"{self.command} {self.path.partition('?')[0]}" in behavior):
            self.server.is_closing.wait()
            return
        version = {"subject": "far-value", "version": 1, "id": 1, "schema": schema("a")}
        bodies = {"/subjects": ["far-value"], "/subjects/far-value/versions": [1], "/config/far-value": {"compatibilityLevel": "FULL"}}
        body = bodies.get(self.path.partition("?")[0], version)
        status = behavior if isinstance(behavior, int) else 200
        text = json.dumps(body if status == 200 else {"error_code": status, "message": "Not today"}).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_POST = do_DELETE = respond

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def external_registry(visit: Visit) -> Iterator[tuple[Page, ThreadingHTTPServer]]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Registry) as registry:
        registry.behavior, registry.is_closing = 200, threading.Event()
        threading.Thread(target=registry.serve_forever, daemon=True).start()
        try:
            with own_broker(visit, f"ottla.http.view.schema.registry.url=http://127.0.0.1:{registry.server_port}") as (page, _):
                yield page, registry
        finally:
            registry.is_closing.set()
            registry.shutdown()


def an_external_registry_refuses(visit: Visit) -> None:
    with external_registry(visit) as (page, registry):
        for status in 403, 401, 500:
            registry.behavior = status
            page.go("schemas", f"Not today (status {status} of the schema registry)")
        registry.behavior = 200
        page.use("far-value")
        page.use("Delete")
        page.see("Delete version 1")
        registry.behavior = 403
        page.confirm()
        page.see("Not today")


def an_external_registry_hangs(visit: Visit) -> None:
    with external_registry(visit) as (page, registry):
        page.go("schemas/far-value", "Versions 1")
        registry.behavior = ["POST /subjects/far-value/versions"]
        page.use("New version")
        page.confirm()
        page.see("has not confirmed the change, but may have made it")
        page.browser.press(ESCAPE)
        page.go("schemas", "far-value")
        registry.behavior = ["GET"]
        # Each key sends a request.
        page.browser.press("/far-value")
        start = time.monotonic()
        page.go("brokers", "active controller")
        require(time.monotonic() - start < 4, "the other pages wait for the registry")


STEPS = [a_reset_previews_again_if_the_offsets_have_changed, a_lag_says_which_records_are_gone, a_referenced_schema_is_refused_in_the_preview,
         a_double_press_confirms_nothing, a_dialog_does_not_replace_what_another_client_has_changed,
         a_new_user_gets_an_enabled_mechanism, a_new_password_replaces_all_credentials,
         an_acl_that_cannot_match_is_refused, the_names_of_an_acl_are_trimmed, charts_and_previews_allow_for_hidden_topics, an_unknown_setting_is_refused,
         a_static_setting_cannot_be_emptied, a_read_only_setting_has_no_edit_button, an_untouched_secret_is_kept, enter_saves_a_setting_at_once,
         unlimited_fits_a_32_bit_setting, settings_are_readable_on_a_phone, an_older_schema_is_not_registered_again, offsets_are_not_called_records,
         flow_names_client_id, faults_cover_the_whole_cluster, the_requests_of_a_rule_can_be_found, schemas_return_with_the_broker,
         an_external_registry_refuses, an_external_registry_hangs]


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    settings = (*live_groups.SETTINGS, "ottla.schema.registry.listener=127.0.0.1:0", "message.max.bytes=2000000")
    with tempfile.TemporaryDirectory() as directory, local_broker(software.ottla(), *settings) as broker, closing(Browser(directory)) as browser:
        browser.show_as("desktop", "light")
        return run_steps(select_steps(STEPS, arguments.step), Visit(browser, broker, arguments.pictures))
