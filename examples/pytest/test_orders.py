from confluent_kafka import Producer


def test_an_order_is_stored_once(ottla, ottla_faults):
    rule = ottla_faults.lose_response("Produce", times=1)
    producer = Producer({"bootstrap.servers": ottla, "enable.idempotence": True})
    results = []
    producer.produce("purchases", "book", on_delivery=lambda error, record: results.append((error, record.offset())))
    producer.flush(30)
    assert results == [(None, 0)] and rule.hits == 1
