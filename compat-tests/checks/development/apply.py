"""Brings Apache Kafka and Ottla up to the same seed folders with `ottla apply`, and expects the same steps, refusals and records.

Gateways in front of them imitate what the sources of Apicurio, Karapace, Confluent's registry and Redpanda say that those do."""

import argparse
import contextlib
import json
import re
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.proxy import Interceptor
from rig.registry import Registry
from rig.registry_gateway import Gateway, Request, Response, forward
from rig.seeds import tool, write_folder
from rig.steps import expect, run_steps, select_steps, until
from rig.values import same

NAME = {"name": "name", "type": "string"}
CITY = {"name": "city", "type": "string"}


def user(*fields: dict[str, str]) -> str:
    return json.dumps({"type": "record", "name": "User", "fields": fields})


FIRST = {
    "topics.txt": "users 2 1 cleanup.policy=compact\nevents 1  # without keys\nidle\n",
    "schemas/users-value.avsc": user(NAME),
    "records/users.jsonl": '{"key": "z", "value": {"name": "Zoë"}, "headers": {"h": "1"}}\n',
    "records/events.jsonl": "".join(json.dumps({"value": f"e{it}", "timestamp": "2020-01-01T00:00:00Z"}) + "\n" for it in range(3000)),
}


class Cluster:
    """A broker with a registry that has already given the id 1 to another schema."""

    def __init__(self, stack: contextlib.ExitStack, directory: Path, binary: Path, is_kafka: bool) -> None:
        self.binary, self.directory = binary, directory
        settings = ["num.partitions=1", "log.retention.hours=168", "offsets.topic.num.partitions=1"]
        self.broker = stack.enter_context(Broker(directory, kafka=is_kafka, binary=binary, settings=settings)).format().start()
        (port,) = free_ports(1)
        self.port = port
        self.url = f"http://127.0.0.1:{port}"
        (directory / "registry.properties").write_text(f"listeners={self.url}\nkafkastore.bootstrap.servers={self.broker.address}\n")
        registry = stack.enter_context(subprocess.Popen([binary, "schema-registry", directory / "registry.properties"], stdout=subprocess.DEVNULL))
        stack.callback(registry.kill)
        Registry(port).wait_until_ready().require("POST", "/subjects/other/versions", {"schema": '"int"'})

    def tool(self, *words: object, code: int = 0) -> subprocess.CompletedProcess[str]:
        return tool(self.binary, *words, "-b", self.broker.address, code=code)

    def apply(self, files: dict[str, str], *flags: str, code: int = 0, url: str | None = None) -> subprocess.CompletedProcess[str]:
        folder = write_folder(Path(tempfile.mkdtemp(dir=self.directory)), files)
        return self.tool("apply", folder, "--schema-registry", url or self.url, *flags, code=code)

    def state(self) -> str:
        return self.tool("topics", "describe").stdout + tool(self.binary, "schemas", "list", "--schema-registry", self.url).stdout


def a_folder_is_loaded_once(clusters: list[Cluster]) -> None:
    steps = ["Register version 1 of users-value.", "Create topic idle with 1 partition.",
             "Create topic events with 1 partition, retention.ms=-1 and 3000 records.", "Create topic users with 2 partitions, cleanup.policy=compact and 1 record."]
    for cluster in clusters:
        before = cluster.state()
        same(sorted(cluster.apply(FIRST, "--dry-run").stdout.splitlines()), sorted(steps), "the plan")
        same(cluster.state(), before, "the cluster after a dry run")
        same(cluster.apply(FIRST).stdout.splitlines(), steps, "the steps")
        same(json.loads(cluster.apply(FIRST, "--json").stdout), [], "the steps of a second run")
        same(cluster.tool("consume", "users", "-e", "--decode", "--schema-registry", cluster.url).stdout, '{"name":"Zoë"}\n', "the users")
        events = [json.loads(it) for it in cluster.tool("consume", "events", "-e", "--json").stdout.splitlines()]
        same([(it["value"], it["timestamp"]) for it in events], [(f"e{it}", 1577836800000) for it in range(3000)], "the events")


def a_refusal_changes_nothing(clusters: list[Cluster]) -> None:
    for cluster in clusters:
        cluster.apply(FIRST)
        before = cluster.state()
        for line, more, reason in [
            ("users 1", {}, "cannot go down to 1"),
            ("users 3", {}, "--allow split-keys"),
            ("events retention.ms=1000", {}, "--allow data-loss"),
            ("events min.compaction.lag.ms=9 max.compaction.lag.ms=1", {}, "Cannot change topic events"),
            ("x min.compaction.lag.ms=9 max.compaction.lag.ms=1", {}, "Cannot create topic x"),
            ("x", {"records/x.jsonl": '{"value": 1, "timestamp": "2999-01-01T00:00:00Z"}'}, "has the timestamp"),
            ("x", {"records/x.jsonl": json.dumps({"value": "x" * 2_000_000})}, "max.message.bytes"),
            ("users", {"schemas/users-value.avsc": user(NAME, CITY)}, "users-value refuses"),
        ]:
            expect(f"(?s){reason}.*Nothing was changed", cluster.apply({"topics.txt": f"harmless\n{line}\n"} | more, code=1).stderr)
        same(cluster.state(), before, "the cluster after the refusals")


def existing_topics_and_subjects_grow(clusters: list[Cluster]) -> None:
    second = FIRST | {"topics.txt": "users 3 cleanup.policy=compact,delete\nevents 2\nidle 2 retention.ms=1000\n",
                      "schemas/users-value.avsc": user(NAME, CITY | {"default": ""})}
    for cluster in clusters:
        cluster.apply(FIRST)
        steps = json.loads(cluster.apply(second, "--json", "--allow", "split-keys,data-loss").stdout)
        same([(it["action"], it.get("topic"), it["risk"]) for it in steps],
             [("register-schema", None, None), ("set-config", "idle", None), ("set-config", "users", "data-loss"),
              ("add-partitions", "events", None), ("add-partitions", "idle", None), ("add-partitions", "users", "split-keys")], "the steps")
        same(cluster.apply(second).stdout, "", "the steps of a second run")
        expect("PartitionCount: 3.*cleanup.policy=compact,delete", cluster.tool("topics", "describe", "users").stdout)
        same(cluster.tool("consume", "users", "-e", "--decode", "--schema-registry", cluster.url).stdout, '{"name":"Zoë"}\n', "the users")


def three_runs_under_a_quota_all_succeed(clusters: list[Cluster]) -> None:
    """The quota allows 22 partitions at once, and then 2 per second."""
    files = {"topics.txt": "q1 8\nq2 8\nq3 9\nq4 8\n", "schemas/q1-key.avsc": '"string"'} | {f"records/q{it}.jsonl": FIRST["records/events.jsonl"] for it in (2, 3)}
    for cluster in clusters:
        cluster.tool("configs", "--alter", "--entity-type=clients", "--entity-name=ci", "--add-config=controller_mutation_rate=2")

        def job(_: int, cluster: Cluster = cluster) -> list[int]:
            cluster.apply(files, "-Xclient.id=ci")
            return [len(cluster.tool("consume", topic, "-e").stdout.splitlines()) for topic in ("q2", "q3", "q4")]

        with ThreadPoolExecutor(3) as jobs:
            same(list(jobs.map(job, range(3))), [[3000, 3000, 0]] * 3, "the records that each job finds")


def with_levels(subject: str, level: str, *schemas: str) -> dict[str, str]:
    versions = ({"subject": subject, "version": it, "id": it, "schema": schema} for it, schema in enumerate(schemas, 1))
    lines = [{"subject": subject, "config": {"compatibilityLevel": level}}, *versions]
    return {"topics.txt": "", "subjects.jsonl": "".join(json.dumps(line) + "\n" for line in lines)}


def apicurio_takes_a_level_late_and_reports_none_for_an_inherited_one(clusters: list[Cluster]) -> None:
    cluster = clusters[-1]

    def apicurio(request: Request) -> Response:
        request = request._replace(target=request.target.removeprefix("/apis/ccompat/v7"))
        found = re.fullmatch(r"/config/([^?]+).*|/apis/registry/v2/groups/default/artifacts/(.+)/rules", request.target)
        if not found:
            return forward(cluster.port, request)
        subject = found[1] or found[2]
        has_level = forward(cluster.port, Request("GET", f"/config/{subject}", {}, "")).status == 200
        if found[1] and request.method == "GET" and not has_level:
            return Response(200, {"compatibilityLevel": "NONE"})
        if forward(cluster.port, Request("GET", f"/subjects/{subject}/versions", {}, "")).status != 200:
            return Response(404, {"error_code": 40401, "message": "No such artifact."})
        return Response(200, ["COMPATIBILITY"] * has_level) if found[2] else forward(cluster.port, request)

    with Gateway(cluster.port, apicurio) as gateway:
        url = gateway.url + "/apis/ccompat/v7"
        free = with_levels("free", "NONE", '"int"', '"string"')
        same(cluster.apply(free, url=url).stdout.splitlines(),
             ["Register version 1 of free.", "Change the compatibility level of free from BACKWARD to NONE.", "Register version 2 of free."])
        same(cluster.apply(free, url=url).stdout, "", "the steps of a second run")
        expect("(?s)other refuses.*Nothing was changed", cluster.apply({"topics.txt": "", "schemas/other.avsc": '"string"'}, url=url, code=1).stderr)


def karapace_may_hide_its_default_level(clusters: list[Cluster]) -> None:
    cluster = clusters[-1]

    def karapace(request: Request) -> Response | None:
        if request.target in ("/config", "/mode"):
            return Response(403, {"error_code": 403, "message": "Forbidden"})
        is_new = request.target.startswith("/config/strict") and "strict" not in Registry(cluster.port).require("GET", "/subjects")
        return Response(404, {"error_code": 40401, "message": "Subject not found."}) if is_new and request.method == "GET" else None

    with Gateway(cluster.port, karapace) as gateway:
        strict = with_levels("strict", "BACKWARD", '"int"')
        same(cluster.apply(strict, url=gateway.url).stdout.splitlines(), ["Set the compatibility level of strict to BACKWARD.", "Register version 1 of strict."])
        same(cluster.apply(strict, url=gateway.url).stdout, "", "the steps of a second run")
        expect("other refuses", cluster.apply({"topics.txt": "", "schemas/other.avsc": '"string"'}, url=gateway.url, code=1).stderr)


def a_follower_learns_of_a_schema_late(clusters: list[Cluster]) -> None:
    cluster, lag = clusters[-1], [Response(404, {"error_code": code, "message": "Not found."}) for code in (40403, 40401)]
    with Gateway(cluster.port, lambda it: lag.pop() if lag and (it.method, it.target) == ("POST", "/subjects/late-value") else None) as gateway:
        cluster.apply({"topics.txt": "late 1", "schemas/late-value.avsc": '"long"', "records/late.jsonl": '{"value": 7}'}, url=gateway.url)
    same((lag, cluster.tool("consume", "late", "-e", "--decode", "--schema-registry", cluster.url).stdout), ([], "7\n"))


class Redpanda(Interceptor):
    """Hides two configs in each response, by giving them other names and making them defaults. It holds records back until `may_produce`."""

    def __init__(self, target: int) -> None:
        self.may_produce = threading.Event()
        super().__init__(free_ports(1)[0], target, lambda key, _: key == wire.PRODUCE and self.may_produce.wait(120))

    def _responses(self, server: socket.socket) -> Iterator[bytes]:
        with server.makefile("rb") as stream:
            while size := stream.read(4):
                response = stream.read(int.from_bytes(size))
                # After the value come the flag `read_only` and the source.
                response = re.sub(rb"(insync\.replicas\x021|delay\.ms\x0660001)\x00\x01", lambda it: it[1] + b"\x00\x05", response)
                yield size + re.sub(rb"min\.insync\.replicas|file\.delete\.delay\.ms", lambda it: it[0].upper(), response)


def redpanda_ignores_some_configs(clusters: list[Cluster]) -> None:
    cluster = clusters[-1]
    folder = write_folder(cluster.directory / "panda", {"topics.txt": "panda 1 min.insync.replicas=1", "records/panda.jsonl": '{"value": 1}'})
    ignored = "Topic panda lacks min.insync.replicas, because this cluster accepts that config and ignores it."
    with Redpanda(cluster.broker.ports[0]) as proxy, ThreadPoolExecutor() as runs:
        words = ["apply", str(folder), f"--map-address={cluster.broker.address}=127.0.0.1:{proxy.port}"]
        first = runs.submit(cluster.tool, *words)
        until("the topic exists", lambda: "panda" in cluster.tool("topics", "list").stdout)
        with subprocess.Popen([cluster.binary, *words, "-b", cluster.broker.address], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as second:
            assert second.stdout
            has_waited = any("Waiting for another run" in line for line in second.stdout)
            proxy.may_produce.set()
            same((has_waited, second.stdout.read().splitlines()[:1], second.wait()), (True, [ignored], 0), "the second run")
        same(first.result().stdout.splitlines()[1:], [ignored], "the differences of the first run")
    same(re.findall("segment.ms|file.delete", cluster.tool("topics", "describe", "panda").stdout), [], "the marks that are left")


STEPS = [a_folder_is_loaded_once, a_refusal_changes_nothing, existing_topics_and_subjects_grow, three_runs_under_a_quota_all_succeed,
         apicurio_takes_a_level_late_and_reports_none_for_an_inherited_one, karapace_may_hide_its_default_level, a_follower_learns_of_a_schema_late,
         redpanda_ignores_some_configs]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        clusters = [Cluster(stack, directory / name, software.ottla(), name == "kafka") for name in ("kafka", "ottla")]
        return tuple(run_steps(select_steps(STEPS, arguments.step), clusters))
