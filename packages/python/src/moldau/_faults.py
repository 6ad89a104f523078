"""The handle of an injected fault."""

from collections.abc import Callable
from typing import Any


class Fault:
    """A fault that `Moldau.add_fault` has added."""

    def __init__(self, call: Callable[[str, str, object], Any], fault_id: int) -> None:
        self._call = call
        self._id = fault_id

    def count(self) -> int:
        """Return how many requests the fault has disturbed."""
        return int(self._call("GET", f"/faults/{self._id}", None)["count"])

    def wait(self, count: int = 1, *, timeout: float = 30) -> None:
        """Wait until the fault has disturbed at least `count` requests."""
        self._call("POST", "/wait/fault", {"id": self._id, "count": count, "timeoutMs": round(timeout * 1000)})

    def remove(self) -> None:
        """Let requests pass again."""
        self._call("DELETE", f"/faults/{self._id}", None)
