"""A small application to test: it writes an invoice for each sale."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from threading import Event

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer  # type: ignore[import-not-found, unused-ignore]


@contextmanager
def running_billing(servers: str) -> Iterator[None]:
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing", "enable.auto.commit": False})
    consumer.subscribe(["sales"])
    with writing_invoices(servers, consumer, commits=True):
        yield


@contextmanager
def writing_invoices(servers: str, consumer: Consumer, *, commits: bool = False, ignores_errors: bool = False) -> Iterator[None]:
    """Runs the consumer in a thread, and closes it at the end. With `commits`, it commits each sale when its invoice is stored."""
    producer = Producer({"bootstrap.servers": servers})
    stop = Event()

    def check(error: KafkaError, _invoice: object) -> None:
        # Without this, flush() returns alike for a stored invoice and a refused one.
        if error and not ignores_errors:
            raise KafkaException(error)

    def run() -> None:
        while not stop.is_set():
            sale = consumer.poll(0.05)
            if sale is not None and not sale.error():
                producer.produce("invoices", sale.value(), on_delivery=check)
                if producer.flush(30) > 0:
                    raise TimeoutError("the invoice is not stored")
                if commits:
                    consumer.commit(message=sale, asynchronous=False)

    with closing(consumer), ThreadPoolExecutor() as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            stop.set()
        running.result()
