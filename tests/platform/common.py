"""Waiting, HTTP requests, child processes and the timeline of the test."""

import contextlib
import http.client
import json
import logging
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

# Longer than any step takes on a busy machine.
TIMEOUT_SECONDS = 180
# The resolution of the measured times.
POLL_SECONDS = 0.02
HTTP_PORT = 8080
METRICS_PORT = 9464

timeline = logging.getLogger("platform")


class Failure(Exception):
    """A check has failed."""


@dataclass(frozen=True)
class Response:
    """An HTTP response. Without one, the status is 0 and the body is the cause."""

    status: int
    body: bytes

    def text(self) -> str:
        return self.body.decode(errors="replace").strip()


def request(
    address: str,
    method: str,
    path: str,
    body: object = None,
    seconds: float = TIMEOUT_SECONDS,
    awaits_archive: bool = False,
    port: int = HTTP_PORT,
) -> Response:
    """Sends a body as JSON. The path is the idempotency key, so each is written once."""
    headers = {"Content-Type": "application/json", "Idempotency-Key": path}
    if awaits_archive:
        headers["Await-Archive"] = "true"
    connection = http.client.HTTPConnection(address, port, timeout=seconds)
    try:
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        return Response(response.status, response.read())
    except (OSError, http.client.HTTPException) as error:
        return Response(0, f"no response: {error}".encode())
    finally:
        connection.close()


def until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited in vain until {what}")
        time.sleep(POLL_SECONDS)


def spawn(
    command: list[str], log: Path, environment: dict[str, str] | None = None
) -> subprocess.Popen[bytes]:
    """Starts a process that ends with the calling thread, even if the test is killed."""
    with log.open("ab") as output:
        return subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *command],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=environment,
            start_new_session=True,
        )


@contextlib.contextmanager
def paused(process: subprocess.Popen[bytes]) -> Iterator[None]:
    process.send_signal(signal.SIGSTOP)
    status = Path(f"/proc/{process.pid}/status")
    until("the process is paused", lambda: "(stopped)" in status.read_text())
    yield
    process.send_signal(signal.SIGCONT)


def open_timeline(path: Path) -> None:
    """Writes the timeline to a file, with times as in the logs of the pods."""
    formatter = logging.Formatter("%(asctime)s.%(msecs)03dZ %(message)s", "%Y-%m-%dT%H:%M:%S")
    formatter.converter = time.gmtime
    handler = logging.FileHandler(path)
    handler.setFormatter(formatter)
    for former in list(timeline.handlers):
        timeline.removeHandler(former)
        former.close()
    timeline.addHandler(handler)
    timeline.setLevel(logging.INFO)
