"""Makes the JSON records that the benchmarks of the commands write and read."""

import random
from collections.abc import Iterator
from typing import Any

CUSTOMERS = 100


def orders(count: int) -> Iterator[dict[str, Any]]:
    """Each has about 300 bytes of JSON."""
    draw = random.Random(1)
    for number in range(count):
        items = [{"sku": f"SKU-{draw.randrange(10**5):05}", "quantity": draw.randrange(1, 9), "unitPrice": draw.randrange(10**4) / 100} for _ in range(3)]
        customer = {"id": number % CUSTOMERS, "name": "Zoe Miller", "city": draw.choice(["Oslo", "Lisbon", "Nairobi"])}
        yield {"id": 10**9 + number, "status": draw.choice(["NEW", "PAID", "SHIPPED"]), "total": draw.randrange(10**5) / 100, "isPaid": number % 2 == 0,
               "customer": customer, "items": items, "note": "Please leave it at the door"}
