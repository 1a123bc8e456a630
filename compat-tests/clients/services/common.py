"""What the Python services share."""

import json
import os
import urllib.request

BROKER = os.environ["KAFKA_BOOTSTRAP_SERVERS"]


def parse_order(value: bytes | None) -> dict[str, int] | None:
    """Returns None for a record that is not an order."""
    try:
        fields = json.loads(value or b"")
        return {"order": int(fields["order"]), "cents": int(fields["cents"])}
    except (ValueError, KeyError, TypeError):
        print("Skipping a bad record:", value, flush=True)
        return None


def raise_failure(error: object, _: object) -> None:
    """A delivery callback for confluent-kafka, which makes `flush` raise an error."""
    if error:
        raise RuntimeError(error)


def post(path: str, body: object, key: str = "") -> None:
    """Calls the API for payments, with an idempotency key if there is one."""
    headers = {"Content-Type": "application/json", "Authorization": "Bearer do-not-show", **({"Idempotency-Key": key} if key else {})}
    urllib.request.urlopen(urllib.request.Request(os.environ["PAYMENTS_URL"] + path, json.dumps(body).encode(), headers)).close()
