"""A client of a schema registry, and direct access to its topic."""

import http.client
import json
from collections.abc import Iterable
from typing import Any, Self

from rig import software
from rig.broker import Broker
from rig.steps import until

MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"
TOPIC = "_schemas"


def listener(port: int) -> str:
    return f"ottla.schema.registry.listener=127.0.0.1:{port}"


def compact(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))


def parse(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return text


class Registry:
    """One connection, which is opened again when it has failed."""

    def __init__(self, port: int, timeout: float = 60) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)

    def send(self, method: str, path: str, body: str | None = None, headers: dict[str, str] | None = None) -> tuple[int, str, str]:
        """Status, media type and text. The status is 0 if there is no response."""
        try:
            self.connection.request(method, path, body and body.encode(), {"Content-Type": MEDIA_TYPE, **(headers or {})})
            response = self.connection.getresponse()
            return response.status, response.getheader("Content-Type", "").split(";")[0], response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return 0, "", repr(error)

    def call(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        status, _, text = self.send(method, path, body and compact(body))
        return status, parse(text)

    def require(self, method: str, path: str, body: Any = None) -> Any:
        status, response = self.call(method, path, body)
        if status != 200:
            raise RuntimeError(f"{method} {path}: {status} {response}")
        return response

    def wait_until_ready(self, seconds: float = 60) -> Self:
        until("the registry is ready", lambda: self.send("GET", "/ready")[0] == 200, seconds, pause=0.002)
        return self


def write_topic(broker: Broker, records: Iterable[tuple[str, str | None]]) -> None:
    """Creates the topic with these keys and values, as another registry would have left it."""
    software.need("kcat")
    software.sh([broker.binary, "topics", "--bootstrap-server", broker.address, "--create", "--topic", TOPIC, "--config", "cleanup.policy=compact"])
    file = broker.directory / "records.tsv"
    file.write_text("".join(f"{key}\t{value or ''}\n" for key, value in records), encoding="utf-8")
    # A registry writes each record in a batch of its own, which takes longer to load than large batches.
    software.sh(["kcat", "-P", "-b", broker.address, "-t", TOPIC, "-K", "\t", "-Z", "-X", "batch.num.messages=1", "-l", file])


def read_topic(address: str) -> list[tuple[Any, Any]]:
    software.need("kcat")
    lines = software.sh(["kcat", "-C", "-b", address, "-t", TOPIC, "-e", "-q", "-J"], timeout=120).splitlines()
    return [(json.loads(record["key"]), json.loads(record["payload"] or "null")) for record in map(json.loads, lines)]
