import pytest
from kafka import KafkaProducer  # type: ignore[import-untyped]
from kafka.errors import MessageSizeTooLargeError  # type: ignore[import-untyped]

from moldau import Moldau, MoldauError, Topic


@pytest.mark.kafka_broker(topics=[Topic("small", configs={"max.message.bytes": "200"})])
def test_failed_wait_names_the_rejection(kafka_broker: Moldau) -> None:
    producer = KafkaProducer(bootstrap_servers=kafka_broker.bootstrap_servers, client_id="shop")
    with pytest.raises(MessageSizeTooLargeError):
        producer.send("small", bytes(600)).get(30)
    producer.close()

    with pytest.raises(MoldauError, match=r'Hint: topic "small" rejected .* MESSAGE_TOO_LARGE'):
        kafka_broker.wait_for_records("small", 1, timeout=0)
    writes = [event for event in kafka_broker.events() if event.api == "Produce"]
    assert [(event.client_id, event.topic, event.error) for event in writes] == [("shop", "small", "MESSAGE_TOO_LARGE")]
