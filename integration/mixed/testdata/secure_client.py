"""Produces without and with a transaction, and consumes in a group, as the user alice.

The first argument is the library; only that library is installed. clientProgram in
security_programs_test.go describes the other arguments and the output.
"""

import base64
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from importlib import import_module
from os import environ
from urllib.request import Request, urlopen


def run_confluent_kafka(address, protocol, mechanism, name):
    from confluent_kafka import Consumer, KafkaException, Producer

    settings = {"bootstrap.servers": address, "security.protocol": protocol, "ssl.ca.location": environ["CA_FILE"]}
    if protocol == "SSL":
        settings["ssl.key.location"] = settings["ssl.certificate.location"] = environ["KEY_AND_CERTIFICATE_FILE"]
    elif mechanism == "OAUTHBEARER":
        settings |= {
            "sasl.mechanism": mechanism,
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.token.endpoint.url": environ["TOKEN_URL"],
            "sasl.oauthbearer.client.id": environ["OAUTH_CLIENT_ID"],
            "sasl.oauthbearer.client.secret": environ["PASSWORD"],
        }
    else:
        settings |= {"sasl.mechanism": mechanism, "sasl.username": "alice", "sasl.password": environ["PASSWORD"]}

    def check(error, _message=None):
        if error:
            raise KafkaException(error)

    producer = Producer(settings | {"enable.idempotence": True})
    producer.produce(name, b"plain", on_delivery=check)
    producer.flush()

    producer = Producer(settings | {"transactional.id": name})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce(name, b"committed")
    producer.commit_transaction()

    settings |= {"group.id": name, "auto.offset.reset": "earliest", "isolation.level": "read_committed",
                 "enable.auto.commit": False}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([name])
        messages = consumer.consume(2)
        for message in messages:
            check(message.error())
        for partition in consumer.commit(asynchronous=False):
            check(partition.error)
        return [message.value() for message in messages]


def run_kafka_python(address, protocol, mechanism, name):
    from kafka import KafkaConsumer, KafkaProducer
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class TokenProvider(AbstractTokenProvider):
        def token(self):
            credentials = base64.b64encode(f"{environ['OAUTH_CLIENT_ID']}:{environ['PASSWORD']}".encode())
            headers = {"Authorization": b"Basic " + credentials}
            with urlopen(Request(environ["TOKEN_URL"], b"grant_type=client_credentials", headers)) as response:
                return json.load(response)["access_token"]

    settings = {"bootstrap_servers": address, "security_protocol": protocol, "ssl_cafile": environ["CA_FILE"]}
    if protocol == "SSL":
        settings["ssl_keyfile"] = settings["ssl_certfile"] = environ["KEY_AND_CERTIFICATE_FILE"]
    elif mechanism == "OAUTHBEARER":
        settings.update(sasl_mechanism=mechanism, sasl_oauth_token_provider=TokenProvider())
    else:
        settings.update(sasl_mechanism=mechanism, sasl_plain_username="alice", sasl_plain_password=environ["PASSWORD"])

    with closing(KafkaProducer(**settings)) as producer:
        producer.send(name, b"plain").get()

    with closing(KafkaProducer(transactional_id=name, **settings)) as producer:
        producer.init_transactions()
        producer.begin_transaction()
        producer.send(name, b"committed").get()
        producer.commit_transaction()

    settings.update(group_id=name, auto_offset_reset="earliest", isolation_level="read_committed",
                    enable_auto_commit=False)
    with closing(KafkaConsumer(name, **settings)) as consumer:
        values = [next(consumer).value for _ in range(2)]
        consumer.commit()
        return values


def main(library, *runs):
    module, run_library = {"confluent-kafka": ("confluent_kafka", run_confluent_kafka),
                           "kafka-python": ("kafka", run_kafka_python)}[library]
    import_module(module)  # Threads that import a package at the same time can see its modules half loaded.
    with ThreadPoolExecutor(6) as threads:
        for future in [threads.submit(run_library, *run.split()) for run in runs]:
            error = future.exception()
            print(repr(error) if error else b" ".join(future.result()).decode(), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
