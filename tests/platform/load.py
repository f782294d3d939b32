"""Writers and readers of orders, and the record of their requests."""

import base64
import itertools
import json
import random
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from balancer import Balancer
from books import STOCK_PATH, SUPPLY, order_of
from common import Failure, Response, request, timeline, until

WRITER_COUNT = 2
READER_COUNT = 2
# The pause after each request leaves the processors to the pods.
PAUSE_SECONDS = 0.02
# All orders are listed at the end. Writers slow down so that these last for a long run.
ORDERS_MAX = 50_000
BULK_ORDER_SIZE = 250_000


@dataclass
class Tally:
    """The requests that have begun in one episode."""

    in_flight_count: int = 0
    success_count: int = 0
    slowest_seconds: float = 0.0
    failures: list[str] = field(default_factory=list)
    # Reads that contradict an acknowledged write. No fault excuses them.
    wrong_reads: list[str] = field(default_factory=list)

    def check(self, episode: str, is_orderly: bool) -> None:
        faults = self.wrong_reads + (self.failures if is_orderly else [])
        if faults:
            raise Failure(f"{episode}: {faults[0]}")


class Load:
    def __init__(self, balancer: Balancer, seconds: int, prefix: str) -> None:
        # Each service has its own, so a pod in the wrong cluster lacks the orders.
        self.prefix = prefix
        self.balancer = balancer
        self.write_pause_seconds = max(PAUSE_SECONDS, seconds * WRITER_COUNT / ORDERS_MAX)
        self.read_pause_seconds = PAUSE_SECONDS
        self.numbers = itertools.count()
        # The ids of the acknowledged orders.
        self.orders: list[str] = []
        self.bulk_orders: list[str] = []
        self.tally = Tally()
        self.lock = threading.Lock()
        self.stopped = threading.Event()

    def start(self) -> None:
        self.send(self.tally, "POST", STOCK_PATH, SUPPLY)
        writers = [(self.write, self.write_pause_seconds)] * WRITER_COUNT
        readers = [(self.read, self.read_pause_seconds)] * READER_COUNT
        for arguments in writers + readers:
            threading.Thread(target=self.repeat, args=arguments, daemon=True).start()

    def stop(self) -> None:
        self.stopped.set()

    def take_tally(self) -> Tally:
        """Begins a new tally, and returns the last one when all its requests have ended."""
        with self.lock:
            tally = self.tally
            self.tally = Tally()
        until("the requests have ended", lambda: tally.in_flight_count == 0)
        return tally

    def store(self, megabytes: int) -> None:
        """Stores data that cannot be compressed."""
        for _ in range(megabytes * 1_000_000 // BULK_ORDER_SIZE):
            order = f"bulk-{len(self.bulk_orders)}"
            note = base64.b64encode(random.randbytes(BULK_ORDER_SIZE * 3 // 4)).decode()
            value = order_of(order) | {"note": note}
            with self.balancer.choose() as backend:
                response = request(backend.address, "PUT", f"/orders/{order}", value)
            if response.status != 200:
                raise Failure(f"PUT {order} at {backend.name}: {response.text()}")
            self.bulk_orders.append(order)

    def repeat(self, step: Callable[[Tally], None], pause_seconds: float) -> None:
        while not self.stopped.wait(pause_seconds):
            with self.lock:
                # No client waits for a request that begins after the last tally was taken.
                if self.stopped.is_set():
                    return
                tally = self.tally
                tally.in_flight_count += 1
            try:
                step(tally)
            except Failure as failure:
                tally.failures.append(str(failure))
            with self.lock:
                tally.in_flight_count -= 1

    def write(self, tally: Tally) -> None:
        if len(self.orders) >= ORDERS_MAX:
            return
        order = f"{self.prefix}-{next(self.numbers)}"
        # Each order is sent twice, mostly to different pods, as after a lost response.
        both = [self.send(tally, "PUT", f"/orders/{order}", order_of(order)) for _ in range(2)]
        results = {it.text() for it in both if it.status == 200}
        if results:
            self.orders.append(order)
        if len(results) > 1 or any(400 <= it.status < 500 for it in both):
            tally.wrong_reads.append(f"the repeated {order} gets {[it.text() for it in both]}")

    def read(self, tally: Tally) -> None:
        if not self.orders:
            return
        # The newest order shows a stale read, and the others show a loss.
        order = random.choice([self.orders[-1], random.choice(self.orders)])
        path = random.choice([f"/orders/{order}", f"/references/of-{order}"])
        response = self.send(tally, "GET", path, None)
        is_wrong = response.status == 200 and json.loads(response.text()) != order_of(order)
        if response.status == 404 or is_wrong:
            tally.wrong_reads.append(f"the acknowledged {order} reads as {response.text()!r}")
        response = self.send(tally, "GET", STOCK_PATH, None)
        if response.status == 200:
            counts = json.loads(response.text())
            if counts["stock"] + counts["sold"] != SUPPLY or counts["shipped"] > counts["sold"]:
                tally.wrong_reads.append(f"the supply of {SUPPLY} has become {counts}")

    def send(self, tally: Tally, method: str, path: str, body: object) -> Response:
        started = time.monotonic()
        with self.balancer.choose() as backend:
            response = request(backend.address, method, path, body)
        seconds = time.monotonic() - started
        text = f"{method} {path} at {backend.name}: {response.status} after {seconds:.3f} s"
        with self.lock:
            if response.status != 200:
                tally.failures.append(f"{text}: {response.text()}")
                timeline.info("failed: %s", tally.failures[-1])
                return response
            tally.success_count += 1
            if seconds > tally.slowest_seconds:
                tally.slowest_seconds = seconds
                timeline.info("slowest so far: %s", text)
        return response
