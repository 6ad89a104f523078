"""Starts COUNT processes, 32 at a time, and fails if a start fails or leaves a process or a file behind.

Usage: python starts.py COUNT
"""

import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from moldau import Moldau, Topic


def start(_: int) -> None:
    with Moldau(topics=[Topic("orders", records=["tea"])]) as kafka:
        assert [record.value for record in kafka.records("orders")] == [b"tea"]


if __name__ == "__main__":
    count, began = int(sys.argv[1]), time.monotonic()
    with tempfile.TemporaryDirectory() as empty:
        os.chdir(empty)
        os.environ.update(TMPDIR=empty, HOME=empty)
        with ThreadPoolExecutor(32) as pool:
            list(pool.map(start, range(count)))
        assert os.listdir() == []
    try:
        sys.exit(f"a process is left: {os.waitpid(-1, os.WNOHANG)}")
    except ChildProcessError:
        print(f"{count} starts without a failure in {time.monotonic() - began:.0f} s")
