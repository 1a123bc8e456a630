from billing import running_billing
from confluent_kafka import Producer


def test_a_sale_is_billed(ottla, ottla_faults):
    with running_billing(ottla):  # your application, which consumes in a thread
        ottla_faults.wait_for_assignment("billing")
        producer = Producer({"bootstrap.servers": ottla})
        producer.produce("sales", "book")
        producer.flush(30)
        ottla_faults.wait_for_records("invoices", 1)
        ottla_faults.wait_for_commit("billing")
