"""The Moldau process, and the HTTP calls to its test API."""

import http.client
import json
import os
import subprocess
import sys
import threading
from contextlib import closing
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlsplit


class MoldauError(Exception):
    """Moldau did not start, rejected a call, or gave up waiting. The message has the broker's reason."""

    code: str
    """`invalid`, `forbidden`, `not-found`, `rejected` or `timeout`; `unavailable` if the process does not run."""

    def __init__(self, message: str, code: str = "unavailable") -> None:
        super().__init__(message)
        self.code = code


def find_binary() -> str:
    """Return the value of the variable MOLDAU_BINARY, or else the path of the binary in this package."""
    bundled = Path(__file__).parent / "bin" / ("moldau.exe" if sys.platform == "win32" else "moldau")
    return os.environ.get("MOLDAU_BINARY") or str(bundled)


class Server:
    """A Moldau process, in which up to 63 clusters can run: `Moldau(server=server)`.

    The process ends with `close()`, or with the Python process, even if that is killed.
    """

    api_url: str
    """The base URL of the test API."""

    def __init__(self) -> None:
        flags = "--test-api --ready-json --exit-with-stdin --listen=127.0.0.1:0 --set=moldau.admin.listener=127.0.0.1:0"
        try:
            self._process = subprocess.Popen(
                [find_binary(), "serve", *flags.split()],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,  # The log. The test API keeps its last lines.
                stderr=subprocess.PIPE,
                encoding="utf-8",
                errors="replace",
                start_new_session=True,  # Ctrl-C must not stop the broker before the fixtures that use it.
            )
        except OSError as error:
            raise MoldauError(f"cannot run {find_binary()}: {error}; MOLDAU_BINARY can name another binary") from error

        assert self._process.stdin and self._process.stderr
        if sys.platform != "win32":
            # The broker ends when the last copy of this pipe is closed, so a forked child must not keep one.
            os.register_at_fork(after_in_child=self._process.stdin.close)
        self._stderr: list[str] = []
        for line in self._process.stderr:
            if line.startswith("{"):
                self.api_url = json.loads(line)["testApiUrl"]
                break
            self._stderr.append(line)
        else:
            self._process.communicate()
            raise MoldauError(f"Moldau exited with status {self._process.returncode}: {''.join(self._stderr).strip()}")
        self._reader = threading.Thread(target=self._stderr.extend, args=[self._process.stderr], daemon=True)
        self._reader.start()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Call an operation of the test API, such as `call("GET", "/clusters")`, and return its JSON response."""
        url = urlsplit(self.api_url)
        try:
            # Unlike urllib, http.client ignores the proxy variables. The broker ends each wait, so the
            # timeout of socket.setdefaulttimeout must not apply.
            with closing(http.client.HTTPConnection(url.netloc, timeout=None)) as connection:
                connection.request(method, url.path + path, None if body is None else json.dumps(body).encode())
                response = connection.getresponse()
                result = json.load(response)
        except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
            raise MoldauError(f"{method} {path} failed: {error}\n{''.join(self._stderr)}".strip()) from error
        if response.status != 200:
            raise MoldauError(result["message"], result["code"])
        return result

    def close(self) -> None:
        """End the process and all its clusters."""
        with self._process as process:
            assert process.stdin
            process.stdin.close()
            process.kill()  # The data is in memory, so a clean shutdown has nothing to save.
            self._reader.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
