"""Failures on demand: a client of the JSON API of a broker, or of `ottla cluster`."""

import base64
import dataclasses
import http.client
import json
import logging
import re
import ssl
import time
from contextlib import closing, suppress
from typing import Any, Self, TypedDict, Unpack
from urllib.parse import urlencode, urlsplit

from . import _clock, _journal
from ._records import TopicRecord, parse_record
from ._sasl_ssl import SaslSsl

# Longer than the broker waits for an action, so that its error arrives first.
_TIMEOUT_SECONDS = 90
_REPORT_TIMEOUT_SECONDS = 5
# After a wait has timed out, the broker still has to write its report.
_WAIT_MARGIN_SECONDS = 10


class FaultError(RuntimeError):
    """The broker has refused a call. `status` is that of HTTP."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


class Scope(TypedDict, total=False):
    """Which requests of an API a rule applies to, and how often. By default: all, always.

    A rule that never fires fails its test, unless it is `optional`."""

    topic: str
    partition: int
    group: str
    transactional_id: str
    client_id: str
    node: int
    skip: int
    times: int
    probability: float
    seed: int
    optional: bool


@dataclasses.dataclass(frozen=True)
class Request:
    """A request of a client. `rule` is the id of the rule that fired; `node` is known in a cluster."""

    id: int
    time_ms: int
    client_id: str | None
    address: str
    api: str
    version: int
    topics: list[str]
    group: str | None
    error: str | None
    duration_ms: float
    rule: int | None
    responded: bool
    node: int | None


@dataclasses.dataclass(frozen=True)
class Node:
    """A node of a cluster. `state` is "running", "paused" or "stopped"; `log` is the path of its output."""

    id: int
    address: str
    state: str
    log: str


@dataclasses.dataclass(frozen=True)
class Hint:
    """A likely mistake that the broker has noticed. Tests can rely on `kind`; `text` is for people."""

    kind: str
    time_ms: int
    text: str


def _parse[Record: (Request, Node, Hint, SaslSsl)](kind: type[Record], fields: dict[str, Any]) -> Record:
    values: list[Any] = [fields.get(field.name) for field in dataclasses.fields(kind)]
    return kind(*values)


def _fail_unfired(rules: list[dict[str, Any]]) -> None:
    __tracebackhide__ = True
    if not _journal.has_test_stopped and (failures := [rule["unfired"] for rule in rules if "unfired" in rule]):
        raise AssertionError("\n".join(failures))


class Rule:
    """A rule in the broker. As a context manager, it is removed at the end of the block."""

    def __init__(self, faults: Faults, fields: dict[str, Any]) -> None:
        self.id: int = fields["id"]
        self._faults = faults
        self._fields = fields
        self._path = f"rules/{self.id}"
        self._is_removed = False

    @property
    def hits(self) -> int:
        """How often the rule has fired. After `remove`, the final count."""
        if not self._is_removed:
            self._fields = self._faults._call("GET", self._path)
        return int(self._fields["hits"])

    def wait(self, hits: int = 1, timeout: float = 30) -> None:
        """Waits until the rule has fired so often; raises `TimeoutError` after `timeout` seconds."""
        deadline = _clock.monotonic() + timeout
        while self.hits < hits:
            if _clock.monotonic() > deadline:
                raise TimeoutError(f"{self} has not fired {hits} times within {timeout} s")
            time.sleep(0.01)

    def remove(self) -> None:
        """Removes the rule, unless it is gone already. Raises `AssertionError` if it never fired and is not optional."""
        __tracebackhide__ = True
        _fail_unfired(self._remove())

    def _remove(self) -> list[dict[str, Any]]:
        """Returns what this call has removed."""
        try:
            self._fields = self._faults._call("DELETE", self._path)
        except FaultError as error:
            if error.status != http.HTTPStatus.NOT_FOUND:
                raise
            return []
        self._is_removed = True
        return [self._fields]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        __tracebackhide__ = True
        # A broker that has died has no rules. Neither that nor an unfired rule may hide the error of the block.
        with suppress(ConnectionError):
            removed = self._remove()
            if error is None:
                _fail_unfired(removed)
            else:
                self._faults._unjudged += removed

    def __repr__(self) -> str:
        return f"Rule({self._fields})"


class Faults:
    """Makes a running broker fail. `url` is that of its HTTP listener, such as "http://localhost:9404".

    A secured broker needs a super user: `login` with user and password, a `token`, or a client certificate in `tls`.
    APIs and errors have Kafka's names, such as "Produce" and "NOT_LEADER_OR_FOLLOWER", or librdkafka's, or numbers.
    The API "all" stands for each. Actions return when they are done."""

    def __init__(self, url: str, *, login: tuple[str, str] | None = None, token: str | None = None, tls: ssl.SSLContext | None = None) -> None:
        self.url = url
        self._url = urlsplit(url)
        if self._url.scheme not in ("http", "https") or not self._url.netloc:
            raise ValueError(f"{url!r} is not of the form http://HOST:PORT or https://HOST:PORT")
        self._tls = tls
        self._has_added_rules = False
        # The rules of blocks that have raised. They count if the test catches that error and goes on.
        self._unjudged: list[dict[str, Any]] = []
        self._headers = {"Content-Type": "application/json"}
        if login:
            self._headers["Authorization"] = "Basic " + base64.b64encode(":".join(login).encode()).decode()
        elif token:
            # The refusal of http.client would quote the token.
            if not re.fullmatch("[!-~]+", token):
                raise ValueError("The token must be printable ASCII, without blanks and line breaks")
            self._headers["Authorization"] = f"Bearer {token}"

    def fail(self, api: str | int, error: str | int, **scope: Unpack[Scope]) -> Rule:
        """Responds with an error instead of carrying out the request."""
        return self._add(api=api, effect="error", error=error, **scope)

    def fail_after(self, api: str | int, error: str | int, **scope: Unpack[Scope]) -> Rule:
        """Carries out the request, and then responds with an error."""
        return self._add(api=api, effect="error_after", error=error, **scope)

    def delay(self, api: str | int, delay_ms: int, **scope: Unpack[Scope]) -> Rule:
        """Carries out the request, and delays its response."""
        return self._add(api=api, effect="delay", delay_ms=delay_ms, **scope)

    def disconnect(self, api: str | int, **scope: Unpack[Scope]) -> Rule:
        """Closes the connection instead of carrying out the request."""
        return self._add(api=api, effect="disconnect", **scope)

    def lose_response(self, api: str | int, **scope: Unpack[Scope]) -> Rule:
        """Carries out the request, and closes the connection instead of responding."""
        return self._add(api=api, effect="lose_response", **scope)

    def rules(self) -> list[Rule]:
        """All rules, oldest first, also those that are used up."""
        return [Rule(self, fields) for fields in self._call("GET", "rules")["rules"]]

    def clear_rules(self) -> None:
        """Removes all rules. Raises `AssertionError` if one never fired and is not optional."""
        __tracebackhide__ = True
        unfired = self._unfired()
        self._call("DELETE", "rules")
        _fail_unfired(unfired)

    def _unfired(self) -> list[dict[str, Any]]:
        return list(self._call("GET", "unfired")["rules"])

    def _check_rules(self) -> None:
        """Judges the rules that this object has added, at the end of a test. A broker that has died has none."""
        __tracebackhide__ = True
        removed, self._unjudged = self._unjudged, []
        if self._has_added_rules:
            with suppress(ConnectionError):
                _fail_unfired(removed + self._unfired())

    def requests(self, api: str | None = None, *, topic: str | None = None, client_id: str | None = None) -> list[Request]:
        """The recent requests of clients, oldest first."""
        recent = (_parse(Request, fields) for fields in self._call("GET", "requests")["requests"])
        return [each for each in recent if api in (None, each.api) and topic in (None, *each.topics) and client_id in (None, each.client_id)]

    def clear_requests(self) -> None:
        self._call("DELETE", "requests")

    def rebalance(self, group: str) -> None:
        """Begins a rebalance. Members learn of it with their next heartbeat."""
        self._act("rebalance", group=group)

    def expire_member(self, group: str, member: str | None = None) -> None:
        """Ends the session of the member with this member id, instance id or client id; by default of all members."""
        self._act("expire-member", group=group, member=member)

    def time_out_transaction(self, transactional_id: str) -> None:
        """Aborts the open transaction as if its time were up."""
        self._act("time-out-transaction", transactional_id=transactional_id)

    def run_retention(self, topic: str | None = None) -> None:
        """Deletes what is beyond `retention.ms` or `retention.bytes`; by default in all topics."""
        self._act("run-retention", topic=topic)

    def run_compaction(self, topic: str | None = None) -> None:
        """Compacts a topic; by default all whose `cleanup.policy` says so."""
        self._act("run-compaction", topic=topic)

    def move_leader(self, topic: str, partition: int, node: int | None = None) -> int:
        """Makes a node the leader, by default any other in-sync replica; returns its id."""
        return int(self._act("move-leader", topic=topic, partition=partition, node=node)["leader"])

    def reset(self, *, keep_topics: bool = False) -> None:
        """Deletes all records, groups, rules and recent requests. Only the topics at start remain.

        Clients that stay alive need `keep_topics`: all topics then keep their ids and offsets, and lose only their records."""
        __tracebackhide__ = True
        unfired = self._unfired()
        self._act("reset", keep_topics=keep_topics)
        _fail_unfired(unfired)

    def wait_for_assignment(self, group: str, members: int = 1, topic: str | None = None, timeout: float = 30) -> None:
        """Waits until the group has so many members and its partitions, or all of `topic`. Its consumers must be polling, as in another thread.

        A record that is sent afterwards arrives also with auto.offset.reset=latest.
        Each wait raises `TimeoutError` after `timeout` seconds, with the report as its message."""
        __tracebackhide__ = True
        self._wait("assigned", timeout, group=group, members=members, topic=topic)

    def wait_for_commit(self, group: str, topic: str | None = None, timeout: float = 30) -> None:
        """Waits until the group has committed all records of its topics, or of `topic`. Flush the producer first."""
        __tracebackhide__ = True
        self._wait("committed", timeout, group=group, topic=topic)

    def wait_for_records(self, topic: str, count: int, timeout: float = 30, *, in_this_test: bool = False, after: str | None = None) -> None:
        """Waits until the topic has at least so many records that a consumer with read_committed would get.

        With `in_this_test`, only those count that came since pytest began the test; with `after`, those after a `mark`."""
        __tracebackhide__ = True
        self._wait("records", timeout, topic=topic, count=count, after=self._start(topic, in_this_test, after))

    def records(self, topic: str, *, key: str | None = None, header: str | None = None, where: str | None = None, search: str | None = None,
                partition: int | None = None, count: int | None = None, timeout: float = 30, in_this_test: bool = False,
                after: str | None = None) -> list[TopicRecord]:
        """Returns the records that a consumer with read_committed would get, ordered by partition and offset, and decoded with the registry.

        The filters are those of `ottla consume`, as in `header="source=shop"` or `where="city=Oslo and total>100"`.
        With `count`, it first waits until at least so many match. `in_this_test` and `after` work as in `wait_for_records`."""
        __tracebackhide__ = True
        response = self._wait("matches", timeout, topic=topic, key=key, header=header, where=where, search=search, partition=partition, count=count,
                              after=self._start(topic, in_this_test, after))
        for note in response["notes"]:
            logging.getLogger("ottla").warning(note)
        return [parse_record(fields) for fields in response["records"]]

    def _start(self, topic: str, in_this_test: bool, after: str | None) -> str | None:
        if in_this_test and after is not None:
            raise TypeError("Pass either in_this_test or after")
        return self._mark_of_test(topic) if in_this_test else after

    def mark(self, topic: str) -> str:
        """Where the topic ends now, for `wait_for_records`. It need not exist yet."""
        return str(self._request("GET", f"/wait/mark?{urlencode({'topic': topic})}")["mark"])

    def _mark_of_test(self, topic: str) -> str | None:
        raise FaultError(f"The start of this test is not known: call mark({topic!r}) there, and pass it as `after`")

    def report(self) -> str:
        """What the broker saw, for people: hints, refusals, clients, topics, groups, open transactions and warnings."""
        return self._report(since_ms=0)

    def _report(self, since_ms: int) -> str:
        return str(self._request("GET", f"/report?since={since_ms}", timeout=_REPORT_TIMEOUT_SECONDS)["text"])

    def _wait(self, condition: str, timeout: float, **fields: object) -> Any:
        __tracebackhide__ = True  # pytest then shows the test's own line above the report.
        if any(isinstance(value, (bytes, list, tuple, dict)) for value in fields.values()):
            # The broker would compare records with the value's repr, and find none.
            raise TypeError(f"Names and filters must be str: {fields}")
        query = {name: value for name, value in fields.items() if value is not None}
        query["timeout_ms"] = round(timeout * 1000)
        try:
            return self._request("GET", f"/wait/{condition}?{urlencode(query)}", timeout=timeout + _WAIT_MARGIN_SECONDS)
        except FaultError as error:
            if error.status == http.HTTPStatus.GATEWAY_TIMEOUT:
                raise TimeoutError(str(error)) from None
            raise

    def _add(self, **fields: object) -> Rule:
        rule = Rule(self, self._call("POST", "rules", fields))
        self._has_added_rules = True
        return rule

    def _act(self, action: str, **fields: object) -> Any:
        return self._call("POST", f"actions/{action}", fields)

    def _call(self, method: str, path: str, fields: dict[str, object] | None = None) -> Any:
        return self._request(method, f"/faults/{path}", fields)

    def _request(self, method: str, path: str, fields: dict[str, object] | None = None, timeout: float = _TIMEOUT_SECONDS) -> Any:
        # Not urllib, which would send the request to the proxy in `http_proxy`.
        if self._url.scheme == "https":
            connection: http.client.HTTPConnection = http.client.HTTPSConnection(self._url.netloc, timeout=timeout, context=self._tls)
        else:
            connection = http.client.HTTPConnection(self._url.netloc, timeout=timeout)
        with closing(connection):
            connection.request(method, path, None if fields is None else json.dumps(fields), self._headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        is_json = "json" in response.getheader("Content-Type", "")
        if response.status != http.HTTPStatus.OK or not is_json:
            raise FaultError(json.loads(text).get("error", text) if is_json else text.strip(), response.status)
        return json.loads(text)


class Broker(Faults):
    """A broker that was started for tests. `bootstrap_servers` is the address for clients."""

    def __init__(self, url: str, bootstrap_servers: str, schema_registry_url: str | None = None, *, _journal: _journal.Journal | None = None,
                 _sasl_ssl: SaslSsl | None = None, **access: Any) -> None:
        super().__init__(url, **access)
        self._journal = _journal
        self.bootstrap_servers = bootstrap_servers
        self._schema_registry_url = schema_registry_url
        self._sasl_ssl = _sasl_ssl

    @property
    def sasl_ssl(self) -> SaslSsl:
        """The listener with SASL_SSL, and the files for its clients."""
        if self._sasl_ssl is None:
            raise AttributeError('SASL_SSL is off: pass sasl_ssl="USER:PASSWORD", or set ottla_sasl_ssl for pytest.')
        return self._sasl_ssl

    @property
    def schema_registry_url(self) -> str:
        """The URL for clients of the schema registry. In a cluster, it is that of node 1."""
        if self._schema_registry_url is None:
            raise AttributeError("The schema registry is off: pass schema_registry=True, or set ottla_schema_registry = true for pytest.")
        return self._schema_registry_url

    def hints(self) -> list[Hint]:
        """The hints of all nodes that respond, oldest first: in pytest since the previous test, and elsewhere since the start."""
        if self._journal is None:
            raise FaultError("Only a broker that this library has started gives hints")
        return self._journal.hints()

    def report(self) -> str:
        """What a failing test would show now. It covers the same time as `hints`."""
        return super().report() if self._journal is None else self._journal.report()

    def _begin_test(self) -> None:
        if self._journal is not None:
            self._journal.begin_test()

    def _mark_of_test(self, topic: str) -> str | None:
        if self._journal is None or (marks := self._journal.marks) is None:
            return super()._mark_of_test(topic)
        if isinstance(marks, Exception):
            raise FaultError(f"The start of this test was not marked: {marks}") from marks
        return next((mark for mark in marks if mark.startswith(f"{topic}:")), None)

    def _wait(self, condition: str, timeout: float, **fields: object) -> Any:
        __tracebackhide__ = True
        if self._journal is None:
            return super()._wait(condition, timeout, **fields)
        return self._journal.wait(condition, timeout, fields)


class Cluster(Broker):
    """The nodes of `ottla cluster`, whose ids begin with 1. Each node has all rules."""

    def nodes(self) -> list[Node]:
        return [_parse(Node, fields) for fields in self._call("GET", "nodes")["nodes"]]

    def kill_node(self, node: int) -> None:
        """Ends its process with SIGKILL."""
        self._act("kill-node", node=node)

    def pause_node(self, node: int) -> None:
        """Stops its process with SIGSTOP: its connections stay open, and it responds to nothing."""
        self._act("pause-node", node=node)

    def resume_node(self, node: int) -> None:
        self._act("resume-node", node=node)

    def restart_node(self, node: int) -> None:
        """Starts it again, and waits until it serves. A node that runs is first shut down."""
        self._act("restart-node", node=node)
