"""One cluster of the test API. Each method is one HTTP call."""

import uuid
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from datetime import timedelta
from typing import Any, Literal, Self

from ._events import Event, decode_event
from ._faults import Fault
from ._records import Record, Topic, as_list, decode_records, encode_records, encode_topic, without_none
from ._server import Server


class Moldau:
    """A running Kafka cluster with its data in memory. Use it in a `with` block, or call `close()`.

    All methods block, are thread-safe, and raise `MoldauError` if they fail. Timeouts are in seconds, up to 300.
    In a coroutine, wait with `await asyncio.to_thread(kafka.wait_for_records, "orders", 2)`, so that clients on
    the event loop keep running.

    Args:
        nodes: The number of brokers, 1 to 9.
        topics: Topics that exist after startup and after each reset.
        settings: Broker settings with Kafka's names. Settings that name a file or an address are rejected.
        users: Passwords by user name. Clients must then authenticate with SASL PLAIN or SCRAM.
        super_users: Turns ACLs on. These users may do everything.
        tls: Clients must use TLS and trust `ca_certificate`.
        registry: Serve a schema registry at `registry_url`.
        server: The process to run in. By default, the cluster gets a process of its own.
    """

    bootstrap_servers: str
    """The value for a client's `bootstrap.servers`: `HOST:PORT` of each node, separated by commas."""
    registry_url: str | None
    """The URL of the schema registry, with `registry=True`."""
    ca_certificate: str | None
    """The PEM certificate that clients must trust, with `tls=True`."""

    def __init__(
        self,
        *,
        nodes: int = 1,
        topics: Iterable[Topic | str] = (),
        settings: Mapping[str, str] | None = None,
        users: Mapping[str, str] | None = None,
        super_users: Sequence[str] | None = None,
        tls: bool = False,
        registry: bool = False,
        server: Server | None = None,
    ) -> None:
        self._name = uuid.uuid4().hex[:12]
        self._has_faults = False
        options = without_none(
            name=self._name,
            nodes=nodes,
            topics=[encode_topic(topic) for topic in as_list("topics", topics)],
            settings=dict(settings) if settings else None,
            users=dict(users) if users else None,
            superUsers=None if super_users is None else as_list("super_users", super_users),
            tls=tls,
            registry=registry,
        )
        with ExitStack() as cleanup:
            self._server = server or cleanup.enter_context(Server())
            state = self._server.call("POST", "/clusters", options)
            if server:
                cleanup.callback(server.call, "DELETE", f"/clusters/{self._name}")
            self._cleanup = cleanup.pop_all()
        self.bootstrap_servers = state["bootstrapServers"]
        self.registry_url = state.get("registryUrls", [None])[0]
        self.ca_certificate = state.get("caCertificate")

    def create_topic(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replicas: int | None = None,
        configs: Mapping[str, str] | None = None,
        records: Iterable[Record | bytes | str] = (),
    ) -> None:
        """Create a topic that clients can use at once. By default it has one partition and up to three replicas."""
        topic = Topic(name, partitions=partitions, replicas=replicas, configs=configs, records=records)
        self.call("POST", "/topics", encode_topic(topic))

    def produce(self, topic: str, *records: Record | bytes | str) -> None:
        """Write records to an existing topic."""
        self.call("POST", f"/topics/{topic}/records", encode_records(records))

    def records(self, topic: str, *, committed: bool = False, decode: bool = False) -> list[Record]:
        """Return the records of a topic.

        Args:
            committed: Leave out open and aborted transactions.
            decode: Return each key and value that has a schema ID as JSON. This needs `registry=True`.
        """
        query = f"encoding=base64&isolation={_isolation(committed)}&decode={str(decode).lower()}"
        return decode_records(self.call("GET", f"/topics/{topic}/records?{query}"))

    def wait_for_records(
        self, topic: str, count: int, *, committed: bool = False, decode: bool = False, timeout: float = 30
    ) -> list[Record]:
        """Wait until a topic has at least `count` records, and return all of them."""
        options = {"encoding": "base64", "isolation": _isolation(committed), "decode": decode}
        return decode_records(self._wait("records", timeout, topic=topic, count=count, **options))

    def wait_for_stable_group(self, group: str, *, members: int | None = None, timeout: float = 30) -> None:
        """Wait until a group has finished its rebalance, and has this number of members if one is given."""
        self._wait("group-stable", timeout, group=group, members=members)

    def wait_for_group_at_end(self, group: str, topic: str, *, timeout: float = 30) -> None:
        """Wait until a group has committed all records of a topic. Most clients commit every 5 s by default."""
        self._wait("group-end", timeout, group=group, topic=topic)

    def add_fault(
        self,
        action: Literal["error", "error-after", "delay", "throttle", "drop", "lose-response", "close-after"],
        *,
        error: str | int | None = None,
        ms: int | None = None,
        apis: Sequence[str] | None = None,
        topic: str | None = None,
        partition: int | None = None,
        group: str | None = None,
        registry: str | None = None,
        client_id: str | None = None,
        node: int | None = None,
        skip: int | None = None,
        times: int | None = None,
        optional: bool = False,
    ) -> Fault:
        """Disturb the requests of clients that match all of the given conditions.

        Args:
            error: For `error` and `error-after`: Kafka's name of the error, such as `NOT_ENOUGH_REPLICAS`. With
                `registry`, an HTTP status.
            ms: For the actions `delay` and `throttle`: the time in milliseconds.
            apis: Kafka's names of requests, such as `Produce`.
            registry: Disturb the requests to the schema registry whose path begins with this, such as `/subjects`.
            skip: Let this many matching requests pass first.
            times: The number of requests to disturb. Default: no limit.
            optional: The fault need not fire. Otherwise `close()` raises an error if it never did.
        """
        apis = None if apis is None else as_list("apis", apis)
        rule = without_none(action=action, ms=ms, skip=skip, times=times, optional=optional, registry=registry)
        rule |= without_none(apis=apis, topic=topic, partition=partition, group=group, clientId=client_id, node=node)
        rule |= without_none(errorCode=error) if isinstance(error, int) else without_none(error=error)
        fault = Fault(self.call, self.call("POST", "/faults", rule)["id"])
        self._has_faults = True
        return fault

    def clear_faults(self) -> None:
        """Remove all faults."""
        self.call("DELETE", "/faults")

    def evict(self, group: str, member: str) -> None:
        """Remove the member with this `client.id` from a group. It loses its partitions, and joins again."""
        self.call("POST", "/evict", {"group": group, "member": member})

    def rebalance(self, group: str) -> None:
        """Make all members of a group join again."""
        self.call("POST", "/rebalance", {"group": group})

    def crash(self, *nodes: int) -> None:
        """Simulate a power failure. Nodes count from 1. Default: all."""
        self.call("POST", "/crash", {"nodes": nodes})

    def restart(self, *nodes: int) -> None:
        """Start nodes again with their data and addresses. Default: all."""
        self.call("POST", "/restart", {"nodes": nodes})

    def advance(self, duration: timedelta, *, keep_groups: bool = False) -> None:
        """Skip time, so that group members, transactions, offsets and records expire. `keep_groups` spares groups."""
        self.call("POST", "/advance", {"ms": duration // timedelta(milliseconds=1), "keepGroups": keep_groups})

    def age(self, topic: str, duration: timedelta) -> None:
        """Make the records that a topic has now look older to consumers, so that a retry becomes due."""
        self.call("POST", f"/topics/{topic}/age", {"ms": duration // timedelta(milliseconds=1)})

    def reset(self) -> None:
        """Return to the state after startup. The addresses stay the same."""
        self.call("POST", "/reset")

    def events(self) -> list[Event]:
        """Return the requests that the brokers have answered since the last reset, and the causes of rebalances."""
        return [decode_event(fields) for fields in self.call("GET", "/events")["events"]]

    def story(self) -> str:
        """Describe the events for a person, with hints at likely mistakes. A failed test prints this."""
        return str(self.call("GET", "/story")["text"])

    def log(self) -> str:
        """Return the last lines of the cluster's log."""
        return "\n".join(self.call("GET", "/log")["lines"])

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Call any operation of the test API for this cluster, such as `call("POST", "/pause", {"nodes": [2]})`."""
        return self._server.call(method, f"{path}{'&' if '?' in path else '?'}cluster={self._name}", body)

    def close(self) -> None:
        """Stop the cluster and drop its data. Raise an error if a fault never fired. A second call does nothing."""
        has_faults, self._has_faults = self._has_faults, False
        with self._cleanup:
            if has_faults:
                self.call("POST", "/faults/verify")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        if error_type is not None:
            self._has_faults = False  # The block ended early, and its own error must not be replaced.
        self.close()

    def _wait(self, condition: str, timeout: float, **fields: object) -> Any:
        return self.call("POST", f"/wait/{condition}", without_none(timeoutMs=round(timeout * 1000), **fields))


def _isolation(committed: bool) -> str:
    return "read_committed" if committed else "read_uncommitted"
