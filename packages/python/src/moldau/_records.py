"""Topics and records, and their JSON form in the test API. Keys and values travel as base64."""

from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any

PARTITION_BY_KEY = -1
"""As the partition of a record to write: the one that Java's producer chooses for the key."""


@dataclass(frozen=True)
class Record:
    """A Kafka record. Where only the value matters, `bytes` or `str` can take its place."""

    value: bytes | None
    _: KW_ONLY
    key: bytes | None = None
    headers: Sequence[tuple[str, bytes | None]] = ()
    partition: int = 0
    """When writing, it can be `PARTITION_BY_KEY`."""
    timestamp_ms: int | None = None
    """Milliseconds since 1970. Default: now."""
    offset: int = 0
    """Ignored when writing."""


@dataclass(frozen=True)
class Topic:
    """A topic that exists after startup and after each reset. See `Moldau.create_topic` for the fields."""

    name: str
    _: KW_ONLY
    partitions: int | None = None
    replicas: int | None = None
    configs: Mapping[str, str] | None = None
    records: Iterable[Record | bytes | str] = ()


def without_none(**fields: object) -> dict[str, object]:
    """Leave out the fields that are None, so that the broker applies its defaults."""
    return {name: value for name, value in fields.items() if value is not None}


def as_list[T](name: str, items: Iterable[T]) -> list[T]:
    """Reject a single string, which type checkers accept and which would be split into its characters."""
    if isinstance(items, str | bytes | bytearray):
        raise TypeError(f"{name} must be a list: write {name}=[{items!r}]")
    return list(items)


def encode_topic(topic: Topic | str) -> dict[str, object]:
    if isinstance(topic, str):
        topic = Topic(topic)
    configs = dict(topic.configs or {})
    fields = without_none(name=topic.name, partitions=topic.partitions, replicas=topic.replicas, configs=configs)
    return fields | encode_records(topic.records)


def encode_records(records: Iterable[Record | bytes | str]) -> dict[str, object]:
    return {"encoding": "base64", "records": [_encode_record(record) for record in as_list("records", records)]}


def decode_records(response: Any) -> list[Record]:
    return [
        Record(
            _decode(record["value"]),
            key=_decode(record["key"]),
            headers=[(header["key"], _decode(header["value"])) for header in record["headers"]],
            partition=record["partition"],
            timestamp_ms=record["timestampMs"],
            offset=record["offset"],
        )
        for record in response["records"]
    ]


def _encode_record(record: Record | bytes | str) -> dict[str, object]:
    if not isinstance(record, Record):
        record = Record(record.encode() if isinstance(record, str) else record)
    return without_none(
        value=_encode(record.value),
        key=_encode(record.key),
        headers=[{"key": key, "value": _encode(value)} for key, value in record.headers],
        partition=record.partition,
        timestampMs=record.timestamp_ms,
    )


def _encode(data: bytes | None) -> str | None:
    return None if data is None else b64encode(data).decode()


def _decode(text: str | None) -> bytes | None:
    return None if text is None else b64decode(text)
