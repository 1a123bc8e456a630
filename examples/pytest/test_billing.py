import ottla
from billing import running_billing
from confluent_kafka import Producer


def test_a_sale_is_billed():
    with (
        ottla.broker_with_faults(topics=["sales"]) as kafka,
        running_billing(kafka.bootstrap_servers),  # your application, which consumes in a thread
    ):
        kafka.wait_for_assignment("billing")
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
        producer.produce("sales", "book")
        producer.flush(30)
        [invoice] = kafka.records("invoices", count=1)
        assert invoice.value == "book"
        kafka.wait_for_commit("billing")
