"""A service without volumes under a light load, and the checks of each of its deployments."""

import contextlib
import re
import time
from collections.abc import Iterator
from datetime import datetime

from books import order_of, read
from bucket import Bucket, new_bucket
from common import Failure, request, timeline
from deployment import Deployment
from load import BULK_ORDER_SIZE, Load
from pods import VOTER_COUNT
from trial import Platform, Trial, summary

GRACE_SECONDS = 30
# So few orders add little to the data, also in a long run.
WRITE_PAUSE_SECONDS = 0.3
READ_PAUSE_SECONDS = 0.1
# A deployment ends when so many requests have succeeded after its last change.
REQUESTS_MIN = 30
# Longer than an episode.
RARE_BACKUP_SECONDS = 900
# Every advice to a person has these words.
ADVICE = "gone for good"
FREEZE = re.compile(r"^(\S+)Z .*entering a phase.*Frozen", re.MULTILINE)


class Service:
    def __init__(
        self, platform: Platform, variables: dict[str, str], grace_seconds: int = GRACE_SECONDS
    ) -> None:
        self.pods = Deployment(platform, grace_seconds, variables)
        self.pods.forbidden.add(ADVICE)
        self.trial = Trial(self.pods, self.new_load("order"), megabytes=0)
        platform.trials.append(self.trial)
        self.checked_count = 0
        self.last_stop_seconds: list[float] = []
        self.frozen_seconds: list[float] = []
        self.first_request_seconds: list[float] = []

    @property
    def load(self) -> Load:
        return self.trial.load

    def new_load(self, prefix: str) -> Load:
        load = Load(self.pods.balancer, 0, prefix)
        load.write_pause_seconds = WRITE_PAUSE_SECONDS
        load.read_pause_seconds = READ_PAUSE_SECONDS
        return load

    def start(self, megabytes: int, count: int = VOTER_COUNT) -> None:
        with self.checked(f"first start with {megabytes} MB"):
            self.pods.await_ready(*self.pods.create(count))
            self.load.start()
            self.load.store(megabytes)

    def stop_all(self) -> None:
        """Measures the time until the last pod has ended, from the signal and from the freeze."""
        logs = [it.log for it in self.pods.running.values()]
        self.pods.scale(0)
        self.pods.await_ends()
        self.last_stop_seconds.append(self.pods.stop_seconds[-1])
        freezes = [it for log in logs for it in FREEZE.findall(log.read_text(errors="replace"))]
        if freezes:
            frozen = datetime.fromisoformat(f"{max(freezes)}+00:00").timestamp()
            self.frozen_seconds.append(self.pods.last_end - frozen)

    def start_from_zero(self, count: int) -> None:
        """Measures the time until a write is acknowledged."""
        started = time.monotonic()
        self.pods.create(count)
        self.pods.until("a pod is ready", lambda: bool(self.pods.balancer.ready()))
        self.load.write(self.load.tally)
        self.first_request_seconds.append(time.monotonic() - started)

    def await_archive(self) -> None:
        """Waits for the archive with one order. It then has all that were acknowledged before."""
        order = f"{self.load.prefix}-{next(self.load.numbers)}"
        with self.pods.balancer.choose() as backend:
            path = f"/orders/{order}"
            response = request(backend.address, "PUT", path, order_of(order), awaits_archive=True)
        if response.status != 200:
            raise Failure(f"PUT {order} at {backend.name}: {response.text()}")
        self.load.orders.append(order)

    @contextlib.contextmanager
    def checked(self, name: str, is_orderly: bool = True) -> Iterator[None]:
        """Checks the requests during a block and shortly after it, the roles, and the orders."""
        timeline.info("== %s", name)
        started = time.monotonic()
        start_count = len(self.first_request_seconds)
        self.pods.stop_seconds.clear()
        self.pods.check = lambda: self.load.tally.check(name, is_orderly)
        yield
        self.pods.await_roles()
        count = self.load.tally.success_count + REQUESTS_MIN
        self.pods.until("requests succeed", lambda: self.load.tally.success_count >= count)
        tally = self.load.take_tally()
        tally.check(name, is_orderly)
        self.check_new_orders()
        parts = [summary([tally])]
        if self.pods.stop_seconds:
            parts.append(f"longest stop {max(self.pods.stop_seconds):.1f} s")
        parts += [f"first request {it:.1f} s" for it in self.first_request_seconds[start_count:]]
        parts.append(f"peak so far {self.pods.resident_bytes_max / 1e6:.0f} MB")
        print(f"-- {name} took {time.monotonic() - started:.1f} s: {'; '.join(parts)}")
        self.pods.put_logs_aside()

    def check_new_orders(self) -> None:
        """Finds a loss in the deployment that has caused it. All orders are checked at the end."""
        address = self.pods.running[self.pods.choices.choice(self.pods.active())].address
        count = len(self.load.orders)
        # The first of them is from before the deployment.
        orders = self.load.orders[max(0, self.checked_count - 1) : count]
        self.checked_count = count
        for order in orders:
            if read(address, f"/orders/{order}") != order_of(order):
                raise Failure(f"the acknowledged {order} has changed")
        for order in orders[:1]:
            response = request(address, "PUT", f"/orders/{order}", order_of(order))
            if response.status != 200:
                raise Failure(f"the repeated {order} gets {response.text()!r}")
        for order in self.load.bulk_orders[-1:]:
            if len(read(address, f"/orders/{order}")["note"]) != BULK_ORDER_SIZE:
                raise Failure(f"the acknowledged {order} has changed")


def with_archive(
    platform: Platform, megabytes: int, backup_seconds: int, loss_seconds: int | None = None
) -> tuple[Service, Bucket]:
    """Starts an S3 server and a service, and waits until that serves the load."""
    server = new_bucket(platform.folder / "s3", platform.logs / "seaweedfs.log")
    bucket = platform.servers.enter_context(server)
    variables = bucket.variables() | {"QUORATE_ARCHIVE_INTERVAL": f"{backup_seconds}s"}
    if loss_seconds is not None:
        variables["QUORATE_ARCHIVE_LOSS_MAX"] = f"{loss_seconds}s"
    service = Service(platform, variables)
    service.start(megabytes)
    return service, bucket
