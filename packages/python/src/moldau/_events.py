"""What the clients of a cluster did."""

from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True)
class Event:
    """The result of a client's request for one topic or group, or the cause of a rebalance. Unused fields are empty."""

    kind: Literal["request", "member-joined", "member-removed", "group-changed"]
    client_id: str
    principal: str
    api: str
    """Such as `Produce`."""
    topic: str
    group: str
    transactional_id: str
    error: str
    """Kafka's name of the error, such as `MESSAGE_TOO_LARGE`, or `CONNECTION_CLOSED`."""
    reason: str
    """Explains the error or the rebalance. The text can change in any release."""
    injected: bool
    """A fault has caused the error."""
    count: int
    """The number of equal requests that the event stands for."""


def decode_event(fields: dict[str, Any]) -> Event:
    same = ("kind", "principal", "api", "topic", "group", "error", "reason", "injected", "count")
    return Event(
        client_id=fields["clientId"], transactional_id=fields["transactionalId"], **{key: fields[key] for key in same}
    )
