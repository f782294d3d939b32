"""A Deployment: pods with random names, whose folders end with them."""

import contextlib
import math
import re
import shutil
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from common import Failure, timeline
from pods import VOTER_COUNT, Pod, Pods
from template import Template
from trial import Platform

# Kubernetes builds the hash of a template and the suffix of a pod from these.
HASH_CHARACTERS = "456789bcdf"
SUFFIX_CHARACTERS = "bcdfghjklmnpqrstvwxz2456789"


class Deployment(Pods):
    """No ordinal is used twice. Deleted pods end during any wait, and do not count meanwhile."""

    def __init__(self, platform: Platform, grace_seconds: int, variables: dict[str, str]) -> None:
        own = {"QUORATE_REPLICAS_WITHOUT_VOLUMES": "true", "QUORATE_REPLICAS_GRACE_PERIOD": f"{grace_seconds}s"}
        template = Template("dns", variables=own | variables, probe_seconds=0.1)
        folder = platform.folder / template.service
        folder.mkdir()
        super().__init__(folder, platform.logs, template, platform.dns)
        self.choices = platform.choices
        self.grace_seconds = grace_seconds
        # False for an entry point that swallows SIGTERM.
        self.delivers_signals = True
        self.names: list[str] = []
        self.name_prefix = ""
        # When the grace period of each terminating pod has begun.
        self.deleted: dict[int, float] = {}
        self.stop_seconds: list[float] = []
        # The time of day at which the last deleted pod was seen to have ended.
        self.last_end = 0.0
        self.resident_bytes_max = 0
        self.change_version()

    def change_version(self, shows_version: bool = True) -> None:
        """Names further pods as Kubernetes does, or else without a sign of their version."""
        version = "".join(self.choices.choices(HASH_CHARACTERS, k=10))
        self.name_prefix = f"shop-{version}-" if shows_version else "shop-"

    def name_of(self, ordinal: int) -> str:
        return self.names[ordinal]

    def active(self) -> list[int]:
        return sorted(self.running.keys() - self.deleted.keys())

    def create(self, count: int) -> list[int]:
        ordinals = list(range(len(self.names), len(self.names) + count))
        for ordinal in ordinals:
            suffix = "".join(self.choices.choices(SUFFIX_CHARACTERS, k=5))
            self.names.append(self.name_prefix + suffix)
            self.start(ordinal)
        return ordinals

    def delete(self, ordinals: Iterable[int]) -> None:
        """Takes pods out of the balancer, as a preStop hook does, and then signals them."""
        pods = {ordinal: self.running[ordinal] for ordinal in ordinals}
        for pod in pods.values():
            self.balancer.drain(pod.backend)
        for ordinal, pod in pods.items():
            timeline.info("delete %s, which said: %s", pod.name, pod.backend.readiness)
            self.deleted[ordinal] = time.monotonic()
            if self.delivers_signals:
                pod.is_stopping = True
                pod.process.terminate()

    def lose(self, *ordinals: int) -> None:
        """Ends pods and their folders at once, as the loss of their machines does."""
        for ordinal in ordinals:
            self.running[ordinal].process.kill()
        for ordinal in ordinals:
            self.kill(ordinal)
            shutil.rmtree(self.volume(ordinal))

    @contextlib.contextmanager
    def crashed(self, ordinal: int) -> Iterator[None]:
        """Ends a container during a block. Its pod keeps the folder, the address and the record."""
        pod = self.running[ordinal]
        self.kill(ordinal)
        pod.record.end = math.inf
        yield
        self.start(ordinal, pod.address)
        pod.record.end = self.running[ordinal].record.start

    def scale(self, count: int) -> None:
        active = self.active()
        self.create(max(0, count - len(active)))
        self.delete(self.choices.sample(active, max(0, len(active) - count)))

    def roll(self, surge: int, unavailable: int) -> None:
        """Replaces the pods in any order, and returns as soon as the last old one is deleted."""
        count = len(self.active())
        old = self.choices.sample(self.active(), count)
        new: list[int] = []

        def advance() -> bool:
            ready_count = sum(self.running[it].backend.is_ready for it in new)
            spare_count = min(len(old), len(old) + ready_count - (count - unavailable))
            self.delete([old.pop() for _ in range(spare_count)])
            new.extend(self.create(min(count, count + surge - len(old)) - len(new)))
            return not old

        self.until("the rollout has deleted all old pods", advance)

    def switch(self) -> None:
        """Starts as many pods again, and deletes all old ones when all new ones are ready."""
        blue = self.active()
        self.await_ready(*self.create(len(blue)))
        self.delete(blue)

    def await_ends(self) -> None:
        self.until("the deleted pods have ended", lambda: not self.deleted)

    def await_roles(self) -> None:
        self.await_ends()
        if len(self.running) >= VOTER_COUNT:
            super().await_roles()
        else:
            self.await_ready(*self.running)
            self.find("voter")

    def until(self, what: str, condition: Callable[[], bool]) -> None:
        def holds() -> bool:
            peaks = [peak_resident_bytes(pod) for pod in self.running.values()]
            self.resident_bytes_max = max([self.resident_bytes_max, *peaks])
            for ordinal in list(self.deleted):
                self.follow_stop(ordinal)
            return condition()

        super().until(what, holds)

    def follow_stop(self, ordinal: int) -> None:
        """Removes a deleted pod once it has ended, or its grace period has."""
        pod = self.running[ordinal]
        seconds = time.monotonic() - self.deleted[ordinal]
        if pod.process.poll() is None and seconds < self.grace_seconds:
            return
        pod.process.kill()
        status = pod.process.wait()
        self.last_end = time.time()
        del self.deleted[ordinal]
        self.release(ordinal)
        shutil.rmtree(self.volume(ordinal))
        self.stop_seconds.append(seconds)
        if pod.is_stopping and status != 0:
            error = pod.log.read_text().splitlines()[-1]
            raise Failure(f"{pod.name} ended with {status} {seconds:.1f} s after SIGTERM: {error}")

    def put_logs_aside(self) -> None:
        """Moves the logs of ended pods, so that a later failure does not show them."""
        ended = self.logs / "ended"
        ended.mkdir(exist_ok=True)
        for log in set(self.logs.glob("shop-*.log")) - {it.log for it in self.running.values()}:
            log.rename(ended / log.name)


def peak_resident_bytes(pod: Pod) -> int:
    """Returns 0 for a pod that has ended."""
    if pod.process.poll() is not None:
        return 0
    found = re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{pod.process.pid}/status").read_text())
    return int(found[1]) * 1024 if found else 0
