"""Kills of all pods under load, after which a lease on the archive lets new pods go on alone."""

import itertools
import statistics
import threading
import time
from dataclasses import dataclass

from balancer import Balancer
from books import order_of
from common import Failure, request, timeline
from load import PAUSE_SECONDS
from pods import VOTER_COUNT
from service import ADVICE, RARE_BACKUP_SECONDS, Service, with_archive
from trial import Platform

# The name of the episode.
KILLS = "archive-kills"
LOSS_SECONDS = 5
# The range of the time from the first awaited order to the kill. It covers several segments.
LIFE_SECONDS = (0.0, 4.0)
# Whether each buyer awaits the archive.
BUYERS = (False, False, True, True)
# A connection to a pod that has just ended would hang for minutes.
ORDER_SECONDS_MAX = 3


@dataclass(frozen=True)
class Receipt:
    order: str
    acknowledged_at: float
    is_awaited: bool


class Buyers:
    """Threads that send each order once, so that no repetition hides a loss."""

    def __init__(self, balancer: Balancer, prefix: str) -> None:
        self.balancer = balancer
        self.prefix = prefix
        self.numbers = itertools.count()
        self.receipts: list[Receipt] = []
        self.stopped = threading.Event()
        self.threads = [threading.Thread(target=self.buy, args=[it], daemon=True) for it in BUYERS]
        for thread in self.threads:
            thread.start()

    def buy(self, awaits: bool) -> None:
        while not self.stopped.wait(PAUSE_SECONDS):
            ready = self.balancer.ready()
            if not ready:
                continue
            number = next(self.numbers)
            order, address = f"{self.prefix}-{number}", ready[number % len(ready)].address
            path = f"/orders/{order}"
            response = request(address, "PUT", path, order_of(order), ORDER_SECONDS_MAX, awaits)
            if response.status == 200:
                self.receipts.append(Receipt(order, time.monotonic(), awaits))
            else:
                timeline.info("failed: PUT %s at %s: %s", order, address, response.text())


def kill_repeatedly(platform: Platform, count: int, megabytes: int) -> None:
    """Fails if an awaited order is lost, or one that is older than the lease."""
    service, _ = with_archive(platform, megabytes, RARE_BACKUP_SECONDS, LOSS_SECONDS)
    pods = service.pods
    service.load.stop()
    service.load.take_tally().check("the first start", is_orderly=True)
    # The pods name the order while they wait for the lease. The test never gives it.
    pods.forbidden.remove(ADVICE)
    losses, pauses = [], []
    for number in range(1, count + 1):
        timeline.info("== kill %d", number)
        receipts, killed_at = buy_until_kill(service, f"life{number}")
        pods.until("a pod is ready", lambda: bool(pods.balancer.ready()))
        pauses.append(time.monotonic() - killed_at)
        lost = find_lost(service, receipts)
        losses.append(max([0.0, *(killed_at - it.acknowledged_at for it in lost)]))
        print(
            f"-- kill {number}/{count} lost {len(lost)} of {len(receipts)} orders, those of the"
            f" last {losses[-1]:.2f} s; a pod is ready after {pauses[-1]:.1f} s"
        )
        if losses[-1] > LOSS_SECONDS or any(it.is_awaited for it in lost):
            raise Failure(f"a kill at {killed_at} has lost {lost}")
        pods.put_logs_aside()
    pods.await_roles()
    for name, seconds in {"the lost span of orders": losses, "the pause": pauses}.items():
        if seconds:
            print(
                f"{name} with {megabytes} MB ({count}):"
                f" median {statistics.median(seconds):.2f} s, at most {max(seconds):.2f} s"
            )
    print(f"peak resident memory of a pod: {pods.resident_bytes_max / 1e6:.0f} MB")


def buy_until_kill(service: Service, prefix: str) -> tuple[list[Receipt], float]:
    """Replaces the pods by empty ones. Returns the receipts, and the time of the kill."""
    pods = service.pods
    buyers = Buyers(pods.balancer, prefix)
    try:
        pods.until("an order is archived", lambda: any(it.is_awaited for it in buyers.receipts))
        pods.watch(pods.choices.uniform(*LIFE_SECONDS))
        killed_at = time.monotonic()
        pods.lose(*pods.active())
    finally:
        buyers.stopped.set()
    pods.create(VOTER_COUNT)
    for thread in buyers.threads:
        thread.join()
    return buyers.receipts, killed_at


def find_lost(service: Service, receipts: list[Receipt]) -> list[Receipt]:
    """Gives the other orders to the check at the end, so that no later kill may lose them."""
    pending = list(receipts)
    lost = []

    def advance() -> bool:
        while pending:
            with service.pods.balancer.choose() as backend:
                status = request(backend.address, "GET", f"/orders/{pending[-1].order}").status
            if status == 200:
                service.load.orders.append(pending.pop().order)
            elif status == 404:
                lost.append(pending.pop())
            else:
                return False
        return True

    service.pods.until("the orders are read", advance)
    return lost
