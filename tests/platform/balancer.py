"""A load balancer that follows `GET /ready` of each pod."""

import contextlib
import random
import threading
from collections.abc import Iterator

from common import TIMEOUT_SECONDS, Failure, request, timeline, until


class Backend:
    """A pod as the balancer sees it, from its start until it is taken out."""

    def __init__(self, name: str, address: str) -> None:
        self.name = name
        self.address = address
        self.is_ready = False
        self.readiness = "not probed"
        self.in_flight_count = 0
        self.removed = threading.Event()


class Balancer:
    def __init__(self, probe_seconds: float, probe_port: int, probe_path: str) -> None:
        self.probe_port = probe_port
        self.probe_path = probe_path
        self.probe_seconds = probe_seconds
        self.backends: list[Backend] = []
        self.changed = threading.Condition()

    def add(self, name: str, address: str) -> Backend:
        backend = Backend(name, address)
        with self.changed:
            self.backends.append(backend)
        threading.Thread(target=self.probe, args=[backend], daemon=True).start()
        return backend

    def remove(self, backend: Backend) -> None:
        with self.changed:
            self.backends.remove(backend)
        backend.removed.set()

    def drain(self, backend: Backend) -> None:
        """Takes a pod out, and waits for the responses to its requests."""
        self.remove(backend)
        until(f"{backend.name} has responded", lambda: backend.in_flight_count == 0)

    @contextlib.contextmanager
    def choose(self) -> Iterator[Backend]:
        """Yields a ready pod for one request. While there is none, the request waits."""
        with self.changed:
            if not self.ready():
                timeline.info("a request waits, because no pod is ready")
            if not self.changed.wait_for(self.ready, TIMEOUT_SECONDS):
                raise Failure("no pod is ready")
            backend = random.choice(self.ready())
            backend.in_flight_count += 1
        try:
            yield backend
        finally:
            with self.changed:
                backend.in_flight_count -= 1

    def ready(self) -> list[Backend]:
        return [backend for backend in self.backends if backend.is_ready]

    def probe(self, backend: Backend) -> None:
        while not backend.removed.wait(self.probe_seconds):
            response = request(backend.address, "GET", self.probe_path, port=self.probe_port)
            if response.text() != backend.readiness and not backend.removed.is_set():
                timeline.info("%s says: %s", backend.name, response.text())
            with self.changed:
                backend.readiness = response.text()
                backend.is_ready = response.status == 200
                self.changed.notify_all()
