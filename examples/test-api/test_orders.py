"""Needs pytest, moldau and kafka-python."""

from datetime import timedelta

from kafka import KafkaProducer


def read_orders(kafka):
    return [record.value for record in kafka.records("orders")]


def test_power_cut(kafka_broker):
    kafka_broker.create_topic("orders")
    producer = KafkaProducer(bootstrap_servers=kafka_broker.bootstrap_servers)
    producer.send("orders", b"tea").get(timeout=60)
    producer.close()
    kafka_broker.crash()
    kafka_broker.restart()
    assert read_orders(kafka_broker) == [b"tea"]


def test_orders_expire_after_a_week(kafka_broker):
    kafka_broker.create_topic("orders", records=["tea"])
    kafka_broker.call("POST", "/snapshots", {"name": "monday"})
    kafka_broker.advance(timedelta(days=8))
    assert read_orders(kafka_broker) == []
    kafka_broker.call("POST", "/snapshots/monday/restore")
    assert read_orders(kafka_broker) == [b"tea"]
