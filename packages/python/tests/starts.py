"""Starts COUNT processes, 32 at a time, and fails if a start fails or leaves a process or a file behind.

On Linux it then kills KILLS (10) such runners in the middle of their starts, and checks the same.

Usage: python starts.py COUNT [KILLS]
"""

import ctypes
import multiprocessing
import os
import signal
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from moldau import Moldau, Topic

PR_SET_CHILD_SUBREAPER = 36


def run(count: int, kill_at: int | None = None) -> None:
    def start(number: int) -> None:
        with Moldau(topics=[Topic("orders", records=["tea"])]) as kafka:
            assert [record.value for record in kafka.records("orders")] == [b"tea"]
            if number == kill_at:
                os.kill(os.getpid(), signal.SIGKILL)

    with ThreadPoolExecutor(32) as pool:
        list(pool.map(start, range(count)))


def kill_runners(kills: int) -> None:
    # The brokers of a killed runner become children of this process, so it sees each of them end.
    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("a broker still runs a minute after its runner was killed"))
    orphans = 0
    for kill in range(kills):
        runner = multiprocessing.get_context("fork").Process(target=run, args=[1000, 5 * kill])
        runner.start()
        runner.join()
        assert runner.exitcode == -signal.SIGKILL
        signal.alarm(60)
        with suppress(ChildProcessError):
            while os.wait():
                orphans += 1
        signal.alarm(0)
    assert orphans >= kills
    print(f"{kills} runners were killed, and their {orphans} brokers have ended")


if __name__ == "__main__":
    count, began = int(sys.argv[1]), time.monotonic()
    with tempfile.TemporaryDirectory() as empty:
        os.chdir(empty)
        os.environ.update(TMPDIR=empty, HOME=empty)
        run(count)
        with suppress(ChildProcessError):
            sys.exit(f"a process is left: {os.waitpid(-1, os.WNOHANG)}")
        print(f"{count} starts without a failure in {time.monotonic() - began:.0f} s", flush=True)
        if sys.platform == "linux":
            kill_runners(int(sys.argv[2]) if sys.argv[2:] else 10)
        assert os.listdir() == []
