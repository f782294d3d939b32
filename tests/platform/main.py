"""Runs the episodes under load, checks their outcome, and prints the figures. `run` starts it."""

import argparse
import contextlib
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from books import check_books
from common import Failure, open_timeline, timeline
from episodes import EPISODES, KILL_AND_WIPE, Episode
from load import Load, Tally
from network import DnsServer, create_bridge
from pods import SOURCES, VOTER_COUNT, Pods

# An episode ends when so many requests have succeeded after its last change.
REQUESTS_MIN = 100
TAIL_LINES = 25


class Trial:
    def __init__(self, pods: Pods, load: Load, megabytes: int) -> None:
        self.pods = pods
        self.load = load
        self.megabytes = megabytes
        self.first_start_seconds = 0.0
        self.last_record_seconds = 0.0
        self.recovery_seconds: list[float] = []
        self.tallies: dict[str, list[Tally]] = {}

    def start(self) -> None:
        with self.checked("first start", is_orderly=True):
            for ordinal in range(VOTER_COUNT):
                self.pods.start(ordinal)
            started = time.monotonic()
            for ordinal in range(VOTER_COUNT):
                self.pods.await_ready(ordinal)
            self.first_start_seconds = time.monotonic() - started
            records = [pod.record for pod in self.pods.running.values()]
            self.last_record_seconds = max(record.start for record in records) - started
            self.load.start()

    def run(self, episode: Episode, choices: random.Random) -> None:
        if episode is KILL_AND_WIPE and not self.recovery_seconds:
            with self.checked(f"storing {self.megabytes} MB", is_orderly=True):
                self.load.store(self.megabytes)
        with self.checked(episode.name, episode.is_orderly):
            started = time.monotonic()
            episode.run(self.pods, choices)
            self.pods.await_roles()
            if episode is KILL_AND_WIPE:
                self.recovery_seconds.append(time.monotonic() - started)

    @contextlib.contextmanager
    def checked(self, name: str, is_orderly: bool) -> Iterator[None]:
        """Checks the requests during a block and shortly after it, and then the roles."""
        timeline.info("== %s", name)
        started = time.monotonic()
        self.pods.check = lambda: self.load.tally.check(name, is_orderly)
        yield
        count = self.load.tally.success_count + REQUESTS_MIN
        self.pods.until("requests succeed", lambda: self.load.tally.success_count >= count)
        self.pods.await_roles()
        tally = self.load.take_tally()
        self.tallies.setdefault(name, []).append(tally)
        print(f"-- {name} took {time.monotonic() - started:.1f} s: {summary([tally])}")
        tally.check(name, is_orderly)

    def check_orders(self) -> None:
        self.load.stop()
        # This waits for the last writes.
        self.load.take_tally().check("the end", is_orderly=True)
        acknowledged = {*self.load.orders, *self.load.bulk_orders}
        for pod in self.pods.running.values():
            check_books(pod.address, acknowledged)
        print(f"-- all {len(acknowledged)} acknowledged orders exist, and match the stock")

    def print_figures(self) -> None:
        print(
            f"three empty pods serve {self.first_start_seconds:.2f} s after the last start;"
            f" the DNS lists all after {self.last_record_seconds:.2f} s"
        )
        for name, tallies in self.tallies.items():
            print(f"{name} ({len(tallies)}): {summary(tallies)}")
        if self.recovery_seconds:
            print(
                f"three pods vote at most {max(self.recovery_seconds):.2f} s after one with"
                f" {self.megabytes} MB is killed and wiped"
            )


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"-- source {options.source}, seed {options.seed}")
    choices = random.Random(options.seed)
    with new_platform(options) as pods:
        load = Load(pods.balancer, options.seconds)
        trial = Trial(pods, load, options.megabytes)
        try:
            trial.start()
            for episode in schedule(options, choices):
                trial.run(episode, choices)
            trial.check_orders()
        finally:
            load.stop()
        trial.print_figures()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", add_help=False)
    parser.add_argument("--source", choices=list(SOURCES), default="stateful-set")
    parser.add_argument("--seconds", type=natural_number, default=0)
    parser.add_argument("--episode", choices=[it.name for it in EPISODES], action="append")
    parser.add_argument("--seed", type=natural_number, default=1)
    parser.add_argument("--megabytes", type=natural_number, default=5)
    parser.add_argument("--keep", action="store_true")
    return parser.parse_args()


def natural_number(text: str) -> int:
    if not text.isdecimal():
        raise ValueError(text)
    return int(text)


def schedule(options: argparse.Namespace, choices: random.Random) -> Iterator[Episode]:
    """Yields each episode once, or shuffled rounds of all until the time is over."""
    episodes = [it for it in EPISODES if not options.episode or it.name in options.episode]
    if options.seconds == 0:
        yield from episodes
        return
    deadline = time.monotonic() + options.seconds
    while True:
        for episode in choices.sample(episodes, len(episodes)):
            if time.monotonic() >= deadline:
                return
            yield episode


@contextlib.contextmanager
def new_platform(options: argparse.Namespace) -> Iterator[Pods]:
    """Ends all processes and removes all files at the end. Shows the logs after a failure."""
    with contextlib.ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="platform-")))
        logs = Path(tempfile.mkdtemp(prefix="platform-logs-"))
        if options.keep:
            cleanup.callback(print, f"-- the logs are in {logs}")
        else:
            cleanup.callback(shutil.rmtree, logs)
        open_timeline(logs / "timeline.log")
        create_bridge()
        dns = DnsServer(folder, logs / "dnsmasq.log", options.seed)
        cleanup.callback(dns.close)
        pods = Pods(folder, logs, options.source, dns)
        cleanup.callback(pods.close)
        try:
            yield pods
        except BaseException:
            for log in [*sorted(logs.glob("shop-*.log")), logs / "timeline.log"]:
                lines = log.read_text(errors="replace").splitlines()
                print(f"-- the end of {log.name}:", *lines[-TAIL_LINES:], sep="\n")
            for pod in pods.running.values():
                print(f"-- {pod.name} last said: {pod.backend.readiness}")
            raise


def summary(tallies: list[Tally]) -> str:
    success_count = sum(tally.success_count for tally in tallies)
    failure_count = sum(len(tally.failures) for tally in tallies)
    slowest_ms = max(tally.slowest_seconds for tally in tallies) * 1_000
    return f"{success_count} succeeded, the slowest {slowest_ms:.0f} ms; {failure_count} failed"


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"FAILED: {failure}")
    except KeyboardInterrupt:
        sys.exit("FAILED: the test was interrupted")
