"""Needs pytest, testcontainers, requests and kafka-python."""

import os

import pytest
import requests
from kafka import KafkaProducer
from testcontainers.community.kafka import KafkaContainer


@pytest.fixture(scope="session")
def kafka():
    container = KafkaContainer(os.environ.get("MOLDAU_IMAGE", "moldau:dev"))
    with container.with_env("MOLDAU_TEST_API", "true").with_exposed_ports(9464):
        yield container


@pytest.fixture
def post(kafka):
    """Resets the broker and returns a function that calls the test API."""
    base = f"http://{kafka.get_container_host_ip()}:{kafka.get_exposed_port(9464)}/test/v1/"

    def call(path, **body):
        response = requests.post(base + path, json=body)
        assert response.ok, response.text
        return response.json()

    call("reset")
    return call


def read_orders(post):
    return [record["value"] for record in post("wait/records", topic="orders", count=0)["records"]]


@pytest.mark.parametrize("configs, survivors", [({}, []), ({"flush.messages": "1"}, ["tea"])])
def test_power_cut(kafka, post, configs, survivors):
    post("topics", name="orders", configs=configs)
    producer = KafkaProducer(bootstrap_servers=kafka.get_bootstrap_server())
    producer.send("orders", b"tea").get(timeout=60)
    producer.close()
    post("crash")
    post("restart")
    assert read_orders(post) == survivors


def test_orders_expire_after_a_week(post):
    post("topics", name="orders", records=[{"value": "tea"}])
    post("snapshots", name="monday")
    post("advance", ms=8 * 24 * 3600 * 1000)
    assert read_orders(post) == []
    post("snapshots/monday/restore")
    assert read_orders(post) == ["tea"]
