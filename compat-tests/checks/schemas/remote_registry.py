"""Runs the export and `ottla schemas` on a registry that is far away, throttles, fails, or needs a proxy and a token.

A gateway in front of Ottla's registry does all that. It also imitates what Apicurio 2.3 and Karapace 6.2 were seen to do,
and the responses that the source of Apicurio 3.3 gives for other groups and for soft-deleted subjects."""

import argparse
import base64
import json
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import time
import uuid
from email.utils import formatdate
from pathlib import Path

from rig import add_option, certificates
from rig.broker import Broker, free_ports
from rig.registry import Registry, listener
from rig.registry_gateway import Gateway, Request, Response, forward
from rig.seeds import serving, tool
from rig.steps import expect, refute, require, run_steps, select_steps, total, until
from rig.values import same

NOT_FOUND = Response(404, {"message": "no such route"})
# USER:PASSWORD
BASIC = "Basic VVNFUjpQQVNTV09SRA=="
LOST_MAP = 'syntax = "proto3"; message M { repeated .M.AEntry a = 1; message AEntry { string key = 1; int32 value = 2; } }'


def encoded(data: bytes) -> dict[str, str]:
    return {"base64": base64.b64encode(data).decode()}


def with_id(schema_id: int, payload: bytes = b"\x02") -> dict[str, str]:
    return encoded(schema_id.to_bytes(5, "big") + payload)


def record_of(name: str, field_type: str = "int") -> dict[str, object]:
    return {"type": "record", "name": name, "fields": [{"name": name.lower(), "type": field_type}]}


class Source:
    def __init__(self, broker: Broker, port: int) -> None:
        self.broker = broker
        self.port = port
        self.url = f"http://127.0.0.1:{port}"
        self.export_line = f"export copy -b {broker.address}"
        self.registry = Registry(port).wait_until_ready()
        subprocess.run([broker.binary, "topics", "create", "t", "-b", broker.address], check=True, capture_output=True)
        for subject, kind, text in (("a", "AVRO", '"int"'), ("a", "AVRO", '"long"'), ("gone", "AVRO", '"int"'), (":.eu:a", "AVRO", '"int"'),
                                    ("json", "JSON", "{}"), ("map", "PROTOBUF", LOST_MAP)):
            self.registry.require("POST", f"/subjects/{subject}/versions", {"schemaType": kind, "schema": text})
        for path in ("a/versions/1", "gone"):
            self.registry.require("DELETE", f"/subjects/{path}")
        for path, level in (("/config", "FULL"), ("/config/a", "NONE")):
            self.registry.require("PUT", path, {"compatibility": level})

    def subjects(self) -> list[str]:
        return list(self.registry.require("GET", "/subjects?deleted=true"))

    def grow_to(self, count: int) -> None:
        for number in range(len(self.subjects()), count):
            self.registry.require("POST", f"/subjects/s{number}/versions", {"schema": '"string"'})

    def register(self, subject: str, schema: object, **fields: object) -> int:
        return int(self.registry.require("POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema), **fields})["id"])

    def produce(self, topic: str, *records: dict[str, object]) -> None:
        lines = Path(self.broker.directory, "records.jsonl")
        lines.write_text("".join(json.dumps(record) + "\n" for record in records))
        tool(self.broker.binary, "produce", topic, "-b", self.broker.address, "--json", "--raw", "key,value", "--input", lines)

    def ottla(self, line: str, url: str, *settings: str, code: int = 0) -> str:
        """Both outputs."""
        command = [self.broker.binary, *line.split(), "--schema-registry", url, *(f"-X{each}" for each in settings)]
        done = subprocess.run(command, cwd=self.broker.directory, input='"long"', capture_output=True, text=True, timeout=120, check=False)
        same(done.returncode, code, f"{line}: {done.stderr}")
        return done.stdout + done.stderr

    def export(self, url: str) -> tuple[str, dict[str, str]]:
        """The messages and the files."""
        folder = Path(self.broker.directory, "copy")
        shutil.rmtree(folder, ignore_errors=True)
        messages = self.ottla(self.export_line, url)
        return messages, {str(path): path.read_text() for path in folder.rglob("*") if path.is_file()}

    def failing(self, *responses: Response | None) -> Gateway:
        script = iter(responses)
        return Gateway(self.port, lambda _: next(script, None))


def reads_are_retried_within_limits(source: Source) -> None:
    show = "schemas show a"
    for line, responses, code, requests in (
        (show, [Response(status) for status in (429, 500, 0, 429, 502, 503)], 0, 7),
        ("schemas check a - -t avro", [Response(503)], 0, 4),
        (show, [Response(503)] * 9, 1, 5),
        (show, [Response(429, retry_after="soon")], 0, 2),
        (show, [Response(429, retry_after=str(2**64 - 1))], 1, 1),
        (show, [Response(503, retry_after=formatdate(time.time() + 3600, usegmt=True))], 1, 1),
        (show, [Response(401)], 1, 1),
        # The look-up of the plan passes, and the change is not repeated.
        ("schemas register a - -t avro", [None, Response(503)], 1, 2),
    ):
        with source.failing(*responses) as gateway:
            source.ottla(line, gateway.url, code=code)
            same(len(gateway.requests), requests, f"{line} after {responses}")
    with source.failing(Response(429, retry_after="2")) as gateway:
        start = time.monotonic()
        source.ottla(show, gateway.url)
        require(time.monotonic() - start >= 2, "the retry came before Retry-After")


def a_signal_ends_a_throttled_export(source: Source) -> None:
    with source.failing(Response(429, retry_after="60")) as gateway:
        command = [source.broker.binary, *source.export_line.split(), "--schema-registry", gateway.url]
        with subprocess.Popen(command, cwd=source.broker.directory, stderr=subprocess.PIPE, text=True) as export:
            until("the first request", lambda: gateway.requests, 60)
            export.send_signal(signal.SIGTERM)
            same(("was interrupted" in export.communicate()[1], len(gateway.requests)), (True, 1))


def requests_pass_a_proxy(source: Source) -> None:
    with Gateway(source.port) as proxy:
        same(source.ottla("schemas show a", source.url, "proxy.host=127.0.0.1", f"schema.registry.proxy.port={proxy.server_port}"), '"long"\n')
        same([request.target for request in proxy.requests], [f"{source.url}/subjects/a/versions/latest"])
        login = "proxy=" + proxy.url.replace("//", "//USER:PASSWORD@")
        source.ottla("schemas show a", source.url, login)
        same(proxy.requests[-1].headers["proxy-authorization"], BASIC)
        files = source.broker.directory
        certificates.make_pem(files)
        secured = (source.url.replace("http", "https"), login, f"schema.registry.ssl.truststore.location={files}/ca.pem", "bearer.auth.token=t")
        refusal = source.ottla("schemas show a", *secured, code=1)
        require("proxy authorization required" in refusal and "PASSWORD" not in refusal, refusal)
        proxy.tunnel_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        proxy.tunnel_tls.load_cert_chain(files / "broker.both.pem")
        same(source.ottla("schemas show a", *secured), '"long"\n')
        logins = [(each.method, each.headers.get("proxy-authorization"), each.headers.get("authorization")) for each in proxy.requests[-2:]]
        same(logins, [("CONNECT", BASIC, None), ("GET", None, "Bearer t")])


def tokens_come_with_cluster_and_pool(source: Source) -> None:
    def logins(*settings: str) -> set[tuple[str | None, ...]]:
        with Gateway(source.port) as gateway:
            same(source.ottla("schemas list", gateway.url, *settings), source.ottla("schemas list", source.url))
            return {tuple(map(each.headers.get, ("authorization", "target-sr-cluster", "confluent-identity-pool-id"))) for each in gateway.requests}

    cloud = ["bearer.auth.logical.cluster=lsrc-1", "bearer.auth.identity.pool.id=pool-1"]
    same(logins("bearer.auth.token=t", *cloud), {("Bearer t", "lsrc-1", "pool-1")})
    with source.failing(Response(200, {"access_token": "issued", "expires_in": 3600}), Response(401)) as issuer:
        oauth = [f"bearer.auth.{each}" for each in ("credentials.source=OAUTHBEARER", f"issuer.endpoint.url={issuer.url}/token", "client.id=USER",
                                                    "client.secret=PASSWORD", "scope=schemas")]
        same(logins(*oauth, *cloud), {("Bearer issued", "lsrc-1", "pool-1")})
        same([(each.headers["authorization"], each.body) for each in issuer.requests], [(BASIC, "grant_type=client_credentials&scope=schemas")])
        refusal = source.ottla("schemas list", source.url, *oauth, code=1)
        require("refused the client id" in refusal and "PASSWORD" not in refusal, refusal)
    entry = ("sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=ann "
             'unsecuredLoginExtension_logicalCluster="lkc-2" unsecuredLoginExtension_identityPoolId="pool-2";')
    inherited = logins("bearer.auth.credentials.source=SASL_OAUTHBEARER_INHERIT", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER",
                       entry, cloud[0])
    same({(str(token)[:10], *rest) for token, *rest in inherited}, {("Bearer eyJ", "lsrc-1", "pool-2")})


def what_karapace_has_rewritten_is_named(source: Source) -> None:
    def karapace(request: Request) -> Response | None:
        if request.target.startswith("/schemas?"):
            live = forward(source.port, request._replace(target="/schemas")).body
            return Response(200, [{key: value for key, value in version.items() if key != "deleted"} for version in live])
        return Response(200, {"karapace_version": "6.2.0"}) if request.target == "/_health" else None

    with Gateway(source.port, karapace) as gateway:
        messages, files = source.export(gateway.url)
    same(files, source.export(source.url)[1])
    same(re.findall(r"Karapace .*: (.*)\.", messages), ["json", "map"])


def a_refused_version_is_the_only_gap(source: Source) -> None:
    whole = source.export(source.url)[1]
    with Gateway(source.port, lambda request: Response(403) if request.target.startswith(("/schemas?", "/subjects/a/versions/1")) else None) as gateway:
        same(re.findall("Cannot read (.*?):", source.ottla(f"{source.export_line} --partial", gateway.url)), ["the subject a"])
    index = Path(source.broker.directory, "copy/subjects.jsonl")
    same(index.read_text(), re.sub(r'.*"subject":"a","version".*\n', "", whole[str(index)]))


def everyday_commands_need_few_round_trips(source: Source) -> None:
    Path(source.broker.directory, "a.avsc").write_text('"long"')
    limits = {source.export_line: 18, "schemas list": 5, "schemas show a": 4, "schemas check a a.avsc": 5, "schemas register a a.avsc": 5}
    for subjects in (15, 150):
        source.grow_to(subjects)
        for line, limit in limits.items():
            with Gateway(source.port, counts=True) as gateway:
                source.ottla(line, gateway.url)
            print(f"      {gateway.round_trips:4} with {subjects} subjects: {line}")
            require(gateway.round_trips <= limit, f"{line} needs more than {limit} round trips")


def round_trips_hardly_grow(source: Source) -> None:
    for subjects, has_list, for_export, for_list in ((50, True, 10, 4), (50, False, 16, 6), (621, True, 32, 4), (621, False, 95, 26)):
        source.grow_to(subjects)
        with Gateway(source.port, counts=True) as gateway:
            if not has_list:
                gateway.change = lambda request: NOT_FOUND if request.target.startswith("/schemas?") else None
            same(source.export(gateway.url), source.export(source.url))
            exported, connections = gateway.round_trips, len(gateway.clients)
            same(source.ottla("schemas list --json", gateway.url), source.ottla("schemas list --json", source.url))
            listed = gateway.round_trips - exported
            print(f"      {subjects} subjects, {'with' if has_list else 'without'} /schemas: export {exported} on {connections} connections, list {listed}")
            require(exported <= for_export and listed <= for_list and connections <= 64, "too many round trips or connections")


def lists_that_are_cut_are_completed(source: Source) -> None:
    source.grow_to(1051)
    whole, subjects = source.export(source.url), source.subjects()

    def paged(request: Request) -> Response | None:
        return Response(200, forward(source.port, request).body[:1000]) if request.target.startswith("/subjects?") else None

    def without_offsets(request: Request) -> Response:
        request = request._replace(target=re.sub(r"&offset=\d+", "", request.target))
        return paged(request) or forward(source.port, request)

    def apicurio(request: Request) -> Response:
        path = request.target.removeprefix("/apis/ccompat/v6")
        if path.startswith("/apis/registry/v2/groups/default/artifacts?"):
            artifacts = [{"id": "api", "type": "OPENAPI"}, *({"id": name, "type": "AVRO"} for name in subjects)]
            return Response(200, {"artifacts": artifacts, "count": len(artifacts)})
        if path.endswith("/rules"):
            return Response(200, ["COMPATIBILITY"] if path.endswith("/a/rules") else [])
        if path.startswith("/config/"):
            return Response(200, {"compatibilityLevel": "NONE"})
        return NOT_FOUND if path.startswith("/schemas?") else without_offsets(request._replace(target=path))

    for change, base in ((paged, ""), (apicurio, "/apis/ccompat/v6")):
        with Gateway(source.port, change) as gateway:
            same(source.export(gateway.url + base), whole, change.__name__)
            same(len(json.loads(source.ottla("schemas list --json", gateway.url + base))), 1050)
    with Gateway(source.port, without_offsets) as gateway:
        expect("some may be missing", source.ottla(source.export_line, gateway.url, code=1))


def apicurio_3(source: Source) -> Gateway:
    """Subjects that begin with `other` stand for those outside the default group. The subject `gone` is soft-deleted."""
    def change(request: Request) -> Response | None:
        if request.target.startswith("/subjects?"):
            return Response(200, [name for name in forward(source.port, request).body if not name.startswith("other")])
        if request.target.startswith("/schemas/ids/") and (found := forward(source.port, request)).status == 200:
            return Response(200, {key: value for key, value in found.body.items() if key in ("schema", "references")})
        return NOT_FOUND if request.target.startswith(("/schemas?", "/subjects/other", "/subjects/gone/versions/")) else None

    return Gateway(source.port, change)


def schemas_that_no_subject_lists_are_copied_by_id(source: Source) -> None:
    listed, hidden, deleted = (source.register(subject, record_of(name)) for subject, name in (("t-value", "A"), ("other", "B"), ("gone", "C")))
    source.registry.require("DELETE", "/subjects/gone")
    source.produce("t", *({"value": with_id(it)} for it in (listed, hidden, deleted)))
    folder = Path(source.broker.directory, "copy")
    for more in ("", "--decode"):
        with apicurio_3(source) as gateway:
            expect(rf"(?s)on their own: {hidden}, {deleted}\..*soft-deleted subjects.*: gone", source.ottla(f"{source.export_line} --all-records {more}", gateway.url))
        with serving([source.broker.binary, "--temporary", "--seed", folder], folder.with_name("copy.log")) as copy:
            addresses = ["-b", copy["bootstrap_servers"], "--schema-registry", copy["schema_registry"]]
            same(tool(source.broker.binary, "consume", "t", "-e", "--decode", *addresses).stdout.split(), ['{"a":1}', '{"b":1}', '{"c":1}'], "the records")
            refute("unlisted", tool(source.broker.binary, "schemas", "list", *addresses[2:]).stdout)
        refute("WARN.*jsonl", folder.with_name("copy.log").read_text())


def a_schema_that_records_use_and_the_export_lacks_is_a_gap(source: Source) -> None:
    def export(topic: str, *records: dict[str, object], code: int = 0) -> str:
        source.produce(topic, *records)
        with apicurio_3(source) as gateway:
            messages = source.ottla(f"{source.export_line} --all-records --topic {topic}", gateway.url, code=code)
            require(len(gateway.requests) < 150, f"{len(gateway.requests)} requests for {topic}")
        return messages

    source.register("t-value", record_of("A"))
    expect("Cannot read schema 900 for the values of t", export("t", {"value": with_id(900)}, code=1))
    source.ottla(f"{source.export_line} --all-records --partial", source.url)
    expect("schema 900", Path(source.broker.directory, "copy/incomplete.txt").read_text())
    source.register("other-part", record_of("Part"))
    whole = source.register("other-whole", record_of("Whole", "Part"), references=[{"name": "Part", "subject": "other-part", "version": 1}])
    expect(f"schema {whole} for the keys of parts: it refers to version 1 of other-part", export("parts", {"key": with_id(whole), "value": None}, code=1))
    known, unknown = uuid.UUID(source.registry.require("GET", "/subjects/t-value/versions/1")["guid"]), uuid.UUID(int=7)
    records = ({"value": "\x02", "headers": {"__value_schema_id": encoded(b"\x01" + it.bytes)}} for it in (known, unknown))
    expect(f"Cannot read schema {unknown} for the values of guids", export("guids", *records, code=1))
    # Binary data only looks as if it had ids. Timestamps as 64-bit numbers are common.
    times = (encoded((1_700_000_000_000 + (it << 24)).to_bytes(8, "big")) for it in range(1000))
    refute("times", export("times", *({"key": it, "value": it} for it in times)))
    expect("Cannot read schema 900 for the values of unnamed", export("unnamed", {"value": with_id(900)}, code=1))


def binary_data_in_other_topics_hides_no_unlisted_schema(source: Source) -> None:
    for topic in range(7):
        ids = range(1_000_000 + 16 * topic, 1_000_016 + 16 * topic, 2)
        source.produce(f"binary{topic}", *({"key": with_id(it), "value": with_id(it + 1)} for it in ids))
    hidden = [source.register(f"other{it}", record_of(f"R{it}")) for it in range(9)]
    source.produce("t", *({"value": with_id(it)} for it in hidden))
    with apicurio_3(source) as gateway:
        expect(f"on their own: {', '.join(map(str, hidden))}", source.ottla(f"{source.export_line} --all-records --partial", gateway.url))


STEPS = [schemas_that_no_subject_lists_are_copied_by_id, a_schema_that_records_use_and_the_export_lacks_is_a_gap,
         binary_data_in_other_topics_hides_no_unlisted_schema,
         reads_are_retried_within_limits, a_signal_ends_a_throttled_export, requests_pass_a_proxy, tokens_come_with_cluster_and_pool,
         what_karapace_has_rewritten_is_named, a_refused_version_is_the_only_gap, round_trips_hardly_grow, lists_that_are_cut_are_completed,
         everyday_commands_need_few_round_trips]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    counts = []
    # Steps add subjects, so each has its own registry.
    for step in select_steps(STEPS, arguments.step):
        *ports, port = free_ports(3)
        with tempfile.TemporaryDirectory() as directory, Broker(directory, ports=ports, settings=[listener(port)]).format().start() as broker:
            counts.append(run_steps([step], Source(broker, port)))
    return tuple(total(counts))
