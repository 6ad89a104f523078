"""A Kafka broker for tests. Use the pytest fixture `kafka_broker`, or `with Moldau() as kafka`."""

from ._cluster import Moldau
from ._events import Event
from ._faults import Fault
from ._records import PARTITION_BY_KEY, Record, Topic
from ._server import MoldauError, Server, find_binary

__all__ = ["PARTITION_BY_KEY", "Event", "Fault", "Moldau", "MoldauError", "Record", "Server", "Topic", "find_binary"]
