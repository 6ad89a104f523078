import json
import socket
import ssl
import subprocess
import sys
import urllib.request
from datetime import timedelta
from urllib.parse import urlsplit

import pytest
from kafka import KafkaProducer  # type: ignore[import-untyped]
from kafka.errors import TopicAuthorizationFailedError  # type: ignore[import-untyped]

from moldau import PARTITION_BY_KEY, Moldau, MoldauError, Record, Server, Topic


def values(kafka: Moldau) -> list[bytes | None]:
    return [record.value for record in kafka.records("orders")]


def connect(address: str) -> socket.socket:
    url = urlsplit(address if "//" in address else "//" + address)
    return socket.create_connection((url.hostname, url.port or 0))


def test_records_keep_every_field(kafka_broker: Moldau) -> None:
    record = Record(b"\xff", key=b"", headers=[("a", b"\x00"), ("a", None)], partition=1, timestamp_ms=7)
    kafka_broker.create_topic("orders", partitions=2, configs={"retention.ms": "-1"}, records=["čaj"])
    kafka_broker.produce("orders", Record(None), record)
    text, tombstone, full = kafka_broker.wait_for_records("orders", 3, committed=True)
    assert (text.value, tombstone.value, tombstone.offset, full) == ("čaj".encode(), None, 1, record)


@pytest.mark.kafka_broker(topics=[Topic("orders", records=["tea"])])
def test_reset_restores_the_first_records(kafka_broker: Moldau) -> None:
    kafka_broker.advance(timedelta(days=6))
    kafka_broker.produce("orders", b"milk")
    assert values(kafka_broker) == [b"tea", b"milk"]
    kafka_broker.advance(timedelta(days=8))
    assert values(kafka_broker) == []
    kafka_broker.reset()
    assert values(kafka_broker) == [b"tea"]


@pytest.mark.kafka_broker(nodes=3)
def test_crash_stops_only_the_given_node(kafka_broker: Moldau) -> None:
    def states() -> list[str]:
        return [node["state"] for node in kafka_broker.call("GET", "/status")["nodes"]]

    kafka_broker.crash(2)
    assert states() == ["serving", "down", "serving"]
    kafka_broker.restart(2)
    assert states() == ["serving"] * 3


@pytest.mark.kafka_broker(topics=["orders"], users={"ann": "secret"}, super_users=["ann"], tls=True)
def test_fault_reaches_an_authenticated_client(kafka_broker: Moldau) -> None:
    producer = KafkaProducer(
        bootstrap_servers=kafka_broker.bootstrap_servers,
        security_protocol="SASL_SSL",
        ssl_context=ssl.create_default_context(cadata=kafka_broker.ca_certificate),
        sasl_mechanism="PLAIN",
        sasl_plain_username="ann",
        sasl_plain_password="secret",
        enable_idempotence=False,
    )
    kafka_broker.add_fault("error", error="TOPIC_AUTHORIZATION_FAILED", apis=["Produce"], topic="orders", skip=1)
    producer.send("orders", b"tea").get(timeout=30)
    with pytest.raises(TopicAuthorizationFailedError):
        producer.send("orders", b"rum").get(timeout=30)
    kafka_broker.clear_faults()
    producer.send("orders", b"milk").get(timeout=30)
    producer.close()
    assert values(kafka_broker) == [b"tea", b"milk"]


@pytest.mark.kafka_broker(registry=True)
def test_registry(kafka_broker: Moldau) -> None:
    with urllib.request.urlopen(f"{kafka_broker.registry_url}/subjects") as response:
        assert json.load(response) == []


def test_timeout_says_what_the_broker_saw(kafka_broker: Moldau) -> None:
    with pytest.raises(MoldauError, match="after 10ms.*kitchen") as failure:
        kafka_broker.wait_for_stable_group("kitchen", members=1, timeout=0.01)
    assert failure.value.code == "timeout"


def test_default_timeout_of_sockets_does_not_end_a_wait(kafka_broker: Moldau) -> None:
    socket.setdefaulttimeout(0.01)
    try:
        with pytest.raises(MoldauError, match="after 200ms"):
            kafka_broker.wait_for_stable_group("kitchen", timeout=0.2)
    finally:
        socket.setdefaulttimeout(None)


def test_string_in_place_of_a_list_is_rejected(kafka_broker: Moldau) -> None:
    with pytest.raises(TypeError, match=r"topics=\['orders'\]"):
        Moldau(topics="orders")
    with pytest.raises(TypeError, match="super_users"):
        Moldau(users={"ann": "secret"}, super_users="ann")
    with pytest.raises(TypeError, match="records"):
        kafka_broker.create_topic("orders", records="tea")
    with pytest.raises(TypeError, match="apis"):
        kafka_broker.add_fault("drop", apis="Produce")


def test_invalid_setting_fails_the_start() -> None:
    with pytest.raises(MoldauError, match="num.partitions"):
        Moldau(settings={"num.partitions": "many"})


@pytest.mark.parametrize("variable, reason", [("MOLDAU_BINARY", "cannot run missing"), ("MOLDAU_TEST_SEED", "missing")])
def test_failed_process_gives_its_reason(monkeypatch: pytest.MonkeyPatch, variable: str, reason: str) -> None:
    monkeypatch.setenv(variable, "missing")
    with pytest.raises(MoldauError, match=reason):
        Moldau()


@pytest.mark.parametrize("shared", [False, True])
def test_close_frees_the_port(moldau_server: Server, shared: bool) -> None:
    with Moldau(server=moldau_server if shared else None) as kafka:
        connect(kafka.bootstrap_servers).close()
    kafka.close()
    with pytest.raises(ConnectionRefusedError):
        connect(kafka.bootstrap_servers)


@pytest.mark.parametrize("fork", [False, True] if sys.platform != "win32" else [False])
def test_broker_ends_when_python_is_killed(fork: bool) -> None:
    script = f"""if True:
        import moldau, os, sys
        kafka = moldau.Moldau()
        if not {fork} or os.fork():
            print(kafka.bootstrap_servers, flush=True)
        sys.stdin.read()  # A forked child lives until the test ends.
    """
    with subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as python:
        assert python.stdout
        with connect(python.stdout.readline().decode().strip()) as connection:
            python.kill()
            connection.settimeout(60)
            try:
                assert connection.recv(1) == b""
            except ConnectionResetError:
                pass


def test_plugin(pytester: pytest.Pytester) -> None:
    pytester.makepyfile("""
        import pytest
        pytestmark = pytest.mark.kafka_broker(nodes=3, topics=["orders"])

        @pytest.mark.kafka_broker(nodes=1)
        @pytest.mark.parametrize("run", range(2))
        def test_each_gets_a_clean_broker(kafka_broker, run):
            assert "," not in kafka_broker.bootstrap_servers
            assert kafka_broker.records("orders") == []
            kafka_broker.produce("orders", "tea")

        def test_fails(kafka_broker):
            assert False
    """)
    result = pytester.runpytest_subprocess("--strict-markers", "-n", "2")
    result.assert_outcomes(passed=2, failed=1)
    result.stdout.fnmatch_lines(["*Captured log of kafka_broker*", "*level=INFO*"])
    result.stdout.fnmatch_lines(["*Captured story of kafka_broker*", "No client has sent a request*"])


@pytest.mark.kafka_broker(topics=["orders"])
def test_fault_has_a_handle(kafka_broker: Moldau) -> None:
    fault = kafka_broker.add_fault(
        "error-after", error="NOT_ENOUGH_REPLICAS_AFTER_APPEND", apis=["Produce"], topic="orders", partition=0, times=1
    )
    producer = KafkaProducer(bootstrap_servers=kafka_broker.bootstrap_servers, enable_idempotence=False, retries=1)
    sent = producer.send("orders", b"tea")
    fault.wait()
    fault.remove()
    sent.get(timeout=30)
    producer.close()
    assert (fault.count(), values(kafka_broker)) == (1, [b"tea", b"tea"])


def test_fault_that_never_fired_is_an_error() -> None:
    with pytest.raises(MoldauError, match='topic "order" never fired'), Moldau() as kafka:
        kafka.add_fault("drop", topic="order")
    with Moldau(registry=True) as kafka:
        kafka.add_fault("error", error=503, registry="/", optional=True)


def test_records_are_placed_by_key_and_aged(kafka_broker: Moldau) -> None:
    record = Record(b"tea", key=b"foobar", partition=PARTITION_BY_KEY, timestamp_ms=1_700_000_001_000)
    kafka_broker.create_topic("orders", partitions=10, records=[record])
    kafka_broker.age("orders", timedelta(seconds=1))
    assert [(r.partition, r.timestamp_ms) for r in kafka_broker.records("orders")] == [(6, 1_700_000_000_000)]
