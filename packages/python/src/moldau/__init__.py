"""A Kafka broker for tests. Use the pytest fixture `kafka_broker`, or `with Moldau() as kafka`."""

from ._cluster import Moldau
from ._records import Record, Topic
from ._server import MoldauError, Server, find_binary

__all__ = ["Moldau", "MoldauError", "Record", "Server", "Topic", "find_binary"]
